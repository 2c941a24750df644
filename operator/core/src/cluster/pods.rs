//! What users add to the brokers' pods.

use k8s_openapi::api::core::v1::{
    Affinity, Container, EnvVar, LocalObjectReference, PodSecurityContext, SecurityContext, Toleration,
    TopologySpreadConstraint, Volume, VolumeMount,
};
use kube::KubeSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What else the brokers' pods have. A change restarts the brokers one after the other.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PodTemplate {
    /// Further labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[x_kube(
        validation = Rule::new(
            "!self.exists(key, key.startsWith('ottla.dev/') || key.startsWith('app.kubernetes.io/'))"
        )
        .message("labels of ottla.dev/ and app.kubernetes.io/ are set by the operator")
    )]
    #[schemars(extend("maxProperties" = 100))]
    pub labels: BTreeMap<String, String>,
    /// Further annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub annotations: BTreeMap<String, String>,
    /// Labels that nodes must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Where pods may and may not run. Without it brokers of one cluster avoid each other's nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// Taints of nodes that do not matter.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
    /// How pods are spread. Without it they are spread over zones as evenly as nodes allow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topology_spread_constraints: Option<Vec<TopologySpreadConstraint>>,
    /// Priority class of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_class_name: Option<String>,
    /// Secrets to pull the image with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_pull_secrets: Vec<LocalObjectReference>,
    /// Seconds that a broker has to stop: to wait for the permit of the others, hand over what it leads, and flush.
    #[serde(default = "default_grace")]
    #[schemars(range(min = 30, max = 3600))]
    pub termination_grace_period_seconds: i64,
    /// Additional environment variables of the broker container. Names that start with `OTTLA_` or `KAFKA_` are broker
    /// settings and belong in `config`. `POD_NAME` and `POD_NAMESPACE` are already defined.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<EnvVar>,
    /// Additional volumes. The names `data`, `config` and `pod` are reserved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<Volume>,
    /// Additional mounts of the broker container. They must not overlap its binary, configuration or data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_mounts: Vec<VolumeMount>,
    /// Containers that run beside the broker. They can mount `data` read-only and cannot use the broker's ports. A
    /// container without a `securityContext` gets one that satisfies the restricted Pod Security Standard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sidecars: Vec<Container>,
    /// Containers that start before the broker, with the same rules as `sidecars`. A proxy that must outlive the broker's
    /// shutdown belongs here, with `restartPolicy: Always`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub init_containers: Vec<Container>,
    /// Security context of the pod. Without it, user, group and `fsGroup` are 65532. With it, only the ids that it names
    /// are set, so `{}` leaves them to OpenShift. `runAsNonRoot` and `seccompProfile` keep their restricted defaults.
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

/// Who may connect to the brokers.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicySpec {
    /// Whether there is a NetworkPolicy, which lets in clients, brokers and scrapes and nothing else.
    #[serde(default = "enabled")]
    pub enabled: bool,
}

impl Default for NetworkPolicySpec {
    fn default() -> Self {
        Self { enabled: true }
    }
}

const fn enabled() -> bool {
    true
}
