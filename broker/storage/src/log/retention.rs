//! Segment rolling, retention and `DeleteRecords`. Deleting segments needs no free space.

use super::Log;
use crate::error::{DiskError, IoContext, LogError};
use crate::segment::Segment;
use ottla_types::{Offset, TimestampMs, fail_point};

/// The values of `retention.ms` and `retention.bytes`. A negative one is no limit.
#[derive(Debug, Clone, Copy)]
pub struct Retention {
    pub ms: i64,
    pub bytes: i64,
}

impl Log {
    /// Starts a new segment at the log end offset, unless the active one is empty.
    pub fn roll(&mut self, now: TimestampMs) -> Result<(), LogError> {
        self.check_online()?;
        if self.segments.active().size_bytes > 0 {
            let rolled = self.roll_to(self.offsets.end(), now);
            self.debug_check();
            self.report_disk_error(rolled)?;
        }
        Ok(())
    }

    /// Starts a new segment at `base_offset`, at or above the log end offset. An empty active segment is
    /// replaced.
    pub(super) fn roll_to(&mut self, base_offset: Offset, now: TimestampMs) -> Result<(), DiskError> {
        let (dir, active) = self.active_mut();
        if active.size_bytes == 0 && active.base_offset == base_offset {
            return Ok(());
        }
        if active.size_bytes > 0 {
            active.seal(dir)?;
            active.release_indexes();
        }
        if self.leaves_gap(base_offset) {
            self.bounds.last_gap = self.bounds.last_gap.max(base_offset);
            self.save_bounds()?;
        }
        let segment = Segment::create(self.segment_dir(), base_offset, now)?;
        self.sync.record_dir_change();
        let empty = self.segments.roll(segment);
        self.save_bounds()?;
        if let Some(empty) = empty {
            self.remove_segment_files(&empty)?;
        }
        self.take_snapshot()
    }

    /// True unless the active segment's last batch is known to end at `offset`. Only a truncation can leave the
    /// log end offset above that batch.
    fn leaves_gap(&mut self, offset: Offset) -> bool {
        if self.truncations() == 0 {
            return offset != self.offsets.end();
        }
        let (dir, active) = self.active_mut();
        active.last_batch(dir).ok().flatten().is_none_or(|last| last.next_offset() != offset)
    }

    /// Deletes segments below `high_watermark` that exceed `retention.ms` or `retention.bytes` or lie below
    /// the log start offset, and unlinks files whose delay has passed. Returns true if the log start offset
    /// advanced. Also rolls an active segment that is due for compaction.
    pub fn apply_retention(&mut self, high_watermark: Offset, now: TimestampMs) -> Result<bool, LogError> {
        self.check_online()?;
        self.take_deleted_files(now).remove(&**self.log_dir.disk());
        self.forget_expired_arrivals(now)?;
        if !self.log_dir.is_full() && self.exceeds_compaction_lag(now)? {
            self.roll(now)?;
        }
        let mut count = self.segments_below_start();
        // Records expire from the front, and the leader decides about those in the bucket.
        let may_expire = self.config.delete && !self.has_remote_records();
        if may_expire {
            let own = Retention { ms: self.config.retention_ms, bytes: self.config.retention_bytes };
            count = count.max(self.segments_beyond(own, now)?);
        }
        let count = self.segments_below(high_watermark, count);
        if count == 0 {
            return Ok(false);
        }
        let before = self.log_start_offset();
        if may_expire {
            self.raise_remote_start(self.segment_end(count - 1))?;
        }
        let deleted = self.delete_first_segments(count, now);
        self.debug_check();
        self.report_disk_error(deleted)?;
        if self.log_dir.is_full() {
            self.take_deleted_files(now).remove(&**self.log_dir.disk());
        }
        Ok(self.log_start_offset() != before)
    }

    /// The log start offset that [`Self::apply_retention`] would leave under `retention`. A log with records in a
    /// bucket cannot tell.
    pub fn start_under(
        &mut self,
        retention: Retention,
        high_watermark: Offset,
        now: TimestampMs,
    ) -> Result<Option<Offset>, LogError> {
        self.check_online()?;
        if self.has_remote_records() {
            return Ok(None);
        }
        let count = self.segments_beyond(retention, now)?;
        let end =
            self.segments_below(high_watermark, count).checked_sub(1).map(|last| self.segment_end(last));
        Ok(end.max(Some(self.log_start_offset())))
    }

    fn segments_beyond(&mut self, retention: Retention, now: TimestampMs) -> Result<usize, LogError> {
        Ok(self.expired_segments(retention.ms, now)?.max(self.surplus_segments(retention.bytes)))
    }

    /// The number of the first `count` segments that end at `offset` or earlier.
    fn segments_below(&self, offset: Offset, count: usize) -> usize {
        (0..count).take_while(|&index| self.segment_end(index) <= offset).count()
    }

    /// The size of the log from `offset` on, assuming that the records of a segment have equal sizes.
    #[must_use]
    pub fn estimated_bytes_from(&self, offset: Offset) -> u64 {
        (0..self.segments.len()).map(|index| self.segment_bytes_from(index, offset)).sum()
    }

    fn segment_bytes_from(&self, index: usize, offset: Offset) -> u64 {
        let segment = &self.segments[index];
        let end = self.segment_end(index);
        let wanted = (end - offset.max(self.offsets.start()).max(segment.base_offset)).max(0);
        (i128::from(segment.size_bytes) * i128::from(wanted) / i128::from((end - segment.base_offset).max(1)))
            as u64
    }

    /// The offset from which retention and compaction must keep the records, if consumers still need those from
    /// `first_unfinished`. A segment is given up once the later ones exceed `unfinished_bytes`, so a consumer that
    /// is within the limit loses nothing because another one is beyond it.
    #[must_use]
    pub fn cleanup_limit(&self, first_unfinished: Offset) -> Offset {
        if self.config.unfinished_bytes == 0 {
            return Offset::MAX;
        }
        let mut bytes = 0;
        for index in (0..self.segments.len()).rev() {
            bytes += self.segment_bytes_from(index, first_unfinished);
            if bytes > self.config.unfinished_bytes {
                return self.segments[index].base_offset.max(first_unfinished).max(self.offsets.start());
            }
        }
        first_unfinished.max(self.offsets.start())
    }

    /// Whether the active segment has a record older than `max.compaction.lag.ms`. That segment is never compacted,
    /// and in an idle log no append would roll it.
    fn exceeds_compaction_lag(&mut self, now: TimestampMs) -> Result<bool, LogError> {
        let lag_ms = self.config.max_compaction_lag_ms;
        if !self.config.compact || lag_ms == i64::MAX || self.segments.active().size_bytes == 0 {
            return Ok(false);
        }
        let (dir, active) = self.active_mut();
        let created_ms = active.created_ms;
        let first = match active.first_timestamp {
            Some(known) => Ok(Some(known)),
            None => active.read_first_timestamp(dir),
        };
        let first = self.report_disk_error(first)?.filter(|timestamp| *timestamp >= 0);
        Ok(now.saturating_sub(first.unwrap_or(created_ms)) > lag_ms)
    }

    /// Reads the timestamps that [`Self::apply_retention`] needs, and may run in a [`crate::cache_only`] attempt.
    pub fn prepare_retention(&mut self, now: TimestampMs) {
        if self.config.delete && self.check_online().is_ok() {
            let _ = self.expired_segments(self.config.retention_ms, now);
        }
    }

    /// Advances the log start offset for `DeleteRecords` and returns it. The next retention pass deletes the
    /// segments below it. Fails if `offset` is above the log end offset. See [`super::sync_log_start`].
    pub fn delete_records_before(&mut self, offset: Offset) -> Result<Offset, LogError> {
        self.check_online()?;
        if offset > self.offsets.end() {
            return Err(self.out_of_range(offset).into());
        }
        self.raise_remote_start(offset)?;
        self.raise_log_start(offset);
        self.debug_check();
        Ok(self.log_start_offset())
    }

    /// Raises the local start offset, which is also the log start offset unless the log is tiered.
    pub(super) fn raise_log_start(&mut self, offset: Offset) {
        if offset > self.offsets.start() || self.remote.is_some() {
            self.offsets.advance_start(offset);
            self.epochs.truncate_from_start(self.log_start_offset());
        }
    }

    /// The exclusive end offset of the segment at `index`.
    pub(super) fn segment_end(&self, index: usize) -> Offset {
        self.segments.get(index + 1).map_or(self.offsets.end(), |next| next.base_offset)
    }

    /// Whether all records are deleted, but their files are not.
    #[must_use]
    pub fn is_emptied(&self) -> bool {
        self.offsets.start() == self.offsets.end() && self.segments_below_start() > 0
    }

    fn segments_below_start(&self) -> usize {
        let with_records = self.segments.len() - usize::from(self.segments.active().size_bytes == 0);
        self.segments_below(self.offsets.start(), with_records)
    }

    fn expired_segments(&mut self, retention_ms: i64, now: TimestampMs) -> Result<usize, LogError> {
        if retention_ms < 0 {
            return Ok(0);
        }
        let interval_bytes = self.config.index_interval_bytes;
        for index in 0..self.segments.len() {
            let (dir, segment) = self.segment(index);
            if segment.size_bytes == 0 {
                return Ok(index);
            }
            let timestamp = segment.max_timestamp(dir, interval_bytes);
            let modified_ms = segment.modified_ms;
            let (timestamp, _) = self.report_read_error(timestamp)?;
            fail_point!(
                "expire-by-first-timestamp",
                let timestamp = {
                    let (dir, segment) = self.segment(index);
                    segment.read_first_timestamp(dir)?.unwrap_or(timestamp)
                }
            );
            let timestamp = if timestamp >= 0 { timestamp } else { modified_ms };
            let arrival_ms = self.arrival_before(self.segment_end(index));
            fail_point!("expire-before-arrival", let arrival_ms = None);
            if now.saturating_sub(timestamp.max(arrival_ms.unwrap_or(timestamp))) <= retention_ms {
                return Ok(index);
            }
        }
        Ok(self.segments.len())
    }

    fn surplus_segments(&self, retention_bytes: i64) -> usize {
        let Ok(limit) = u64::try_from(retention_bytes) else { return 0 };
        let mut surplus = self.size_bytes().saturating_sub(limit);
        let mut count = 0;
        for segment in &self.segments[..self.segments.len() - 1] {
            fail_point!(
                "retain-too-few-bytes",
                surplus = surplus.next_multiple_of(segment.size_bytes.max(1))
            );
            if surplus < segment.size_bytes || surplus == 0 {
                break;
            }
            surplus -= segment.size_bytes;
            count += 1;
        }
        count
    }

    pub(super) fn delete_first_segments(&mut self, count: usize, now: TimestampMs) -> Result<(), DiskError> {
        if count < self.segments.len() {
            return self.delete_closed_segments(count, now);
        }
        // The active segment has expired too, and a log must always have one.
        let rolled = self.roll_to(self.offsets.end(), now);
        match self.report_disk_error(rolled) {
            Err(error) if error.is_full() => self.delete_all_without_space(now),
            rolled => rolled.and_then(|()| self.delete_closed_segments(count, now)),
        }
    }

    /// Frees the space first, and then writes the producer snapshot that the failed roll could not.
    fn delete_all_without_space(&mut self, now: TimestampMs) -> Result<(), DiskError> {
        let end = self.offsets.end();
        self.raise_log_start(end);
        self.delete_closed_segments(self.segments.len() - 1, now)?;
        self.take_deleted_files(now).remove(&**self.log_dir.disk());
        if self.segments.active().size_bytes > 0 {
            self.log_dir.release_from_journal(&self.dir)?;
            // Without the durable start, a power loss would make the emptied segment look damaged.
            self.log_dir.disk().sync_dir(&self.dir).during("sync", &self.dir)?;
            self.positions.clear();
            self.sync.begin_truncation();
            self.reuse_last_segment(end, now).inspect_err(|error| self.mark_corrupt(error))?;
            self.retain_snapshots(|offset| offset >= end);
        }
        let written = self.take_snapshot();
        let _ = self.report_disk_error(written);
        Ok(())
    }

    fn delete_closed_segments(&mut self, count: usize, now: TimestampMs) -> Result<(), DiskError> {
        let start = self.segments[count].base_offset;
        self.offsets.advance_start(start);
        self.save_bounds()?;
        for segment in &self.segments.replace(0..count, None) {
            tracing::info!(
                partition = %self.partition, base_offset = segment.base_offset, bytes = segment.size_bytes,
                "deleting a segment"
            );
            // The `.log` file is first, or a crash could leave its records without their transaction index.
            self.delete_segment_later(segment.base_offset, segment.suffixes(), now)?;
        }
        self.epochs.truncate_from_start(self.log_start_offset());
        self.save_epochs_if_dirty();
        self.retain_snapshots(|offset| offset >= start);
        Ok(())
    }
}
