//! The status of a Mirror. No field is derived from the contents of a Secret.

use super::{Promotion, Selection};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::KubeSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Most recently observed state of the mirror.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MirrorStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The cluster id of the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_cluster_id: Option<String>,
    /// The uid and `resourceVersion` of the Secret whose credentials the brokers have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_version: Option<String>,
    /// The value of `spec.topics` that is in effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started: Option<Selection>,
    /// The number of topics in each state, such as `MIRRORING` or `STOPPED`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub topics: BTreeMap<String, i64>,
    /// The offsets that remain to be copied. Absent while that is unknown for a partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_records: Option<i64>,
    /// The copy has every record that the source had this long ago. Absent while that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<i64>,
    /// For the first ten such topics, the offsets that the source has beyond a promotion. They were written
    /// there afterwards, or lost in a failover.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub late_records: BTreeMap<String, i64>,
    /// The first failed partition of the first ten topics that have one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<PartitionFailure>,
    /// The first ten topics, settings, offsets and ACLs that cannot be copied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The entries of `spec.promote` that have begun.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub promotions: Vec<PromotionStatus>,
    /// The conditions are Ready, CaughtUp and, with `spec.promote`, Promoted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// A partition that is no longer copied.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct PartitionFailure {
    /// Name of the Kafka topic.
    pub topic: String,
    /// Index of the partition.
    pub partition: i32,
    /// The cause of the failure.
    pub message: String,
    /// The commands with which to continue.
    pub remedy: String,
}

/// The progress of a promotion.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct PromotionStatus {
    /// The entry of `spec.promote`.
    pub entry: Promotion,
    /// Whether all topics of the entry have become writable, after which it has no further effect.
    pub done: bool,
}
