//! Truncation of the log's tail, and removal of segment files.

use super::Log;
use crate::error::{DiskError, IoContext, LogError, ReadError};
use crate::names;
use crate::segment::Segment;
use ottla_types::{Offset, TimestampMs};
use std::io;

impl Log {
    /// Removes all records at or above `offset`, including the entire batch that contains it.
    pub fn truncate_to(&mut self, offset: Offset, now: TimestampMs) -> Result<(), LogError> {
        self.check_online()?;
        if offset >= self.log_end_offset {
            // An empty epoch at the log end must still be dropped. The leader does not have it and would
            // report a divergence on every fetch.
            self.epochs_dirty |= self.epochs.truncate_from_end(self.log_end_offset);
            self.save_epochs_if_dirty();
            return Ok(());
        }
        if offset < self.segments[0].base_offset {
            return self.truncate_fully_and_start_at(offset, now);
        }
        let truncated = self.truncate_segments(offset);
        self.report_read_error(truncated)?;
        Ok(())
    }

    fn truncate_segments(&mut self, offset: Offset) -> Result<(), ReadError> {
        // Checkpoints are lowered first, so that after a crash they never cover records that were removed.
        self.lower_recovery_point(offset)?;
        self.log_dir.lower_cleaned_to(&self.partition, offset)?;
        self.log_dir.lower_log_start(&self.partition, offset)?;
        let cut = self.remove_tail(offset);
        if let Err(error) = &cut {
            // Memory and disk may now disagree, and only recovery can reconcile them.
            self.corrupt.get_or_init(|| error.to_string());
        }
        cut
    }

    fn remove_tail(&mut self, offset: Offset) -> Result<(), ReadError> {
        let index = self.segment_index(offset).unwrap_or(0);
        let interval_bytes = self.config.index_interval_bytes;
        self.forget_hints();
        self.truncations += 1;
        self.retain_snapshots(|at| at <= offset);
        let removes = self.segments.len() > index + 1;
        while self.segments.len() > index + 1 {
            let Some(segment) = self.segments.pop() else { break };
            self.remove_segment_files(&segment)?;
        }
        if removes {
            self.log_dir.disk().sync_dir(&self.dir).during("sync", &self.dir)?;
        }
        let (dir, segment) = self.segment(index);
        let cut = segment.find(dir, offset, interval_bytes)?;
        let mut end_offset = offset;
        if let Some(cut) = cut {
            end_offset = cut.header.base_offset.min(offset);
            self.log_dir.lower_cleaned_to(&self.partition, end_offset)?;
            self.log_dir.lower_log_start(&self.partition, end_offset)?;
            self.lower_recovery_point(end_offset)?;
            if end_offset == 0 {
                self.remove_epochs_file()?;
            }
            let (dir, segment) = self.segment(index);
            segment.truncate(dir, cut.position, end_offset, interval_bytes)?;
        }
        let (dir, segment) = self.segment(index);
        segment.with_aborted(dir, |aborted, at| {
            let keep = aborted.all(at)?.iter().take_while(|entry| entry.last_offset < end_offset).count();
            if keep < aborted.len() { aborted.truncate(at, keep) } else { Ok(()) }
        })?;
        self.log_end_offset = end_offset;
        self.log_start_offset = self.log_start_offset.min(end_offset);
        self.recovery_point = self.recovery_point.min(end_offset);
        self.flushed_offset = self.flushed_offset.min(end_offset);
        self.epochs_dirty |= self.epochs.truncate_from_end(end_offset);
        self.retain_snapshots(|at| at <= end_offset);
        self.load_producers(end_offset)?;
        self.save_epochs_if_dirty();
        Ok(())
    }

    /// Writes the leader epoch checkpoint on a best-effort basis. Recovery drops epochs outside the log, and
    /// the next append retries the write.
    fn save_epochs_if_dirty(&mut self) {
        if self.epochs_dirty {
            let _ = self.save_epochs();
        }
    }

    /// Discards all records and continues at `offset`, for a follower that is outside the leader's log.
    pub fn truncate_fully_and_start_at(&mut self, offset: Offset, now: TimestampMs) -> Result<(), LogError> {
        self.check_online()?;
        let restarted = self.restart_at(offset, now);
        self.report_disk_error(restarted)?;
        Ok(())
    }

    pub(super) fn restart_at(&mut self, offset: Offset, now: TimestampMs) -> Result<(), DiskError> {
        self.lower_recovery_point(self.log_start_offset.min(offset))?;
        self.log_dir.lower_cleaned_to(&self.partition, 0)?;
        self.log_dir.lower_log_start(&self.partition, offset)?;
        self.forget_hints();
        self.truncations += 1;
        self.retain_snapshots(|_| false);
        self.remove_epochs_file()?;
        // Segments are removed newest first, so that a crash leaves a prefix of the log.
        while self.segments.len() > 1 {
            let Some(segment) = self.segments.pop() else { break };
            if let Err(error) = self.remove_segment_files(&segment) {
                self.segments.push(segment);
                return Err(error);
            }
        }
        if let Err(error) = self.reuse_last_segment(offset, now) {
            self.corrupt.get_or_init(|| error.to_string());
            return Err(error);
        }
        self.log_start_offset = offset;
        self.log_end_offset = offset;
        self.recovery_point = offset;
        self.flushed_offset = offset;
        self.unflushed_since = None;
        self.dirty_bytes = 0;
        self.producers = Default::default();
        self.epochs.clear();
        Ok(())
    }

    /// Empties the only remaining segment and renames it to `base_offset`. Deleting it instead could leave a
    /// directory without segments, which recovery treats as data loss.
    fn reuse_last_segment(&mut self, base_offset: Offset, now: TimestampMs) -> Result<(), DiskError> {
        let (dir, segment) = self.segment(0);
        let old = dir.file(segment.base_offset, names::LOG);
        let file = segment.file(dir)?;
        // The sync precedes the rename so that the old records cannot reappear under the new name.
        file.set_len(0).and_then(|()| file.sync_data()).during("truncate", &old)?;
        let old_base = segment.base_offset;
        let suffixes: Vec<&str> = segment.suffixes().filter(|suffix| *suffix != names::LOG).collect();
        for suffix in suffixes {
            self.remove_if_there(old_base, suffix)?;
        }
        if old_base != base_offset {
            let new = self.segment_dir().file(base_offset, names::LOG);
            self.log_dir.disk().rename(&old, &new).during("rename", &old)?;
        }
        self.segments[0] = Segment::new(base_offset, 0, now);
        self.segments[0].dirty = true;
        self.dir_changes += 1;
        self.log_dir.disk().sync_dir(&self.dir).during("sync", &self.dir)
    }

    fn lower_recovery_point(&mut self, offset: Offset) -> Result<(), DiskError> {
        if offset < self.recovery_point {
            self.log_dir.lower_recovery_point(&self.partition, offset)?;
            self.recovery_point = offset;
        }
        Ok(())
    }

    /// Unlinks a segment's files immediately.
    pub(super) fn remove_segment_files(&mut self, segment: &Segment) -> Result<(), DiskError> {
        self.dir_changes += 1;
        segment.suffixes().try_for_each(|suffix| self.remove_if_there(segment.base_offset, suffix))
    }

    fn remove_if_there(&self, base_offset: Offset, suffix: &str) -> Result<(), DiskError> {
        let path = self.segment_dir().file(base_offset, suffix);
        match self.log_dir.disk().remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other.during("remove", &path),
        }
    }

    /// Deletes a segment, leaving its files to in-flight reads for `file.delete.delay.ms`.
    pub(super) fn delete_segment_later(
        &mut self,
        segment: &Segment,
        now: TimestampMs,
    ) -> Result<(), DiskError> {
        self.dir_changes += 1;
        let due = now + self.config.file_delete_delay_ms;
        let exists: Vec<&str> = segment.suffixes().collect();
        for suffix in names::SEGMENT_SUFFIXES.into_iter().filter(|suffix| exists.contains(suffix)) {
            let path = self.segment_dir().file(segment.base_offset, suffix);
            let renamed =
                self.segment_dir().file(segment.base_offset, &format!("{suffix}{}", names::DELETED));
            self.deleted_files.retain(|(known, _)| *known != renamed);
            match self.log_dir.disk().rename(&path, &renamed) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                other => {
                    other.during("rename", &path)?;
                    self.deleted_files.push((renamed, due));
                }
            }
        }
        Ok(())
    }

    pub(super) fn remove_deleted_files(&mut self, now: TimestampMs) {
        let disk = self.log_dir.disk();
        self.deleted_files.retain(|(path, due)| {
            if *due > now {
                return true;
            }
            if let Err(error) = disk.remove_file(path) {
                tracing::warn!(path = %path.display(), %error, "cannot remove a deleted segment's file");
            }
            false
        });
    }
}
