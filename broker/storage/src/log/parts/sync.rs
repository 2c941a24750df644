//! Tracks how much of a log is durable: `recovery_point <= flushed_offset <= log_end_offset`.
//!
//! A sync runs without the log's lock, so the log can grow or be truncated meanwhile. [`SyncState::begin`]
//! captures the state in a ticket, and completing the sync credits only what that ticket covered.

use crate::log_dir::MAX_TAIL_BYTES;
use ottla_types::{Offset, TimestampMs};
use std::ops::Range;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncKind {
    /// Syncs segment files and advances the flushed offset.
    Records,
    /// Also syncs indexes and leader epochs, and advances the recovery point.
    Checkpoint,
}

/// A byte position in the segment with the given base offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentPosition {
    pub base_offset: Offset,
    pub position: u64,
}

/// A sync in progress, with the state at the time it was planned.
#[derive(Debug)]
pub(crate) struct SyncTicket {
    pub kind: SyncKind,
    pub upto: Offset,
    /// The physical position of `upto`.
    end: SegmentPosition,
    planned: SyncState,
}

impl SyncTicket {
    pub fn tail(&self) -> Option<Range<u64>> {
        self.planned.tail(self.end)
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct SyncState {
    recovery_point: Offset,
    flushed_offset: Offset,
    /// The physical position of `flushed_offset`; unknown until the first sync after opening or truncating.
    flushed_position: Option<SegmentPosition>,
    unflushed_since: Option<TimestampMs>,
    /// An upper bound of the bytes above the recovery point.
    dirty_bytes: u64,
    /// Offsets are reused after a truncation, which invalidates any work planned before it.
    truncations: u64,
    /// Incremented by each change to the partition directory that the next sync must cover.
    dir_version: u64,
    /// `None` until the first sync, because the previous process may have left the directory unsynced.
    synced_dir_version: Option<u64>,
    /// The number of checkpoints whose planning has begun.
    checkpoints: u64,
    /// The number of the latest successful checkpoint; `None` until the first, because the previous process may
    /// have left indexes unsynced.
    completed_checkpoint: Option<u64>,
}

impl SyncState {
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    pub fn flushed_offset(&self) -> Offset {
        self.flushed_offset
    }

    pub fn unflushed_since(&self) -> Option<TimestampMs> {
        self.unflushed_since
    }

    pub fn dirty_bytes(&self) -> u64 {
        self.dirty_bytes
    }

    pub fn truncations(&self) -> u64 {
        self.truncations
    }

    pub fn is_first_sync(&self) -> bool {
        self.synced_dir_version.is_none()
    }

    pub fn is_dir_synced(&self) -> bool {
        self.synced_dir_version == Some(self.dir_version)
    }

    /// The unflushed bytes of a log that ends at `end`, if the flush journal can make them durable.
    pub fn tail(&self, end: SegmentPosition) -> Option<Range<u64>> {
        let start = self.flushed_position.filter(|start| start.base_offset == end.base_offset)?;
        let is_small = end.position <= start.position + MAX_TAIL_BYTES;
        (is_small && self.is_dir_synced()).then_some(start.position..end.position)
    }

    pub fn record_append(&mut self, bytes: u64, now: TimestampMs) {
        self.dirty_bytes += bytes;
        self.unflushed_since.get_or_insert(now);
    }

    pub fn record_dir_change(&mut self) {
        self.dir_version += 1;
    }

    /// Invalidates the syncs, cleaning passes and directory moves in progress.
    pub fn begin_truncation(&mut self) {
        self.truncations += 1;
        self.flushed_position = None;
    }

    pub fn lower_recovery_point(&mut self, offset: Offset) {
        self.recovery_point = self.recovery_point.min(offset);
    }

    pub fn truncate_to(&mut self, offset: Offset) {
        self.lower_recovery_point(offset);
        self.flushed_offset = self.flushed_offset.min(offset);
    }

    /// Starts over with a log that is durable below `offset` and has up to `dirty_bytes` above it.
    pub fn reset(&mut self, offset: Offset, dirty_bytes: u64) {
        *self = Self {
            recovery_point: offset,
            flushed_offset: offset,
            unflushed_since: None,
            dirty_bytes,
            ..*self
        };
    }

    /// Counts a checkpoint. Returns true if the previous one has completed; otherwise an index may be unsynced
    /// although it was not written since.
    pub fn begin_checkpoint(&mut self) -> bool {
        let is_complete = self.completed_checkpoint == Some(self.checkpoints);
        self.checkpoints += 1;
        is_complete
    }

    /// Starts a sync of the records below `upto` and restarts the `flush.ms` timer.
    pub fn begin(&mut self, kind: SyncKind, upto: Offset, end: SegmentPosition) -> SyncTicket {
        let planned = self.clone();
        self.unflushed_since = None;
        SyncTicket { kind, upto, end, planned }
    }

    /// Credits a successful sync. Returns true if it was a checkpoint that covers the current directory
    /// entries.
    pub fn complete(&mut self, ticket: &SyncTicket) -> bool {
        let SyncTicket { kind, upto, end, planned } = ticket;
        self.synced_dir_version = self.synced_dir_version.max(Some(planned.dir_version));
        if planned.truncations != self.truncations {
            return false;
        }
        self.flushed_offset = self.flushed_offset.max(*upto);
        self.flushed_position = self.flushed_position.max(Some(*end));
        if *kind == SyncKind::Records {
            return false;
        }
        self.completed_checkpoint = self.completed_checkpoint.max(Some(planned.checkpoints));
        self.dirty_bytes = self.dirty_bytes.saturating_sub(planned.dirty_bytes);
        self.recovery_point = self.recovery_point.max(*upto);
        planned.dir_version == self.dir_version
    }

    /// Restores the `flush.ms` timer after a failed sync.
    pub fn abort(&mut self, ticket: &SyncTicket) {
        self.unflushed_since = ticket.planned.unflushed_since.or(self.unflushed_since);
    }

    pub fn check(&self, log_end_offset: Offset) {
        assert!(self.recovery_point <= self.flushed_offset, "the recovery point is not flushed: {self:?}");
        assert!(self.flushed_offset <= log_end_offset, "flushed beyond offset {log_end_offset}: {self:?}");
        assert!(self.synced_dir_version <= Some(self.dir_version), "synced a future directory: {self:?}");
    }
}
