//! Balancing by load and size: the controller's proposals, and the bytes that move plans have left.
//!
//! The serde names are part of the ClusterAdmin API and of the inter-broker protocol.

use crate::move_plan::{MoveLimits, PlannedMove};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The name of the plan that executes a proposal, unless its approval names another.
pub const BALANCE_PLAN: &str = "auto/balance";

/// What a proposal evens out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    /// The bytes per second that each broker receives and sends.
    Load,
    /// The same as `Load`, but only by changing leaders, which copies nothing.
    Leaders,
    /// The share of its volumes that each broker's replicas take.
    Size,
}

impl Goal {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Load => "load",
            Self::Leaders => "leaders",
            Self::Size => "size",
        }
    }
}

/// A question for the controller's balancer. None of them changes the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Query {
    Status {},
    Propose {
        goal: Goal,
    },
    Show {
        number: u32,
    },
    /// Improves moves that were planned by counts, and fails if they do not fit into the volumes.
    Weigh {
        moves: Vec<PlannedMove>,
        purpose: Purpose,
    },
}

/// What the moves of [`Query::Weigh`] are for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// The result may also move replicas that the moves leave where they are.
    Spread {},
    /// The result copies no further replicas, and none to `brokers`, which need not be cordoned yet.
    Drain { brokers: Vec<i32> },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    Status(Status),
    Proposal(Proposal),
    Moves(Vec<PlannedMove>),
    /// The reason why the controller cannot tell yet.
    Unknown(String),
}

/// Executes exactly the moves of a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    pub number: u32,
    #[serde(default)]
    pub limits: MoveLimits,
    /// Replaces [`BALANCE_PLAN`].
    pub name: Option<String>,
    pub reason: Option<String>,
}

impl Approval {
    #[must_use]
    pub const fn new(number: u32, limits: MoveLimits) -> Self {
        Self { number, limits, name: None, reason: None }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// How far the busiest broker's traffic is above the mean, if that is known.
    pub imbalance_percent: Option<u32>,
    /// The proposal that the controller recommends.
    pub suggestion: Option<Summary>,
    /// What the balancer does, or why it does nothing.
    pub message: String,
    /// By the name of an unfinished plan. A plan is missing while the size of one of its partitions is unknown.
    pub remaining: BTreeMap<String, Effort>,
}

/// The copying that moves need.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effort {
    pub bytes: u64,
    /// The time at the rate limit. Slow disks and waits add to it.
    pub seconds: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Identifies the moves.
    pub number: u32,
    pub goal: Goal,
    pub partitions: usize,
    /// At the default rate of a plan.
    pub effort: Effort,
    /// How far the highest broker is above the mean.
    pub imbalance_percent: Change<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change<T> {
    pub before: T,
    pub after: T,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    pub summary: Summary,
    pub brokers: Vec<BrokerChange>,
    /// Omits the topics that the client may not describe.
    pub moves: Vec<ProposedMove>,
    /// Why the brokers remain uneven, if they do.
    pub obstacle: Option<Obstacle>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerChange {
    pub id: i32,
    /// The traffic of producers, consumers and replication.
    pub bytes_per_second: Change<u64>,
    pub bytes: Change<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposedMove {
    pub topic: String,
    pub partition: i32,
    /// The preferred leader comes first.
    pub replicas: Change<Vec<i32>>,
    /// The bytes to copy.
    pub bytes: u64,
    /// The reason for the move is that it takes `relief` off this broker.
    pub relieves: i32,
    /// In bytes for [`Goal::Size`], and otherwise in bytes per second.
    pub relief: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obstacle {
    pub broker: i32,
    /// The topic of a partition that exceeds the broker's share by itself.
    pub topic: Option<String>,
    /// A broker below the mean has no room for replicas.
    pub lacks_room: bool,
    /// The search has ended at its limit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unfinished: bool,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker {} stays above the mean, because ", self.broker)?;
        match &self.topic {
            Some(topic) => {
                write!(f, "one partition of {topic} exceeds its share; add partitions, or spread the keys")
            }
            None if self.is_unfinished => {
                f.write_str("one proposal cannot have more moves; ask for another when these are done")
            }
            None if self.lacks_room => {
                f.write_str("other brokers are fuller than ottla.balance.max.volume.percent")
            }
            None => f.write_str("its partitions are too large, or racks or free space keep them there"),
        }
    }
}
