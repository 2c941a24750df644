//! The fields of a Cluster that customize its broker pods.
//!
//! The serialized [`PodTemplate`] is part of the restart hash. A new field must be skipped while it has its
//! default value, or an operator upgrade would restart every broker.

use k8s_openapi::api::core::v1::{
    Affinity, Container, EnvVar, LocalObjectReference, PodSecurityContext, SecurityContext, Toleration,
    TopologySpreadConstraint, Volume, VolumeMount,
};
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Customization of the broker pods. A change causes a rolling restart.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PodTemplate {
    /// Additional pod labels. The prefixes `ottla.dev/` and `app.kubernetes.io/` are reserved.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[x_kube(
        validation = Rule::new(
            "!self.exists(key, key.startsWith('ottla.dev/') || key.startsWith('app.kubernetes.io/'))"
        )
        .message("labels with the prefix ottla.dev/ or app.kubernetes.io/ are set by the operator")
    )]
    #[schemars(extend("maxProperties" = 100))]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations of the broker pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub annotations: BTreeMap<String, String>,
    /// Labels that a node must have to run a broker.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Node affinity, pod affinity and pod anti-affinity of the broker pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// Tolerations that allow brokers to run on tainted nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
    /// Topology spread constraints. If not set, pods are spread across zones and nodes on a best-effort
    /// basis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topology_spread_constraints: Option<Vec<TopologySpreadConstraint>>,
    /// Priority class of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_class_name: Option<String>,
    /// Secrets with credentials for pulling the images, in addition to those of the operator's default image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_pull_secrets: Vec<LocalObjectReference>,
    /// Seconds that a terminating broker has to obtain a restart permit, transfer leadership and flush its
    /// logs.
    #[serde(default = "default_grace")]
    #[schemars(range(min = 30, max = 3600))]
    pub termination_grace_period_seconds: i64,
    /// Additional environment variables of the broker container. Names that start with `OTTLA_` or `KAFKA_`
    /// are broker settings and belong in `config`. `POD_NAME` and `POD_NAMESPACE` are already defined.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<EnvVar>,
    /// Additional volumes. The names `data`, `config` and `pod` are reserved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<Volume>,
    /// Additional mounts of the broker container. They must not overlap its binary, configuration or data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_mounts: Vec<VolumeMount>,
    /// Containers that run beside the broker. They can mount `data` read-only and cannot use the broker's
    /// ports. A container without a `securityContext` gets one that satisfies the restricted Pod Security
    /// Standard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sidecars: Vec<Container>,
    /// Containers that start before the broker, with the same rules as `sidecars`. A proxy that must outlive
    /// the broker's shutdown belongs here, with `restartPolicy: Always`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub init_containers: Vec<Container>,
    /// Security context of the pod. Without it, user, group and `fsGroup` are 65532. With it, only the ids
    /// that it names are set, so `{}` leaves them to OpenShift. `runAsNonRoot` and `seccompProfile` keep
    /// their restricted defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<PodSecurityContext>,
    /// Security context of the broker container. Fields that it omits keep their restricted defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_security_context: Option<SecurityContext>,
}

const fn default_grace() -> i64 {
    180
}

impl Default for PodTemplate {
    fn default() -> Self {
        Self {
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            node_selector: BTreeMap::new(),
            affinity: None,
            tolerations: Vec::new(),
            topology_spread_constraints: None,
            priority_class_name: None,
            image_pull_secrets: Vec::new(),
            termination_grace_period_seconds: default_grace(),
            env: Vec::new(),
            volumes: Vec::new(),
            volume_mounts: Vec::new(),
            sidecars: Vec::new(),
            init_containers: Vec::new(),
            security_context: None,
            container_security_context: None,
        }
    }
}

/// Controls the NetworkPolicy of the broker pods.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicySpec {
    /// Whether to create a NetworkPolicy that allows ingress only to the listeners and the metrics port.
    #[serde(default = "enabled")]
    pub enabled: bool,
    /// The sources that may reach port 9644, such as Prometheus. That port has no login, and its metrics name topics
    /// and groups. An empty list allows any source. The default is the Cluster's namespace, or any source while the
    /// condition ClosedByDefault is false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 100))]
    pub metrics_peers: Option<Vec<NetworkPolicyPeer>>,
}

impl Default for NetworkPolicySpec {
    fn default() -> Self {
        Self { enabled: true, metrics_peers: None }
    }
}

const fn enabled() -> bool {
    true
}

/// Controls the PodDisruptionBudget of the broker pods. A change restarts no broker.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DisruptionBudget {
    /// Whether to create the budget. Turn it off to use your own, because Kubernetes cannot evict a pod that
    /// has two.
    #[serde(default = "enabled")]
    pub enabled: bool,
    /// Number of brokers that may be evicted at a time. With 0, a node drain waits until you delete the pod.
    /// Brokers stop one at a time, so a second evicted broker could be killed while it waits for its turn.
    #[serde(default = "default_max_unavailable")]
    #[schemars(range(min = 0, max = 1))]
    pub max_unavailable: i32,
    /// When an unready broker may be evicted. `IfHealthyBudget` requires the budget to be met. `AlwaysAllow`
    /// lets drains continue during an outage, but also evicts brokers that are catching up.
    #[serde(default)]
    pub unhealthy_pod_eviction_policy: EvictionPolicy,
    /// Additional labels of the budget.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub labels: BTreeMap<String, String>,
    /// Annotations of the budget.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub annotations: BTreeMap<String, String>,
}

impl Default for DisruptionBudget {
    fn default() -> Self {
        Self {
            enabled: true,
            max_unavailable: default_max_unavailable(),
            unhealthy_pod_eviction_policy: EvictionPolicy::default(),
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
        }
    }
}

const fn default_max_unavailable() -> i32 {
    1
}

/// The values of `PodDisruptionBudget.spec.unhealthyPodEvictionPolicy`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EvictionPolicy {
    #[default]
    IfHealthyBudget,
    AlwaysAllow,
}
