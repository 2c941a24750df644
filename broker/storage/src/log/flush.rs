//! Flushing in three steps: plan under the log's lock, sync without it, report the result under the lock.
//! Appends continue during the sync and share the next one.

use super::Log;
use super::parts::{SegmentPosition, SyncKind, SyncTicket};
use crate::disk::{Descriptors, Disk, DiskFile};
use crate::error::{DiskError, IoContext, LogError, REOPEN};
use crate::log_dir::{LogDir, Tail};
use crate::names;
use crate::segment::NamedFile;
use ottla_types::{Offset, TimestampMs};
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// The files and directories to sync to make a log durable up to an offset.
#[derive(Debug)]
pub struct FlushPlan {
    pub(super) log_dir: Arc<LogDir>,
    files: Vec<PlannedFile>,
    dirs: Vec<PathBuf>,
    ticket: SyncTicket,
    journal_generation: u64,
}

/// A round of syncs can cover more files than the process may open, so not every file stays open until its turn.
#[derive(Debug)]
struct PlannedFile {
    path: PathBuf,
    held: Option<Arc<dyn DiskFile>>,
}

impl PlannedFile {
    fn new(disk: &dyn Disk, (path, file): NamedFile) -> Self {
        let is_open_anyway = Arc::strong_count(&file) > 1;
        let may_hold = is_open_anyway || disk.descriptors() == Descriptors::Ample;
        Self { path, held: may_hold.then_some(file) }
    }

    fn open(&self, disk: &dyn Disk) -> Result<Arc<dyn DiskFile>, DiskError> {
        match &self.held {
            Some(file) => Ok(Arc::clone(file)),
            None => disk.open(&self.path).during(REOPEN, &self.path),
        }
    }
}

impl FlushPlan {
    /// Records below this offset are durable once the plan has been synced.
    #[must_use]
    pub fn upto(&self) -> Offset {
        self.ticket.upto
    }

    /// The bytes to copy to the flush journal, if that makes everything in this plan durable.
    pub(super) fn tail(&self) -> Option<Tail<'_>> {
        let ([PlannedFile { path, held: Some(file) }], [], SyncKind::Records) =
            (&self.files[..], &self.dirs[..], self.ticket.kind)
        else {
            return None;
        };
        let name = self.log_dir.relative_name(path)?;
        Some(Tail { name, file, range: self.ticket.tail()?, generation: self.journal_generation })
    }

    pub(super) fn check_writeback(&self) -> Result<(), DiskError> {
        let disk = &**self.log_dir.disk();
        self.files.iter().try_for_each(|file| file.open(disk)?.check_writeback().during("sync", &file.path))
    }

    /// Syncs the files, then the directories. Call this without the log's lock, and report the result to
    /// [`Log::flushed`] or [`Log::flush_failed`].
    pub fn sync(&self) -> Result<(), DiskError> {
        for file in &self.files {
            // The directory fails at once, so that the flush journal is not drained before the result is reported.
            file.open(&**self.log_dir.disk())?
                .sync_data()
                .during("sync", &file.path)
                .inspect_err(|error| self.log_dir.fail(&error.to_string()))?;
        }
        for dir in &self.dirs {
            self.log_dir.disk().sync_dir(dir).during("sync", dir)?;
        }
        Ok(())
    }
}

/// Blocks until the records below `upto` are durable and returns the flushed offset. Callers that arrive
/// during a sync share the next one (group commit). A failed sync takes the log directory offline.
pub fn sync_through(log: &Mutex<Log>, upto: Offset) -> Result<Offset, LogError> {
    let sync_lock = Arc::clone(&log.lock().sync_lock);
    let _guard = sync_lock.lock();
    let plan = {
        let mut log = log.lock();
        if log.sync.flushed_offset() >= upto {
            return Ok(log.sync.flushed_offset());
        }
        log.check_online()?;
        let plan = log.plan(SyncKind::Records);
        log.report_disk_error(plan)?
    };
    let synced = plan.sync();
    let mut log = log.lock();
    log.finish_sync(&plan, synced)?;
    Ok(log.sync.flushed_offset())
}

impl Log {
    /// True if at least `flush.messages` records are unflushed.
    #[must_use]
    pub fn reached_flush_messages(&self) -> bool {
        let waiting = (self.offsets.end() - self.sync.flushed_offset()).unsigned_abs();
        waiting > 0 && waiting >= self.config.flush_messages
    }

    /// True if `flush.messages` or `flush.ms` requires a sync now.
    #[must_use]
    pub fn is_flush_due(&self, now: TimestampMs) -> bool {
        let is_old = |since: TimestampMs| (now - since).unsigned_abs() >= self.config.flush_ms;
        self.reached_flush_messages()
            || (self.offsets.end() > self.sync.flushed_offset()
                && self.sync.unflushed_since().is_some_and(is_old))
    }

    /// True if the next sync can be a mere copy to the flush journal.
    #[must_use]
    pub fn fits_journal(&self) -> bool {
        self.sync.tail(self.end_position()).is_some()
    }

    fn end_position(&self) -> SegmentPosition {
        let active = self.segments.active();
        SegmentPosition { base_offset: active.base_offset, position: active.size_bytes }
    }

    /// Plans a sync of all unflushed records, regardless of the flush policy; `None` if there are none.
    pub fn sync_plan(&mut self) -> Result<Option<FlushPlan>, LogError> {
        if self.sync.flushed_offset() >= self.offsets.end() {
            return Ok(None);
        }
        self.check_online()?;
        let plan = self.plan(SyncKind::Records);
        Ok(Some(self.report_disk_error(plan)?))
    }

    /// Plans a sync that includes indexes and leader epochs, so that the recovery point can advance to the
    /// log end offset; `None` if it already has.
    pub fn checkpoint_plan(&mut self) -> Result<Option<FlushPlan>, LogError> {
        if self.sync.recovery_point() >= self.offsets.end() {
            return Ok(None);
        }
        self.check_online()?;
        let plan = self.checkpoint();
        Ok(Some(self.report_disk_error(plan)?))
    }

    /// An upper bound of the bytes above the recovery point, which recovery would verify after a power loss.
    #[must_use]
    pub fn dirty_bytes(&self) -> u64 {
        self.sync.dirty_bytes()
    }

    /// The wall-clock time of the oldest append that no planned sync covers.
    #[must_use]
    pub fn unflushed_since(&self) -> Option<TimestampMs> {
        self.sync.unflushed_since()
    }

    fn checkpoint(&mut self) -> Result<FlushPlan, DiskError> {
        let (dir, active) = self.active_mut();
        active.flush_indexes(dir)?;
        if self.epochs.is_dirty() {
            self.save_epochs()?;
        }
        // The snapshot is not synced: if it is lost, recovery replays more batch headers.
        self.take_snapshot()?;
        let is_previous_complete = self.sync.begin_checkpoint();
        for index in self.segments.indexes_from(self.sync.recovery_point()) {
            if !is_previous_complete {
                self.segments[index].mark_indexes_dirty();
            }
            if self.segments[index].take_created_indexes() {
                self.sync.record_dir_change();
            }
        }
        let mut plan = self.plan(SyncKind::Checkpoint)?;
        if !self.epochs.is_synced() {
            plan.files.extend(self.open_if_exists(names::LEADER_EPOCH_CHECKPOINT)?);
        }
        Ok(plan)
    }

    fn plan(&mut self, kind: SyncKind) -> Result<FlushPlan, DiskError> {
        let is_checkpoint = kind == SyncKind::Checkpoint;
        let mut files = Vec::new();
        let from = if is_checkpoint { self.sync.recovery_point() } else { self.sync.flushed_offset() };
        for index in self.segments.indexes_from(from) {
            let (dir, segment) = self.segment(index);
            let base_offset = segment.base_offset;
            files.push(PlannedFile::new(dir.disk, (dir.file(base_offset, names::LOG), segment.file(dir)?)));
            if is_checkpoint {
                let indexes = segment.dirty_indexes(dir)?;
                files.extend(indexes.into_iter().map(|file| PlannedFile::new(dir.disk, file)));
            }
        }
        let mut dirs = Vec::new();
        if !self.sync.is_dir_synced() || (is_checkpoint && !self.epochs.is_synced()) {
            dirs.push(self.dir.clone());
        }
        if self.sync.is_first_sync() {
            // Creating the log synced neither its topic id nor its entry in the log directory.
            files.extend(self.open_if_exists(names::PARTITION_METADATA)?);
            dirs.push(self.log_dir.path().to_owned());
        }
        let ticket = self.sync.begin(kind, self.offsets.end(), self.end_position());
        let journal_generation = self.log_dir.journal.generation();
        Ok(FlushPlan { log_dir: Arc::clone(&self.log_dir), files, dirs, ticket, journal_generation })
    }

    fn open_if_exists(&self, name: &str) -> Result<Option<PlannedFile>, DiskError> {
        let path = self.dir.join(name);
        match self.log_dir.disk().open(&path) {
            Ok(file) => Ok(Some(PlannedFile::new(&**self.log_dir.disk(), (path, file)))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(DiskError::new("open", path, error)),
        }
    }

    /// Records that `plan` was synced successfully.
    pub fn flushed(&mut self, plan: &FlushPlan) {
        // After another sync has failed, this one may have succeeded without writing anything.
        if self.offline_reason().is_some() {
            return;
        }
        // Rewriting the epoch file changes the directory, so an unchanged directory means that it was
        // covered.
        if self.sync.complete(&plan.ticket) {
            self.epochs.mark_synced();
        }
        self.debug_check();
    }

    /// Records that syncing `plan` failed. The kernel may have dropped the dirty pages, so a retry would
    /// prove nothing and the log directory is taken offline.
    pub fn flush_failed(&mut self, plan: &FlushPlan, error: &DiskError) {
        self.sync.abort(&plan.ticket);
        if error.is_outdated_plan() {
            // If the file has really disappeared, the next plan finds that out under the lock.
            return;
        }
        // A directory that could not be opened, or was renamed by a deletion, was not synced at all.
        let was_attempted = !error.is_out_of_descriptors() && error.source.kind() != io::ErrorKind::NotFound;
        if was_attempted {
            self.log_dir.fail(&error.to_string());
        } else {
            self.handle_disk_error(error);
        }
    }

    /// Syncs all records while holding the lock. A failed sync takes the log directory offline.
    pub fn sync(&mut self) -> Result<(), LogError> {
        self.check_online()?;
        let plan = self.plan(SyncKind::Records);
        let plan = self.report_disk_error(plan)?;
        Ok(self.finish_sync(&plan, plan.sync())?)
    }

    /// Reports the result of [`FlushPlan::sync`] and passes it through.
    pub(crate) fn finish_sync(
        &mut self,
        plan: &FlushPlan,
        result: Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        match &result {
            Ok(()) => self.flushed(plan),
            Err(error) => self.flush_failed(plan, error),
        }
        result
    }
}
