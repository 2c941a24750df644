//! The requests and reports of mirrors, which copy topics from another cluster with their offsets.

mod failure;
mod handover;
pub mod pattern;
mod request;
pub mod settings;
mod status;

pub use failure::{Failure, FailureCause};
pub use handover::{
    Handover, HandoverMode, HandoverReport, HandoverRequest, Intent, SourceTask, Step, StopReason,
};
pub use request::{ExistingTopics, MirrorAction, MirrorRequest, MirrorResponse, Properties};
pub use status::{
    AbortedTransaction, MirrorState, MirrorStatus, PartitionStatus, StopPoint, TopicOrigin, TopicStatus,
};

/// The level of `ottla.metadata.version` from which an Ottla source has mirrors itself.
pub const FEATURE_LEVEL: i16 = 5;
/// The most mirrors in one cluster.
pub const MAX_MIRRORS: usize = 16;
/// The time without a new record at the source that a promotion waits for by default.
pub const DEFAULT_QUIET_PERIOD_MS: u64 = 5_000;
