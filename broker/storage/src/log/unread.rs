//! Finds the first batch that a consumer has to process, for measuring its lag. Only batch headers are read.

use super::Log;
use crate::error::ReadError;
use crate::names;
use crate::segment::index::AbortedEntry;
use crate::segment::lookup::next_batch;
use crate::segment::scan::BatchScan;
use ottla_records::{BatchHeader, TimestampType};
use ottla_types::{Offset, TimestampMs};
use std::ops::Range;

/// The numbers of headers in the successive reads of one search. Most searches end at the first or second
/// batch, and the sum bounds the time for which a search holds the log.
const READ_SIZES: [usize; 5] = [2, 8, 32, 128, 512];

/// The result of [`Log::first_unread`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstUnread {
    /// The batch's first timestamp, or its append time.
    Found(TimestampMs),
    /// The range has only markers, aborted records and gaps.
    Nothing,
    /// The search has reached its limit, and can be continued at this offset.
    StoppedAt(Offset),
}

impl Log {
    /// Searches `offsets` for a batch with records that were not aborted.
    pub fn first_unread(&mut self, offsets: Range<Offset>) -> Result<FirstUnread, ReadError> {
        self.check_readable()?;
        let mut next_offset = offsets.start.max(self.offsets.start());
        for limit in READ_SIZES {
            let mut headers = self.headers_from(next_offset, limit)?;
            headers.retain(|header| header.base_offset.max(next_offset) < offsets.end);
            let Some(last) = headers.last() else { return Ok(FirstUnread::Nothing) };
            let searched = next_offset..last.next_offset();
            next_offset = searched.end;
            let mut aborted = Vec::new();
            if headers.iter().any(BatchHeader::is_transactional) {
                aborted = self.aborted_entries(searched)?;
            }
            if let Some(header) = headers.iter().find(|header| is_processed(header, &aborted)) {
                return Ok(FirstUnread::Found(first_timestamp(header)));
            }
        }
        Ok(FirstUnread::StoppedAt(next_offset))
    }

    /// Up to `limit` headers of one segment, beginning with the first batch that ends at or after `offset`.
    fn headers_from(&mut self, offset: Offset, limit: usize) -> Result<Vec<BatchHeader>, ReadError> {
        for index in self.segments.indexes_from(offset) {
            let read = self.headers_in_segment(index, offset, limit);
            let headers = self.report_read_error(read)?;
            if !headers.is_empty() {
                return Ok(headers);
            }
        }
        Ok(Vec::new())
    }

    pub(super) fn headers_in_segment(
        &mut self,
        index: usize,
        offset: Offset,
        limit: usize,
    ) -> Result<Vec<BatchHeader>, ReadError> {
        let interval_bytes = self.config.index_interval_bytes;
        let (dir, segment) = self.segment(index);
        let Some(first) = segment.find(dir, offset, interval_bytes)? else { return Ok(Vec::new()) };
        let path = dir.file(segment.base_offset, names::LOG);
        let file = segment.file(dir)?;
        let mut scan = BatchScan::new(&*file, first.position, segment.size_bytes, segment.base_offset);
        let mut headers = Vec::new();
        while headers.len() < limit
            && let Some(found) = next_batch(&mut scan, &path)?
        {
            headers.push(found.header);
        }
        Ok(headers)
    }
}

fn is_processed(header: &BatchHeader, aborted: &[AbortedEntry]) -> bool {
    let contains_batch = |transaction: &AbortedEntry| {
        transaction.producer_id.0 == header.producer_id
            && (transaction.first_offset..transaction.last_offset).contains(&header.last_offset())
    };
    let is_aborted = header.is_transactional() && aborted.iter().any(contains_batch);
    header.record_count > 0 && !header.is_control() && !is_aborted
}

fn first_timestamp(header: &BatchHeader) -> TimestampMs {
    let is_base =
        header.timestamp_type() == TimestampType::CreateTime && header.delete_horizon_ms().is_none();
    if is_base { header.base_timestamp } else { header.max_timestamp }
}
