//! The log of one partition (Kafka's `UnifiedLog`).
//!
//! The state lives in [`parts`], where each type guards its own invariants. The other modules implement one
//! operation each and decide the order of disk operations. A `Log` is used under its owner's lock; slow work
//! such as syncing and compaction is returned as a plan and runs without the lock.
//!
//! Besides the in-memory invariants that [`Log::check`] asserts:
//! - a failed write is rolled back, or takes the log directory offline;
//! - everything below the recovery point is durable, and its checkpoint never runs ahead of it.

mod aborted;
mod admission;
mod append;
mod arrivals;
mod bounds;
mod clean;
mod cleanable;
mod files;
mod flush;
mod group_sync;
mod integrity;
mod offload;
mod open;
mod parts;
mod placeholders;
mod prefix;
mod producers;
mod promotion;
mod purged;
mod read;
mod recovery;
mod remote;
mod retention;
mod set_aside;
mod swap;
#[cfg(test)]
mod tests;
mod timestamps;
mod transactions;
mod truncate;
mod txn_index_recovery;
mod unread;
mod verify;

pub use aborted::AbortedTransaction;
pub use append::{AppendInfo, AppendOrigin};
pub use bounds::sync_log_start;
pub(crate) use clean::{CleanPlan, SourceSegment};
pub use cleanable::LogToClean;
pub use flush::{FlushPlan, sync_through};
pub use group_sync::sync_together;
pub use offload::{BaseSnapshot, LocalRetention, PreparedOffload, SpareSegment};
pub use open::{Recovery, RecoveryReport};
pub(crate) use prefix::IntactPrefix;
pub(crate) use producers::marker_of;
pub use read::LogSlice;
pub use remote::RemoteBase;
pub use retention::Retention;
pub use set_aside::{SetAside, SetAsidePlan, StagedStray};
pub use timestamps::TimestampOffset;
pub use unread::FirstUnread;
pub use verify::{SliceCheck, Suspicion, Verified, VerifyPlan, verify_range};

use crate::config::LogConfig;
use crate::error::{DiskError, IoContext, LogError};
use crate::log_dir::{LogDir, SpaceClaim};
use crate::names;
use crate::producer_state::{ProducerStates, RejectedBatches, VerificationGuards};
use crate::segment::{Segment, SegmentDir};
use bounds::BoundsState;
use ottla_types::{LeaderEpoch, Offset, TopicPartition};
use parking_lot::Mutex;
use parts::{
    DeletedFiles, EpochFile, LogState, Offsets, PositionCache, ProducerSnapshots, Segments, SyncState,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The segments of a partition and the state derived from them.
#[derive(Debug)]
pub struct Log {
    log_dir: Arc<LogDir>,
    dir: PathBuf,
    partition: TopicPartition,
    config: Arc<LogConfig>,
    claim: SpaceClaim,
    state: LogState,
    segments: Segments,
    offsets: Offsets,
    /// `None` unless the log is tiered.
    remote: Option<Box<remote::Remote>>,
    purged_offset: Offset,
    bounds: BoundsState,
    /// In the order of their offsets.
    arrivals: Vec<arrivals::Arrival>,
    suspicion: Suspicion,
    /// True if the log is known to hold the output of compaction, whatever its `cleanup.policy` is now.
    was_compacted: bool,
    swaps: u64,
    /// The end of the last cleaning pass that was planned since the log was opened.
    planned_end: Offset,
    positions: PositionCache,
    sync: SyncState,
    /// Serializes [`sync_through`], and is acquired before the log's own lock.
    sync_lock: Arc<Mutex<()>>,
    epochs: EpochFile,
    producers: ProducerStates,
    rejected: RejectedBatches,
    guards: VerificationGuards,
    snapshots: ProducerSnapshots,
    deleted_files: DeletedFiles,
}

impl Log {
    /// Panics if an in-memory invariant is violated. Debug builds call this after every mutation. The
    /// producer state can be large, and checks itself incrementally instead.
    pub fn check(&self) {
        let log_end_offset = self.offsets.end();
        self.offsets.check();
        self.segments.check(log_end_offset);
        self.positions.check(&self.segments);
        self.sync.check(log_end_offset);
        self.epochs.check();
        self.snapshots.check(log_end_offset);
    }

    fn debug_check(&self) {
        if cfg!(debug_assertions) {
            self.check();
        }
    }

    fn segment_dir(&self) -> SegmentDir<'_> {
        SegmentDir::new(self.log_dir.disk(), &self.dir)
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

    /// The offset that the next record will be assigned.
    #[must_use]
    pub fn log_end_offset(&self) -> Offset {
        self.offsets.end()
    }

    /// Records and index entries below this offset are durable, so recovery starts here.
    #[must_use]
    pub fn recovery_point(&self) -> Offset {
        self.sync.recovery_point()
    }

    /// Records below this offset survive a power loss.
    #[must_use]
    pub fn flushed_offset(&self) -> Offset {
        self.sync.flushed_offset()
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
    #[must_use]
    pub fn truncations(&self) -> u64 {
        self.sync.truncations()
    }

    pub(crate) fn rename_to(&mut self, dir: PathBuf) -> Result<(), DiskError> {
        let renamed = self.log_dir.disk().rename(&self.dir, &dir).during("rename", &self.dir);
        self.report_disk_error(renamed)?;
        self.dir = dir;
        self.sync.record_dir_change();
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
        self.epochs.end_offset_for(epoch, self.offsets.end())
    }

    /// The leader epoch of the record at `offset`.
    #[must_use]
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_at(offset)
    }

    /// Starts `epoch` at the log end offset when this replica becomes leader. The checkpoint is written with
    /// the epoch's first batch: losing an empty epoch does not change where any other epoch ends.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) -> Result<(), LogError> {
        if self.epochs.latest() != Some(epoch) {
            // Under another leader, a transaction may have ended without its marker revoking a guard here.
            self.guards.revoke_all();
        }
        self.check_online()?;
        self.epochs.begin(epoch, self.offsets.end());
        self.debug_check();
        Ok(())
    }

    /// Allows appends while the log directory is marked full. Only the metadata log uses this.
    pub(crate) fn use_reserve(&mut self) {
        self.claim = SpaceClaim::Reserve;
    }

    /// The reason why this log or its log directory is out of service.
    #[must_use]
    pub fn offline_reason(&self) -> Option<&str> {
        self.state.offline_reason().or_else(|| self.log_dir.offline_reason())
    }

    /// The reason why this log is out of service while its log directory is healthy.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.state.offline_reason().filter(|_| self.log_dir.offline_reason().is_none())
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
    fn report_disk_error<T>(&mut self, result: Result<T, DiskError>) -> Result<T, DiskError> {
        if let Err(error) = &result {
            self.handle_disk_error(error);
        }
        result
    }

    fn handle_disk_error(&mut self, error: &DiskError) {
        if crate::cache_only::forbid().is_err() {
            return;
        }
        if self.log_dir.is_confined_to(&self.dir, error) {
            self.mark_damaged(&error.path, error);
        } else {
            self.log_dir.handle_error(error);
        }
    }

    fn mark_corrupt(&mut self, error: &dyn std::error::Error) {
        if self.offline_reason().is_none() {
            self.log_dir.count_damaged_log();
        }
        self.state.transition_to(LogState::Corrupt(error.to_string()));
    }

    /// Takes the log offline. If `file` is a segment, the next start verifies it before it opens the log.
    fn mark_damaged(&mut self, file: &Path, error: &dyn std::error::Error) {
        let segment = file.file_name().and_then(|name| names::segment_offset(name.to_str()?, names::LOG));
        if let Some(base_offset) = segment.filter(|_| self.offline_reason().is_none()) {
            // Without the marker, the log is in service until the scrub or a reader finds the damage again.
            let _ = self.log_dir.disk().create(&self.dir.join(format!("{}{base_offset}", names::DAMAGED)));
        }
        self.mark_corrupt(error);
    }

    /// Borrows a segment together with the directory that its methods need.
    fn segment(&mut self, index: usize) -> (SegmentDir<'_>, &mut Segment) {
        (SegmentDir::new(self.log_dir.disk(), &self.dir), &mut self.segments[index])
    }

    fn active_mut(&mut self) -> (SegmentDir<'_>, &mut Segment) {
        let last = self.segments.len() - 1;
        self.segment(last)
    }

    fn save_epochs(&mut self) -> Result<(), DiskError> {
        let written = self.epochs.save(SegmentDir::new(self.log_dir.disk(), &self.dir));
        self.report_disk_error(written)?;
        self.sync.record_dir_change();
        Ok(())
    }

    /// Like [`Self::release_idle`] for a log that expects further appends, and so keeps its active segment open.
    pub(crate) fn release_idle_except_active(&mut self) {
        self.active_mut().1.mark_used();
        self.positions.recent.release_idle();
        self.segments.iter_mut().for_each(Segment::release_idle);
    }

    /// True if the active segment is open and was written at or after `since`.
    pub(crate) fn is_written_since(&self, since: ottla_types::TimestampMs) -> bool {
        self.segments.active().is_open() && self.segments.active().modified_ms >= since
    }

    /// Writes buffered index entries, then releases handles and buffers unused since the previous call.
    pub fn release_idle(&mut self) -> Result<(), LogError> {
        self.positions.recent.release_idle();
        if self.offline_reason().is_some() {
            return Ok(());
        }
        let (dir, active) = self.active_mut();
        let flushed = active.flush_indexes(dir);
        self.segments.iter_mut().for_each(Segment::release_idle);
        Ok(self.report_disk_error(flushed)?)
    }
}
