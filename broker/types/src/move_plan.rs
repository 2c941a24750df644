//! Move plans: named sets of partition reassignments that the controller stores and executes.
//!
//! The serde names are part of the ClusterAdmin API and of the inter-broker protocol.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The maximum number of moves in a submitted plan.
pub const MAX_PLAN_MOVES: usize = 20_000;
/// The maximum number of unfinished plans. As many finished ones stay listed.
pub const MAX_PLANS: usize = 64;
pub const MAX_PLAN_NAME_BYTES: usize = 300;
pub const MAX_PLAN_REASON_BYTES: usize = 1_024;
pub const DEFAULT_MAX_MOVES: u32 = 50;
/// Leaves most of the bandwidth of a small cloud volume to the clients.
pub const DEFAULT_MOVE_BYTES_PER_SECOND: u64 = 10 << 20;
/// The name of the plan with which the controller moves back what an outage has displaced.
pub const REPAIR_PLAN: &str = "auto/repair";

/// The reassignment of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedMove {
    pub topic: String,
    pub partition: i32,
    /// The target replicas, preferred leader first.
    pub replicas: Vec<i32>,
}

/// The pace of a plan. `None` selects the default, and zero is refused.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveLimits {
    /// The number of partitions that move at a time.
    pub max_moves: Option<u32>,
    /// The rate at which each broker sends, and at which it receives, existing records. Records that are
    /// produced during a move are copied in addition.
    pub bytes_per_second: Option<u64>,
}

/// A plan to execute, which replaces any plan of the same name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMovePlan {
    /// Identifies the plan and its owner, as in `operator/drain`. Consists of `[A-Za-z0-9._/-]`.
    pub name: String,
    /// Free text that is shown with the plan.
    #[serde(default)]
    pub reason: String,
    pub moves: Vec<PlannedMove>,
    #[serde(default)]
    pub limits: MoveLimits,
}

/// A change to an unfinished plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MovePlanAction {
    /// Starts no more moves, and stops copying for those in flight.
    Pause,
    Resume,
    /// Drops the pending moves and reverts those in flight.
    Cancel,
    /// Replaces both of the limits.
    SetLimits(MoveLimits),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MovePlanState {
    #[default]
    Running,
    Paused,
    /// Every move is done or was skipped.
    Completed,
    Cancelled,
}

impl MovePlanState {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Completed => "completed",
            Self::Cancelled => "cancelled",
        }
    }

    #[must_use]
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Completed | Self::Cancelled)
    }
}

/// The reason why some moves of a running plan are held up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum MoveWait {
    /// The broker holds a restart permit.
    Restart { broker: i32 },
    /// A broker whose replica must catch up is fenced or stopping.
    BrokerDown { broker: i32 },
    /// A broker whose replica must catch up has a full log directory.
    DiskFull { broker: i32 },
    /// A partition has no leader to copy from.
    NoLeader,
    /// The brokers are busy with the moves of other plans.
    OtherMoves,
    /// A reason that a newer version introduced.
    #[serde(other)]
    Other,
}

impl fmt::Display for MoveWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Restart { broker } => write!(f, "waiting for broker {broker} to restart"),
            Self::BrokerDown { broker } => write!(f, "waiting for broker {broker}, which is down"),
            Self::DiskFull { broker } => write!(f, "waiting for disk space on broker {broker}"),
            Self::NoLeader => f.write_str("waiting for an offline partition to get a leader"),
            Self::OtherMoves => f.write_str("waiting for the moves of other plans"),
            Self::Other => f.write_str("waiting for a reason that this version does not know"),
        }
    }
}

/// The progress of a plan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovePlanStatus {
    pub name: String,
    pub reason: String,
    /// Increases with each submitted plan.
    pub id: u64,
    pub state: MovePlanState,
    /// The limits as they were requested.
    pub limits: MoveLimits,
    /// The rate in effect, which is below the limit after an ISR has shrunk.
    pub bytes_per_second: u64,
    /// The sum of the following four counts.
    pub total: usize,
    pub pending: usize,
    pub moving: usize,
    pub done: usize,
    /// Moves that were cancelled or superseded, or that no longer applied.
    pub skipped: usize,
    pub wait: Option<MoveWait>,
}

impl MovePlanStatus {
    #[must_use]
    pub const fn remaining(&self) -> usize {
        self.pending + self.moving
    }
}
