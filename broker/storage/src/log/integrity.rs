//! Detects records that disappeared while a log was closed, from the files that outlived them.
//!
//! A shortened segment is well formed, so only its neighbours show the loss: recovery point, producer
//! snapshots, leader epochs and indexes. Truncation therefore removes this evidence before it removes the
//! records.
//!
//! A closed segment ends where the next one begins, because compaction retains its last batch. The exceptions are
//! a roll right after a truncation into a compacted range, and one across more than 2^31 offsets. The log's
//! [bounds](super::bounds) record those.

use super::files::Leftovers;
use super::open::read_error;
use super::{Log, Recovery};
use crate::error::{DiskError, IoContext, OpenError, ReadError};
use crate::names;
use crate::stored;
use ottla_records::BatchHeader;
use ottla_types::Offset;
use std::path::PathBuf;

/// The error for a closed segment that ends at `end_offset`, above the base offset of the next one.
pub(super) fn overlap(path: PathBuf, size_bytes: u64, end_offset: Offset) -> OpenError {
    let reason = format!("offset {} belongs to a later segment", end_offset - 1);
    OpenError::Corrupt { path, position: size_bytes, reason }
}

/// Describes a raised offset in the `last` batch of a log, which neither a checksum nor a successor reveals: the
/// batch follows a gap, but would end exactly at the recovery point without it.
pub(super) fn raised_offset(
    last: &BatchHeader,
    previous_end: Offset,
    recovery_point: Offset,
) -> Option<String> {
    let unraised_end = previous_end + i64::from(last.last_offset_delta) + 1;
    (last.base_offset > previous_end && unraised_end == recovery_point)
        .then(|| format!("offset {} where {previous_end} was written", last.base_offset))
}

impl Log {
    /// The offset that the log is known to have reached. Called before recovery changes any file.
    pub(super) fn expected_end(&self, recovery: Recovery) -> Offset {
        let durable = recovery.recovery_point.max(recovery.min_end_offset);
        if !recovery.trust_written || !(recovery.clean || self.segments.active().size_bytes == 0) {
            return durable;
        }
        // The leader epoch file is written with the first record.
        let had_records = Offset::from(self.epochs.latest().is_some());
        // A log that is about to continue from the bucket has a snapshot beyond its end.
        let snapshot_offset = self.snapshots.latest_offset().filter(|_| self.remote.is_none());
        durable.max(had_records).max(snapshot_offset.unwrap_or(0))
    }

    /// Fails if the log ends at `found` although it had reached `expected`.
    pub(super) fn check_end(&self, found: Offset, expected: Offset) -> Result<(), OpenError> {
        if found.max(self.offsets.start()) < expected {
            return Err(OpenError::Truncated { path: self.dir.clone(), found, expected });
        }
        Ok(())
    }

    /// The local start offset according to the log's own records and to the directory's checkpoint.
    pub(super) fn recorded_start(&self, checkpointed: Offset) -> Offset {
        let log_start = self.remote.as_ref().map_or(checkpointed, |remote| remote.start.max(checkpointed));
        self.bounds.recorded.map_or(log_start, |bounds| bounds.start.max(log_start))
    }

    pub(super) fn no_segments(&self) -> OpenError {
        OpenError::Corrupt {
            path: self.dir.clone(),
            position: 0,
            reason: "its segments are missing".to_owned(),
        }
    }

    /// Fails if a segment is missing or a closed one is incomplete, unless a power loss explains that.
    pub(super) fn check_segments(&mut self, recovery: Recovery, left: &Leftovers) -> Result<(), OpenError> {
        if !self.is_metadata_log() {
            self.check_first_segment(recovery.log_start_offset, left)?;
        }
        if recovery.trust_written {
            self.check_last_segment()?;
        }
        let synced = recovery.recovery_point.max(self.log_dir.cleaned_to(&self.partition).unwrap_or(0));
        for index in self.segments.indexes_from(self.offsets.start()).start..self.segments.len() - 1 {
            let offsets = self.segments[index].base_offset..self.segment_end(index);
            if recovery.trust_written || offsets.end <= synced || left.orphans.range(offsets).next().is_some()
            {
                self.check_boundary(index, left)?;
                self.segments[index].release();
            }
        }
        Ok(())
    }

    /// Without bounds, `start` may lag behind retention, and only an orphaned index proves a loss.
    pub(super) fn check_first_segment(&self, start: Offset, left: &Leftovers) -> Result<(), OpenError> {
        let end = self.segments[0].base_offset;
        if start < end && (self.bounds.recorded.is_some() || left.orphans.range(..end).next().is_some()) {
            return Err(OpenError::Missing { path: self.dir.clone(), start, end });
        }
        Ok(())
    }

    pub(super) fn check_last_segment(&self) -> Result<(), OpenError> {
        match self.bounds.recorded {
            Some(bounds) if bounds.active > self.segments.active().base_offset => {
                Err(OpenError::MissingLastSegment {
                    path: self.segment_dir().file(bounds.active, names::LOG),
                })
            }
            _ => Ok(()),
        }
    }

    /// Fails unless the closed segment at `index` reaches the next one, or may never have done so.
    pub(super) fn check_boundary(&mut self, index: usize, left: &Leftovers) -> Result<(), OpenError> {
        let end = self.segment_end(index);
        let (dir, segment) = self.segment(index);
        let path = dir.file(segment.base_offset, names::LOG);
        let last = segment.last_batch(dir).map_err(|error| match read_error(error) {
            OpenError::Corrupt { path, position, reason } => {
                let reason = format!("{reason}; the records from there to offset {end} are missing");
                OpenError::Corrupt { path, position, reason }
            }
            other => other,
        })?;
        let start = last.map_or(segment.base_offset, |last| last.next_offset());
        if start > end {
            return Err(overlap(path, segment.size_bytes, start));
        }
        if start == end {
            return Ok(());
        }
        let had_records =
            segment.last_indexed_offset(dir)?.is_some_and(|offset| (start..end).contains(&offset))
                || left.orphans.range(start..end).next().is_some();
        let is_explained = match self.bounds.recorded {
            Some(bounds) => end <= bounds.last_gap,
            None => self.may_follow_gap(index + 1, start)?,
        };
        if had_records || !is_explained {
            return Err(OpenError::Missing { path: self.dir.clone(), start, end });
        }
        self.bounds.last_gap = self.bounds.last_gap.max(end);
        Ok(())
    }

    /// Judges a gap from `start` to the segment at `index` in a log without bounds. A follower may have copied
    /// a compacted log without compacting it, but it truncates only where the leader epoch changes.
    fn may_follow_gap(&mut self, index: usize, start: Offset) -> Result<bool, OpenError> {
        if self.config.compact || self.log_dir.cleaned_to(&self.partition).is_some() {
            return Ok(true);
        }
        let epoch_before = self.epochs.epoch_at(self.segments[index].base_offset - 1);
        let (dir, segment) = self.segment(index);
        let Some(first) = segment.batch_at(dir, 0).map_err(read_error)? else { return Ok(true) };
        let last = match segment.last_batch(dir) {
            Err(ReadError::Disk(error)) => return Err(error.into()),
            // Recovery deals with a damaged end of the segment.
            last => last.ok().flatten().unwrap_or(first.header),
        };
        Ok(epoch_before != Some(first.header.leader_epoch.into())
            || last.last_offset() - start > i64::from(i32::MAX))
    }

    /// Removes the leader epoch file of a log that is about to be empty. It is rebuilt from the batches if
    /// any remain.
    pub(super) fn remove_epochs_file(&self) -> Result<(), DiskError> {
        let path = self.dir.join(names::LEADER_EPOCH_CHECKPOINT);
        let disk = self.log_dir.disk();
        if stored::exists(&**disk, &path)? { disk.remove_file(&path).during("remove", &path) } else { Ok(()) }
    }
}
