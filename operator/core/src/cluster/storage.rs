//! The fields of a Cluster that configure its data volumes.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Data volume of each broker.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[x_kube(
    validation = Rule::new("self.ephemeral == oldSelf.ephemeral").message("ephemeral cannot be changed")
)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Minimum size of each broker's volume. `updateStrategy` decides how a change reaches existing volumes.
    #[serde(default = "default_size")]
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = positive_quantity())]
    pub size: String,
    /// Storage class of the volumes. If not set, new volumes get the default class and existing ones keep
    /// theirs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = super::DNS_SUBDOMAIN))]
    pub class: Option<String>,
    /// Expands the volumes when they fill up. Their class must allow expansion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_grow: Option<AutoGrow>,
    /// How `size` and `class` reach existing volumes. `InPlace` expands them if their class allows it, and
    /// reports any other difference. `Replace` gives one broker at a time a new volume, which is refilled
    /// from the other brokers. It also replaces a volume whose claim was deleted, or that no node of a changed
    /// `podTemplate` reaches.
    #[serde(default)]
    pub update_strategy: UpdateStrategy,
    /// Seconds after which a broker gets a new volume if the node of its local volume is deleted or not
    /// ready. A volume that holds the last in-sync replica of a partition is never replaced. Disabled if not
    /// set. Requires the chart value `operator.readNodes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub lost_node_timeout_seconds: Option<i64>,
    /// Stores data in an `emptyDir` volume, for tests. All records are lost if all pods are deleted at once.
    /// This field is immutable.
    #[serde(default)]
    pub ephemeral: bool,
    /// Retention policy for PersistentVolumeClaims that are no longer used.
    #[serde(default)]
    pub retention: Retention,
    /// Additional labels of new and existing claims. A change restarts no broker.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub labels: BTreeMap<String, String>,
    /// Annotations of new and existing claims. A change restarts no broker.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub annotations: BTreeMap<String, String>,
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            size: default_size(),
            class: None,
            auto_grow: None,
            update_strategy: UpdateStrategy::default(),
            lost_node_timeout_seconds: None,
            ephemeral: false,
            retention: Retention::default(),
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
        }
    }
}

pub(super) fn positive_quantity() -> kube::core::Rule {
    kube::core::Rule::new("isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))")
        .message("must be a quantity above zero, such as 100Gi")
}

/// The growth of volumes beyond their minimum size.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct AutoGrow {
    /// Size beyond which a volume is not expanded.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = positive_quantity())]
    pub limit: String,
    /// Usage at which a volume is expanded.
    #[serde(default = "default_at_percent")]
    #[schemars(range(min = 10, max = 95))]
    pub at_percent: i32,
    /// Size of a step, as a share of the present size.
    #[serde(default = "default_by_percent")]
    #[schemars(range(min = 5, max = 1000))]
    pub by_percent: i32,
}

const fn default_at_percent() -> i32 {
    80
}

const fn default_by_percent() -> i32 {
    25
}

fn default_size() -> String {
    "10Gi".to_owned()
}

/// Retention policy for PersistentVolumeClaims that are no longer used.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// Whether the claims are retained or deleted when the Cluster is deleted.
    #[serde(default)]
    pub when_deleted: RetentionPolicy,
    /// Whether a claim is retained or deleted after a scale-down has drained and removed its broker.
    #[serde(default)]
    pub when_scaled: RetentionPolicy,
}

/// How a change of size or storage class reaches existing volumes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UpdateStrategy {
    /// Volumes are expanded and never replaced.
    #[default]
    InPlace,
    /// Volumes are replaced one broker at a time.
    Replace,
}

/// Whether an unused claim is retained or deleted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RetentionPolicy {
    /// The claim remains until an administrator deletes it.
    #[default]
    Retain,
    /// The claim is deleted together with its data.
    Delete,
}
