//! A log segment: one file of record batches with its offset, time and transaction indexes.
//!
//! `size_bytes` is always a batch boundary, and index entries point below it. Files are opened on demand and
//! closed when idle. An offset index entry is verified against its batch before use, so a damaged index
//! causes a rebuild and never a wrong read.

mod handle;
pub(crate) mod index;
pub(crate) mod index_file;
pub(crate) mod lookup;
pub(crate) mod scan;
mod txn_index;

use crate::disk::{Disk, DiskFile};
use crate::error::{DiskError, IoContext};
use crate::names;
use handle::Handle;
use index::{AbortedEntry, ChecksumEntry, OffsetEntry, TimeEntry};
use index_file::{IndexFile, IndexPath};
use ottla_records::{BatchHeader, BatchSummary};
use ottla_types::{Offset, TimestampMs};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The location of segment files. Segments do not store paths, so their directory can be renamed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SegmentDir<'a> {
    pub(crate) disk: &'a dyn Disk,
    pub(crate) path: &'a Path,
    /// An extra file name suffix such as `.cleaned`; empty for live segments.
    extra_suffix: &'static str,
}

impl<'a> SegmentDir<'a> {
    pub(crate) fn new(disk: &'a Arc<dyn Disk>, path: &'a Path) -> Self {
        Self { disk: &**disk, path, extra_suffix: "" }
    }

    pub(crate) fn with_suffix(self, extra_suffix: &'static str) -> Self {
        Self { extra_suffix, ..self }
    }

    pub(crate) fn file(&self, base_offset: Offset, suffix: &str) -> PathBuf {
        let mut name = names::segment_file(base_offset, suffix);
        name.push_str(self.extra_suffix);
        self.path.join(name)
    }
}

pub(crate) fn remove_if_exists(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    match disk.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.during("remove", path),
    }
}

/// True for a batch without records from which no producer state is rebuilt.
pub(crate) fn is_placeholder(batch: &BatchSummary) -> bool {
    batch.record_count == 0 && (batch.is_control || !batch.has_producer())
}

/// An open file with its path, for error messages.
pub(crate) type NamedFile = (PathBuf, Arc<dyn DiskFile>);

/// A batch header and its byte position in the segment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchPosition {
    pub(crate) position: u64,
    pub(crate) header: BatchHeader,
}

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base_offset: Offset,
    pub(crate) size_bytes: u64,
    /// The time of creation or opening, used for `segment.ms` if records have no timestamps.
    pub(crate) created_ms: TimestampMs,
    /// The time of the last write, used for `retention.ms` if records have no timestamps.
    pub(crate) modified_ms: TimestampMs,
    /// The timestamp of the first batch, from which `segment.ms` is measured.
    pub(crate) first_timestamp: Option<TimestampMs>,
    /// The largest timestamp and the last offset of its batch, loaded lazily.
    pub(crate) max_timestamp: Option<(TimestampMs, Offset)>,
    pub(crate) offsets: IndexFile<OffsetEntry>,
    pub(crate) times: IndexFile<TimeEntry>,
    pub(crate) aborted: IndexFile<AbortedEntry>,
    /// One entry for each in `aborted`, once the log has been recovered.
    pub(crate) checksums: IndexFile<ChecksumEntry>,
    /// The timestamp of the last entry in `times`.
    pub(crate) last_time_entry: Option<TimestampMs>,
    pub(crate) bytes_since_entry: u32,
    file: Handle,
    used: bool,
    /// True if the segment has batches but its offset index was missing at startup.
    pub(crate) unindexed: bool,
    /// No placeholder lies outside of these bytes. Unless the range is empty, it starts at a batch.
    pub(crate) placeholders: Range<u64>,
}

impl Segment {
    /// Describes an existing segment file without opening it.
    pub(crate) fn new(base_offset: Offset, size_bytes: u64, modified_ms: TimestampMs) -> Self {
        Self {
            base_offset,
            size_bytes,
            created_ms: modified_ms,
            modified_ms,
            first_timestamp: None,
            max_timestamp: (size_bytes == 0).then_some((-1, base_offset - 1)),
            offsets: IndexFile::new(),
            times: IndexFile::new(),
            aborted: IndexFile::new(),
            checksums: IndexFile::new(),
            last_time_entry: None,
            bytes_since_entry: 0,
            file: Handle::Closed,
            used: false,
            unindexed: false,
            placeholders: 0..size_bytes,
        }
    }

    pub(crate) fn create(
        dir: SegmentDir<'_>,
        base_offset: Offset,
        now: TimestampMs,
    ) -> Result<Self, DiskError> {
        let path = dir.file(base_offset, names::LOG);
        let file = dir.disk.create(&path).during("create", &path)?;
        Ok(Self { file: Handle::of(dir.disk, &file), used: true, ..Self::new(base_offset, 0, now) })
    }

    /// The `.log` file, opened on demand.
    pub(crate) fn file(&mut self, dir: SegmentDir<'_>) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.used = true;
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let path = dir.file(self.base_offset, names::LOG);
        let file = dir.disk.open(&path).during("open", &path)?;
        self.file = Handle::of(dir.disk, &file);
        Ok(file)
    }

    /// True if the segment has kept its file open since a read or write in the last few seconds.
    pub(crate) fn is_open(&self) -> bool {
        self.file.is_kept()
    }

    pub(crate) fn is_file(&self, file: &Arc<dyn DiskFile>) -> bool {
        self.file.is(file)
    }

    pub(crate) fn mark_used(&mut self) {
        self.used = true;
    }

    /// Appends `slices`, rolling back a partial write on failure.
    pub(crate) fn write(
        &mut self,
        dir: SegmentDir<'_>,
        slices: &[IoSlice<'_>],
        total_bytes: u64,
    ) -> Result<(), DiskError> {
        self.used = true;
        let file = match &self.file {
            // An append to an open file need not count a reference.
            Handle::Kept(file) => file,
            Handle::Closed | Handle::Lent(_) => &self.file(dir)?,
        };
        if let Err(error) = file.write_all_at(slices, self.size_bytes) {
            let path = dir.file(self.base_offset, names::LOG);
            let cut = file.set_len(self.size_bytes).during("roll back a failed write to", &path);
            let error = DiskError::new("append to", path, error);
            // A full disk is recoverable only if the rollback succeeded.
            return Err(cut.err().filter(|_| error.is_full()).unwrap_or(error));
        }
        self.size_bytes += total_bytes;
        Ok(())
    }

    /// Indexes the batch at `position`. Returns true if the index buffers should be flushed.
    pub(crate) fn index_batch(&mut self, position: u64, batch: &BatchSummary, interval_bytes: u32) -> bool {
        let mut flush_due = false;
        if position == 0 {
            self.first_timestamp = Some(batch.max_timestamp);
        }
        if is_placeholder(batch) {
            let known =
                if self.placeholders.is_empty() { position..position } else { self.placeholders.clone() };
            self.placeholders = known.start.min(position)..known.end.max(position + batch.total_bytes as u64);
        }
        // A batch emptied by compaction keeps a timestamp that no record has.
        if let Some(max) = &mut self.max_timestamp
            && batch.record_count > 0
            && batch.max_timestamp > max.0
        {
            *max = (batch.max_timestamp, batch.last_offset);
        }
        if self.bytes_since_entry > interval_bytes {
            let relative_offset = self.relative(batch.last_offset);
            flush_due = self.offsets.push(OffsetEntry { relative_offset, position: position as u32 });
            flush_due |= self.push_max_timestamp();
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry = self.bytes_since_entry.saturating_add(batch.total_bytes as u32);
        flush_due
    }

    fn push_max_timestamp(&mut self) -> bool {
        let Some((timestamp, offset)) = self.max_timestamp else { return false };
        if timestamp < 0 || self.last_time_entry.is_some_and(|last| last >= timestamp) {
            return false;
        }
        self.last_time_entry = Some(timestamp);
        let relative_offset = self.relative(offset);
        self.times.push(TimeEntry { timestamp, relative_offset })
    }

    pub(crate) fn relative(&self, offset: Offset) -> u32 {
        u32::try_from(offset - self.base_offset).unwrap_or(u32::MAX)
    }

    /// Adds the final time index entry and flushes the indexes, on roll or close.
    pub(crate) fn seal(&mut self, dir: SegmentDir<'_>) -> Result<(), DiskError> {
        self.push_max_timestamp();
        self.flush_indexes(dir)
    }

    /// Like [`Self::seal`], but leaves the indexes empty on a full volume. A partial time index would make
    /// retention take the segment for older than it is.
    pub(crate) fn seal_if_space(&mut self, dir: SegmentDir<'_>) -> Result<(), DiskError> {
        match self.seal(dir) {
            Err(error) if error.is_full() => {
                let max_timestamp = self.max_timestamp;
                self.reset_indexes(dir)?;
                self.max_timestamp = max_timestamp;
                Ok(())
            }
            sealed => sealed,
        }
    }

    /// Writes buffered index entries. The time index is written first: recovery resumes at the last offset
    /// entry and would miss earlier timestamps.
    pub(crate) fn flush_indexes(&mut self, dir: SegmentDir<'_>) -> Result<(), DiskError> {
        if !self.times.has_buffered() && !self.offsets.has_buffered() {
            return Ok(());
        }
        self.with_times(dir, IndexFile::flush)
            .map_err(|(path, error)| DiskError::new("write", path, error))?;
        // Kafka's tools expect both index files or neither.
        self.with_offsets(dir, |index, at| index.ensure(at).and_then(|()| index.flush(at)))
            .map_err(|(path, error)| DiskError::new("write", path, error))
    }

    pub(crate) fn with_offsets<T>(
        &mut self,
        dir: SegmentDir<'_>,
        call: impl FnOnce(&mut IndexFile<OffsetEntry>, IndexPath<'_>) -> io::Result<T>,
    ) -> Result<T, (PathBuf, io::Error)> {
        let path = dir.file(self.base_offset, names::INDEX);
        call(&mut self.offsets, IndexPath { disk: dir.disk, path: &path }).map_err(|error| (path, error))
    }

    pub(crate) fn with_times<T>(
        &mut self,
        dir: SegmentDir<'_>,
        call: impl FnOnce(&mut IndexFile<TimeEntry>, IndexPath<'_>) -> io::Result<T>,
    ) -> Result<T, (PathBuf, io::Error)> {
        let path = dir.file(self.base_offset, names::TIME_INDEX);
        call(&mut self.times, IndexPath { disk: dir.disk, path: &path }).map_err(|error| (path, error))
    }

    /// True if another entry would make an index exceed `index_bytes`.
    pub(crate) fn indexes_full(&self, index_bytes: u32) -> bool {
        self.offsets.len_bytes() + 8 > u64::from(index_bytes)
            || self.times.len_bytes() + 12 > u64::from(index_bytes)
            || (self.aborted.len() > 0 && self.aborted.len_bytes() + 34 > u64::from(index_bytes))
    }

    /// Releases file handles and buffers that were not used since the previous call.
    pub(crate) fn release_idle(&mut self) {
        if !std::mem::take(&mut self.used) {
            self.file = Handle::Closed;
        }
        self.offsets.release_idle();
        self.times.release_idle();
        self.aborted.release_idle();
        self.checksums.release_idle();
    }

    /// Closes all file handles immediately.
    pub(crate) fn release(&mut self) {
        self.used = false;
        self.file = Handle::Closed;
        self.release_indexes();
    }

    /// The suffixes of the files that exist for this segment, starting with `.log`.
    pub(crate) fn suffixes(&self) -> impl Iterator<Item = &'static str> + use<> {
        let files = [
            (true, names::LOG),
            (self.offsets.exists(), names::INDEX),
            (self.times.exists(), names::TIME_INDEX),
            (self.aborted.exists(), names::TXN_INDEX),
            (self.checksums.exists(), names::TXN_CHECKSUMS),
        ];
        files.into_iter().filter_map(|(exists, suffix)| exists.then_some(suffix))
    }

    /// Like [`Self::suffixes`], in the order of [`names::SEGMENT_SUFFIXES`].
    pub(crate) fn suffixes_log_last(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.suffixes().skip(1).chain([names::LOG])
    }

    pub(crate) fn release_indexes(&mut self) {
        self.offsets.release();
        self.times.release();
        self.aborted.release();
        self.checksums.release();
    }

    pub(crate) fn mark_indexes_dirty(&mut self) {
        self.offsets.mark_dirty();
        self.times.mark_dirty();
        self.aborted.mark_dirty();
        self.checksums.mark_dirty();
    }

    /// True if an index file was created since the previous call.
    pub(crate) fn take_created_indexes(&mut self) -> bool {
        self.offsets.take_created()
            | self.times.take_created()
            | self.aborted.take_created()
            | self.checksums.take_created()
    }

    /// The index files written since the previous call, which the caller must sync.
    pub(crate) fn dirty_indexes(&mut self, dir: SegmentDir<'_>) -> Result<Vec<NamedFile>, DiskError> {
        let open = |(path, error)| DiskError::new("open", path, error);
        let dirty = [
            (names::INDEX, self.with_offsets(dir, IndexFile::take_dirty).map_err(open)?),
            (names::TIME_INDEX, self.with_times(dir, IndexFile::take_dirty).map_err(open)?),
            (names::TXN_INDEX, self.with_aborted(dir, IndexFile::take_dirty)?),
            (names::TXN_CHECKSUMS, self.with_checksums(dir, IndexFile::take_dirty)?),
        ];
        let base_offset = self.base_offset;
        Ok(dirty
            .into_iter()
            .filter_map(|(suffix, file)| Some((dir.file(base_offset, suffix), file?)))
            .collect())
    }
}
