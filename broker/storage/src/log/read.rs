//! The read path, which resolves offsets to a file region for `sendfile`.

use super::{Log, Suspicion};
use crate::disk::{Descriptors, DiskFile, MemoryFile, read_full_at};
use crate::error::{IoContext, LogError, ReadError};
use crate::names;
use crate::segment::BatchPosition;
use ottla_records::{BatchHeader, HEADER_BYTES};
use ottla_types::Offset;
use std::io;
use std::sync::Arc;

/// A file region of complete batches. The open handle keeps it readable after the segment is deleted.
#[derive(Debug, Clone)]
pub struct LogSlice {
    pub file: Arc<dyn DiskFile>,
    pub position: u64,
    pub bytes: u64,
    /// The base offset of the first batch, or the requested offset if the slice is empty.
    pub start: Offset,
    /// The offset that follows the last batch.
    pub next_offset: Offset,
    /// Leads back to the log, if the slice has one.
    pub suspicion: Option<Suspicion>,
}

impl LogSlice {
    fn empty(offset: Offset) -> Self {
        let file = Arc::new(MemoryFile(Vec::new()));
        Self { file, position: 0, bytes: 0, start: offset, next_offset: offset, suspicion: None }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Asks the log to verify these batches, because they could not be read or were not accepted.
    pub fn suspect(&self, error: Option<&io::Error>) {
        if let Some(suspicion) = &self.suspicion
            && !crate::cache_only::has_missed()
        {
            suspicion.raise(self.start..self.next_offset, error);
        }
    }

    /// Copies the batches into memory. Fails with `UnexpectedEof` if the log has since been truncated.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        self.read_in_steps(usize::MAX, |_| {})
    }

    /// Like [`Self::read`], with at most `step_bytes` in one system call. `after_step` gets the size of each step.
    pub fn read_in_steps(&self, step_bytes: usize, mut after_step: impl FnMut(usize)) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.bytes).map_err(io::Error::other)?];
        let mut position = self.position;
        for step in bytes.chunks_mut(step_bytes) {
            let read = read_full_at(&*self.file, step, position);
            if read.inspect_err(|error| self.suspect(Some(error)))? < step.len() {
                self.suspect(None);
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            position += step.len() as u64;
            after_step(step.len());
        }
        Ok(bytes)
    }
}

/// Longer slices are assumed to contain records; this is the size of a thousand empty batches.
const MAX_EMPTY_SLICE_BYTES: u64 = 61_000;

impl Log {
    /// Returns complete batches from one segment, starting with the one that contains `offset` and limited by
    /// `max_bytes` and `end_offset`. A first batch above `max_bytes` is returned only with `min_one_batch`.
    pub fn read(
        &mut self,
        offset: Offset,
        max_bytes: u64,
        min_one_batch: bool,
        end_offset: Offset,
    ) -> Result<LogSlice, ReadError> {
        self.check_readable()?;
        if offset < self.offsets.start() || offset > self.offsets.end() {
            return Err(self.out_of_range(offset));
        }
        let end_offset = end_offset.min(self.offsets.end());
        let Some(mut index) = self.segments.index_of(offset).filter(|_| offset < end_offset) else {
            return Ok(LogSlice::empty(offset));
        };
        // After compaction a segment's last offsets may have no batch, so the read continues in the next one.
        while index < self.segments.len() {
            if self.segments[index].base_offset >= end_offset {
                break;
            }
            let slice = self.read_segment(index, offset, max_bytes, min_one_batch, end_offset);
            if let Some(slice) = self.report_read_error(slice)? {
                return Ok(slice);
            }
            index += 1;
        }
        Ok(LogSlice::empty(offset))
    }

    /// Like [`Self::read`], for a consumer. Omits placeholders, and skips slices of only empty batches, which
    /// some consumers mistake for a truncated response and keep increasing their fetch size.
    pub fn read_records(
        &mut self,
        offset: Offset,
        max_bytes: u64,
        min_one_batch: bool,
        end_offset: Offset,
    ) -> Result<LogSlice, ReadError> {
        let read = |log: &mut Self, offset| {
            let slice = log.read(offset, max_bytes, min_one_batch, end_offset)?;
            let slice = log.without_placeholders(slice);
            log.report_read_error(slice)
        };
        let mut slice = read(self, offset)?;
        while self.has_only_empty_batches(&slice)? && slice.next_offset < end_offset {
            let following = read(self, slice.next_offset)?;
            if following.is_empty() {
                break;
            }
            slice = following;
        }
        Ok(slice)
    }

    /// The header of the batch that holds the log's last offset.
    pub fn last_batch(&mut self) -> Result<Option<BatchHeader>, ReadError> {
        self.check_readable()?;
        let (last, interval_bytes) = (self.offsets.end() - 1, self.config.index_interval_bytes);
        let Some(index) = self.segments.index_of(last).filter(|_| last >= self.offsets.start()) else {
            return Ok(None);
        };
        let (dir, segment) = self.segment(index);
        let found = segment.find(dir, last, interval_bytes);
        Ok(self.report_read_error(found)?.map(|it| it.header))
    }

    /// The bytes of a slice that was just located, if this log has appended them as leader a moment ago.
    #[must_use]
    pub fn recent_bytes(&self, slice: &LogSlice) -> Option<&[u8]> {
        let active = Some(self.segments.active()).filter(|active| active.is_file(&slice.file))?;
        self.positions.recent.get(active.base_offset, slice.position, slice.bytes)
    }

    fn has_only_empty_batches(&mut self, slice: &LogSlice) -> Result<bool, ReadError> {
        if slice.is_empty()
            || !slice.bytes.is_multiple_of(HEADER_BYTES as u64)
            || slice.bytes > MAX_EMPTY_SLICE_BYTES
        {
            return Ok(false);
        }
        let path = self.segment_dir().file(slice.start, names::LOG);
        // The slice reports a failure itself. A shortened file must not take the whole directory offline.
        let bytes = slice.read().during("read", &path)?;
        let is_empty = |head: &[u8]| BatchHeader::parse(head).is_ok_and(|header| header.record_count == 0);
        Ok(bytes.chunks(HEADER_BYTES).all(is_empty))
    }

    /// Returns `None` if the segment has no batch at or after `offset`.
    fn read_segment(
        &mut self,
        index: usize,
        offset: Offset,
        max_bytes: u64,
        min_one_batch: bool,
        end_offset: Offset,
    ) -> Result<Option<LogSlice>, ReadError> {
        // The slice holds its file until the response is sent, and one fetch can name thousands of partitions.
        let needs_optional_file = !min_one_batch && !self.segments[index].is_open();
        if needs_optional_file && self.log_dir.disk().descriptors() == Descriptors::Exhausted {
            return Ok(Some(LogSlice::empty(offset)));
        }
        let Some((position, start)) = self.start_of(index, offset)? else { return Ok(None) };
        let (end, mut next_offset) = self.end_of(index, end_offset)?;
        if end <= position {
            return Ok(Some(LogSlice::empty(offset)));
        }
        let mut bytes = end - position;
        if bytes > max_bytes {
            let interval_bytes = self.config.index_interval_bytes;
            let (dir, segment) = self.segment(index);
            let Some(first) = segment.batch_at(dir, position)? else { return Ok(None) };
            let first_bytes = first.header.total_bytes() as u64;
            if first_bytes > max_bytes {
                if !min_one_batch {
                    return Ok(Some(LogSlice::empty(offset)));
                }
                (bytes, next_offset) = (first_bytes, first.header.next_offset());
            } else {
                let boundary = segment.boundary_before(dir, first, position + max_bytes, interval_bytes)?;
                (bytes, next_offset) = (boundary.0 - position, boundary.1);
            }
        }
        let (dir, segment) = self.segment(index);
        let base_offset = segment.base_offset;
        if next_offset <= offset {
            // Batches overlap, and a consumer would repeat this fetch forever.
            let path = dir.file(base_offset, names::LOG);
            let reason = format!("the batch that holds offset {offset} is followed by offset {next_offset}");
            return Err(ReadError::Corrupt { path, position, reason });
        }
        let file = segment.file(dir)?;
        self.positions.record_read(base_offset, next_offset, position + bytes);
        Ok(Some(LogSlice {
            file,
            position,
            bytes,
            start,
            next_offset,
            suspicion: Some(self.suspicion.clone()),
        }))
    }

    /// The position and base offset of the first batch that ends at or after `offset`.
    fn start_of(&mut self, index: usize, offset: Offset) -> Result<Option<(u64, Offset)>, ReadError> {
        let base_offset = self.segments[index].base_offset;
        if let Some(position) = self.positions.get(base_offset, offset) {
            return Ok((position < self.segments[index].size_bytes).then_some((position, offset)));
        }
        let interval_bytes = self.config.index_interval_bytes;
        let (dir, segment) = self.segment(index);
        let found = segment.find(dir, offset, interval_bytes)?;
        Ok(found.map(|BatchPosition { position, header }| (position, header.base_offset)))
    }

    /// The position at which the batches below `end_offset` end, and the offset that follows them.
    fn end_of(&mut self, index: usize, end_offset: Offset) -> Result<(u64, Offset), ReadError> {
        let base_offset = self.segments[index].base_offset;
        let segment_end = self.segment_end(index);
        if end_offset >= segment_end {
            return Ok((self.segments[index].size_bytes, segment_end));
        }
        if let Some(position) = self.positions.get(base_offset, end_offset) {
            return Ok((position, end_offset));
        }
        let interval_bytes = self.config.index_interval_bytes;
        let (dir, segment) = self.segment(index);
        Ok(match segment.find(dir, end_offset, interval_bytes)? {
            Some(BatchPosition { position, header }) => (position, header.base_offset.min(end_offset)),
            None => (segment.size_bytes, segment_end),
        })
    }

    pub(super) fn out_of_range(&self, offset: Offset) -> ReadError {
        let (log_start_offset, log_end_offset) = (self.offsets.start(), self.offsets.end());
        ReadError::OffsetOutOfRange { offset, log_start_offset, log_end_offset }
    }

    pub(super) fn check_readable(&self) -> Result<(), ReadError> {
        match self.check_online() {
            Err(LogError::Offline { path, reason }) => Err(ReadError::Offline { path, reason }),
            _ => Ok(()),
        }
    }

    /// Passes `result` through, first reporting a disk error or taking the log offline if it is corrupt.
    pub(super) fn report_read_error<T>(&mut self, result: Result<T, ReadError>) -> Result<T, ReadError> {
        match &result {
            Err(ReadError::Disk(error)) => self.handle_disk_error(error),
            Err(error @ ReadError::Corrupt { path, .. }) if self.state.offline_reason().is_none() => {
                tracing::error!(partition = %self.partition, %error, "the log is offline");
                self.mark_damaged(path, error);
            }
            _ => {}
        }
        result
    }
}
