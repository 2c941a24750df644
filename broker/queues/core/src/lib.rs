//! The delivery of records to share groups (KIP-932, decision 0054). Their membership is in [`ottla_groups_core`].
//!
//! A *share-partition* is one pair of group and partition. The partition's leader runs its [`SharePartition`], and
//! writes every change to the [`Shard`] of the share coordinator that stores it. The rules that span a group's
//! partitions are in [`dispatch`]. The leader of a dead-letter partition runs the group's [`DeadJobs`] in it.

mod config;
mod dead_jobs;
pub mod dead_letter;
pub mod dispatch;
mod grant;
mod holder;
pub mod holds;
mod letter;
mod listing;
mod log;
mod memory;
mod partition;
mod record;
pub mod repeats;
mod selector;
mod shard;
mod stored;
#[cfg(test)]
mod tests;

pub use config::{
    CREATED, Config, FIFO_SUFFIX, OffsetReset, creation_of, dead_letter_queue, declared_topics, group_value,
    groups_with, is_fifo, is_paused,
};
pub use dead_jobs::{Candidates, DeadJobs, Vacancy};
pub use grant::{Acquired, Decompressed, Grant, Need};
pub use holder::Holder;
pub use letter::job_of_letter;
pub use listing::Scan;
pub use log::{Log, LogBatch, Lookup};
pub use memory::{Account, Charge, MemoryQuota};
pub use partition::{
    Acknowledgement, Counters, DeadLetters, LeaseAction, LeaseLimits, LeaseOutcome, Limits, OVERDUE_MS,
    SessionEnd, SharePartition, SurveyStep,
};
pub use record::Record;
pub use selector::{Filter, FilterError, Selector};
pub use shard::{Operation, Response, Shard};
pub use stored::{
    Backlog, Cause, Details, Kind, LetterRef, Note, Origin, Receipt, RecordState, Removed, ReturnedJob,
    SchedulePosition, ShareKey, Snapshot, Transfer, Update, Version,
};
