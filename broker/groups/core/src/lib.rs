//! Group coordination and committed offsets. [`Shard`] is the state machine for one partition of
//! `__consumer_offsets`.
//!
//! The module decides membership, partition ownership, when to rebalance and which offsets are committed.
//! There is no I/O: handlers return records and replies, and time, topic metadata and random ids are
//! arguments. [`coordinator`] documents how to drive a shard.
//!
//! [`classic`] and [`consumer`] (KIP-848) implement the two rebalance protocols, and [`share`] the
//! membership of share groups. [`offsets`] manages committed offsets, and [`records`] defines the log format.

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
pub mod share;
pub mod timers;
pub mod topics;

pub use context::{AppendId, CoordinatorResult, Counters, Effect, Refusal, Token};
pub use coordinator::{RequestContext, Shard, append_error};
pub use settings::{AssignorName, CoordinatorConfig, GroupSettings, MigrationPolicy, Overrides};
pub use topics::{NoTopics, Topic, Topics};

/// Invariant checks scan at most this many members, partitions or offsets, so that debug builds can still
/// serve large groups. Beyond that size, only the constant-time assertions run.
const MAX_CHECKED_ENTRIES: usize = 32;
