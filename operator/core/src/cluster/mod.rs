//! The `Cluster` custom resource. Doc comments on its types become the descriptions in the CRD.
#![allow(clippy::duplicated_attributes, reason = "each printer column has a type")]

mod console;
mod features;
mod listeners;
mod pods;
mod pools;
mod rebalance;
mod recovery;
mod references;
mod restore;
mod rollout;
mod schema_registry;
mod security;
mod services;
mod sqs;
mod status;
mod storage;
mod strimzi;
#[cfg(test)]
mod tests;
mod tiered_storage;
mod web_ports;

pub use console::Console;
pub use features::{FeatureLevel, FeatureUpgrade, Features, FeaturesStatus, ImageLevels};
pub use listeners::{
    Authentication, AuthenticationType, BootstrapOverride, BrokerOverride, GatewayRef, Listener,
    ListenerCheck, ListenerType, OAuth, TrafficPolicy,
};
pub use pods::{DisruptionBudget, EvictionPolicy, NetworkPolicySpec, PodTemplate};
pub use pools::{Pool, PoolId, PoolStatus, PoolStorage, PoolTemplate, Role};
pub use rebalance::{
    BalanceStatus, ProposalStatus, Rebalance, RebalancePhase, RebalanceState, RebalanceStatus,
};
pub use recovery::{Recovery, RecoveryAction, RecoveryPhase, RecoveryPlan, RecoveryStatus, VolumeReport};
pub use references::{ReferenceKind, References};
pub use restore::{
    Restore, RestoreMode, RestorePhase, RestorePlanStatus, RestoreStatus, RestoredTopicStatus,
};
pub use rollout::{RestartUnit, Rollout, SingleReplica};
pub use schema_registry::SchemaRegistry;
pub use security::{Authorization, CaSpec, IssuerRef, Tls};
pub use services::{IpFamily, IpFamilyPolicy, ServiceTemplate, Services};
pub use sqs::Sqs;
pub use status::{
    BrokerPodStatus, CaPhase, CaStatus, ClusterStatus, ListenerStatus, PartitionCounts, StepStatus, TlsMode,
    TlsStatus,
};
pub use storage::{AutoGrow, Retention, RetentionPolicy, Storage, UpdateStrategy};
pub use strimzi::Strimzi;
pub use tiered_storage::{TieredStorage, TieredStorageStatus};
pub use web_ports::WebPort;

use k8s_openapi::api::core::v1::ResourceRequirements;
use kube::{CustomResource, KubeSchema};
use ottla_types::security::SecurityProtocol;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The maximum number of brokers in a pool.
pub const MAX_REPLICAS: i32 = 100;
/// The syntax of domains and of most object names (RFC 1123).
const DNS_SUBDOMAIN: &str = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$";

/// Desired state of the cluster.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "ottla.dev",
    version = "v1",
    kind = "Cluster",
    plural = "clusters",
    shortname = "ottlacluster",
    shortname = "ottla",
    category = "ottla",
    namespaced,
    derive = "PartialEq",
    status = "ClusterStatus",
    doc = "A cluster of Kafka-compatible Ottla brokers.",
    validation = Rule::new("size(self.metadata.name) <= 40")
        .message("the name must have at most 40 characters, because it prefixes pod and Service names"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("the name must start with a letter and contain only a-z, 0-9 and '-', because it prefixes Service names"),
    validation = Rule::new(
        "!has(oldSelf.spec.pools) || oldSelf.spec.pools.all(old, \
         has(self.spec.pools) && self.spec.pools.exists(pool, pool.name == old.name) || \
         old.replicas == 0 && !(has(oldSelf.status) && has(oldSelf.status.pools) && \
         oldSelf.status.pools.exists(pool, pool.name == old.name && pool.brokers > 0)))"
    )
    .message("a pool can be removed only when it is empty: set its replicas to 0, and wait for the drain"),
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Brokers", type_ = "string", json_path = ".status.readyBrokers"),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.version"),
    printcolumn(
        name = "Under-replicated",
        type_ = "integer",
        json_path = ".status.partitions.underReplicated"
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        priority = 1
    ),
    printcolumn(name = "Bootstrap", type_ = "string", json_path = ".status.bootstrap", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[x_kube(
    validation = Rule::new(
        "self.replicas > 0 || has(self.pools) && \
         self.pools.exists(pool, pool.replicas > 0 && (!has(pool.roles) || 'broker' in pool.roles))"
    )
    .message("spec.replicas should be greater than or equal to 1, unless a pool has brokers"),
    validation = Rule::new("!(self.hibernate && self.storage.ephemeral)")
        .message("a cluster with ephemeral storage cannot hibernate: it would lose every record"),
    validation = Rule::new("!has(oldSelf.listeners) || has(self.listeners)")
        .message("removing spec.listeners would open the cluster to everyone: list a plaintext listener instead"),
    validation = Rule::new(
        "!has(oldSelf.authorization) || has(self.authorization) || \
         has(oldSelf.authorization.enabled) && !oldSelf.authorization.enabled"
    )
    .message("removing spec.authorization would turn off all ACLs: set spec.authorization.enabled to false first"),
    validation = Rule::new(
        "!has(self.teams) || size(self.teams) == 0 || !has(self.authorization) || \
         !self.authorization.allowEveryoneIfNoAclFound"
    )
    .message("allowEveryoneIfNoAclFound would let teams reach the topics of others: remove spec.teams first")
)]
#[serde(rename_all = "camelCase")]
pub struct ClusterSpec {
    /// Number of brokers. On scale-up, partitions are rebalanced onto the new brokers. On scale-down, the
    /// brokers with the highest ids are drained before they are removed. Restoring the previous number
    /// cancels a scale-down at any time. With `pools`, this is the size of the default pool, and can be 0.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 0, max = 100))]
    pub replicas: i32,

    /// Further brokers or dedicated controllers, with their own nodes, resources and storage. To move the cluster,
    /// add a pool and set the `replicas` of the present one to 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 20), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    #[x_kube(
        validation = Rule::new("self.all(pool, self.exists_one(other, other.firstId == pool.firstId))")
            .message("each pool needs its own firstId")
    )]
    pub pools: Vec<Pool>,

    /// Container image of the brokers. A change causes a rolling restart. If not set, the cluster keeps the
    /// image that was the operator's default when the cluster was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 500))]
    pub image: Option<String>,

    /// Data volume of each broker.
    #[serde(default)]
    pub storage: Storage,

    /// The bucket to which topics with `remote.storage.enable` copy their records. A change causes a rolling
    /// restart, but a change within its Secrets needs none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tiered_storage: Option<TieredStorage>,

    /// CPU and memory of each broker container. The broker sizes its buffers from the memory limit.
    #[serde(default = "default_resources")]
    pub resources: ResourceRequirements,

    /// Broker configuration, with Kafka's keys. Settings that Kafka can update dynamically are applied
    /// without a restart; any other change causes a rolling restart. Listeners, ids and directories are set
    /// by the operator. Values are strings: quote numbers and booleans.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 500))]
    #[x_kube(
        validation = Rule::new(
            "!self.exists(key, key in ['node.id', 'broker.id', 'broker.rack', 'log.dir', 'log.dirs', 'metadata.log.dir', \
             'process.roles', 'listeners', 'advertised.listeners', 'inter.broker.listener.name', \
             'ottla.cluster.id', 'ottla.founding.brokers', 'ottla.http.listener', \
             'ottla.shutdown.permit.timeout.ms'] || key.startsWith('controller.'))"
        )
        .message("ids, racks, directories, listeners and the quorum's addresses are set by the operator")
    )]
    pub config: BTreeMap<String, String>,

    /// The ports on which brokers accept clients. The default is one plaintext listener on port 9092. A
    /// change causes a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 10), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub listeners: Option<Vec<Listener>>,

    /// Controls the certificates. Brokers use mutual TLS among themselves once this field or `authorization`
    /// is set, or a listener has TLS or authentication. Certificates are renewed without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,

    /// Enables ACLs. Without this field, every client may do everything. A change causes a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorization: Option<Authorization>,

    /// Serves the web console at the Service `NAME-console`, with HTTPS and a login. Without this field, only
    /// `kubectl port-forward` reaches it. A change causes a rolling restart, and the image must have a console.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console: Option<Console>,

    /// Serves the queues through the SQS API at the Service `NAME-sqs`, on port 9324. On a cluster with logins, Users
    /// get access keys. A change of `tls` causes a rolling restart, as does adding or removing this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sqs: Option<Sqs>,

    /// The registry with which the console, and the CLI in a broker's pod, read and write Avro, Protobuf and JSON
    /// Schema. A change causes a rolling restart, but a change within its Secrets needs none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_registry: Option<SchemaRegistry>,

    /// Other namespaces whose resources may refer to this Cluster. Removing an entry revokes the access
    /// of its Users and keeps its topics.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 500), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["namespace"]))]
    pub teams: Vec<crate::teams::Team>,

    /// Serves Strimzi's KafkaTopics and KafkaUsers in this namespace and in those of the teams. Requires the chart
    /// value `operator.strimzi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strimzi: Option<Strimzi>,

    /// Enables rack awareness, which spreads the replicas of each partition across racks or zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<Rack>,

    /// Controls rolling restarts and partition reassignments.
    #[serde(default)]
    pub rollout: Rollout,

    /// Raises the feature levels after an upgrade. A new cluster starts at the highest levels of its image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub features: Option<Features>,

    /// Requests a rebalancing of the partitions. `status.rebalance` shows its progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<Rebalance>,

    /// Customization of the broker pods. A change causes a rolling restart.
    #[serde(default)]
    pub pod_template: PodTemplate,

    /// Annotations of new and running broker pods, such as `karpenter.sh/do-not-disrupt`. A change restarts no
    /// broker. Annotations that are read only when a pod is created belong in `podTemplate`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub pod_annotations: BTreeMap<String, String>,

    /// Labels, annotations and IP families of the Services.
    #[serde(default)]
    pub services: Services,

    /// DNS domain of the Kubernetes cluster, such as `cluster.local`. If set, brokers advertise fully
    /// qualified names. Otherwise their names end in `.svc`, which pods resolve in any domain. A change
    /// causes a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 100), regex(pattern = DNS_SUBDOMAIN))]
    pub cluster_domain: Option<String>,

    /// Controls the NetworkPolicy of the broker pods.
    #[serde(default)]
    pub network_policy: NetworkPolicySpec,

    /// Controls the PodDisruptionBudget of the broker pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disruption_budget: Option<DisruptionBudget>,

    /// Recovers the cluster after volumes were lost or restored. The condition `Stalled` names the values to
    /// set. They apply to one incident only, and may stay in the spec afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,

    /// Stops all brokers and keeps their volumes. When set back to false, the cluster resumes with all its
    /// data.
    #[serde(default)]
    pub hibernate: bool,

    /// Pauses reconciliation. The operator still updates the status, but applies no changes.
    #[serde(default)]
    pub paused: bool,
}

impl ClusterSpec {
    /// The listeners of the spec, or else the default one.
    #[must_use]
    pub fn client_listeners(&self) -> &[Listener] {
        static DEFAULT: LazyLock<[Listener; 1]> = LazyLock::new(|| [Listener::plaintext()]);
        self.listeners.as_deref().unwrap_or(&*DEFAULT)
    }

    /// The settings of ACLs, unless they are turned off.
    #[must_use]
    pub fn enabled_authorization(&self) -> Option<&Authorization> {
        self.authorization.as_ref().filter(|authorization| authorization.enabled != Some(false))
    }

    /// True if the spec uses a security feature, all of which rely on mutual TLS between the brokers.
    #[must_use]
    pub fn is_secured(&self) -> bool {
        let is_secured = |listener: &Listener| listener.security_protocol() != SecurityProtocol::Plaintext;
        self.tls.is_some() || self.authorization.is_some() || self.client_listeners().iter().any(is_secured)
    }

    /// True if the cluster has ACLs or a listener with a login, so that SQS requests need an access key.
    #[must_use]
    pub fn has_logins(&self) -> bool {
        self.enabled_authorization().is_some() || self.client_listeners().iter().any(Listener::has_login)
    }

    /// True if the brokers need a certificate, for each other or only for a [`WebPort`].
    #[must_use]
    pub fn needs_certificates(&self) -> bool {
        self.is_secured() || self.web_ports().any(|port| port.uses_tls)
    }
}

const fn yes() -> bool {
    true
}

fn default_replicas() -> i32 {
    3
}

fn default_resources() -> ResourceRequirements {
    let quantity = |text: &str| k8s_openapi::apimachinery::pkg::api::resource::Quantity(text.to_owned());
    ResourceRequirements {
        requests: Some(
            [("cpu", "100m"), ("memory", "64Mi")].map(|(k, v)| (k.to_owned(), quantity(v))).into(),
        ),
        limits: Some([("memory".to_owned(), quantity("512Mi"))].into()),
        claims: None,
    }
}

/// The source of each broker's `broker.rack`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Rack {
    /// Pod label whose value is the broker's rack. Kubernetes 1.35 and later sets
    /// `topology.kubernetes.io/zone` on pods. Otherwise the operator copies the label from the node, which
    /// requires the chart value `operator.readNodes`. A broker that started without the label, or with another
    /// rack, is restarted.
    #[serde(default = "default_topology_key")]
    #[schemars(length(min = 1, max = 317))]
    pub topology_key: String,
}

fn default_topology_key() -> String {
    "topology.kubernetes.io/zone".to_owned()
}
