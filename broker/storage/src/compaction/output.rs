//! Writes the segment that replaces a group. Its files end in `.cleaned` until it is swapped in.

use super::CleanError;
use crate::error::{DiskError, IoContext};
use crate::names;
use crate::segment::index::AbortedEntry;
use crate::segment::index_file::IndexFile;
use crate::segment::{Segment, SegmentDir, remove_if_exists};
use ottla_records::{BatchHeader, BatchSummary};
use ottla_types::{Offset, TimestampMs};
use std::io::IoSlice;

pub(super) struct Output<'a> {
    dir: SegmentDir<'a>,
    segment: Segment,
    /// Batches that have not been written yet.
    pub(super) buffer: Vec<u8>,
    interval_bytes: u32,
}

impl<'a> Output<'a> {
    /// Creates the segment, removing any output left by an earlier pass.
    pub(super) fn create(
        dir: SegmentDir<'a>,
        base_offset: Offset,
        interval_bytes: u32,
        modified_ms: TimestampMs,
    ) -> Result<Self, CleanError> {
        discard(dir, base_offset)?;
        let dir = dir.with_suffix(names::CLEANED);
        let segment = Segment::create(dir, base_offset, modified_ms)?;
        Ok(Self { dir, segment, buffer: Vec::new(), interval_bytes })
    }

    /// Indexes the batch that was just appended to the buffer at `start`.
    pub(super) fn index_batch(&mut self, header: &BatchHeader, start: usize) -> Result<(), CleanError> {
        let position = self.segment.size_bytes + start as u64;
        if self.segment.index_batch(position, &BatchSummary::from(header), self.interval_bytes) {
            self.segment.flush_indexes(self.dir)?;
        }
        Ok(())
    }

    /// Writes the buffer and returns its size.
    pub(super) fn flush(&mut self) -> Result<u64, CleanError> {
        let bytes = self.buffer.len() as u64;
        if bytes > 0 {
            self.segment.write(self.dir, &[IoSlice::new(&self.buffer)], bytes)?;
            self.buffer.clear();
        }
        Ok(bytes)
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.segment.size_bytes + self.buffer.len() as u64
    }

    /// Writes and syncs the segment and its indexes.
    pub(super) fn finish(mut self, aborted: &[AbortedEntry]) -> Result<Segment, CleanError> {
        self.flush()?;
        self.segment.seal(self.dir)?;
        let named = |(path, error)| DiskError::new("create", path, error);
        self.segment.with_offsets(self.dir, IndexFile::ensure).map_err(named)?;
        self.segment.with_times(self.dir, IndexFile::ensure).map_err(named)?;
        for entry in aborted {
            if self.segment.push_aborted(*entry) {
                self.segment.flush_aborted(self.dir)?;
            }
        }
        self.segment.flush_aborted(self.dir)?;
        let mut files = self.segment.dirty_indexes(self.dir)?;
        let path = self.dir.file(self.segment.base_offset, names::LOG);
        files.push((path, self.segment.file(self.dir)?));
        for (path, file) in files {
            file.sync_data().during("sync", &path)?;
        }
        self.segment.release();
        Ok(self.segment)
    }
}

/// Removes the `.cleaned` files of the segment at `base_offset`.
pub(super) fn discard(dir: SegmentDir<'_>, base_offset: Offset) -> Result<(), DiskError> {
    names::SEGMENT_SUFFIXES.iter().try_for_each(|suffix| {
        remove_if_exists(dir.disk, &dir.with_suffix(names::CLEANED).file(base_offset, suffix))
    })
}
