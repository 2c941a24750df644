//! Rack-aware replica placement, shared by the controller, the CLI and the operator.
//!
//! [`place`] assigns new partitions; the planners reassign existing ones with minimal movement. Results
//! depend only on the arguments and the seed.
//!
//! Invariants:
//! - A replica set has no duplicate broker and spans as many racks as possible.
//! - A cordoned broker receives no new replicas.

mod fleet;
mod leaders;
mod place;
mod plan;
#[cfg(test)]
mod tests;

pub use fleet::Move;
pub use leaders::balance_leaders;
pub use place::place;
pub use plan::{change_replication_factor, drain, rebalance};

use ottla_types::{BrokerId, ErrorCode};

/// Whether a broker can be given replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Availability {
    Active,
    /// Fenced or shutting down: receives replicas only if active brokers are too few, and never leads.
    Inactive,
    /// Cordoned or being drained: receives no replicas.
    Cordoned,
}

/// A broker as placement sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    pub id: BrokerId,
    /// Brokers without a rack are treated as sharing one.
    pub rack: Option<String>,
    pub availability: Availability,
    /// The number of replicas over all topics.
    pub replicas: u32,
    /// The number of preferred leaders over all topics.
    pub leaders: u32,
    /// The number of replicas of the topic being placed.
    pub topic_replicas: u32,
    /// The number of preferred leaders of the topic being placed.
    pub topic_leaders: u32,
}

impl Broker {
    /// An active broker without replicas.
    #[must_use]
    pub const fn new(id: BrokerId, rack: Option<String>) -> Self {
        Self {
            id,
            rack,
            availability: Availability::Active,
            replicas: 0,
            leaders: 0,
            topic_replicas: 0,
            topic_leaders: 0,
        }
    }
}

/// The requested replication factor cannot be satisfied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    #[error("no broker is active")]
    NoActiveBroker,
    #[error(
        "the replication factor {replication_factor} cannot be reached: {brokers} broker(s) can take replicas"
    )]
    TooFewBrokers { replication_factor: usize, brokers: usize },
    #[error("the replication factor must be at least 1")]
    NoReplicas,
}

impl PlacementError {
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        ErrorCode::InvalidReplicationFactor
    }
}
