//! The fields of a Cluster that request and show its restore from a bucket.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to restore a new cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Restore {
    /// The id of the cluster that began the folder in the bucket. Required if several clusters share the URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub source: Option<String>,
    /// `Preview` only shows the plan in `status.restore`. `Drill` restores a cluster that only reads the bucket.
    /// `TakeOver` also makes it the owner, once, unless the original is still running. `Automatic` does the same if the
    /// Cluster is new and its bucket has a backup, and otherwise nothing, so it can stay in Git.
    #[serde(default)]
    pub mode: RestoreMode,
    /// Restores all uploaded records instead of the last moment. Transactions can then be incomplete.
    #[serde(default)]
    pub latest: bool,
    /// Resumes retention and compaction, which a restore pauses. This has no effect on later pauses.
    #[serde(default)]
    pub resume_cleanup: bool,
}

/// How far a restore goes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestoreMode {
    #[default]
    Preview,
    Drill,
    TakeOver,
    Automatic,
}

/// The steps of a restore.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestorePhase {
    /// The brokers are working on the preview or the restore.
    #[default]
    Running,
    /// The last attempt failed, and will be repeated.
    Failed,
    /// The original was still running. The attempt is repeated only after a change of the spec.
    Refused,
    /// The preview is complete.
    Planned,
    /// The restore is complete.
    Restored,
    /// A drill has asked for the bucket, and is not known to have got it.
    TakeOverUnconfirmed,
    /// The mode is `Automatic`, and the Cluster was in use or its bucket had no backup.
    NotNeeded,
}

/// Progress of a restore.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RestoreStatus {
    /// The step that the restore has reached.
    pub phase: RestorePhase,
    /// The mode on which the operator has last acted.
    pub mode: RestoreMode,
    /// The `metadata.generation` of the last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<i64>,
    /// Time at which the last attempt ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Time>,
    /// The reason why that attempt failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The id of the cluster that began the folder in the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// What is restored. Absent while that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<RestorePlanStatus>,
    /// Whether `resumeCleanup` no longer applies, because a pause could have another cause than the restore.
    #[serde(default)]
    pub cleanup_resumed: bool,
}

impl RestoreStatus {
    #[must_use]
    pub fn is_restored(&self) -> bool {
        matches!(self.phase, RestorePhase::Restored | RestorePhase::TakeOverUnconfirmed)
    }
}

/// The contents of the bucket.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RestorePlanStatus {
    /// The numbers of all topics, ACLs and groups.
    pub summary: String,
    /// Time at which the source last backed up a change of its topics, settings or ACLs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata_time: Option<Time>,
    /// Time to which the topics that are backed up, the groups and the queues return.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moment: Option<Time>,
    /// At most 50 topics, beginning with the tiered ones that are least complete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<RestoredTopicStatus>,
    /// At most 20 notes on what is not restored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A topic in the bucket.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RestoredTopicStatus {
    /// Name of the topic.
    pub name: String,
    /// A topic that is neither tiered nor backed up is restored without records.
    pub tiered: bool,
    /// Number of restored offsets in all partitions.
    pub offsets: i64,
    /// Every record that was committed before this time is restored. Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub complete_until: Option<Time>,
    /// Number of further offsets that the source is known to have had. Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_offsets: Option<i64>,
    /// The `retention.ms` of the restored topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_ms: Option<i64>,
    /// The `retention.bytes` of the restored topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_bytes: Option<i64>,
}
