//! Keeps the placeholders of compaction away from consumers.
//!
//! A placeholder is a batch without records that only marks the end of a segment or the start of a leader
//! epoch. Replicas need it, and consumers do not. Earlier builds also left control batches without a record,
//! on which aiokafka fails and kafka-python hangs.

use super::{Log, LogSlice};
use crate::disk::MemoryFile;
use crate::error::{IoContext, ReadError};
use crate::names;
use crate::segment::lookup::next_batch;
use crate::segment::scan::{BatchScan, check_crc};
use crate::segment::{BatchPosition, is_placeholder};
use ottla_records::{BatchHeader, BatchSummary, rewrite};
use std::sync::Arc;

impl Log {
    /// Narrows `slice` to its first run of other batches. If it has only placeholders, the result is one plain
    /// empty batch, which moves a consumer's position past them.
    pub(super) fn without_placeholders(&mut self, mut slice: LogSlice) -> Result<LogSlice, ReadError> {
        let Some(index) = self.segments.index_of(slice.start) else { return Ok(slice) };
        let end = slice.position + slice.bytes;
        let is_compacted = self.config.compact || self.was_compacted;
        let (dir, segment) = self.segment(index);
        let unknown = &mut segment.placeholders;
        if !is_compacted || unknown.start.max(slice.position) >= unknown.end.min(end) {
            return Ok(slice);
        }
        let (path, file) = (dir.file(segment.base_offset, names::LOG), Arc::clone(&slice.file));
        let mut scan = BatchScan::new(&*file, slice.position.max(unknown.start), end, segment.base_offset);
        while let Some(BatchPosition { position, header }) = next_batch(&mut scan, &path)? {
            if !is_placeholder(&BatchSummary::from(&header)) {
                if position == unknown.start {
                    unknown.start = scan.position();
                }
            } else if let Some(reason) = check_crc(&*file, position, &header).during("read", &path)? {
                // A damaged record count must not hide a batch.
                return Err(ReadError::Corrupt { path, position, reason });
            } else if position > slice.position {
                return Ok(LogSlice {
                    bytes: position - slice.position,
                    next_offset: header.base_offset,
                    ..slice
                });
            } else if scan.position() == end {
                return Ok(plain_copy(&header, slice));
            } else {
                (slice.position, slice.bytes) = (scan.position(), end - scan.position());
                slice.start = header.next_offset();
            }
        }
        Ok(slice)
    }
}

fn plain_copy(header: &BatchHeader, slice: LogSlice) -> LogSlice {
    let mut batch = Vec::new();
    rewrite::append_placeholder(header, &mut batch);
    LogSlice { position: 0, bytes: batch.len() as u64, file: Arc::new(MemoryFile(batch)), ..slice }
}
