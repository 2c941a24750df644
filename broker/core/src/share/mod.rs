//! The delivery of records to share groups (KIP-932, decision 0054). Their membership is in [`crate::group`].
//!
//! A *share-partition* is one pair of group and partition. The partition's leader runs its [`SharePartition`], and
//! writes every change to the [`Shard`] of the share coordinator that stores it.

mod config;
pub mod dead_letter;
mod log;
mod memory;
mod partition;
mod record;
mod shard;
mod stored;
#[cfg(test)]
mod tests;

pub use config::{Config, OffsetReset, group_value};
pub use log::{Log, LogBatch, Lookup};
pub use memory::{Charge, MemoryQuota};
pub use partition::{Acknowledgement, Acquired, Counters, DeadLetters, Grant, Limits, SharePartition};
pub use record::Record;
pub use shard::{Operation, Response, Shard};
pub use stored::{Cause, RecordState, SchedulePosition, ShareKey, Snapshot, UNRESOLVED, Update, Version};
