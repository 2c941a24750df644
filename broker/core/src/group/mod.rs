//! Group coordination and committed offsets. [`Shard`] is the state machine for one partition of
//! `__consumer_offsets`.
//!
//! The module decides membership, partition ownership, when to rebalance and which offsets are committed.
//! There is no I/O: handlers return records and replies, and time, topic metadata and random ids are
//! arguments. [`coordinator`] documents how to drive a shard.
//!
//! [`classic`] and [`consumer`] (KIP-848) implement the two rebalance protocols, [`offsets`] manages
//! committed offsets, and [`records`] defines the log format.

pub mod classic;
pub mod consumer;
pub mod consumer_protocol;
mod context;
pub mod coordinator;
mod footprint;
#[cfg(test)]
mod harness;
mod image;
pub mod offsets;
pub mod records;
#[cfg(test)]
mod resilience_tests;
pub mod settings;
pub mod timers;
pub mod topics;

pub use context::{AppendId, CoordinatorResult, Counters, Effect, Refusal, Timestamps, Token};
pub use coordinator::{RequestContext, Shard, append_error};
pub use settings::{AssignorName, CoordinatorConfig, GroupSettings, MigrationPolicy, Overrides};
pub use topics::{NoTopics, Topic, Topics};

/// Invariant checks scan at most this many members, partitions or offsets, so that debug builds can still
/// serve large groups. Beyond that size, only the constant-time assertions run.
const MAX_CHECKED_ENTRIES: usize = 32;

/// Maps a group to its partition of `__consumer_offsets` with Java's `String.hashCode`, as Kafka does.
///
/// # Panics
/// Panics if `partitions` is not positive.
#[must_use]
pub fn partition_for(group_id: &str, partitions: i32) -> i32 {
    assert!(partitions > 0, "__consumer_offsets has no partitions");
    let hash =
        group_id.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // Kafka's `Utils.abs` maps `i32::MIN` to zero.
    hash.checked_abs().unwrap_or(0) % partitions
}
