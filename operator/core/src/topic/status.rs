//! The status subresource of a Topic.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Most recently observed state of the topic.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct TopicStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Name of the Kafka topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic_name: Option<String>,
    /// Kafka topic id, by which the operator detects that the topic was deleted and recreated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic_id: Option<String>,
    /// True while the operator creates the topic, so that `adoptionPolicy: Refuse` does not reject the
    /// result.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub creating: bool,
    /// Summary of the topic's partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<TopicPartitions>,
    /// Config overrides that this resource manages. Each is deleted when it is removed from `spec.config`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub config_keys: Vec<String>,
    /// The conditions Ready and Progressing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// Summary of a topic's partitions.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct TopicPartitions {
    /// Total number of partitions.
    pub count: i32,
    /// Lowest number of replicas of any partition.
    pub replication_factor: i32,
    /// Number of partitions with a replica that is out of sync.
    pub under_replicated: i32,
    /// Number of partitions without a leader.
    pub offline: i32,
    /// Number of partitions that are being reassigned.
    pub moving: i32,
}
