//! The log of one partition (Kafka's `UnifiedLog`).
//!
//! The state lives in [`parts`], where each type guards its own invariants. The other modules implement one
//! operation each and decide the order of disk operations. A `Log` is used under its owner's lock; slow work
//! such as syncing and compaction is returned as a plan and runs without the lock.
//!
//! Besides the in-memory invariants that [`Log::check`] asserts:
//! - a failed write is rolled back, or takes the log directory offline;
//! - everything below the recovery point is durable, and its checkpoint never runs ahead of it.

mod append;
mod clean;
mod cleanable;
mod flush;
mod group_sync;
mod integrity;
mod open;
mod producers;
mod read;
mod recovery;
mod retention;
mod timestamps;
mod truncate;

pub use append::AppendInfo;
pub(crate) use clean::{CleanPlan, SourceSegment};
pub use cleanable::LogToClean;
pub use flush::{FlushPlan, sync_through};
pub(crate) use group_sync::for_each_in_parallel;
pub use group_sync::sync_together;
pub use open::{Recovery, RecoveryReport};
pub use producers::AbortedTransaction;
pub(crate) use producers::marker_of;
pub use read::LogSlice;
pub use timestamps::TimestampOffset;

use crate::checkpoint::{Durability, format_epochs, replace_file};
use crate::config::LogConfig;
use crate::epoch_cache::LeaderEpochCache;
use crate::error::{DiskError, IoContext, LogError};
use crate::log_dir::LogDir;
use crate::names;
use crate::producer_state::{ProducerStates, RejectedBatches};
use crate::segment::{Segment, SegmentDir};
use ottla_types::{LeaderEpoch, Offset, TimestampMs, TopicPartition};
use parking_lot::Mutex;
use read::PositionCache;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// The segments of a partition and the state derived from them.
#[derive(Debug)]
pub struct Log {
    log_dir: Arc<LogDir>,
    dir: PathBuf,
    partition: TopicPartition,
    config: Arc<LogConfig>,
    segments: Vec<Segment>,
    log_start_offset: Offset,
    log_end_offset: Offset,
    recovery_point: Offset,
    flushed_offset: Offset,
    unflushed_since: Option<TimestampMs>,
    truncations: u64,
    sync_turn: Arc<Mutex<()>>,
    dirty_bytes: u64,
    dir_changes: u64,
    dir_changes_synced: u64,
    epochs: LeaderEpochCache,
    epochs_dirty: bool,
    epochs_unsynced: bool,
    producers: ProducerStates,
    rejected: RejectedBatches,
    snapshots: producers::Snapshots,
    hints: PositionCache,
    deleted_files: Vec<(PathBuf, TimestampMs)>,
    uses_reserve: bool,
    corrupt: OnceLock<String>,
}

impl Log {
    fn segment_dir(&self) -> SegmentDir<'_> {
        SegmentDir { disk: &**self.log_dir.disk(), path: &self.dir, extra_suffix: "" }
    }

    #[must_use]
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The partition directory, which contains the segment files.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    #[must_use]
    pub fn log_dir(&self) -> &Arc<LogDir> {
        &self.log_dir
    }

    #[must_use]
    pub fn config(&self) -> &Arc<LogConfig> {
        &self.config
    }

    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        self.config = config;
    }

    #[must_use]
    pub fn log_start_offset(&self) -> Offset {
        self.log_start_offset
    }

    /// The offset that the next record will be assigned.
    #[must_use]
    pub fn log_end_offset(&self) -> Offset {
        self.log_end_offset
    }

    /// Records and index entries below this offset are durable, so recovery starts here.
    #[must_use]
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// Records below this offset survive a power loss.
    #[must_use]
    pub fn flushed_offset(&self) -> Offset {
        self.flushed_offset
    }

    /// The total size of all segments, excluding indexes.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size_bytes).sum()
    }

    #[must_use]
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    #[must_use]
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest()
    }

    /// The number of truncations so far. Work done without the lock compares it to detect that it is stale.
    pub(crate) fn truncations(&self) -> u64 {
        self.truncations
    }

    pub(crate) fn rename_to(&mut self, dir: PathBuf) -> Result<(), DiskError> {
        let renamed = self.log_dir.disk().rename(&self.dir, &dir).during("rename", &self.dir);
        self.report_disk_error(renamed)?;
        self.dir = dir;
        self.dir_changes += 1;
        Ok(())
    }

    /// All leader epochs with their start offsets, oldest first.
    #[must_use]
    pub fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        self.epochs.entries()
    }

    /// The largest epoch not above `epoch` and its end offset, for `OffsetForLeaderEpoch`.
    #[must_use]
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_offset_for(epoch, self.log_end_offset)
    }

    /// The leader epoch of the record at `offset`.
    #[must_use]
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_at(offset)
    }

    /// Starts `epoch` at the log end offset when this replica becomes leader. The checkpoint is written with
    /// the epoch's first batch: losing an empty epoch does not change where any other epoch ends.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) -> Result<(), LogError> {
        self.check_online()?;
        self.epochs.assign(epoch, self.log_end_offset);
        Ok(())
    }

    /// Allows appends while the log directory is marked full. Only the metadata log uses this.
    pub(crate) fn use_reserve(&mut self) {
        self.uses_reserve = true;
    }

    /// The reason why this log or its log directory is out of service.
    #[must_use]
    pub fn offline_reason(&self) -> Option<&str> {
        self.corrupt.get().map(String::as_str).or_else(|| self.log_dir.offline_reason())
    }

    /// The reason why this log is out of service while its log directory is healthy.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.corrupt.get().map(String::as_str).filter(|_| self.log_dir.offline_reason().is_none())
    }

    /// Closes all file handles; they are reopened on demand.
    pub(crate) fn release_files(&mut self) {
        self.segments.iter_mut().for_each(Segment::release);
    }

    fn check_online(&self) -> Result<(), LogError> {
        match self.offline_reason() {
            None => Ok(()),
            Some(reason) => Err(LogError::Offline { path: self.dir.clone(), reason: reason.to_owned() }),
        }
    }

    /// Passes `result` through, first applying an error to the state of the log or its log directory.
    fn report_disk_error<T>(&self, result: Result<T, DiskError>) -> Result<T, DiskError> {
        if let Err(error) = &result {
            self.handle_disk_error(error);
        }
        result
    }

    fn handle_disk_error(&self, error: &DiskError) {
        if self.log_dir.is_confined_to(&self.dir, error) {
            self.corrupt.get_or_init(|| error.to_string());
        } else {
            self.log_dir.handle_error(error);
        }
    }

    fn active(&self) -> &Segment {
        &self.segments[self.segments.len() - 1]
    }

    /// Borrows a segment together with the directory that its methods need.
    fn segment(&mut self, index: usize) -> (SegmentDir<'_>, &mut Segment) {
        let dir = SegmentDir { disk: &**self.log_dir.disk(), path: &self.dir, extra_suffix: "" };
        (dir, &mut self.segments[index])
    }

    fn active_mut(&mut self) -> (SegmentDir<'_>, &mut Segment) {
        let last = self.segments.len() - 1;
        self.segment(last)
    }

    fn segment_index(&self, offset: Offset) -> Option<usize> {
        self.segments.partition_point(|segment| segment.base_offset <= offset).checked_sub(1)
    }

    fn save_epochs(&mut self) -> Result<(), DiskError> {
        let path = self.dir.join(names::LEADER_EPOCH_CHECKPOINT);
        let text = format_epochs(self.epochs.entries());
        let written = replace_file(&**self.log_dir.disk(), &path, text.as_bytes(), Durability::Cached);
        self.report_disk_error(written)?;
        self.epochs_dirty = false;
        self.epochs_unsynced = true;
        self.dir_changes += 1;
        Ok(())
    }

    /// Writes buffered index entries, then releases handles and buffers unused since the previous call.
    pub fn release_idle(&mut self) -> Result<(), LogError> {
        if self.offline_reason().is_some() {
            return Ok(());
        }
        let (dir, active) = self.active_mut();
        let flushed = active.flush_indexes(dir);
        self.report_disk_error(flushed)?;
        for segment in &mut self.segments {
            segment.release_idle();
        }
        Ok(())
    }
}
