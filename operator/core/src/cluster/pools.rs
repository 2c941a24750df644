//! The node pools of a Cluster, and the spec that applies to each of them.
//!
//! The id of a broker determines its pool, so nothing has to be stored to find it. The top-level fields of the spec
//! describe the default pool, which owns the ids from 0.

use super::{AutoGrow, Cluster, ClusterSpec, MAX_REPLICAS};
use crate::names;
use k8s_openapi::api::core::v1::{Affinity, ResourceRequirements, Toleration, TopologySpreadConstraint};
use kube::{KubeSchema, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

/// Brokers with their own nodes, resources, storage or roles. A field that is not set has the Cluster's value.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[x_kube(
    validation = Rule::new("self.firstId == oldSelf.firstId").message("firstId cannot be changed: add another pool"),
    validation = Rule::new(
        "(!has(self.roles) || 'broker' in self.roles) == (!has(oldSelf.roles) || 'broker' in oldSelf.roles)"
    )
    .message("a pool cannot gain or lose the role broker: add another pool")
)]
#[serde(rename_all = "camelCase")]
pub struct Pool {
    /// Name of the pool. Its StatefulSet is `CLUSTER-NAME`.
    #[schemars(length(max = 11), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Id of the pool's first broker, a multiple of 100. This field is immutable.
    #[schemars(range(min = 100, max = 9900), extend("multipleOf" = 100))]
    pub first_id: i32,
    /// Number of brokers. With 0, the pool is drained into the other pools.
    #[schemars(range(min = 0, max = 100))]
    pub replicas: i32,
    /// Both roles by default. `[controller]` makes dedicated controllers, which hold no partitions. `[broker]`
    /// requires three dedicated controllers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2))]
    pub roles: Option<Vec<Role>>,
    /// CPU and memory of each container, in place of `spec.resources`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
    /// Fields that replace those of `spec.storage`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<PoolStorage>,
    /// Fields that replace those of `spec.podTemplate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PoolTemplate>,
}

#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Broker,
    Controller,
}

#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PoolStorage {
    /// Minimum size of each volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = super::storage::positive_quantity())]
    pub size: Option<String>,
    /// Storage class of the volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = super::DNS_SUBDOMAIN))]
    pub class: Option<String>,
    /// Expands the volumes when they fill up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_grow: Option<AutoGrow>,
}

#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PoolTemplate {
    /// Additional pod labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("maxProperties" = 100))]
    pub labels: Option<BTreeMap<String, String>>,
    /// Additional pod annotations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("maxProperties" = 100))]
    pub annotations: Option<BTreeMap<String, String>>,
    /// Labels that a node must have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_selector: Option<BTreeMap<String, String>>,
    /// Node affinity, pod affinity and pod anti-affinity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// Tolerations of tainted nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerations: Option<Vec<Toleration>>,
    /// Topology spread constraints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topology_spread_constraints: Option<Vec<TopologySpreadConstraint>>,
    /// Priority class of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_class_name: Option<String>,
}

/// The state of a pool.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PoolStatus {
    /// Name of the pool.
    #[schemars(length(max = 11))]
    pub name: String,
    /// Number of its brokers, including those that are stopped or leaving. At 0, the pool can be removed.
    pub brokers: i32,
    /// Number of its ready pods.
    pub ready: i32,
}

/// Identifies a pool by its first broker id.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PoolId(i32);

impl PoolId {
    pub const DEFAULT: Self = Self(0);

    /// The pool that owns this id, whether or not the spec lists it.
    #[must_use]
    pub const fn of(broker: i32) -> Self {
        Self(broker - broker % MAX_REPLICAS)
    }

    #[must_use]
    pub const fn first_id(self) -> i32 {
        self.0
    }

    /// The ids of the pods of its StatefulSet. Replicas beyond the pool's ids are no brokers of the pool.
    #[must_use]
    pub fn ids(self, replicas: i32) -> Range<i32> {
        self.0..self.0.saturating_add(replicas.clamp(0, MAX_REPLICAS))
    }

    #[must_use]
    pub fn all_ids(self) -> Range<i32> {
        self.ids(MAX_REPLICAS)
    }
}

impl Pool {
    #[must_use]
    pub const fn id(&self) -> PoolId {
        PoolId::of(self.first_id)
    }

    #[must_use]
    pub fn has_role(&self, role: Role) -> bool {
        self.roles.as_ref().is_none_or(|roles| roles.contains(&role))
    }

    fn override_fields(&self, spec: &mut ClusterSpec) {
        fn replace<T: From<V>, V>(field: &mut T, value: Option<V>) {
            if let Some(value) = value {
                *field = value.into();
            }
        }
        replace(&mut spec.resources, self.resources.clone());
        let storage = self.storage.clone().unwrap_or_default();
        replace(&mut spec.storage.size, storage.size);
        replace(&mut spec.storage.class, storage.class);
        replace(&mut spec.storage.auto_grow, storage.auto_grow);
        let own = self.pod_template.clone().unwrap_or_default();
        let template = &mut spec.pod_template;
        replace(&mut template.labels, own.labels);
        replace(&mut template.annotations, own.annotations);
        replace(&mut template.node_selector, own.node_selector);
        replace(&mut template.affinity, own.affinity);
        replace(&mut template.tolerations, own.tolerations);
        replace(&mut template.topology_spread_constraints, own.topology_spread_constraints);
        replace(&mut template.priority_class_name, own.priority_class_name);
    }
}

impl ClusterSpec {
    /// The default pool, and then those of the list.
    pub fn pool_ids(&self) -> impl Iterator<Item = PoolId> + Clone {
        [PoolId::DEFAULT].into_iter().chain(self.pools.iter().map(Pool::id))
    }

    /// `None` for the default pool too.
    #[must_use]
    pub fn pool(&self, id: PoolId) -> Option<&Pool> {
        self.pools.iter().find(|pool| pool.id() == id)
    }

    #[must_use]
    pub fn has_pool(&self, id: PoolId) -> bool {
        self.pool_ids().any(|listed| listed == id)
    }

    #[must_use]
    pub fn replicas_of(&self, id: PoolId) -> i32 {
        if id == PoolId::DEFAULT { self.replicas } else { self.pool(id).map_or(0, |pool| pool.replicas) }
    }

    /// The path of the field that [`Self::replicas_of`] reads, for messages.
    #[must_use]
    pub fn replicas_field(&self, id: PoolId) -> String {
        match self.pool(id) {
            Some(pool) => format!("spec.pools[{}].replicas", pool.name),
            None if id == PoolId::DEFAULT => "spec.replicas".to_owned(),
            None => format!("the replicas of a pool with firstId {}", id.first_id()),
        }
    }

    /// The ids that the spec asks for, including those of dedicated controllers.
    pub fn wanted_ids(&self) -> impl Iterator<Item = i32> + Clone {
        self.pool_ids().flat_map(|pool| pool.ids(self.replicas_of(pool)))
    }

    #[must_use]
    pub fn wants(&self, id: i32) -> bool {
        let pool = PoolId::of(id);
        pool.ids(self.replicas_of(pool)).contains(&id)
    }

    /// Those of [`Self::wanted_ids`] that hold partitions.
    pub fn wanted_brokers(&self) -> impl Iterator<Item = i32> + Clone {
        self.wanted_ids().filter(|id| !self.is_controller_only(*id))
    }

    #[must_use]
    pub fn total_replicas(&self) -> i32 {
        self.pool_ids().map(|pool| self.replicas_of(pool)).fold(0, i32::saturating_add)
    }

    #[must_use]
    pub fn is_controller_only(&self, broker: i32) -> bool {
        self.pool(PoolId::of(broker)).is_some_and(|pool| !pool.has_role(Role::Broker))
    }

    /// A pool whose nodes exist, for the pods that belong to no particular one.
    #[must_use]
    pub fn main_pool(&self) -> PoolId {
        self.wanted_brokers().next().map_or(PoolId::DEFAULT, PoolId::of)
    }

    /// The spec with the pool's resources, storage and pod template.
    #[must_use]
    pub fn for_pool(&self, id: PoolId) -> Cow<'_, Self> {
        let mut spec = Cow::Borrowed(self);
        if let Some(pool) = self.pool(id) {
            pool.override_fields(spec.to_mut());
        }
        spec
    }

    #[must_use]
    pub fn for_broker(&self, broker: i32) -> Cow<'_, Self> {
        self.for_pool(PoolId::of(broker))
    }
}

impl Cluster {
    /// The Cluster with the spec of [`ClusterSpec::for_pool`].
    #[must_use]
    pub fn for_pool(&self, id: PoolId) -> Cow<'_, Self> {
        match self.spec.for_pool(id) {
            Cow::Borrowed(_) => Cow::Borrowed(self),
            Cow::Owned(spec) => Cow::Owned(Self { metadata: self.metadata.clone(), spec, status: None }),
        }
    }

    #[must_use]
    pub fn set_name(&self, id: PoolId) -> String {
        match self.spec.pool(id) {
            Some(pool) => names::pool_set(&self.name_any(), &pool.name),
            None => names::stateful_set(&self.name_any()),
        }
    }

    /// The selector of a pool's StatefulSet. That of the default pool is immutable, and matches all pools.
    #[must_use]
    pub fn pool_selector(&self, id: PoolId) -> BTreeMap<String, String> {
        let mut selector = names::selector(&self.name_any());
        selector.extend(self.spec.pool(id).map(|pool| (names::POOL_LABEL.to_owned(), pool.name.clone())));
        selector
    }

    #[must_use]
    pub fn pod_name(&self, broker: i32) -> String {
        names::pod(&self.set_name(PoolId::of(broker)), broker)
    }

    #[must_use]
    pub fn claim_name(&self, broker: i32) -> String {
        names::claim(&self.set_name(PoolId::of(broker)), broker)
    }

    #[must_use]
    pub fn broker_address(&self, broker: i32) -> String {
        names::pod_address(&self.name_any(), &self.namespace().unwrap_or_default(), &self.pod_name(broker))
    }
}
