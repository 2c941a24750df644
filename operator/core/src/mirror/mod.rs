//! The `Mirror` custom resource. Doc comments on its types become the descriptions in the CRD.
#![allow(clippy::duplicated_attributes, reason = "each printer column has a type")]

mod status;

pub use status::{MirrorStatus, PartitionFailure, PromotionStatus};

use crate::dependent::{ClusterRef, Dependent};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const SECRET_NAME: &str = r"^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$";

/// Desired state of the mirror.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "ottla.dev",
    version = "v1",
    kind = "Mirror",
    plural = "mirrors",
    shortname = "ottlamirror",
    category = "ottla",
    namespaced,
    derive = "PartialEq",
    status = "MirrorStatus",
    doc = "Copies topics, committed offsets and ACLs from a running Kafka or Ottla cluster into a Cluster.",
    selectable = ".spec.clusterRef.name",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Caught-Up",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"CaughtUp\")].status"
    ),
    printcolumn(name = "Lag", type_ = "integer", json_path = ".status.lagRecords"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct MirrorSpec {
    /// The Cluster that receives the copy, which must be in the same namespace. This field is immutable.
    #[x_kube(
        validation = Rule::new("self == oldSelf")
            .message("clusterRef cannot be changed: create a new Mirror for the other cluster")
    )]
    pub cluster_ref: ClusterRef,

    /// The cluster to copy from. Its address and credentials can change, but its cluster id cannot.
    pub source: MirrorSource,

    /// The topics to copy, except those that begin with `__`. A topic that is already mirrored continues when it
    /// is no longer selected.
    #[serde(default)]
    pub topics: Selection,

    /// The groups whose committed offsets are copied.
    #[serde(default)]
    pub groups: Selection,

    /// The ACLs to copy, by principal (`User:alice`) or by resource (`Topic:orders`). The principals of the
    /// Cluster's Users are always excluded.
    #[serde(default)]
    pub acls: Selection,

    /// Further settings of the mirror, such as `replication.factor` or `ottla.mirror.start`. Values are strings.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 50))]
    #[x_kube(
        validation = Rule::new(
            "self.all(key, key.startsWith('mirror.') || key.startsWith('ottla.mirror.') || key in ['client.id', \
             'replication.factor', 'request.timeout.ms', 'source.cluster.id', 'topic.properties.exclude', \
             'ssl.cipher.suites', 'ssl.enabled.protocols', 'ssl.endpoint.identification.algorithm', 'ssl.protocol'])"
        )
        .message("a key is unknown, or is derived from source, topics, groups or acls; credentials belong in a Secret")
    )]
    pub config: BTreeMap<String, String>,

    /// Suspends all copying. A promotion with `force` still takes place.
    #[serde(default)]
    pub paused: bool,

    /// Makes topics writable. Each entry is carried out once, and removing it undoes nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub promote: Vec<Promotion>,
}

/// The address of a source and the credentials for it.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MirrorSource {
    /// Addresses as `host:port`, which the brokers must be able to reach.
    #[schemars(length(min = 1, max = 20), inner(length(min = 1, max = 260)))]
    pub bootstrap_servers: Vec<String>,
    /// Secret with the credentials, such as that of a Strimzi or Ottla user. Its keys are `sasl.jaas.config`,
    /// `username` and `password`, `user.crt` and `user.key`, or `tls.crt` and `tls.key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = SECRET_NAME))]
    pub secret_name: Option<String>,
    /// Secret whose `ca.crt` verifies the source's brokers. Defaults to `secretName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = SECRET_NAME))]
    pub ca_secret_name: Option<String>,
    /// Whether connections are encrypted. By default they are if either Secret is named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
    /// The mechanism for a password. Defaults to the Secret's `sasl.mechanism`, or else to `SCRAM-SHA-512`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]))]
    pub sasl_mechanism: Option<String>,
}

/// Selects names with regular expressions.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// Names or regular expressions, of which one must match the whole name. An empty list selects nothing.
    #[serde(default = "everything")]
    #[schemars(length(max = 200), inner(length(min = 1, max = 300)))]
    pub include: Vec<String>,
    /// Names or regular expressions, of which none may match the whole name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 200), inner(length(min = 1, max = 300)))]
    pub exclude: Vec<String>,
}

fn everything() -> Vec<String> {
    vec![".*".to_owned()]
}

impl Default for Selection {
    fn default() -> Self {
        Self { include: everything(), exclude: Vec::new() }
    }
}

/// Topics that become writable together.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[x_kube(
    validation = Rule::new("!(self.force && self.fenceSource)")
        .message("force does not contact the source, so it cannot be combined with fenceSource")
)]
#[serde(rename_all = "camelCase")]
pub struct Promotion {
    /// Names or regular expressions, each of which must match the whole name of a mirrored topic.
    #[schemars(length(min = 1, max = 200), inner(length(min = 1, max = 300)))]
    pub topics: Vec<String>,
    /// Fails over at once, without the source. Records that have not been copied are lost.
    #[serde(default)]
    pub force: bool,
    /// Makes the topics read-only at the source, once they have caught up. The operator connects to the source
    /// for this, with the mirror's credentials.
    #[serde(default)]
    pub fence_source: bool,
    /// The time without a new record at the source that the promotion waits for. Defaults to 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 3600))]
    pub quiet_period_seconds: Option<i32>,
}

impl Dependent for Mirror {
    const FINALIZER: &'static str = "ottla.dev/mirror";

    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }

    fn conditions(&self) -> &[Condition] {
        self.status.as_ref().map_or(&[], |status| &status.conditions)
    }
}
