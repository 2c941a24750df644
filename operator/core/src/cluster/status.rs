//! The status subresource of a Cluster.

use super::{AuthenticationType, FeaturesStatus, RebalanceStatus, RecoveryStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Most recently observed state of the cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Number of existing broker pods in the default pool.
    #[serde(default)]
    pub replicas: i32,
    /// Selector of those pods, for `kubectl scale` and autoscalers.
    #[serde(default)]
    pub selector: String,
    /// Ready and desired brokers, such as `3/3`.
    #[serde(default)]
    pub ready_brokers: String,
    /// Container image that the brokers run or are being updated to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Image that applies while `spec.image` is not set: the operator's default when the cluster was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_image: Option<String>,
    /// Tag of the broker image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The feature levels, and the images to which the cluster can return.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub features: Option<FeaturesStatus>,
    /// Kafka cluster id, which is set once the metadata quorum has formed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Address for the `bootstrap.servers` setting of clients, on the first listener.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<String>,
    /// Addresses of each listener.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<ListenerStatus>,
    /// The sources that the NetworkPolicy admits to the metrics on port 9644.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metrics_admit: Vec<String>,
    /// State of the certificates and of mutual TLS between the brokers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsStatus>,
    /// Broker id of the active controller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub controller: Option<i32>,
    /// Broker ids of the voters in the metadata quorum.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<i32>,
    /// State of each broker, ordered by id.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub brokers: Vec<BrokerPodStatus>,
    /// Partition counts across all topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<PartitionCounts>,
    /// The operation in progress, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<StepStatus>,
    /// The current incident, if the brokers have no quorum or one of them cannot use its metadata log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryStatus>,
    /// The bucket that the brokers use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tiered_storage: Option<super::TieredStorageStatus>,
    /// The plan and the progress of `spec.tieredStorage.restore`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<super::RestoreStatus>,
    /// Progress of the latest request in `spec.rebalance`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<RebalanceStatus>,
    /// The suggestion of the balancer, and the bytes and time that moves have left. Absent while unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance: Option<super::BalanceStatus>,
    /// Ids of new brokers onto which partitions are being rebalanced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spreading: Vec<i32>,
    /// Ids of brokers that are being drained and removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaving: Vec<i32>,
    /// State of each entry of `spec.pools`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 20))]
    pub pools: Vec<super::PoolStatus>,
    /// Number of brokers from which the default replication settings are derived. A move does not raise it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nominal_brokers: Option<i32>,
    /// Dynamic settings that the operator manages. Each is reset when it is removed from `spec.config`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dynamic_config_keys: Vec<String>,
    /// Ready, Healthy, Progressing, ConfigurationApplied, ZoneTolerant and ClosedByDefault. Reconciling, Stalled,
    /// Quiesced, VolumesAtRisk and FeaturesHeldBack are present only while they are true, ToleranceAtRisk only during a
    /// scale-down, RollbackPossible only after a change of the image, and LimitNear until all brokers have room again.
    /// VolumeLimitReached needs `autoGrow`, and StrimziServed needs `spec.strimzi`. BucketProblem, BackupFound and
    /// Restored need `spec.tieredStorage`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// How clients connect to a listener.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ListenerStatus {
    /// Name of the listener.
    pub name: String,
    /// Value for `bootstrap.servers`, once Kubernetes has assigned the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<String>,
    /// Value for the clients' `security.protocol`.
    pub security_protocol: String,
    /// How the clients prove their identity.
    pub authentication: AuthenticationType,
    /// The sources that the NetworkPolicy admits. This holds only if the network plugin enforces NetworkPolicies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub admits: Vec<String>,
    /// Advertised addresses of the brokers, ordered by id.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub brokers: Vec<String>,
}

/// State of the certificates and of mutual TLS between the brokers.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct TlsStatus {
    /// The mode that all brokers have reached. Only `require` keeps plaintext connections off port 9092.
    pub inter_broker_mode: TlsMode,
    /// Time at which the brokers' certificate expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_after: Option<Time>,
    /// Name of the cert-manager issuer, if one signs the certificate of the client listeners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The CA of the brokers and the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_ca: Option<CaStatus>,
    /// The CA of client certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients_ca: Option<CaStatus>,
    /// The deleted Secrets of CAs, each with the `generation` of the spec at that time. A higher `generation`
    /// creates a new CA.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lost_cas: BTreeMap<String, i64>,
}

/// The stages of `ottla.inter.broker.tls.mode`. Brokers in adjacent stages can connect to each other.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub enum TlsMode {
    /// Brokers accept and use only plaintext.
    #[default]
    Disabled,
    /// Brokers also accept TLS, and still connect in plaintext.
    Allow,
    /// Brokers connect with TLS, and still accept plaintext.
    Prefer,
    /// Brokers accept and use only TLS.
    Require,
}

/// State of a certificate authority.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CaStatus {
    /// The `generation` of the spec for which the newest CA was created.
    pub generation: i64,
    /// Progress of a replacement.
    pub phase: CaPhase,
    /// Time at which the signing CA expires.
    pub not_after: Time,
    /// Earliest time of the next step of a replacement.
    pub next_step_at: Time,
}

/// The steps in which a CA is replaced.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum CaPhase {
    /// One CA is trusted.
    Stable,
    /// Both CAs are trusted, and the old one signs.
    TrustingNew,
    /// Both CAs are trusted, and the new one signs.
    RetiringOld,
}

/// Observed state of one broker.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BrokerPodStatus {
    /// Broker id, which equals the ordinal of the pod.
    pub id: i32,
    /// Name of the broker's pod.
    pub pod: String,
    /// Id of the metadata log directory. A new volume has a new id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory_id: Option<String>,
    /// Software version that the broker reports, or else the tag of its image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Rack with which the broker is registered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// Whether the pod is ready.
    #[serde(default)]
    pub ready: bool,
    /// Whether all replicas on the broker are in sync.
    #[serde(default)]
    pub in_sync: bool,
    /// Number of partitions that the broker leads.
    #[serde(default)]
    pub leaders: i32,
    /// Number of replicas that the broker hosts.
    #[serde(default)]
    pub replicas: i32,
    /// Whether the broker is excluded from the placement of new replicas.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cordoned: bool,
    /// Reason for a pending restart, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_reason: Option<String>,
    /// Reason why the pod cannot be scheduled or started, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Partition counts across all topics.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PartitionCounts {
    /// Total number of partitions.
    pub total: i32,
    /// Number of partitions with a replica that is out of sync.
    pub under_replicated: i32,
    /// Number of partitions with fewer in-sync replicas than `min.insync.replicas`.
    pub under_min_isr: i32,
    /// Number of partitions without a leader.
    pub offline: i32,
    /// Number of partitions with a single replica, which are offline whenever their broker is down.
    pub single_replica: i32,
}

/// Progress of the current operation.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct StepStatus {
    /// Create, Roll, ScaleUp, ScaleDown, Spread, Hibernate, Wake, StorageResize, VolumeReplacement,
    /// ListenerSetup, CertificateRenewal, ImageCheck, FeatureUpgrade, Rebalance, Recovery or Restore.
    pub kind: String,
    /// Id of the broker that the operation currently affects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broker: Option<i32>,
    /// Machine-readable reason why the operation is waiting, as in the metric `ottla_operator_roll_waiting`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<String>,
    /// Time since which the operation has waited for this reason, without progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_since: Option<Time>,
    /// Human-readable description of the operation's current state.
    #[serde(default)]
    pub message: String,
    /// Time at which the operation started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
    /// Number of brokers, volumes or partitions that remain.
    #[serde(default)]
    pub remaining: i32,
    /// Highest value of `remaining` during this operation.
    #[serde(default)]
    pub total: i32,
    /// Bytes that remain on the brokers that are being drained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_bytes: Option<i64>,
    /// Estimated time of completion at the current rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub estimated_end: Option<Time>,
}
