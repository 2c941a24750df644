//! Rack-aware replica placement, shared by the controller, the CLI and the operator.
//!
//! [`place`] assigns new partitions; the planners reassign existing ones with minimal movement. Results
//! depend only on the arguments and the seed.
//!
//! Invariants:
//! - A replica set has no duplicate broker and spans as many racks as possible.
//! - A cordoned broker receives no new replicas, and neither does one outside a partition's allowed racks.

mod directories;
mod fleet;
mod leaders;
mod leveling;
mod place;
mod plan;
mod room;
mod stand_ins;
#[cfg(test)]
mod tests;

pub use directories::{Directory, DirectoryMove, level_directories};
pub use fleet::Move;
pub use leveling::{Capacity, Freedom, LeaderChange, Leveling, Weight};
pub use place::{Demand, Placed, place, place_with_intentions};
pub use plan::{change_replication_factor, drain, rebalance, spread};
pub use room::{check_room, scaling_room};

use ottla_types::{BrokerId, ErrorCode};
use std::collections::BTreeMap;

/// Whether a broker can be given replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Availability {
    Active,
    /// Fenced or shutting down: receives a replica only if no active broker spans the racks as well.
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

/// True if a topic whose replicas are restricted to the racks `allowed` may use a broker in `rack`. An empty
/// list restricts nothing.
#[must_use]
pub fn is_allowed(allowed: &[String], rack: Option<&str>) -> bool {
    allowed.is_empty() || allowed.iter().any(|name| Some(name.as_str()) == rack)
}

/// Returns the position of the highest count, if that exceeds the mean by more than a quarter plus five. The
/// margins keep small clusters and deleted topics from counting as an imbalance.
#[must_use]
pub fn overloaded(counts: &[usize]) -> Option<usize> {
    let mean = counts.iter().sum::<usize>().div_ceil(counts.len().max(1));
    let highest = (0..counts.len()).rev().max_by_key(|&position| counts[position])?;
    (counts[highest] > mean + mean / 4 + 5).then_some(highest)
}

/// The allowed racks of a planner's partitions. It is collected from one list for each partition, in their
/// order; an empty list restricts nothing, and neither does the default.
#[derive(Debug, Clone, Default)]
pub struct AllowedRacks<'a>(BTreeMap<usize, &'a [String]>);

impl<'a> AllowedRacks<'a> {
    fn of(&self, partition: usize) -> &'a [String] {
        self.0.get(&partition).copied().unwrap_or_default()
    }
}

impl<'a> FromIterator<&'a [String]> for AllowedRacks<'a> {
    fn from_iter<I: IntoIterator<Item = &'a [String]>>(lists: I) -> Self {
        Self(lists.into_iter().enumerate().filter(|(_, racks)| !racks.is_empty()).collect())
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
    #[error(
        "the replication factor {replication_factor} cannot be reached in the racks {}, to which a topic is restricted",
        racks.join(", ")
    )]
    TooFewAllowedBrokers { replication_factor: usize, racks: Vec<String> },
    #[error(
        "the replication factor {replication_factor} cannot be reached while broker {} is down; start that broker",
        broker.0
    )]
    BrokerDown { replication_factor: usize, broker: BrokerId },
    #[error("the replication factor must be at least 1")]
    NoReplicas,
}

impl PlacementError {
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        ErrorCode::InvalidReplicationFactor
    }
}
