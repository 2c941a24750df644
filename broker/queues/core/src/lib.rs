//! The delivery of records to share groups (KIP-932, decision 0054). Their membership is in [`ottla_groups_core`].
//!
//! A *share-partition* is one pair of group and partition. The partition's leader runs its [`SharePartition`], and
//! writes every change to the [`Shard`] of the share coordinator that stores it. The rules that span a group's
//! partitions are in [`dispatch`].

mod config;
pub mod dead_letter;
pub mod dispatch;
mod grant;
mod holder;
pub mod holds;
mod log;
mod memory;
mod partition;
mod record;
mod selector;
mod shard;
mod stored;
#[cfg(test)]
mod tests;

pub use config::{Config, OffsetReset, declared_topics, group_value, groups_with};
pub use grant::{Acquired, Decompressed, Grant, Need};
pub use holder::Holder;
pub use log::{Log, LogBatch, Lookup};
pub use memory::{Account, Charge, MemoryQuota};
pub use partition::{
    Acknowledgement, Counters, DeadLetters, Limits, OVERDUE_MS, SessionEnd, SharePartition, SurveyStep,
};
pub use record::Record;
pub use selector::{Filter, FilterError, Selector};
pub use shard::{Operation, Response, Shard};
pub use stored::{
    Cause, Origin, RecordState, Removed, SchedulePosition, ShareKey, Snapshot, Update, Version,
};
