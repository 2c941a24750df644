//! Offset lookup by timestamp, for `ListOffsets`.

use super::Log;
use crate::error::ReadError;
use crate::segment::BatchPosition;
use ottla_records::{BatchHeader, RecordBatch, TimestampType};
use ottla_types::{LeaderEpoch, Offset, TimestampMs};

/// Batches that decompress to more than this are not searched; the lookup returns their first offset.
const MAX_DECOMPRESSED_BYTES: usize = 16 << 20;
/// Bounds the reads for which [`Log::batch_time_at`] holds the log.
const MAX_SKIPPED_BATCHES: usize = 32;

/// The record that a timestamp lookup found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampOffset {
    pub timestamp: TimestampMs,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

impl Log {
    /// The first record at or above the log start offset whose timestamp is at least `target`.
    pub fn offset_for_timestamp(
        &mut self,
        target: TimestampMs,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        self.check_readable()?;
        let interval_bytes = self.config.index_interval_bytes;
        for index in self.segments.indexes_from(self.offsets.start()) {
            let found = self.timestamp_in_segment(index, target, interval_bytes);
            if let Some(found) = self.report_read_error(found)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn timestamp_in_segment(
        &mut self,
        index: usize,
        target: TimestampMs,
        interval_bytes: u32,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let mut from = self.offsets.start();
        let (dir, segment) = self.segment(index);
        if segment.max_timestamp(dir, interval_bytes)?.0 < target {
            return Ok(None);
        }
        while let Some(found) = segment.find_timestamp(dir, target, from, interval_bytes)? {
            let batch = segment.read_batch(dir, found.position, &found.header)?;
            if let Some((timestamp, offset)) = first_record(batch, &found, target, from) {
                return Ok(Some(TimestampOffset {
                    timestamp,
                    offset,
                    leader_epoch: found.header.leader_epoch.into(),
                }));
            }
            // The batch's matching records are below the log start offset or were compacted away.
            from = from.max(found.header.next_offset());
        }
        Ok(None)
    }

    /// The first timestamp (or the append time) of the first batch that ends at or after `offset`. Skips a limited
    /// number of markers and aborted batches, which consumers never process. Only batch headers
    /// are read.
    pub fn batch_time_at(&mut self, offset: Offset) -> Result<Option<TimestampMs>, ReadError> {
        self.check_readable()?;
        let mut found = self.header_at(offset.max(self.offsets.start()))?;
        for _ in 0..MAX_SKIPPED_BATCHES {
            match found {
                Some(header) if header.is_control() || self.is_aborted(&header)? => {
                    found = self.header_at(header.next_offset())?;
                }
                _ => break,
            }
        }
        Ok(found.map(|header| {
            let is_base =
                header.timestamp_type() == TimestampType::CreateTime && header.delete_horizon_ms().is_none();
            if is_base { header.base_timestamp } else { header.max_timestamp }
        }))
    }

    /// The header of the first batch that ends at or after `offset`.
    fn header_at(&mut self, offset: Offset) -> Result<Option<BatchHeader>, ReadError> {
        let interval_bytes = self.config.index_interval_bytes;
        for index in self.segments.indexes_from(offset) {
            let (dir, segment) = self.segment(index);
            let found = segment.find(dir, offset, interval_bytes);
            if let Some(BatchPosition { header, .. }) = self.report_read_error(found)? {
                return Ok(Some(header));
            }
        }
        Ok(None)
    }

    fn is_aborted(&mut self, header: &BatchHeader) -> Result<bool, ReadError> {
        if !header.is_transactional() {
            return Ok(false);
        }
        let aborted = self.aborted_transactions(header.base_offset, header.next_offset())?;
        Ok(aborted.iter().any(|transaction| transaction.producer_id.0 == header.producer_id))
    }

    /// The first record with the largest timestamp, for `ListOffsets` with `MAX_TIMESTAMP` (KIP-734).
    pub fn max_timestamp_offset(&mut self) -> Result<Option<TimestampOffset>, ReadError> {
        self.check_readable()?;
        let interval_bytes = self.config.index_interval_bytes;
        let mut largest = -1;
        for index in self.segments.indexes_from(self.offsets.start()) {
            let (dir, segment) = self.segment(index);
            let max = segment.max_timestamp(dir, interval_bytes);
            largest = largest.max(self.report_read_error(max)?.0);
        }
        if largest < 0 { Ok(None) } else { self.offset_for_timestamp(largest) }
    }
}

fn first_record(
    batch: Option<RecordBatch>,
    found: &BatchPosition,
    target: TimestampMs,
    from: Offset,
) -> Option<(TimestampMs, Offset)> {
    let fallback = Some((found.header.max_timestamp, found.header.base_offset.max(from)));
    let Ok(records) = batch?.records(MAX_DECOMPRESSED_BYTES) else { return fallback };
    for record in records {
        let Ok(record) = record else { return fallback };
        if record.timestamp >= target && record.offset >= from {
            return Some((record.timestamp, record.offset));
        }
    }
    None
}
