//! The settings of a mirror and the access to its source, which brokers, the CLI and the operator share.

pub mod check;
mod config;
pub mod copy_back;
mod deleted_keys;
mod fence;
pub mod groups;
mod log_starts;
pub mod queues;
mod selection;
mod source;
pub mod verify;
mod window;

pub use config::{MirrorConfig, StartPosition, holds_secret, is_secret};
pub use log_starts::Unread;
pub use ottla_types::mirror::{
    AbortedTransaction, ExistingTopics, Failure, FailureCause, MirrorAction, MirrorState, MirrorStatus,
    PartitionStatus, Properties, StopPoint, TopicOrigin, TopicStatus,
};
pub use selection::{Filter, Patterns, fence_acl};
pub use source::{
    CopiedSettings, Source, SourceLeader, SourceMetadata, SourceOffsets, SourceTopic, list_offsets,
};

/// The result of a [`MirrorAction`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Altered {
    /// The topics that the action matched.
    pub topics: Vec<String>,
    pub warnings: Vec<String>,
    /// The matching topics of the source that a start could not copy.
    pub left_out: Vec<String>,
}
