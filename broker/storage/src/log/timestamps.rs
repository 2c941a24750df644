//! Offset lookup by timestamp, for `ListOffsets`.

use super::Log;
use crate::error::ReadError;
use crate::names;
use ottla_records::{BatchError, RecordBatch};
use ottla_types::{LeaderEpoch, Offset, TimestampMs};
use std::ops::Range;

/// Batches that decompress to more than this are not searched; the lookup returns their first offset.
const MAX_DECOMPRESSED_BYTES: usize = 16 << 20;
/// Bounds the memory of a scan through a segment.
const HEADERS_PER_READ: usize = 4_096;

/// The record that a timestamp lookup found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampOffset {
    pub timestamp: TimestampMs,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

impl TimestampOffset {
    /// The first record of `batch`, from the offset `from` on, whose timestamp is at least `target`.
    #[must_use]
    pub fn find_in(batch: RecordBatch, target: TimestampMs, from: Offset) -> Option<Self> {
        let header = batch.header;
        let fallback = (header.max_timestamp, header.base_offset.max(from));
        let (timestamp, offset) = first_record(&batch, target, from).unwrap_or(Some(fallback))?;
        Some(Self { timestamp, offset, leader_epoch: header.leader_epoch.into() })
    }
}

impl Log {
    /// The first record at or above the local start offset whose timestamp is at least `target`.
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
            if let Some(Err(error)) = batch.as_ref().map(RecordBatch::verify_crc) {
                let path = dir.file(segment.base_offset, names::LOG);
                return Err(ReadError::Corrupt { path, position: found.position, reason: error.to_string() });
            }
            if let Some(record) = batch.and_then(|batch| TimestampOffset::find_in(batch, target, from)) {
                return Ok(Some(record));
            }
            // The batch's matching records are below the log start offset or were compacted away.
            from = from.max(found.header.next_offset());
        }
        Ok(None)
    }

    /// The first record with the largest timestamp, for `ListOffsets` with `MAX_TIMESTAMP` (KIP-734).
    pub fn max_timestamp_offset(&mut self) -> Result<Option<TimestampOffset>, ReadError> {
        self.check_readable()?;
        let segments = self.segments.indexes_from(self.offsets.start());
        let largest = self.max_timestamp_of(segments.clone())?;
        if largest < 0 {
            return Ok(None);
        }
        if let Some(found) = self.offset_for_timestamp(largest)? {
            return Ok(Some(found));
        }
        // The first segment has its maximum below the log start offset.
        let remaining = self.max_timestamp_from_log_start(segments.start);
        let remaining = self.report_read_error(remaining)?;
        let largest = remaining.max(self.max_timestamp_of(segments.start + 1..segments.end)?);
        if largest < 0 { Ok(None) } else { self.offset_for_timestamp(largest) }
    }

    fn max_timestamp_of(&mut self, segments: Range<usize>) -> Result<TimestampMs, ReadError> {
        let interval_bytes = self.config.index_interval_bytes;
        let mut largest = -1;
        for index in segments {
            let (dir, segment) = self.segment(index);
            let max = segment.max_timestamp(dir, interval_bytes);
            largest = largest.max(self.report_read_error(max)?.0);
        }
        Ok(largest)
    }

    /// Scans the segment that contains the log start offset, which may lie inside a batch.
    fn max_timestamp_from_log_start(&mut self, index: usize) -> Result<TimestampMs, ReadError> {
        let start = self.offsets.start();
        let interval_bytes = self.config.index_interval_bytes;
        let (dir, segment) = self.segment(index);
        let Some(first) = segment.find(dir, start, interval_bytes)? else { return Ok(-1) };
        let batch = segment.read_batch(dir, first.position, &first.header)?;
        let mut largest = max_record_timestamp(batch, start).unwrap_or(first.header.max_timestamp);
        let mut next_offset = first.header.next_offset();
        loop {
            let headers = self.headers_in_segment(index, next_offset, HEADERS_PER_READ)?;
            let Some(last) = headers.last() else { return Ok(largest) };
            next_offset = last.next_offset();
            largest = headers.iter().map(|header| header.max_timestamp).fold(largest, TimestampMs::max);
        }
    }
}

/// The largest timestamp from the offset `from` on; `None` if the batch cannot be decoded.
fn max_record_timestamp(batch: Option<RecordBatch>, from: Offset) -> Option<TimestampMs> {
    let mut largest = -1;
    for record in batch?.records(MAX_DECOMPRESSED_BYTES).ok()? {
        let record = record.ok()?;
        if record.offset >= from {
            largest = largest.max(record.timestamp);
        }
    }
    Some(largest)
}

fn first_record(
    batch: &RecordBatch,
    target: TimestampMs,
    from: Offset,
) -> Result<Option<(TimestampMs, Offset)>, BatchError> {
    for record in batch.records(MAX_DECOMPRESSED_BYTES)? {
        let record = record?;
        if record.timestamp >= target && record.offset >= from {
            return Ok(Some((record.timestamp, record.offset)));
        }
    }
    Ok(None)
}
