//! Truncation of the log's tail, and removal of segment files.

use super::Log;
use super::parts::DeletedFiles;
use super::parts::Offsets;
use crate::error::{DiskError, IoContext, LogError, ReadError};
use crate::names;
use crate::segment::{Segment, SegmentDir, remove_if_exists};
use ottla_types::{Offset, TimestampMs};

impl Log {
    /// Removes all records at or above `offset`, including the entire batch that contains it.
    pub fn truncate_to(&mut self, offset: Offset, now: TimestampMs) -> Result<(), LogError> {
        self.check_online()?;
        if offset >= self.offsets.end() {
            // An empty epoch at the log end must still be dropped. The leader does not have it and would
            // report a divergence on every fetch.
            self.epochs.truncate_from_end(self.offsets.end());
            self.save_epochs_if_dirty();
            return Ok(());
        }
        if offset < self.segments[0].base_offset && offset > self.log_start_offset() {
            // The records below the offset stay in the bucket.
            let epochs = self.epochs().to_vec();
            self.restart_local_log(offset, now)?;
            self.add_remote_epochs(&epochs);
            return Ok(());
        }
        if offset < self.segments[0].base_offset {
            return self.truncate_fully_and_start_at(offset, now);
        }
        let truncated = self.truncate_segments(offset);
        self.debug_check();
        self.report_read_error(truncated)?;
        Ok(self.limit_remote()?)
    }

    fn truncate_segments(&mut self, offset: Offset) -> Result<(), ReadError> {
        self.log_dir.release_from_journal(&self.dir)?;
        // Checkpoints are lowered first, so that after a crash they never cover records that were removed.
        self.lower_recovery_point(offset)?;
        self.log_dir.lower_cleaned_to(&self.partition, offset)?;
        self.lower_log_start(offset)?;
        let cut = self.remove_tail(offset);
        if let Err(error) = &cut {
            // Memory and disk may now disagree, and only recovery can reconcile them.
            self.mark_corrupt(error);
        }
        cut
    }

    fn remove_tail(&mut self, offset: Offset) -> Result<(), ReadError> {
        let index = self.segments.index_of(offset).unwrap_or(0);
        let interval_bytes = self.config.index_interval_bytes;
        self.positions.clear();
        self.sync.begin_truncation();
        self.retain_snapshots(|at| at <= offset);
        self.remove_segments_after(index)?;
        let (dir, segment) = self.segment(index);
        let cut = segment.find(dir, offset, interval_bytes)?;
        let mut end_offset = offset;
        if let Some(cut) = cut {
            end_offset = cut.header.base_offset.min(offset);
            self.log_dir.lower_cleaned_to(&self.partition, end_offset)?;
            self.lower_log_start(end_offset)?;
            self.lower_recovery_point(end_offset)?;
            if end_offset == 0 {
                self.remove_epochs_file()?;
            }
            let (dir, segment) = self.segment(index);
            segment.truncate(dir, cut.position, end_offset, interval_bytes)?;
        }
        let (dir, segment) = self.segment(index);
        let last_kept = segment.with_aborted(dir, |aborted, at| {
            aborted.last_where(at, |entry| entry.last_offset < end_offset)
        })?;
        segment.truncate_aborted(dir, last_kept.map_or(0, |(last, _)| last + 1))?;
        self.offsets.truncate_to(end_offset);
        self.sync.truncate_to(end_offset);
        self.epochs.truncate_from_end(end_offset);
        self.retain_snapshots(|at| at <= end_offset);
        self.load_producers(end_offset)?;
        self.save_epochs_if_dirty();
        Ok(())
    }

    /// Durably removes the segments after the one at `index`, and returns their size in bytes.
    pub(super) fn remove_segments_after(&mut self, index: usize) -> Result<u64, DiskError> {
        if index + 1 == self.segments.len() {
            return Ok(0);
        }
        let mut removed_bytes = 0;
        while let Some(segment) = self.segments.pop_after(index) {
            removed_bytes += segment.size_bytes;
            self.remove_segment_files(&segment)?;
        }
        // Otherwise a power loss could restore the removed segments after newer records.
        self.log_dir.disk().sync_dir(&self.dir).during("sync", &self.dir)?;
        Ok(removed_bytes)
    }

    /// Writes the leader epoch checkpoint on a best-effort basis. Recovery drops epochs outside the log, and
    /// the next append retries the write.
    pub(super) fn save_epochs_if_dirty(&mut self) {
        if self.epochs.is_dirty() {
            let _ = self.save_epochs();
        }
    }

    /// Discards all records and continues at `offset`, for a follower that is outside the leader's log.
    pub fn truncate_fully_and_start_at(&mut self, offset: Offset, now: TimestampMs) -> Result<(), LogError> {
        self.check_online()?;
        self.raise_remote_start(offset)?;
        self.restart_local_log(offset, now)
    }

    fn restart_local_log(&mut self, offset: Offset, now: TimestampMs) -> Result<(), LogError> {
        let restarted = self.restart_at(offset, now);
        self.debug_check();
        self.report_disk_error(restarted)?;
        Ok(self.limit_remote()?)
    }

    pub(super) fn restart_at(&mut self, offset: Offset, now: TimestampMs) -> Result<(), DiskError> {
        self.log_dir.release_from_journal(&self.dir)?;
        self.lower_recovery_point(self.offsets.start().min(offset))?;
        self.log_dir.lower_cleaned_to(&self.partition, 0)?;
        self.lower_log_start(offset)?;
        self.positions.clear();
        self.sync.begin_truncation();
        self.retain_snapshots(|_| false);
        self.remove_epochs_file()?;
        // Segments are removed newest first, so that a crash leaves a prefix of the log.
        while let Some(segment) = self.segments.pop_after(0) {
            if let Err(error) = self.remove_segment_files(&segment) {
                self.segments.push(segment);
                return Err(error);
            }
        }
        // Otherwise a power loss could restore the later segments after an emptied first one.
        let synced = self.log_dir.disk().sync_dir(&self.dir).during("sync", &self.dir);
        if let Err(error) = synced.and_then(|()| self.reuse_last_segment(offset, now)) {
            self.mark_corrupt(&error);
            return Err(error);
        }
        self.offsets = Offsets::new(offset, offset);
        self.sync.reset(offset, 0);
        self.replace_producers(Default::default());
        self.epochs.clear();
        Ok(())
    }

    /// Empties the only remaining segment and renames it to `base_offset`. Deleting it instead could leave a
    /// directory without segments, which recovery treats as data loss.
    pub(super) fn reuse_last_segment(
        &mut self,
        base_offset: Offset,
        now: TimestampMs,
    ) -> Result<(), DiskError> {
        let (dir, segment) = self.segment(0);
        let old = dir.file(segment.base_offset, names::LOG);
        let file = segment.file(dir)?;
        // The sync precedes the rename so that the old records cannot reappear under the new name.
        file.set_len(0).and_then(|()| file.sync_data()).during("truncate", &old)?;
        let old_base = segment.base_offset;
        for suffix in segment.suffixes().filter(|suffix| *suffix != names::LOG) {
            remove_if_exists(dir.disk, &dir.file(old_base, suffix))?;
        }
        self.prepare_bounds_for_restart(base_offset)?;
        if old_base != base_offset {
            let new = self.segment_dir().file(base_offset, names::LOG);
            self.log_dir.disk().rename(&old, &new).during("rename", &old)?;
        }
        self.segments[0] = Segment::new(base_offset, 0, now);
        self.sync.record_dir_change();
        self.log_dir.disk().sync_dir(&self.dir).during("sync", &self.dir)
    }

    fn lower_recovery_point(&mut self, offset: Offset) -> Result<(), DiskError> {
        if offset < self.sync.recovery_point() {
            self.log_dir.lower_recovery_point(&self.partition, offset)?;
            self.sync.lower_recovery_point(offset);
        }
        Ok(())
    }

    /// Unlinks a segment's files immediately.
    pub(super) fn remove_segment_files(&mut self, segment: &Segment) -> Result<(), DiskError> {
        self.lower_active_bound()?;
        self.sync.record_dir_change();
        let dir = self.segment_dir();
        segment
            .suffixes()
            .try_for_each(|suffix| remove_if_exists(dir.disk, &dir.file(segment.base_offset, suffix)))
    }

    /// Takes the deleted files that are due, for the caller to remove without the lock. On a full volume all
    /// are due; reads in progress keep their open handles.
    pub(crate) fn take_deleted_files(&mut self, now: TimestampMs) -> DeletedFiles {
        self.deleted_files.take_due(if self.log_dir.is_full() { TimestampMs::MAX } else { now })
    }

    /// Deletes a segment, leaving its files to in-flight reads for `file.delete.delay.ms`. The files are
    /// renamed in the order of `suffixes`.
    pub(super) fn delete_segment_later(
        &mut self,
        base_offset: Offset,
        suffixes: impl Iterator<Item = &'static str>,
        now: TimestampMs,
    ) -> Result<(), DiskError> {
        self.sync.record_dir_change();
        let due = now + self.config.file_delete_delay_ms;
        self.deleted_files.add(SegmentDir::new(self.log_dir.disk(), &self.dir), base_offset, suffixes, due)
    }
}
