//! The I/O that a quorum node requests from its caller.

use super::{CodecError, codec, history};
use crate::{Membership, NodeId};
use bytes::Bytes;

/// An action for the caller. Effects must be executed in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Write to the metadata log, then call [`super::Quorum::persisted`]. Raft makes no progress until then.
    Persist(Persist),
    /// Deliver `bytes` to [`super::Quorum::step`] on another node. Loss, delay and duplication are tolerated.
    Send { to: NodeId, bytes: Bytes },
    /// Replay these committed entries. Each is delivered once per process, in order and without gaps.
    Apply(Vec<Committed>),
    /// Replace the image with this committed snapshot.
    ApplySnapshot(Snapshot),
    /// The leader or the term has changed.
    Leadership(Leadership),
    /// Store a local snapshot. Once it is durable, delete the entries up to and including `compact_to`.
    SaveSnapshot { snapshot: StoredSnapshot, compact_to: u64 },
}

/// Raft state that must be on disk before the node continues.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Persist {
    /// The token to pass to [`super::Quorum::persisted`].
    pub number: u64,
    /// If present, replaces the whole log and all earlier snapshots.
    pub snapshot: Option<StoredSnapshot>,
    /// Entries to append, after truncating the log at the index of the first.
    pub entries: Vec<StoredEntry>,
    /// The new hard state, if it changed.
    pub hard_state: Option<Bytes>,
    /// True if the write must be followed by an fsync.
    pub must_sync: bool,
}

/// A log entry, whose bytes are opaque to storage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredEntry {
    /// Indexes start at 1 and have no gaps.
    pub index: u64,
    pub term: u64,
    pub bytes: Bytes,
}

impl StoredEntry {
    /// The data passed to [`super::Quorum::propose`]; `None` for the quorum's own entries.
    pub fn data(&self) -> Result<Option<Bytes>, CodecError> {
        let entry = codec::entry_from_bytes(self.index, self.term, &self.bytes)?;
        Ok(history::has_data(&entry).then_some(entry.data))
    }
}

/// A snapshot up to and including the entry at `index` and `term`. The bytes are opaque to storage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredSnapshot {
    pub index: u64,
    pub term: u64,
    pub bytes: Bytes,
}

/// A committed entry. Its index is also its offset in the metadata log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub index: u64,
    pub term: u64,
    pub payload: Payload,
}

/// The content of a committed entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// The data passed to [`super::Quorum::propose`].
    Data(Bytes),
    /// The configuration that takes effect at this entry.
    Membership(Membership),
    /// A no-op, such as the entry that starts a leader's term.
    Empty,
}

/// A snapshot from the leader, up to and including the entry at `index` and `term`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    pub index: u64,
    pub term: u64,
    pub membership: Membership,
    /// The data passed to [`super::Quorum::snapshot`].
    pub data: Bytes,
}

/// The current leader, as known to this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    pub leader: Option<NodeId>,
    /// The Raft term, which is also Kafka's controller epoch.
    pub term: u64,
    pub am_leader: bool,
}
