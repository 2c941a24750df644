//! The fields of a Cluster that request a rebalancing and show its progress.

use kube::KubeSchema;
use ottla_types::balance;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to spread the replicas and preferred leaders evenly over the brokers.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[x_kube(validation = Rule::new("self.id != oldSelf.id || !has(self.proposal) || has(oldSelf.proposal) && self.proposal == oldSelf.proposal").message("change id together with proposal"))]
#[serde(rename_all = "camelCase")]
pub struct Rebalance {
    /// Any name for this request, such as a date. It runs once; change the name to rebalance again.
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[-A-Za-z0-9_.:]+$"))]
    pub id: String,
    /// Approves the proposal with this number, from `status.balance` or the CLI. Without it, the request evens out the
    /// numbers of replicas and leaders. A new number needs a new `id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 999_999_999))]
    pub proposal: Option<i32>,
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

/// What the brokers' balancer reports.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BalanceStatus {
    /// What the balancer does, or why it does nothing.
    pub message: String,
    /// The moves that the balancer recommends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proposal: Option<ProposalStatus>,
    /// Bytes that all unfinished move plans have yet to copy, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_bytes: Option<i64>,
    /// Time that the longest of them needs at its rate limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_seconds: Option<i64>,
}

#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ProposalStatus {
    /// The value for `spec.rebalance.proposal`.
    pub number: i64,
    /// What the proposal evens out: `load`, `leaders` or `size`.
    pub by: String,
    /// Number of partitions that change.
    pub partitions: i64,
    /// Bytes to copy.
    pub bytes: i64,
    /// Time for the copies at the default rate.
    pub seconds: i64,
    /// How far the highest broker is above the mean.
    pub percent_before: i64,
    /// The same after the moves.
    pub percent_after: i64,
}

impl BalanceStatus {
    pub(crate) fn new(status: &balance::Status, unfinished_plans: usize) -> Self {
        let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let efforts = status.remaining.values().filter(|_| status.remaining.len() == unfinished_plans);
        Self {
            message: status.message.clone(),
            proposal: status.suggestion.as_ref().map(|summary| ProposalStatus {
                number: summary.number.into(),
                by: summary.goal.as_str().to_owned(),
                partitions: signed(summary.partitions as u64),
                bytes: signed(summary.effort.bytes),
                seconds: signed(summary.effort.seconds),
                percent_before: summary.imbalance_percent.before.into(),
                percent_after: summary.imbalance_percent.after.into(),
            }),
            remaining_bytes: efforts
                .clone()
                .map(|effort| effort.bytes)
                .reduce(u64::saturating_add)
                .map(signed),
            remaining_seconds: efforts.map(|effort| effort.seconds).max().map(signed),
        }
    }
}
