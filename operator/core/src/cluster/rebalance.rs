//! The fields of a Cluster that request a rebalancing and show its progress.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to spread the replicas and preferred leaders evenly over the brokers.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Rebalance {
    /// Any name for this request, such as a date. It runs once; change the name to rebalance again.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[-A-Za-z0-9_.:]+$"))]
    pub id: String,
    /// `Paused` stops the copying until the state is `Running` again. `Cancelled` reverts the moves in
    /// progress and ends the request, as does removing it.
    #[serde(default)]
    pub state: RebalanceState,
    /// Replaces `rollout.moveBytesPerSecond` for this request, also while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000_000_000_i64))]
    pub bytes_per_second: Option<i64>,
    /// Replaces `rollout.maxMoves` for this request, also while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub max_moves: Option<i32>,
}

/// The desired state of a rebalancing.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RebalanceState {
    #[default]
    Running,
    Paused,
    Cancelled,
}

/// Progress of the latest rebalancing.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RebalanceStatus {
    /// The `id` of the request.
    pub id: String,
    /// `Completed` and `Cancelled` are final.
    pub phase: RebalancePhase,
    /// Number of partitions in the plan.
    pub total: i32,
    /// Number of partitions that are being moved.
    pub moving: i32,
    /// Number of partitions that have been moved.
    pub done: i32,
    /// Number of partitions whose move was cancelled or has become obsolete.
    pub skipped: i32,
    /// Current rate limit of each broker, which the controller lowers after an ISR has shrunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<i64>,
    /// The reason why the rebalancing waits, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The stages of a rebalancing.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RebalancePhase {
    #[default]
    Pending,
    Running,
    Paused,
    Completed,
    Cancelled,
}
