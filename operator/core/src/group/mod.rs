//! The `Group` custom resource. Doc comments on its types become the descriptions in the CRD.
#![allow(clippy::duplicated_attributes, reason = "each printer column has a type")]

mod queue;

pub use queue::{Queue, RedrivePhase, RedriveStatus};

use crate::dependent::{ClusterRef, Dependent};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Desired settings of the group.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "ottla.dev",
    version = "v1",
    kind = "Group",
    plural = "groups",
    shortname = "ottlagroup",
    category = "ottla",
    namespaced,
    derive = "PartialEq",
    status = "GroupStatus",
    doc = "A job queue, or the settings of a share group or a consumer group of a Cluster.",
    selectable = ".spec.clusterRef.name",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Group", type_ = "string", json_path = ".status.groupId", priority = 1),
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
        "has(self.groupId) == has(oldSelf.groupId) && (!has(self.groupId) || self.groupId == oldSelf.groupId)"
    )
    .message("groupId cannot be changed: create a new Group for the other group")
)]
#[serde(rename_all = "camelCase")]
pub struct GroupSpec {
    /// The Cluster that hosts the group. This field is immutable.
    #[x_kube(
        validation = Rule::new("self == oldSelf")
            .message("clusterRef cannot be changed: create a new Group for the other cluster")
    )]
    pub cluster_ref: ClusterRef,

    /// The `group.id` of the consumers. Defaults to `metadata.name`. This field is immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub group_id: Option<String>,

    /// Declares the group as a job queue with a retry backoff and dead letters.
    /// `config` can override the defaults of a queue, but must not contain a setting that has a field here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<Queue>,

    /// Group configuration, with Kafka's keys. Values are strings: quote numbers and booleans. Other overrides
    /// are kept, unless this resource set them earlier.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 100))]
    pub config: BTreeMap<String, String>,
}

/// Most recently observed state of the group's settings.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct GroupStatus {
    /// The `metadata.generation` that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The `group.id` of the consumers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_id: Option<String>,
    /// Config overrides that this resource manages. Each is deleted with the resource, or when it is removed
    /// from the spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub config_keys: Vec<String>,
    /// The declared topics of the queue that do not exist.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_topics: Vec<String>,
    /// The reason why the brokers cannot write to the group's dead-letter topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letter_problem: Option<String>,
    /// Progress or result of the latest redrive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redrive: Option<RedriveStatus>,
    /// The only condition is Ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

impl Group {
    /// The id of the Kafka group: `spec.groupId`, or else `metadata.name`.
    #[must_use]
    pub fn group_id(&self) -> &str {
        self.spec.group_id.as_deref().or(self.metadata.name.as_deref()).unwrap_or_default()
    }

    pub(crate) fn managed_keys(&self) -> &[String] {
        self.status.as_ref().map_or(&[], |status| &status.config_keys)
    }
}

impl Dependent for Group {
    const FINALIZER: &'static str = "ottla.dev/group";

    fn cluster_ref(&self) -> &ClusterRef {
        &self.spec.cluster_ref
    }

    fn conditions(&self) -> &[Condition] {
        self.status.as_ref().map_or(&[], |status| &status.conditions)
    }
}
