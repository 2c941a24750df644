//! A segment's transaction index and its checksums ([`names::TXN_CHECKSUMS`]).
//!
//! A checksum is written after its entry and removed before it, and a checkpoint syncs both. A checksum below
//! the recovery point, or any checksum if the machine has not rebooted, therefore proves that its entry was
//! stored. An entry without a checksum proves nothing: a crash or an earlier version can leave one.

use super::index::{AbortedEntry, ChecksumEntry};
use super::index_file::{IndexEntry, IndexFile, IndexPath};
use super::{Segment, SegmentDir};
use crate::error::{DiskError, IoContext, ReadError};
use crate::names;
use ottla_types::Offset;
use std::io;

impl Segment {
    /// Buffers an entry and its checksum. Returns true if [`Self::flush_aborted`] is due.
    pub(crate) fn push_aborted(&mut self, entry: AbortedEntry) -> bool {
        self.checksums.push(ChecksumEntry::of(&entry, self.base_offset));
        self.aborted.push(entry)
    }

    /// Writes the entries and checksums that are only in memory.
    pub(crate) fn flush_aborted(&mut self, dir: SegmentDir<'_>) -> Result<(), DiskError> {
        if self.aborted.has_buffered() {
            self.with_aborted(dir, IndexFile::flush)?;
        }
        if self.checksums.has_buffered() {
            self.with_checksums(dir, IndexFile::flush)?;
        }
        Ok(())
    }

    /// Keeps the first `len` entries and their checksums.
    pub(crate) fn truncate_aborted(&mut self, dir: SegmentDir<'_>, len: usize) -> Result<(), DiskError> {
        self.truncate_checksums(dir, len)?;
        if len < self.aborted.len() {
            self.with_aborted(dir, |aborted, at| aborted.truncate(at, len))?;
        }
        Ok(())
    }

    pub(crate) fn truncate_checksums(&mut self, dir: SegmentDir<'_>, len: usize) -> Result<(), DiskError> {
        if len < self.checksums.len() {
            self.with_checksums(dir, |checksums, at| checksums.truncate(at, len))?;
        }
        Ok(())
    }

    /// Like [`IndexFile::read_block`], for entries that must match their checksums.
    pub(crate) fn read_aborted(
        &mut self,
        dir: SegmentDir<'_>,
        first: usize,
    ) -> Result<Vec<AbortedEntry>, ReadError> {
        let entries = self.with_aborted(dir, |aborted, at| aborted.read_block(at, first))?;
        let checksums = self.with_checksums(dir, |checksums, at| checksums.read_block(at, first))?;
        for (index, (entry, checksum)) in entries.iter().zip(checksums).enumerate() {
            self.check_aborted(dir, first + index, entry, checksum)?;
        }
        Ok(entries)
    }

    /// The last entry, which must match its checksum. Both are cached.
    pub(crate) fn last_aborted(&mut self, dir: SegmentDir<'_>) -> Result<Option<AbortedEntry>, ReadError> {
        let entry = self.with_aborted(dir, IndexFile::last)?;
        if let Some((entry, checksum)) = entry.zip(self.with_checksums(dir, IndexFile::last)?) {
            self.check_aborted(dir, self.aborted.len() - 1, &entry, checksum)?;
        }
        Ok(entry)
    }

    fn check_aborted(
        &self,
        dir: SegmentDir<'_>,
        index: usize,
        entry: &AbortedEntry,
        checksum: ChecksumEntry,
    ) -> Result<(), ReadError> {
        if ChecksumEntry::of(entry, self.base_offset) == checksum {
            return Ok(());
        }
        Err(ReadError::Corrupt {
            path: dir.file(self.base_offset, names::TXN_INDEX),
            position: (index * AbortedEntry::BYTES) as u64,
            reason: "the entry does not match its checksum; restart the broker to rebuild the index"
                .to_owned(),
        })
    }

    /// Compares the index with the checksums of the markers below `limit`, and returns their number; `None` if
    /// an entry is missing or differs.
    pub(crate) fn verify_aborted(
        &mut self,
        dir: SegmentDir<'_>,
        limit: Offset,
    ) -> Result<Option<usize>, DiskError> {
        let base_offset = self.base_offset;
        let mut count = 0;
        while count < self.checksums.len() {
            let mut entries =
                self.with_aborted(dir, |aborted, at| aborted.read_block(at, count))?.into_iter();
            for checksum in self.with_checksums(dir, |checksums, at| checksums.read_block(at, count))? {
                if !(1..=limit - base_offset).contains(&checksum.relative_end_offset.into()) {
                    return Ok(Some(count));
                }
                if entries.next().is_none_or(|entry| ChecksumEntry::of(&entry, base_offset) != checksum) {
                    return Ok(None);
                }
                count += 1;
            }
        }
        Ok(Some(count))
    }

    /// Buffers a checksum for each entry that has none, as long as the entries were written completely and their
    /// markers ascend below `limit`.
    pub(crate) fn add_checksums(&mut self, dir: SegmentDir<'_>, limit: Offset) -> Result<(), DiskError> {
        let mut offsets = self.base_offset..limit;
        if let Some(last) = self.with_checksums(dir, IndexFile::last)? {
            offsets.start += Offset::from(last.relative_end_offset);
        }
        while self.checksums.len() < self.aborted.len() {
            let first = self.checksums.len();
            for entry in self.with_aborted(dir, |aborted, at| aborted.read_block(at, first))? {
                // A lost entry reads as zeros, while a real marker follows its transaction's first record.
                if entry.first_offset >= entry.last_offset || !offsets.contains(&entry.last_offset) {
                    return Ok(());
                }
                offsets.start = entry.last_offset + 1;
                self.checksums.push(ChecksumEntry::of(&entry, self.base_offset));
            }
        }
        Ok(())
    }

    pub(crate) fn with_aborted<T>(
        &mut self,
        dir: SegmentDir<'_>,
        call: impl FnOnce(&mut IndexFile<AbortedEntry>, IndexPath<'_>) -> io::Result<T>,
    ) -> Result<T, DiskError> {
        let path = dir.file(self.base_offset, names::TXN_INDEX);
        let result = call(&mut self.aborted, IndexPath { disk: dir.disk, path: &path });
        result.during("use", &path)
    }

    pub(super) fn with_checksums<T>(
        &mut self,
        dir: SegmentDir<'_>,
        call: impl FnOnce(&mut IndexFile<ChecksumEntry>, IndexPath<'_>) -> io::Result<T>,
    ) -> Result<T, DiskError> {
        let path = dir.file(self.base_offset, names::TXN_CHECKSUMS);
        let result = call(&mut self.checksums, IndexPath { disk: dir.disk, path: &path });
        result.during("use", &path)
    }
}
