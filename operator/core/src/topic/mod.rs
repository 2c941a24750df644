//! The `Topic` custom resource. Doc comments on its types become the descriptions in the CRD.
#![allow(clippy::duplicated_attributes, reason = "each printer column has a type")]

mod status;
#[cfg(test)]
mod tests;

pub use status::{TopicPartitions, TopicStatus};

use crate::dependent::{ClusterRef, Dependent};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Desired state of the topic.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "ottla.dev",
    version = "v1",
    kind = "Topic",
    plural = "topics",
    shortname = "ottlatopic",
    shortname = "ot",
    category = "ottla",
    namespaced,
    derive = "PartialEq",
    status = "TopicStatus",
    doc = "A topic of a Cluster.",
    selectable = ".spec.clusterRef.name",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Partitions", type_ = "integer", json_path = ".status.partitions.count"),
    printcolumn(name = "Replicas", type_ = "integer", json_path = ".status.partitions.replicationFactor"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Topic", type_ = "string", json_path = ".status.topicName", priority = 1),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        priority = 1
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[x_kube(
    validation = Rule::new(
        "has(self.topicName) == has(oldSelf.topicName) && \
         (!has(self.topicName) || self.topicName == oldSelf.topicName)"
    )
    .message("topicName cannot be changed: a topic cannot be renamed"),
    validation = Rule::new("self.partitions >= oldSelf.partitions")
        .message("partitions can only grow: Kafka does not support removing partitions")
)]
#[serde(rename_all = "camelCase")]
pub struct TopicSpec {
    /// The Cluster that hosts the topic. This field is immutable.
    #[x_kube(
        validation = Rule::new("self == oldSelf").message("clusterRef cannot be changed: create a new Topic for the other cluster")
    )]
    pub cluster_ref: ClusterRef,

    /// Name of the Kafka topic. Defaults to `metadata.name`. This field is immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 249), regex(pattern = r"^[a-zA-Z0-9._-]+$"))]
    #[x_kube(
        validation = Rule::new("self != '.' && self != '..'").message("\".\" and \"..\" are not valid topic names"),
        validation = Rule::new("!self.startsWith('__')")
            .message("names that begin with __ are reserved for internal topics")
    )]
    pub topic_name: Option<String>,

    /// Number of partitions, which can be increased but not decreased.
    #[serde(default = "default_partitions")]
    #[schemars(range(min = 1, max = 10_000))]
    pub partitions: i32,

    /// Number of replicas of each partition. A change starts a reassignment. If not set, the topic is created
    /// with the cluster's default, limited to the brokers that `placement` allows, and the operator does not
    /// manage its replication factor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 15))]
    pub replication_factor: Option<i32>,

    /// Topic configuration, with Kafka's keys. Values are strings: quote numbers and booleans.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub config: BTreeMap<String, String>,

    /// Policy for config overrides that are not in `config`. `Additive` keeps them, unless this resource set
    /// them earlier. `Exact` deletes them.
    #[serde(default)]
    pub config_policy: ConfigPolicy,

    /// Restricts the brokers to which replicas are assigned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,

    /// Whether the Kafka topic and its records are retained or deleted when this resource is deleted. A topic
    /// that another Topic refers to is always retained.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,

    /// Policy for a Kafka topic that already exists. `Adopt` manages it and applies this spec. `Refuse`
    /// leaves it unchanged and reports the reason `Exists`.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
}

const fn default_partitions() -> i32 {
    1
}

/// Policy for config overrides that are not in the spec.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConfigPolicy {
    /// Overrides are kept, unless this resource set them earlier.
    #[default]
    Additive,
    /// Overrides are deleted, so that the topic has exactly the config of the spec.
    Exact,
}

/// Restricts the brokers to which replicas are assigned.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    /// Racks whose brokers may receive replicas, also in scaling and rebalancing. A change moves no replica by
    /// itself. The racks are stored in the setting `ottla.placement.racks`.
    #[schemars(length(min = 1, max = 50))]
    pub racks: Vec<String>,
}

/// Policy for the Kafka topic when its resource is deleted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeletionPolicy {
    /// The topic and its records are retained.
    #[default]
    Retain,
    /// The topic and its records are deleted.
    Delete,
}

/// Policy for a Kafka topic that already exists.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AdoptionPolicy {
    /// The operator manages the topic and applies the spec to it.
    #[default]
    Adopt,
    /// The operator leaves the topic unchanged and reports the conflict.
    Refuse,
}

impl Topic {
    /// The name of the Kafka topic: `spec.topicName`, or else `metadata.name`.
    #[must_use]
    pub fn topic_name(&self) -> &str {
        self.spec.topic_name.as_deref().or(self.metadata.name.as_deref()).unwrap_or_default()
    }
}

impl Dependent for Topic {
    const FINALIZER: &'static str = "ottla.dev/topic";

    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }

    fn conditions(&self) -> &[Condition] {
        self.status.as_ref().map_or(&[], |status| &status.conditions)
    }
}
