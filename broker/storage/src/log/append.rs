//! The append path: validate, assign offsets, write once, then update indexes, epochs and producer state.

use super::Log;
use crate::error::{AppendError, DiskError};
use crate::log_dir::SpaceClaim;
use crate::producer_state::Verification;
use crate::segment::Segment;
use bytes::Bytes;
use ottla_records::{BatchHeader, BatchSummary, RecordBatch, TimestampType, patch, split};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, TimestampMs};
use smallvec::SmallVec;
use std::io::IoSlice;

/// Most appends have one batch, and then allocate nothing.
type PerBatch<T> = SmallVec<T, 1>;

/// The result of an append (Kafka's `LogAppendInfo`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppendInfo {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// The timestamp assigned by the broker, if the topic uses `LogAppendTime`.
    pub log_append_time: Option<TimestampMs>,
    /// True if the batch was a retry of one already in the log, and nothing was written.
    pub duplicate: bool,
}

/// The author of the batches that a leader appends (Kafka's `AppendOrigin`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendOrigin {
    Client,
    /// A coordinator writes on behalf of a producer without knowing its sequence, so its batches are neither
    /// checked for order nor deduplicated.
    Coordinator,
}

/// One vectored write of batches whose offsets are final.
struct Write<'a, 'b> {
    slices: &'a [IoSlice<'b>],
    bytes: u64,
    batches: &'a [BatchHeader],
    claim: SpaceClaim,
}

impl Log {
    /// Like [`Self::append`], for a client's batches whose transactions need no verification.
    pub fn append_as_leader(
        &mut self,
        batches: &[RecordBatch],
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Result<AppendInfo, AppendError> {
        self.append(batches, AppendOrigin::Client, Verification::Skipped, leader_epoch, now)
    }

    /// Assigns offsets and the leader epoch to validated batches and appends them in one write, so together
    /// they must fit into a segment. Record data is read only to recompute the CRC for `LogAppendTime`.
    ///
    /// A retried batch is acknowledged with its original offsets. On error no record is appended; after a
    /// disk error or at a limit, the producer's later batches fail with the same code until the rejected one has
    /// been retried.
    pub fn append(
        &mut self,
        batches: &[RecordBatch],
        origin: AppendOrigin,
        verification: Verification,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Result<AppendInfo, AppendError> {
        let appended = self.append_in_order(batches, origin, verification, leader_epoch, now);
        match &appended {
            Ok(_) if self.rejected.is_empty() => {}
            Ok(_) => batches.iter().for_each(|batch| self.rejected.clear(&batch.summary())),
            Err(error) if error.is_temporary_refusal() => {
                batches.iter().for_each(|batch| self.record_rejected(&batch.header, error.code(), now));
            }
            Err(_) => {}
        }
        self.debug_check();
        appended
    }

    /// Records that a batch was rejected with a retriable `code`. The producer's later batches fail with the
    /// same code until this one is appended.
    pub fn record_rejected(&mut self, header: &BatchHeader, code: ErrorCode, now: TimestampMs) {
        if header.has_producer() && !header.is_control() {
            self.rejected.record(&BatchSummary::from(header), code, now);
        }
    }

    /// Takes over the rejections of the log that this one replaces, whose later batches may be in flight.
    pub(crate) fn inherit_rejected(&mut self, replaced: &mut Self) {
        self.rejected = std::mem::take(&mut replaced.rejected);
    }

    fn append_in_order(
        &mut self,
        batches: &[RecordBatch],
        origin: AppendOrigin,
        verification: Verification,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Result<AppendInfo, AppendError> {
        self.check_leader_append(leader_epoch)?;
        for batch in batches {
            if let Some(duplicate) = self.check_batch(batch, origin, verification, now)? {
                return Ok(duplicate);
            }
        }
        let appended = self.assign_and_write(batches, leader_epoch, now)?;
        for batch in batches.iter().filter(|batch| batch.header.is_transactional()) {
            self.guards.revoke_through(batch.summary().producer());
        }
        Ok(appended)
    }

    pub(super) fn check_leader_append(&self, epoch: LeaderEpoch) -> Result<(), AppendError> {
        self.check_not_offline()?;
        match self.epochs.latest() {
            Some(latest) if epoch < latest => Err(AppendError::StaleEpoch { epoch, latest }),
            _ => Ok(()),
        }
    }

    pub(super) fn assign_and_write(
        &mut self,
        batches: &[RecordBatch],
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Result<AppendInfo, AppendError> {
        let claim = self.space_claim(batches);
        self.check_space(claim)?;
        let log_append_time = (self.config.timestamp_type == TimestampType::LogAppendTime).then_some(now);
        let base_offset = self.offsets.end();
        let mut heads = PerBatch::with_capacity(batches.len());
        let mut headers = PerBatch::with_capacity(batches.len());
        let mut next_offset = base_offset;
        for batch in batches {
            let head =
                patch::assign(&batch.header, next_offset, leader_epoch.0, log_append_time, batch.body());
            let header = BatchHeader::parse(&head)?;
            next_offset = header.next_offset();
            heads.push(head);
            headers.push(header);
        }
        let bytes = headers.iter().map(|header| header.total_bytes() as u64).sum();
        if bytes > self.config.segment_bytes {
            return Err(AppendError::TooLarge { bytes, segment_bytes: self.config.segment_bytes });
        }
        self.record_if_late(&headers, now)?;
        self.write_with_heads(batches, &heads, &headers, claim, now)?;
        Ok(AppendInfo { base_offset, last_offset: next_offset - 1, log_append_time, duplicate: false })
    }

    /// Writes the bodies of `batches` behind new `headers`, of which `heads` are the encodings.
    fn write_with_heads(
        &mut self,
        batches: &[RecordBatch],
        heads: &[[u8; ottla_records::HEADER_BYTES]],
        headers: &[BatchHeader],
        claim: SpaceClaim,
        now: TimestampMs,
    ) -> Result<(), AppendError> {
        let mut slices = SmallVec::<IoSlice<'_>, 2>::with_capacity(batches.len() * 2);
        for (head, batch) in heads.iter().zip(batches) {
            slices.push(IoSlice::new(head));
            slices.push(IoSlice::new(batch.body()));
        }
        let bytes = headers.iter().map(|header| header.total_bytes() as u64).sum();
        self.write(Write { slices: &slices, bytes, batches: headers, claim }, now)?;
        let active = self.segments.active();
        self.positions.recent.push(
            &self.log_dir.recent_budget,
            active.base_offset,
            active.size_bytes - bytes,
            &slices,
        );
        self.track_appended(batches, headers, now);
        Ok(())
    }

    /// Appends verified batches of another cluster at their own offsets, but in this leader's epoch. On error a
    /// prefix of them may have been appended.
    pub fn append_mirrored(
        &mut self,
        mut batches: &[RecordBatch],
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Result<(), AppendError> {
        self.check_leader_append(leader_epoch)?;
        let claim = self.space_claim(batches);
        self.check_space(claim)?;
        batches.iter().try_fold(self.offsets.end(), |log_end_offset, RecordBatch { header, .. }| {
            let base_offset = header.base_offset;
            (base_offset >= log_end_offset)
                .then_some(header.next_offset())
                .ok_or(AppendError::OutOfOrder { base_offset, log_end_offset })
        })?;
        while !batches.is_empty() {
            let (group, following) = batches.split_at(self.count_fitting(batches));
            let headers: Vec<_> =
                group.iter().map(|it| BatchHeader { leader_epoch: leader_epoch.0, ..it.header }).collect();
            let heads: Vec<_> = headers.iter().map(BatchHeader::encode).collect();
            self.write_with_heads(group, &heads, &headers, claim, now)?;
            batches = following;
        }
        self.debug_check();
        Ok(())
    }

    /// Appends fetched batches unchanged. Offsets must increase from the log end offset; gaps left by
    /// compaction are preserved. A partial batch at the end of `bytes` is ignored.
    ///
    /// On error a prefix of the batches may have been appended, as the log end offset shows.
    pub fn append_as_follower(
        &mut self,
        bytes: Bytes,
        now: TimestampMs,
    ) -> Result<Option<AppendInfo>, AppendError> {
        self.check_not_offline()?;
        let mut batches = PerBatch::<RecordBatch>::new();
        let mut next_offset = self.offsets.end();
        for batch in split(bytes) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(ottla_records::BatchError::Truncated { .. }) if !batches.is_empty() => break,
                Err(error) => return Err(error.into()),
            };
            if batches.is_empty() && self.begins_within(&batch.header) {
                next_offset = batch.header.base_offset;
            }
            if batch.header.base_offset < next_offset || batch.header.last_offset_delta < 0 {
                let (base_offset, log_end_offset) = (batch.header.base_offset, next_offset);
                return Err(AppendError::OutOfOrder { base_offset, log_end_offset });
            }
            let epoch = LeaderEpoch(batch.header.leader_epoch);
            if let Some(latest) = self.epochs.latest().filter(|latest| epoch < *latest) {
                return Err(AppendError::StaleEpoch { epoch, latest });
            }
            batch.verify_crc()?;
            next_offset = batch.header.next_offset();
            batches.push(batch);
        }
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else { return Ok(None) };
        self.check_space(self.space_claim(&batches))?;
        let (base_offset, last_offset) = (first.header.base_offset, last.header.last_offset());
        let log_start_offset = self.offsets.start();
        if base_offset < self.offsets.end() {
            let restarted = self.restart_at(base_offset, now);
            self.report_disk_error(restarted).map_err(|error| self.append_error(error))?;
        }
        let mut rest = &batches[..];
        while !rest.is_empty() {
            let (group, following) = rest.split_at(self.count_fitting(rest));
            self.append_group(group, now)?;
            rest = following;
        }
        self.raise_log_start(log_start_offset);
        self.debug_check();
        Ok(Some(AppendInfo { base_offset, last_offset, log_append_time: None, duplicate: false }))
    }

    /// True if the log is empty and starts inside this batch. `DeleteRecords` can move the leader's log start
    /// offset into a batch, but a fetch always returns the complete batch.
    fn begins_within(&self, header: &BatchHeader) -> bool {
        let start = self.offsets.start();
        start == self.offsets.end() && header.base_offset < start && header.last_offset() >= start
    }

    /// The number of leading `batches` that fit into one segment, at least one.
    pub(super) fn count_fitting(&self, batches: &[RecordBatch]) -> usize {
        let mut bytes = 0;
        let fits = |batch: &&RecordBatch| {
            bytes += batch.bytes.len() as u64;
            bytes <= self.config.segment_bytes
                && batch.header.last_offset() - batches[0].header.base_offset <= i64::from(i32::MAX)
        };
        batches.iter().take_while(fits).count().max(1)
    }

    fn append_group(&mut self, batches: &[RecordBatch], now: TimestampMs) -> Result<(), AppendError> {
        let headers: PerBatch<BatchHeader> = batches.iter().map(|batch| batch.header).collect();
        let slices: PerBatch<IoSlice<'_>> = batches.iter().map(|batch| IoSlice::new(&batch.bytes)).collect();
        let bytes = batches.iter().map(|batch| batch.bytes.len() as u64).sum();
        let claim = self.space_claim(batches);
        self.write(Write { slices: &slices, bytes, batches: &headers, claim }, now)?;
        self.track_appended(batches, &headers, now);
        Ok(())
    }

    pub(super) fn check_not_offline(&self) -> Result<(), AppendError> {
        match self.offline_reason() {
            None => Ok(()),
            Some(reason) => Err(AppendError::Offline { path: self.dir.clone(), reason: reason.to_owned() }),
        }
    }

    /// Ending a transaction or a job may use the reserve, so that a full disk neither blocks `read_committed` consumers
    /// nor keeps a queue from releasing its records.
    fn space_claim(&self, batches: &[RecordBatch]) -> SpaceClaim {
        let is_markers = batches.iter().all(|batch| batch.header.is_control());
        let ends_work =
            is_markers || [TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC].contains(&&*self.partition.topic);
        if ends_work { self.claim.max(SpaceClaim::HalfOfReserve) } else { self.claim }
    }

    pub(super) fn check_space(&self, claim: SpaceClaim) -> Result<(), AppendError> {
        if !self.log_dir.admits(claim) {
            return Err(AppendError::DiskFull { dir: self.log_dir.path().to_owned() });
        }
        Ok(())
    }

    /// Writes to the active segment, rolling first if necessary.
    fn write(&mut self, write: Write<'_, '_>, now: TimestampMs) -> Result<(), AppendError> {
        let (Some(first), Some(last)) = (write.batches.first(), write.batches.last()) else { return Ok(()) };
        let max_timestamp = write.batches.iter().map(|batch| batch.max_timestamp).max().unwrap_or(-1);
        if self.should_roll(write.bytes, last.last_offset(), max_timestamp, now) {
            let gap = last.last_offset() - self.offsets.end() > i64::from(i32::MAX);
            let base_offset = if gap { first.base_offset } else { self.offsets.end() };
            let rolled = self.roll_to(base_offset, now);
            self.report_disk_error(rolled).map_err(|error| self.append_error(error))?;
        }
        let mut written = self.write_active(&write, now);
        if written.as_ref().is_err_and(DiskError::is_full) && self.log_dir.admits(write.claim) {
            // Reporting the first failure released the directory's reserved space.
            written = self.write_active(&write, now);
        }
        written.map_err(|error| self.append_error(error))
    }

    fn write_active(&mut self, write: &Write<'_, '_>, now: TimestampMs) -> Result<(), DiskError> {
        let (dir, active) = self.active_mut();
        let written = active.write(dir, write.slices, write.bytes);
        active.modified_ms = now;
        self.report_disk_error(written)
    }

    pub(super) fn append_error(&self, error: DiskError) -> AppendError {
        if error.is_full() && self.log_dir.offline_reason().is_none() {
            AppendError::DiskFull { dir: self.log_dir.path().to_owned() }
        } else {
            AppendError::Disk(error)
        }
    }

    /// Updates indexes, leader epochs and producer state for batches just written. The append can no longer
    /// fail: anything that cannot be written now stays in memory and is retried later.
    fn track_appended(&mut self, batches: &[RecordBatch], headers: &[BatchHeader], now: TimestampMs) {
        let total: u64 = headers.iter().map(|header| header.total_bytes() as u64).sum();
        let mut position = self.segments.active().size_bytes - total;
        let base_offset = headers.first().map_or(self.offsets.end(), |header| header.base_offset);
        self.positions.record_append(self.segments.active().base_offset, base_offset, position);
        let interval_bytes = self.config.index_interval_bytes;
        let mut flush_due = false;
        for (header, batch) in headers.iter().zip(batches) {
            let summary = BatchSummary::from(header);
            flush_due |= self.active_mut().1.index_batch(position, &summary, interval_bytes);
            self.was_compacted |= summary.record_count == 0;
            self.epochs.record_append(summary.leader_epoch, summary.base_offset);
            self.apply_to_producers(&summary, batch);
            position += summary.total_bytes as u64;
            self.offsets.advance_end(summary.next_offset());
        }
        self.sync.record_append(total, now);
        self.save_epochs_if_dirty();
        if flush_due {
            let (dir, active) = self.active_mut();
            let flushed = active.flush_indexes(dir);
            // Index writes are rare, so an active partition keeps only its segment file open.
            active.release_indexes();
            let _ = self.report_disk_error(flushed);
        }
        self.count_for_snapshot(headers.len(), now);
    }

    fn should_roll(
        &self,
        bytes: u64,
        last_offset: Offset,
        max_timestamp: TimestampMs,
        now: TimestampMs,
    ) -> bool {
        let active = self.segments.active();
        if last_offset - active.base_offset > i64::from(i32::MAX) {
            return true;
        }
        active.size_bytes > 0
            && (active.size_bytes + bytes > self.config.segment_bytes
                || active.indexes_full(self.config.segment_index_bytes)
                || self.is_old(active, max_timestamp, now))
    }

    fn is_old(&self, active: &Segment, max_timestamp: TimestampMs, now: TimestampMs) -> bool {
        let jitter_ms = match self.config.segment_jitter_ms {
            0 => 0,
            // Hashing the base offset gives each segment a stable jitter without storing it.
            jitter_ms => active.base_offset.wrapping_mul(2_654_435_761).rem_euclid(jitter_ms),
        };
        let limit_ms = self.config.roll_ms() - jitter_ms;
        match active.first_timestamp {
            Some(first) if first >= 0 && max_timestamp >= 0 => max_timestamp - first > limit_ms,
            _ => now - active.created_ms > limit_ms,
        }
    }
}
