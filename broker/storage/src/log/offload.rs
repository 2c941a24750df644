//! Local retention, which deletes the segments of a tiered log whose records are in the bucket.

use super::Log;
use crate::error::{DiskError, IoContext, LogError, ReadError};
use crate::log_dir::LogDir;
use crate::names;
use ottla_types::{Offset, TimestampMs, fail_point};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// Local retention closes no smaller segment because of its size.
const MIN_ROLL_BYTES: u64 = 1 << 20;
/// The kernel has long written an older file, so the usual local retention of hours needs no sync.
const WRITEBACK_MS: i64 = 600_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LocalRetention {
    /// `local.retention.ms`.
    pub max_age_ms: Option<i64>,
    /// `local.retention.bytes`.
    pub max_bytes: Option<u64>,
    /// A segment stays for this long after its last write, whatever the limits are.
    pub min_age_ms: i64,
    /// The segments below this offset make room on the volume, even if they are within the limits.
    pub surplus_end_offset: Offset,
}

impl LocalRetention {
    const fn holds(self, modified_ms: TimestampMs, now: TimestampMs) -> bool {
        self.min_age_ms > 0 && now - modified_ms < self.min_age_ms
    }
}

/// A segment that a tiered log can give up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpareSegment {
    pub end_offset: Offset,
    pub size_bytes: u64,
    pub modified_ms: TimestampMs,
}

/// The producer snapshot at which a log will start. Once the earlier segments are gone, it cannot be rebuilt.
#[derive(Debug)]
pub struct BaseSnapshot {
    log_dir: Arc<LogDir>,
    dir: PathBuf,
    path: PathBuf,
}

/// The result of [`Log::prepare_offload`].
#[derive(Debug)]
pub struct PreparedOffload {
    /// No later record may be deleted, because the log would then start at another snapshot.
    pub end_offset: Offset,
    /// To be synced before the deletion, unless a power loss can no longer take it.
    pub snapshot: Option<BaseSnapshot>,
}

impl BaseSnapshot {
    /// Call this without the log's lock.
    pub fn sync(&self) -> Result<(), DiskError> {
        let disk = self.log_dir.disk();
        // A full disk can have prevented the snapshot, and the log can have changed in the meantime.
        let is_absent = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
        let file = match disk.open(&self.path) {
            Err(error) if is_absent(&error) => return Ok(()),
            opened => opened.during("open", &self.path)?,
        };
        match file.sync_data().and_then(|()| disk.sync_dir(&self.dir)) {
            Err(error) if is_absent(&error) => Ok(()),
            synced => synced.during("sync", &self.path).inspect_err(|error| self.log_dir.handle_error(error)),
        }
    }
}

impl Log {
    /// Precedes [`Self::offload`]. This may run in a [`crate::cache_only`] attempt, and reads all that the deletion needs.
    /// The deletion ends with the segment that reaches `step_bytes`.
    pub fn prepare_offload(
        &mut self,
        retention: LocalRetention,
        step_bytes: u64,
        now: TimestampMs,
    ) -> Result<PreparedOffload, LogError> {
        let count = self.offloadable_segments(retention, self.end_of_first_bytes(step_bytes), now)?;
        if count == self.segments.len() {
            return Ok(PreparedOffload { end_offset: self.offsets.end(), snapshot: None });
        }
        let first_kept = &self.segments[count];
        let has_producers = self.producers().next().is_some();
        let needs_sync = count > 0 && has_producers && now - first_kept.created_ms < WRITEBACK_MS;
        let snapshot = needs_sync.then(|| BaseSnapshot {
            log_dir: Arc::clone(&self.log_dir),
            dir: self.dir.clone(),
            path: self.segment_dir().file(first_kept.base_offset, names::SNAPSHOT),
        });
        Ok(PreparedOffload { end_offset: first_kept.base_offset, snapshot })
    }

    /// Deletes the uploaded segments below `end_offset` that exceed `retention`. Only whole segments can be deleted, so
    /// this also closes an active segment that has used half of a limit, or is surplus.
    pub fn offload(
        &mut self,
        retention: LocalRetention,
        end_offset: Offset,
        now: TimestampMs,
    ) -> Result<(), LogError> {
        self.check_online()?;
        if self.remote.is_none() {
            return Ok(());
        }
        let count = self.offloadable_segments(retention, end_offset, now)?;
        if count > 0 {
            let deleted = self.delete_first_segments(count, now);
            self.debug_check();
            self.report_disk_error(deleted)?;
        }
        let active = self.segments.active();
        let is_large =
            retention.max_bytes.is_some_and(|bytes| active.size_bytes > (bytes / 2).max(MIN_ROLL_BYTES));
        let is_old = retention.max_age_ms.is_some_and(|age_ms| now - active.created_ms > age_ms / 2);
        let is_surplus = active.base_offset < retention.surplus_end_offset;
        // While uploads are behind, further segments would free nothing.
        if (is_large || is_old || is_surplus) && !self.awaits_upload() && !self.log_dir.is_full() {
            self.roll(now)?;
        }
        Ok(())
    }

    /// Deletes the segments again that a power loss has brought back. They may never have been synced, and recovery
    /// would discard everything after a torn end, including the [`BaseSnapshot`].
    pub(super) fn finish_offload(&mut self, now: TimestampMs) -> Result<(), DiskError> {
        let first_kept = self.segments.iter().position(|segment| segment.base_offset == self.offsets.start());
        let Some(count) = first_kept.filter(|_| self.has_remote_records()) else { return Ok(()) };
        for segment in &self.segments.replace(0..count, None) {
            self.delete_segment_later(segment.base_offset, segment.suffixes(), now)?;
        }
        Ok(())
    }

    /// Returns the removal of the files that wait for `file.delete.delay.ms`, to be run without the lock.
    pub fn hasten_deletions(&mut self) -> impl FnOnce() + use<> {
        let files = self.deleted_files.take_due(TimestampMs::MAX);
        let disk = self.log_dir.disk().clone();
        move || files.remove(&*disk)
    }

    /// The size of the segments that begin at or after `offset`. Unlike an estimate, it is never too high.
    #[must_use]
    pub fn whole_segment_bytes_from(&self, offset: Offset) -> u64 {
        self.segments
            .iter()
            .filter(|segment| segment.base_offset >= offset)
            .map(|segment| segment.size_bytes)
            .sum()
    }

    /// The segments that can make room, from the first one on: those that are uploaded, and the one whose upload is
    /// next. The active segment counts only if it is worth closing.
    #[must_use]
    pub fn spare_segments(&self, retention: LocalRetention, now: TimestampMs) -> Vec<SpareSegment> {
        let has_large_active = self.segments.active().size_bytes >= MIN_ROLL_BYTES;
        let count = self.segments.len() - usize::from(!has_large_active);
        let is_spare = |index: &usize| {
            let segment = &self.segments[*index];
            segment.base_offset <= self.tiered_end_offset() && !retention.holds(segment.modified_ms, now)
        };
        let describe = |index: usize| SpareSegment {
            end_offset: self.segment_end(index),
            size_bytes: self.segments[index].size_bytes,
            modified_ms: self.segments[index].modified_ms,
        };
        (0..count).take_while(is_spare).map(describe).collect()
    }

    /// True if a closed segment has records that are not in the bucket.
    #[must_use]
    pub fn awaits_upload(&self) -> bool {
        self.tiered_end_offset() < self.segments.active().base_offset
    }

    /// The first local record that is within `retention`. Unlike the local start, this offset does not depend on where
    /// the replica has closed its segments. It may run in a [`crate::cache_only`] attempt.
    pub fn first_retained_offset(
        &mut self,
        retention: LocalRetention,
        now: TimestampMs,
    ) -> Result<Offset, ReadError> {
        let mut candidates = self.offsets.start()..self.offsets.end();
        if let Some(age_ms) = retention.max_age_ms.filter(|age_ms| *age_ms < now) {
            let first_recent = self.offset_for_timestamp(now - age_ms)?;
            candidates.start = first_recent.map_or(candidates.end, |record| record.offset);
        }
        let max_bytes = retention.max_bytes.unwrap_or(u64::MAX);
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            if self.estimated_bytes_from(middle) > max_bytes {
                candidates.start = middle + 1;
            } else {
                candidates.end = middle;
            }
        }
        Ok(candidates.start)
    }

    /// The end of the first segments that together have `bytes`, or of the log.
    fn end_of_first_bytes(&self, bytes: u64) -> Offset {
        let mut total_bytes = 0;
        let last = self.segments.iter().position(|segment| {
            total_bytes += segment.size_bytes;
            total_bytes >= bytes
        });
        last.map_or(self.offsets.end(), |index| self.segment_end(index))
    }

    /// The number of segments that [`Self::offload`] would delete.
    fn offloadable_segments(
        &mut self,
        retention: LocalRetention,
        end_offset: Offset,
        now: TimestampMs,
    ) -> Result<usize, LogError> {
        let tiered_end = self.tiered_end_offset();
        fail_point!("tier-offloads-before-upload", let tiered_end = self.segments.active().base_offset);
        let closed = self.segments.len() - 1;
        let takes_active = self.log_dir.is_full() && self.segments.active().size_bytes > 0;
        let candidates = closed + usize::from(takes_active);
        let mut later_bytes = self.size_bytes();
        for index in 0..candidates {
            let segment = &self.segments[index];
            let segment_end = self.segment_end(index);
            if retention.holds(segment.modified_ms, now) || segment_end > tiered_end.min(end_offset) {
                return Ok(index);
            }
            later_bytes -= segment.size_bytes;
            let is_surplus = segment_end <= retention.surplus_end_offset
                || retention
                    .max_bytes
                    .is_some_and(|bytes| later_bytes >= bytes || segment.size_bytes > bytes);
            if !is_surplus && !self.is_older(index, retention.max_age_ms, now)? {
                return Ok(index);
            }
        }
        Ok(candidates)
    }

    /// The time of the last write counts too, so that a record with a future timestamp cannot fill the disk.
    fn is_older(&mut self, index: usize, age_ms: Option<i64>, now: TimestampMs) -> Result<bool, LogError> {
        let Some(age_ms) = age_ms else { return Ok(false) };
        let interval_bytes = self.config.index_interval_bytes;
        let (dir, segment) = self.segment(index);
        if now - segment.modified_ms > age_ms {
            return Ok(true);
        }
        let largest = segment.max_timestamp(dir, interval_bytes);
        let (timestamp, _) = self.report_read_error(largest)?;
        Ok(timestamp >= 0 && now - timestamp > age_ms)
    }
}
