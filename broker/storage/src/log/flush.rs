//! Flushing in three steps: plan under the log's lock, sync without it, report the result under the lock.
//! Appends continue during the sync and share the next one.

use super::Log;
use crate::error::{DiskError, IoContext, LogError};
use crate::log_dir::LogDir;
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
    files: Vec<NamedFile>,
    dirs: Vec<PathBuf>,
    upto: Offset,
    is_checkpoint: bool,
    truncations: u64,
    dir_changes: u64,
    dirty_bytes: u64,
    unflushed_since: Option<TimestampMs>,
}

impl FlushPlan {
    /// Records below this offset are durable once the plan has been synced.
    #[must_use]
    pub fn upto(&self) -> Offset {
        self.upto
    }

    /// Adds the file at `path` if it exists.
    fn add(&mut self, path: PathBuf) -> Result<(), DiskError> {
        match self.log_dir.disk().open(&path) {
            Ok(file) => self.files.push((path, file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(DiskError::new("open", path, error)),
        }
        Ok(())
    }

    pub(super) fn check_writeback(&self) -> Result<(), DiskError> {
        self.files.iter().try_for_each(|(path, file)| file.check_writeback().during("sync", path))
    }

    /// Syncs the files, then the directories. Call this without the log's lock, and report the result to
    /// [`Log::flushed`] or [`Log::flush_failed`].
    pub fn sync(&self) -> Result<(), DiskError> {
        for (path, file) in &self.files {
            file.sync_data().during("sync", path)?;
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
    let turn = Arc::clone(&log.lock().sync_turn);
    let _turn = turn.lock();
    let plan = {
        let mut log = log.lock();
        if log.flushed_offset >= upto {
            return Ok(log.flushed_offset);
        }
        log.check_online()?;
        let plan = log.plan(false);
        log.report_disk_error(plan)?
    };
    let synced = plan.sync();
    let mut log = log.lock();
    match synced {
        Ok(()) => {
            log.flushed(&plan);
            Ok(log.flushed_offset)
        }
        Err(error) => {
            log.flush_failed(&plan, &error);
            Err(error.into())
        }
    }
}

impl Log {
    /// True if at least `flush.messages` records are unflushed.
    #[must_use]
    pub fn reached_flush_messages(&self) -> bool {
        let waiting = (self.log_end_offset - self.flushed_offset).unsigned_abs();
        waiting > 0 && waiting >= self.config.flush_messages
    }

    /// True if `flush.messages` or `flush.ms` requires a sync now.
    #[must_use]
    pub fn is_flush_due(&self, now: TimestampMs) -> bool {
        let is_old = |since: TimestampMs| (now - since).unsigned_abs() >= self.config.flush_ms;
        self.reached_flush_messages()
            || (self.log_end_offset > self.flushed_offset && self.unflushed_since.is_some_and(is_old))
    }

    /// Plans a sync if the flush policy requires one.
    pub fn flush_plan(&mut self, now: TimestampMs) -> Result<Option<FlushPlan>, LogError> {
        if self.is_flush_due(now) { self.sync_plan() } else { Ok(None) }
    }

    /// Plans a sync of all unflushed records, regardless of the flush policy; `None` if there are none.
    pub fn sync_plan(&mut self) -> Result<Option<FlushPlan>, LogError> {
        if self.flushed_offset >= self.log_end_offset {
            return Ok(None);
        }
        self.check_online()?;
        let plan = self.plan(false);
        Ok(Some(self.report_disk_error(plan)?))
    }

    /// Plans a sync that includes indexes and leader epochs, so that the recovery point can advance to the
    /// log end offset; `None` if it already has.
    pub fn checkpoint_plan(&mut self) -> Result<Option<FlushPlan>, LogError> {
        if self.recovery_point >= self.log_end_offset {
            return Ok(None);
        }
        self.check_online()?;
        let plan = self.checkpoint();
        Ok(Some(self.report_disk_error(plan)?))
    }

    /// An upper bound of the bytes above the recovery point, which recovery would verify after a power loss.
    #[must_use]
    pub fn dirty_bytes(&self) -> u64 {
        self.dirty_bytes
    }

    /// The wall-clock time of the oldest append that no planned sync covers.
    #[must_use]
    pub fn unflushed_since(&self) -> Option<TimestampMs> {
        self.unflushed_since
    }

    fn checkpoint(&mut self) -> Result<FlushPlan, DiskError> {
        let (dir, active) = self.active_mut();
        active.flush_indexes(dir)?;
        if self.epochs_dirty {
            self.save_epochs()?;
        }
        // The snapshot is not synced: if it is lost, recovery replays more batch headers.
        self.take_snapshot()?;
        let mut plan = self.plan(true)?;
        if self.epochs_unsynced {
            plan.add(self.dir.join(names::LEADER_EPOCH_CHECKPOINT))?;
        }
        Ok(plan)
    }

    fn plan(&mut self, is_checkpoint: bool) -> Result<FlushPlan, DiskError> {
        let mut files = Vec::new();
        let from = if is_checkpoint { self.recovery_point } else { self.flushed_offset };
        for index in self.segment_index(from).unwrap_or(0)..self.segments.len() {
            let (dir, segment) = self.segment(index);
            let base_offset = segment.base_offset;
            files.push((dir.file(base_offset, names::LOG), segment.file(dir)?));
            if is_checkpoint {
                files.extend(segment.dirty_indexes(dir)?);
            }
        }
        let mut dirs = Vec::new();
        let is_first = self.dir_changes_synced == 0;
        if self.dir_changes != self.dir_changes_synced || (is_checkpoint && self.epochs_unsynced) {
            dirs.push(self.dir.clone());
        }
        if is_first {
            dirs.push(self.log_dir.path().to_owned());
        }
        let unflushed_since = self.unflushed_since;
        let mut plan = FlushPlan {
            log_dir: Arc::clone(&self.log_dir),
            files,
            dirs,
            upto: self.log_end_offset,
            is_checkpoint,
            truncations: self.truncations,
            dir_changes: self.dir_changes,
            dirty_bytes: self.dirty_bytes,
            unflushed_since,
        };
        if is_first {
            plan.add(self.dir.join(names::PARTITION_METADATA))?;
        }
        self.unflushed_since = None;
        Ok(plan)
    }

    /// Records that `plan` was synced successfully.
    pub fn flushed(&mut self, plan: &FlushPlan) {
        self.dir_changes_synced = self.dir_changes_synced.max(plan.dir_changes);
        if plan.truncations != self.truncations || self.offline_reason().is_some() {
            return;
        }
        let upto = plan.upto.min(self.log_end_offset);
        self.flushed_offset = self.flushed_offset.max(upto);
        if plan.is_checkpoint {
            self.dirty_bytes = self.dirty_bytes.saturating_sub(plan.dirty_bytes);
            self.epochs_unsynced &= self.dir_changes != plan.dir_changes;
            self.recovery_point = self.recovery_point.max(upto);
        }
    }

    /// Records that syncing `plan` failed. The kernel may have dropped the dirty pages, so a retry would
    /// prove nothing and the log directory is taken offline.
    pub fn flush_failed(&mut self, plan: &FlushPlan, error: &DiskError) {
        self.unflushed_since = plan.unflushed_since.or(self.unflushed_since);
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
        let plan = self.plan(false);
        let plan = self.report_disk_error(plan)?;
        match plan.sync() {
            Ok(()) => {
                self.flushed(&plan);
                Ok(())
            }
            Err(error) => {
                self.flush_failed(&plan, &error);
                Err(error.into())
            }
        }
    }
}
