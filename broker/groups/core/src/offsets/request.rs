//! Version-independent requests and replies of OffsetCommit, TxnOffsetCommit, OffsetFetch and OffsetDelete.

use ottla_types::{ErrorCode, Offset, TimestampMs, TopicId};
use std::sync::Arc;

/// The identity under which a client commits offsets.
#[derive(Debug, Clone, Copy)]
pub struct Committer<'a> {
    /// Empty for a client that is not a group member.
    pub member_id: &'a str,
    pub group_instance_id: Option<&'a str>,
    /// Negative for a client that is not a group member.
    pub generation_id_or_member_epoch: i32,
    /// True for a TxnOffsetCommit request.
    pub transactional: bool,
    /// True from OffsetCommit version 9 on. Older clients get `UNSUPPORTED_VERSION` or `ILLEGAL_GENERATION`
    /// instead of `STALE_MEMBER_EPOCH` or `GROUP_ID_NOT_FOUND`.
    pub knows_member_epochs: bool,
}

impl Committer<'_> {
    /// True if the request names no member, instance or generation.
    #[must_use]
    pub const fn is_anonymous(&self) -> bool {
        self.generation_id_or_member_epoch < 0
            && self.member_id.is_empty()
            && self.group_instance_id.is_none()
    }
}

/// An OffsetCommit (versions 2 to 10) or TxnOffsetCommit (0 to 5).
#[derive(Debug, Clone)]
pub struct CommitRequest<'a> {
    pub group_id: &'a str,
    pub from: Committer<'a>,
    /// Overrides the broker's retention (versions 2 to 4); `None` for -1.
    pub retention_ms: Option<i64>,
    /// The caller must remove unknown and unauthorized topics.
    pub topics: Vec<CommitTopic<'a>>,
}

#[derive(Debug, Clone)]
pub struct CommitTopic<'a> {
    /// The caller resolves the name if the request has only an id.
    pub name: &'a str,
    /// Zero if the id is unknown.
    pub topic_id: TopicId,
    pub partitions: Vec<CommitPartition<'a>>,
}

#[derive(Debug, Clone, Copy)]
pub struct CommitPartition<'a> {
    pub partition: i32,
    /// The next offset to read.
    pub offset: Offset,
    /// The leader epoch of the last record read, or -1.
    pub leader_epoch: i32,
    /// Opaque client data that is stored with the offset.
    pub metadata: &'a str,
}

/// Error codes by topic and then by partition, in request order.
pub type CommitReply = Vec<Vec<ErrorCode>>;

/// One group of an OffsetFetch (versions 1 to 10; below 8 there is one group).
#[derive(Debug, Clone)]
pub struct FetchGroup<'a> {
    pub group_id: &'a str,
    /// Optional, and only present from version 9 on.
    pub member_id: Option<&'a str>,
    /// Negative if the request has no member.
    pub member_epoch: i32,
    /// `None` fetches all offsets of the group.
    pub topics: Option<Vec<FetchTopic<'a>>>,
    /// Rejects offsets that an open transaction may change (KIP-447).
    pub require_stable: bool,
}

#[derive(Debug, Clone)]
pub struct FetchTopic<'a> {
    pub name: &'a str,
    pub partitions: Vec<i32>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedTopic {
    pub name: Arc<str>,
    pub partitions: Vec<FetchedPartition>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedPartition {
    pub partition: i32,
    /// The committed offset; -1 if there is none.
    pub offset: Offset,
    /// Set to -1 if unknown.
    pub leader_epoch: i32,
    /// `None` stands for the empty string.
    pub metadata: Option<Arc<str>>,
    /// Used by lag metrics and tools; -1 if no offset is committed.
    pub commit_timestamp_ms: TimestampMs,
    /// A missing offset is not an error.
    pub error: ErrorCode,
}

impl FetchedPartition {
    #[must_use]
    pub const fn without_offset(partition: i32, error: ErrorCode) -> Self {
        Self { partition, offset: -1, leader_epoch: -1, metadata: None, commit_timestamp_ms: -1, error }
    }
}

#[derive(Debug, Clone)]
pub struct DeleteRequest<'a> {
    pub group_id: &'a str,
    pub topics: Vec<FetchTopic<'a>>,
}
