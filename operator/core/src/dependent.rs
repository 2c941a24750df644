//! The behaviour that Topics, Users, Groups and Mirrors share: all are applied to the brokers of a Cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{KubeSchema, Resource, ResourceExt};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The syntax of the names of namespaces (RFC 1123).
pub(crate) const DNS_LABEL: &str = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$";

/// A reference to a Cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRef {
    /// Name of the Cluster resource.
    #[schemars(length(min = 1, max = 40), regex(pattern = DNS_LABEL))]
    pub name: String,
    /// Namespace of the Cluster, which must list this resource's namespace in `spec.teams`. Defaults to the
    /// namespace of this resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = DNS_LABEL))]
    pub namespace: Option<String>,
}

/// True if `name` is safe in a URL and in a selector. A stored resource may predate the pattern in its schema.
#[must_use]
pub fn is_plain_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=63).contains(&name.len()) && name.bytes().all(is_plain) && name.trim_matches('-') == name
}

/// A resource that refers to a Cluster.
pub trait Dependent: Resource + Sized {
    /// The finalizer that keeps the resource until the operator has removed its counterpart from the brokers.
    const FINALIZER: &'static str;

    fn cluster_ref(&self) -> &ClusterRef;

    fn conditions(&self) -> &[Condition];

    /// True once an operator has reported on the resource. The API server gives it a default status before that.
    fn has_status(&self) -> bool {
        !self.conditions().is_empty()
    }

    fn cluster_name(&self) -> &str {
        &self.cluster_ref().name
    }

    fn own_namespace(&self) -> &str {
        self.meta().namespace.as_deref().unwrap_or_default()
    }

    fn cluster_namespace(&self) -> &str {
        self.cluster_ref().namespace.as_deref().unwrap_or(self.own_namespace())
    }

    fn refers_to(&self, namespace: &str, cluster: &str) -> bool {
        self.cluster_namespace() == namespace && self.cluster_name() == cluster
    }

    /// True if the resource is outside the namespace of its Cluster.
    fn is_of_team(&self) -> bool {
        self.cluster_namespace() != self.own_namespace()
    }

    /// The resource as `namespace/name`.
    fn qualified_name(&self) -> String {
        format!("{}/{}", self.own_namespace(), self.name_any())
    }

    /// The name of this resource for a message on `other`.
    fn name_seen_from(&self, other: &Self) -> String {
        if self.own_namespace() == other.own_namespace() { self.name_any() } else { self.qualified_name() }
    }

    fn missing_cluster_message(&self) -> String {
        let place = if self.is_of_team() {
            format!("namespace {}", self.cluster_namespace())
        } else {
            "this namespace".to_owned()
        };
        format!("Cluster {} not found in {place}; check spec.clusterRef", self.cluster_name())
    }

    fn has_finalizer(&self) -> bool {
        self.finalizers().iter().any(|name| name == Self::FINALIZER)
    }

    fn is_deleted(&self) -> bool {
        self.meta().deletion_timestamp.is_some()
    }
}

/// The state of the Cluster that resources refer to.
#[derive(Debug, Clone, Copy)]
pub enum ClusterState<'a, T> {
    /// The Cluster does not exist.
    Missing,
    /// The Cluster or its namespace is being deleted.
    Terminating,
    /// Admin requests fail with this error.
    Unreachable(&'a str),
    /// The Cluster is paused or hibernating, as the message explains.
    Paused(&'a str),
    /// The brokers responded with this.
    Up(T),
}

/// Returns the index of the owner for each name that `resources` claim: the claimant with the lowest `rank`, and
/// among those the oldest. Creation times have a resolution of one second, so `rank` must favour the current owner.
pub(crate) fn owners<'a, K: Resource, N: Ord, R: Ord>(
    resources: &[&'a K],
    claim: impl Fn(&'a K) -> Option<N>,
    rank: impl Fn(&K) -> R,
) -> BTreeMap<N, usize> {
    let order =
        |resource: &K| (rank(resource), resource.creation_timestamp(), resource.name_any(), resource.uid());
    let mut owners = BTreeMap::new();
    for (index, resource) in resources.iter().enumerate() {
        let Some(name) = claim(resource) else { continue };
        let owner = owners.entry(name).or_insert(index);
        if resources.get(*owner).is_some_and(|before| order(resource) < order(before)) {
            *owner = index;
        }
    }
    owners
}
