//! The fields of a Group that declare a job queue and show its redrive.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A job queue.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Queue {
    /// Names of the Kafka topics that hold the jobs. The Group does not create them.
    #[schemars(length(min = 1, max = 50), inner(length(max = 249), regex(pattern = r"^[a-zA-Z0-9._-]+$")))]
    pub topics: Vec<String>,
    /// Topic for the jobs that are given up, or an empty string for none. Defaults to `dlq.` and the group id.
    /// The operator creates it unless a Topic resource declares it, and never deletes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 249), regex(pattern = r"^[a-zA-Z0-9._-]*$"))]
    pub dead_letter_topic: Option<String>,
    /// Whether the queue delivers no jobs. If not set, other tools can pause and resume the queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// Maximum number of jobs that all workers hold together; 0 means no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1_000_000_000))]
    pub max_in_flight: Option<i32>,
    /// Conditions on the headers of a job, such as `type=email|sms,region!=eu`. Other records are skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4000))]
    pub filter: Option<String>,
    /// Whether a job waits until the earlier jobs of its key and partition are finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_by_key: Option<bool>,
    /// Maximum number of jobs that a worker holds, above 1 from each broker. Defaults to 1; 0 leaves it to the client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1_000_000_000))]
    pub prefetch: Option<i32>,
    /// Any token, such as a date. Each new token makes the dead jobs due again, for this group
    /// alone. Removing the token cancels a running redrive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[-A-Za-z0-9_.:]+$"))]
    pub redrive: Option<String>,
}

/// Progress or result of a redrive.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RedriveStatus {
    /// The value of `spec.queue.redrive` that requested it.
    pub token: String,
    /// `Completed`, `Failed` and `Cancelled` are final.
    pub phase: RedrivePhase,
    /// Number of jobs that were returned to the queue. An interrupted step may be missing from the counts.
    pub redriven: i64,
    /// Number of jobs that cannot return, because their record or partition is gone or their letter is malformed.
    pub skipped: i64,
    /// The reason why the redrive waits or has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Id of the dead-letter topic at the start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic_id: Option<String>,
    /// The offset at which the redrive ends in each partition of that topic. Later letters wait for the next one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub end_offsets: Vec<i64>,
    /// The ten previous tokens, newest first. A rollback to one of them starts no redrive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_tokens: Vec<String>,
}

/// The stages of a redrive.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RedrivePhase {
    #[default]
    Pending,
    Running,
    Completed,
    Failed,
    Cancelled,
}
