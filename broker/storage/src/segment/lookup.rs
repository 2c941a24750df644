//! Lookups in a segment, which search a sparse index and then scan batch headers, and index repair.

use super::index::OffsetEntry;
use super::index_file::IndexFile;
use super::scan::{BatchScan, ScanStep};
use super::{BatchPosition, Segment, SegmentDir};
use crate::disk::read_full_at;
use crate::error::{DiskError, IoContext, ReadError};
use crate::names;
use bytes::Bytes;
use ottla_records::{BatchHeader, BatchSummary, RecordBatch};
use ottla_types::{Offset, TimestampMs};
use std::io;
use std::path::{Path, PathBuf};

/// The result of scanning a segment from its last index entry.
#[derive(Debug)]
pub(crate) struct Tail {
    pub(crate) next_offset: Offset,
    pub(crate) last: Option<BatchPosition>,
    /// The offset at which the batch before `last` ends; `None` if an index entry confirms the offset of `last`.
    pub(crate) previous_end: Option<Offset>,
    /// The position and defect of the first invalid batch.
    pub(crate) bad: Option<(u64, String)>,
}

impl Segment {
    /// The first batch whose last offset is at least `target`.
    pub(crate) fn find(
        &mut self,
        dir: SegmentDir<'_>,
        target: Offset,
        interval_bytes: u32,
    ) -> Result<Option<BatchPosition>, ReadError> {
        let relative = self.relative(target.max(self.base_offset));
        let start = self.start_from(dir, interval_bytes, |entry| entry.relative_offset <= relative)?;
        let path = dir.file(self.base_offset, names::LOG);
        let file = self.file(dir)?;
        let mut scan = BatchScan::new(&*file, start, self.size_bytes, self.base_offset);
        loop {
            match next_batch(&mut scan, &path)? {
                Some(found) if found.header.last_offset() >= target => return Ok(Some(found)),
                Some(_) => {}
                None => return Ok(None),
            }
        }
    }

    /// Reads the header of the last batch, without repairing an index.
    pub(crate) fn last_batch(&mut self, dir: SegmentDir<'_>) -> Result<Option<BatchHeader>, ReadError> {
        let start = self.last_valid_entry(dir)?.map_or(0, |entry| u64::from(entry.position));
        let (path, file) = (dir.file(self.base_offset, names::LOG), self.file(dir)?);
        let mut scan = BatchScan::new(&*file, start, self.size_bytes, self.base_offset);
        let mut last = None;
        while let Some(found) = next_batch(&mut scan, &path)? {
            last = Some(found.header);
        }
        Ok(last)
    }

    /// The highest offset that the offset index or the time index refers to.
    pub(crate) fn last_indexed_offset(&mut self, dir: SegmentDir<'_>) -> Result<Option<Offset>, DiskError> {
        let by_offset = unless_unreadable(self.with_offsets(dir, IndexFile::last))?;
        let by_time = unless_unreadable(self.with_times(dir, IndexFile::last))?;
        let relative =
            by_offset.map(|entry| entry.relative_offset).max(by_time.map(|entry| entry.relative_offset));
        Ok(relative.map(|relative| self.base_offset.saturating_add(i64::from(relative))))
    }

    /// The position at which the batches below `offset` end. Later data, which may be torn, is not parsed.
    pub(crate) fn end_of_durable(&mut self, dir: SegmentDir<'_>, offset: Offset) -> Result<u64, ReadError> {
        let relative = self.relative(offset);
        let entry =
            self.with_offsets(dir, |index, at| index.last_where(at, |e| e.relative_offset < relative));
        let start = match entry {
            Ok(Some((_, entry))) if self.is_valid(dir, entry)? => u64::from(entry.position),
            _ => 0,
        };
        let path = dir.file(self.base_offset, names::LOG);
        let file = self.file(dir)?;
        let mut scan = BatchScan::new(&*file, start, self.size_bytes, self.base_offset);
        let mut next_offset = self.base_offset;
        while next_offset < offset {
            match next_batch(&mut scan, &path)? {
                // Compaction has removed the batch that ended at `offset`.
                Some(found) if found.header.last_offset() >= offset => return Ok(found.position),
                Some(found) => next_offset = found.header.next_offset(),
                None => break,
            }
        }
        Ok(scan.position())
    }

    /// The last batch boundary in `from..=limit`, and the offset that follows it.
    pub(crate) fn boundary_before(
        &mut self,
        dir: SegmentDir<'_>,
        from: BatchPosition,
        limit: u64,
        interval_bytes: u32,
    ) -> Result<(u64, Offset), ReadError> {
        let position_limit = u32::try_from(limit).unwrap_or(u32::MAX);
        let start = self.start_from(dir, interval_bytes, |entry| entry.position <= position_limit)?;
        let path = dir.file(self.base_offset, names::LOG);
        let file = self.file(dir)?;
        let start = start.max(from.position);
        let mut scan = BatchScan::new(&*file, start, self.size_bytes, self.base_offset);
        let mut boundary = (from.position, from.header.base_offset);
        while let Some(found) = next_batch(&mut scan, &path)? {
            boundary = (found.position, found.header.base_offset);
            let end = found.position + found.header.total_bytes() as u64;
            if end > limit {
                break;
            }
            boundary = (end, found.header.next_offset());
        }
        Ok(boundary)
    }

    /// The largest timestamp in the segment (-1 if none) and the last offset of its batch.
    pub(crate) fn max_timestamp(
        &mut self,
        dir: SegmentDir<'_>,
        interval_bytes: u32,
    ) -> Result<(TimestampMs, Offset), ReadError> {
        if let Some(max) = self.max_timestamp {
            return Ok(max);
        }
        let last = match self.with_times(dir, IndexFile::last) {
            Err((path, error)) if !is_index_damage(&error) => {
                return Err(DiskError::new("read", path, error).into());
            }
            last => last.unwrap_or_default(),
        };
        let indexed =
            last.map(|entry| (entry.timestamp, self.base_offset + i64::from(entry.relative_offset)));
        let max = match indexed {
            // Retention deletes data based on this value, so the index entry is verified first.
            Some((timestamp, offset)) if self.has_batch(dir, timestamp, offset, interval_bytes)? => {
                (timestamp, offset)
            }
            _ => {
                self.rebuild_indexes(dir, interval_bytes)?;
                self.max_timestamp.unwrap_or((-1, self.base_offset - 1))
            }
        };
        self.max_timestamp = Some(max);
        Ok(max)
    }

    /// True if the batch that ends at `last_offset` has `timestamp` as its maximum.
    fn has_batch(
        &mut self,
        dir: SegmentDir<'_>,
        timestamp: TimestampMs,
        last_offset: Offset,
        interval_bytes: u32,
    ) -> Result<bool, ReadError> {
        let found = self.find(dir, last_offset, interval_bytes)?;
        Ok(found.is_some_and(|found| {
            found.header.max_timestamp == timestamp && found.header.last_offset() == last_offset
        }))
    }

    /// The first batch at or after offset `from` whose maximum timestamp is at least `target`.
    pub(crate) fn find_timestamp(
        &mut self,
        dir: SegmentDir<'_>,
        target: TimestampMs,
        from: Offset,
        interval_bytes: u32,
    ) -> Result<Option<BatchPosition>, ReadError> {
        let entry = self.with_times(dir, |times, at| times.last_where(at, |entry| entry.timestamp < target));
        let after = match entry {
            Ok(Some((_, entry))) => self.base_offset + i64::from(entry.relative_offset),
            _ => self.base_offset,
        };
        let Some(first) = self.find(dir, after.max(from), interval_bytes)? else { return Ok(None) };
        let path = dir.file(self.base_offset, names::LOG);
        let file = self.file(dir)?;
        let mut scan = BatchScan::new(&*file, first.position, self.size_bytes, self.base_offset);
        while let Some(found) = next_batch(&mut scan, &path)? {
            if found.header.max_timestamp >= target {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    pub(crate) fn batch_at(
        &mut self,
        dir: SegmentDir<'_>,
        position: u64,
    ) -> Result<Option<BatchPosition>, ReadError> {
        let path = dir.file(self.base_offset, names::LOG);
        let file = self.file(dir)?;
        next_batch(&mut BatchScan::new(&*file, position, self.size_bytes, self.base_offset), &path)
    }

    /// Reads the batch at `position`; `None` if it is incomplete or malformed.
    pub(crate) fn read_batch(
        &mut self,
        dir: SegmentDir<'_>,
        position: u64,
        header: &BatchHeader,
    ) -> Result<Option<RecordBatch>, DiskError> {
        let path = dir.file(self.base_offset, names::LOG);
        let mut bytes = vec![0; header.total_bytes()];
        let read = read_full_at(&*self.file(dir)?, &mut bytes, position).during("read", &path)?;
        bytes.truncate(read);
        Ok(RecordBatch::new(&Bytes::from(bytes)).ok())
    }

    /// Restores the in-memory state from the indexes and the batches after the last index entry.
    pub(crate) fn load_tail(&mut self, dir: SegmentDir<'_>, interval_bytes: u32) -> Result<Tail, DiskError> {
        let start = match self.last_valid_entry(dir)? {
            Some(entry) => u64::from(entry.position),
            None => {
                self.reset_indexes(dir)?;
                0
            }
        };
        self.restore_times(dir)?;
        self.bytes_since_entry = 0;
        let path = dir.file(self.base_offset, names::LOG);
        let file = self.file(dir)?;
        let mut tail = Tail { next_offset: self.base_offset, last: None, previous_end: None, bad: None };
        let mut scan = BatchScan::new(&*file, start, self.size_bytes, self.base_offset);
        loop {
            match scan.step().during("read", &path)? {
                ScanStep::End => break,
                ScanStep::Invalid { position, reason } => {
                    tail.bad = Some((position, reason));
                    break;
                }
                ScanStep::Batch { position, header } => {
                    if tail.last.is_some() || start == 0 {
                        tail.previous_end = Some(tail.next_offset);
                        self.index_batch(position, &BatchSummary::from(&header), interval_bytes);
                    } else {
                        self.adopt_indexed(&header);
                    }
                    tail.next_offset = header.next_offset();
                    tail.last = Some(BatchPosition { position, header });
                }
            }
        }
        if start > 0 {
            self.first_timestamp = self.read_first_timestamp(dir)?;
        }
        Ok(tail)
    }

    /// Accounts for the batch that the last index entry points to.
    fn adopt_indexed(&mut self, header: &BatchHeader) {
        self.bytes_since_entry = header.total_bytes() as u32;
        if header.record_count > 0 && self.max_timestamp.is_none_or(|max| header.max_timestamp > max.0) {
            self.max_timestamp = Some((header.max_timestamp, header.last_offset()));
        }
    }

    pub(crate) fn read_first_timestamp(
        &mut self,
        dir: SegmentDir<'_>,
    ) -> Result<Option<TimestampMs>, DiskError> {
        let path = dir.file(self.base_offset, names::LOG);
        let file = self.file(dir)?;
        match BatchScan::new(&*file, 0, self.size_bytes, self.base_offset).step().during("read", &path)? {
            ScanStep::Batch { header, .. } => Ok(Some(header.max_timestamp)),
            ScanStep::End | ScanStep::Invalid { .. } => Ok(None),
        }
    }

    pub(crate) fn rebuild_indexes(
        &mut self,
        dir: SegmentDir<'_>,
        interval_bytes: u32,
    ) -> Result<(), ReadError> {
        crate::cache_only::forbid().during("index", dir.path)?;
        tracing::info!(dir = %dir.path.display(), base_offset = self.base_offset, "rebuilding the segment's indexes");
        self.reset_indexes(dir)?;
        let path = dir.file(self.base_offset, names::LOG);
        let file = self.file(dir)?;
        let mut scan = BatchScan::new(&*file, 0, self.size_bytes, self.base_offset);
        while let Some(found) = next_batch(&mut scan, &path)? {
            self.index_batch(found.position, &BatchSummary::from(&found.header), interval_bytes);
        }
        self.seal_if_space(dir)?;
        self.release_indexes();
        Ok(())
    }

    /// Empties the offset and time indexes and resets the state derived from them.
    pub(crate) fn reset_indexes(&mut self, dir: SegmentDir<'_>) -> Result<(), DiskError> {
        let disk_error = |(path, error)| DiskError::new("truncate", path, error);
        self.with_offsets(dir, |index, at| index.truncate(at, 0)).map_err(disk_error)?;
        self.with_times(dir, |index, at| index.truncate(at, 0)).map_err(disk_error)?;
        self.max_timestamp = Some((-1, self.base_offset - 1));
        self.last_time_entry = None;
        self.bytes_since_entry = 0;
        self.unindexed = false;
        Ok(())
    }

    /// Durably truncates the segment at `position`, the batch boundary before `next_offset`.
    pub(crate) fn truncate(
        &mut self,
        dir: SegmentDir<'_>,
        position: u64,
        next_offset: Offset,
        interval_bytes: u32,
    ) -> Result<(), DiskError> {
        let path = dir.file(self.base_offset, names::LOG);
        let file = self.file(dir)?;
        // Without the sync, a power loss could mix the old batches with those that overwrite them.
        file.set_len(position).and_then(|()| file.sync_data()).during("truncate", &path)?;
        self.size_bytes = position;
        self.placeholders.end = self.placeholders.end.min(position);
        self.truncate_indexes(dir, position, next_offset)?;
        self.load_tail(dir, interval_bytes).map(drop)
    }

    /// Drops index entries at or after `position` and `next_offset`.
    pub(crate) fn truncate_indexes(
        &mut self,
        dir: SegmentDir<'_>,
        position: u64,
        next_offset: Offset,
    ) -> Result<(), DiskError> {
        let relative = self.relative(next_offset.max(self.base_offset));
        let cut = self.with_offsets(dir, |index, at| {
            let keep = index.last_where(at, |entry| u64::from(entry.position) < position)?;
            index.truncate(at, keep.map_or(0, |(last, _)| last + 1))
        });
        let cut = cut.and_then(|()| {
            self.with_times(dir, |index, at| {
                let keep = index.last_where(at, |entry| entry.relative_offset < relative)?;
                index.truncate(at, keep.map_or(0, |(last, _)| last + 1))
            })
        });
        match cut {
            Err((_, error)) if is_index_damage(&error) => self.reset_indexes(dir),
            Err((path, error)) => Err(DiskError::new("truncate", path, error)),
            Ok(()) => Ok(()),
        }
    }

    /// Restores the largest timestamp from the last time index entry.
    fn restore_times(&mut self, dir: SegmentDir<'_>) -> Result<(), DiskError> {
        let last = self.with_times(dir, IndexFile::last);
        let last = last.map_err(|(path, error)| DiskError::new("read", path, error))?;
        let base_offset = self.base_offset;
        self.last_time_entry = last.map(|entry| entry.timestamp);
        self.max_timestamp =
            Some(last.map_or((-1, base_offset - 1), |e| {
                (e.timestamp, base_offset + i64::from(e.relative_offset))
            }));
        Ok(())
    }

    /// The last offset index entry, if it matches the batch that it points to.
    fn last_valid_entry(&mut self, dir: SegmentDir<'_>) -> Result<Option<OffsetEntry>, DiskError> {
        let Some(entry) = unless_unreadable(self.with_offsets(dir, IndexFile::last))? else {
            return Ok(None);
        };
        Ok((entry.position > 0 && self.is_valid(dir, entry)?).then_some(entry))
    }

    fn is_valid(&mut self, dir: SegmentDir<'_>, entry: OffsetEntry) -> Result<bool, DiskError> {
        let path = dir.file(self.base_offset, names::LOG);
        let expected = self.base_offset + i64::from(entry.relative_offset);
        let file = self.file(dir)?;
        let mut scan = BatchScan::new(&*file, u64::from(entry.position), self.size_bytes, self.base_offset);
        Ok(match scan.step().during("read", &path)? {
            ScanStep::Batch { header, .. } => header.last_offset() == expected,
            ScanStep::End | ScanStep::Invalid { .. } => false,
        })
    }

    /// The position of the last index entry that satisfies `is_before`, or 0. Rebuilds a damaged index.
    fn start_from(
        &mut self,
        dir: SegmentDir<'_>,
        interval_bytes: u32,
        is_before: impl Fn(&OffsetEntry) -> bool,
    ) -> Result<u64, ReadError> {
        for _ in 0..2 {
            match self.with_offsets(dir, |index, at| index.last_where(at, &is_before)) {
                Ok(None) if !self.unindexed => return Ok(0),
                Ok(Some((_, entry))) if self.is_valid(dir, entry)? => return Ok(u64::from(entry.position)),
                Err((path, error)) if !is_index_damage(&error) => {
                    return Err(DiskError::new("read", path, error).into());
                }
                Ok(_) | Err(_) => self.rebuild_indexes(dir, interval_bytes)?,
            }
        }
        Ok(0)
    }
}

/// Advances `scan`, reporting an invalid batch as corruption of `path`.
pub(crate) fn next_batch(scan: &mut BatchScan<'_>, path: &Path) -> Result<Option<BatchPosition>, ReadError> {
    match scan.step() {
        Ok(ScanStep::Batch { position, header }) => Ok(Some(BatchPosition { position, header })),
        Ok(ScanStep::End) => Ok(None),
        Ok(ScanStep::Invalid { position, reason }) => {
            Err(ReadError::Corrupt { path: path.to_owned(), position, reason })
        }
        Err(error) => Err(DiskError::new("read", path, error).into()),
    }
}

/// True if the index file is missing or too short, which a rebuild repairs.
fn is_index_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
}

/// Takes an index that cannot be read for an empty one. A lack of descriptors says nothing about the index.
fn unless_unreadable<E>(entry: Result<Option<E>, (PathBuf, io::Error)>) -> Result<Option<E>, DiskError> {
    match entry {
        Err((path, error)) if crate::is_out_of_descriptors(&error) => {
            Err(DiskError::new("open", path, error))
        }
        entry => Ok(entry.unwrap_or(None)),
    }
}
