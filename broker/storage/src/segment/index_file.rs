//! An append-only file of fixed-size entries, the format of all segment indexes.
//!
//! New entries are buffered and written in blocks. The file is neither cached nor mapped: a binary search
//! reads single entries and finally one block, so an idle index costs a few bytes of memory whatever its
//! size.

use super::handle::Handle;
use crate::disk::{Disk, DiskFile, read_full_at, write_all_at};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// The number of entries per buffered write and per block read.
pub(crate) const BLOCK_ENTRIES: usize = 64;
const MAX_ENTRY_BYTES: usize = 34;

/// An index entry with a fixed-size encoding.
pub(crate) trait IndexEntry: Copy {
    const BYTES: usize;
    fn encode(&self, out: &mut [u8]);
    fn decode(bytes: &[u8]) -> Self;
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct IndexPath<'a> {
    pub(crate) disk: &'a dyn Disk,
    pub(crate) path: &'a Path,
}

#[derive(Debug)]
pub(crate) struct IndexFile<E> {
    file: Handle,
    /// The number of entries in the file, excluding those buffered in `tail`.
    persisted: u32,
    exists: bool,
    /// True if the file was written since the last sync was planned.
    dirty: bool,
    /// True if the file was created since the last sync was planned.
    created: bool,
    tail: Vec<E>,
    /// The last entry, once it has been pushed or read.
    last: Option<E>,
    used: bool,
}

impl<E: IndexEntry> IndexFile<E> {
    /// An empty index whose file is created on first use.
    pub(crate) fn new() -> Self {
        Self {
            file: Handle::Closed,
            persisted: 0,
            exists: false,
            dirty: false,
            created: false,
            tail: Vec::new(),
            last: None,
            used: false,
        }
    }

    /// An index backed by a file of `len_bytes`. A partial entry at the end is ignored.
    pub(crate) fn existing(len_bytes: u64) -> Self {
        let persisted = u32::try_from(len_bytes / E::BYTES as u64).unwrap_or(u32::MAX);
        Self { exists: true, persisted, ..Self::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.persisted as usize + self.tail.len()
    }

    pub(crate) fn len_bytes(&self) -> u64 {
        (self.len() * E::BYTES) as u64
    }

    pub(crate) fn exists(&self) -> bool {
        self.exists
    }

    /// Buffers an entry. Returns true if the buffer is full and [`Self::flush`] is due.
    pub(crate) fn push(&mut self, entry: E) -> bool {
        self.tail.push(entry);
        self.last = Some(entry);
        self.tail.len() >= BLOCK_ENTRIES
    }

    pub(crate) fn has_buffered(&self) -> bool {
        !self.tail.is_empty()
    }

    pub(crate) fn flush(&mut self, at: IndexPath<'_>) -> io::Result<()> {
        if self.tail.is_empty() {
            return Ok(());
        }
        let mut bytes = vec![0; self.tail.len() * E::BYTES];
        for (entry, out) in self.tail.iter().zip(bytes.chunks_exact_mut(E::BYTES)) {
            entry.encode(out);
        }
        let position = u64::from(self.persisted) * E::BYTES as u64;
        let file = self.file(at)?;
        write_all_at(&*file, &bytes, position)?;
        self.persisted += self.tail.len() as u32;
        self.tail.clear();
        self.dirty = true;
        Ok(())
    }

    /// The entry at `index`, which must be below [`Self::len`].
    pub(crate) fn get(&mut self, at: IndexPath<'_>, index: usize) -> io::Result<E> {
        if let Some(in_tail) = index.checked_sub(self.persisted as usize) {
            return Ok(self.tail[in_tail]);
        }
        let file = self.file(at)?;
        read_entry(&*file, index)
    }

    pub(crate) fn last(&mut self, at: IndexPath<'_>) -> io::Result<Option<E>> {
        if self.last.is_none() && self.len() > 0 {
            self.last = Some(self.get(at, self.len() - 1)?);
        }
        Ok(self.last)
    }

    /// The last entry that satisfies `is_before`, and its index. The predicate must partition the entries.
    pub(crate) fn last_where(
        &mut self,
        at: IndexPath<'_>,
        is_before: impl Fn(&E) -> bool,
    ) -> io::Result<Option<(usize, E)>> {
        let persisted = self.persisted as usize;
        if self.tail.first().is_some_and(&is_before) {
            let found = self.tail.partition_point(&is_before) - 1;
            return Ok(Some((persisted + found, self.tail[found])));
        }
        if persisted == 0 {
            return Ok(None);
        }
        let file = self.file(at)?;
        let (mut low, mut high) = (0, persisted);
        while high - low > BLOCK_ENTRIES {
            let middle = low + (high - low) / 2;
            if is_before(&read_entry::<E>(&*file, middle)?) { low = middle } else { high = middle }
        }
        let mut block = [0; BLOCK_ENTRIES * MAX_ENTRY_BYTES];
        let block = &mut block[..(high - low) * E::BYTES];
        let read = read_full_at(&*file, block, (low * E::BYTES) as u64)?;
        let entries = block[..read].chunks_exact(E::BYTES).map(E::decode);
        Ok(entries.take_while(is_before).enumerate().last().map(|(index, entry)| (low + index, entry)))
    }

    /// The entries in `range`, which must not exceed [`Self::len`], with at most one read.
    fn read(&mut self, at: IndexPath<'_>, range: Range<usize>) -> io::Result<Vec<E>> {
        let persisted = self.persisted as usize;
        let mut bytes = vec![0; range.end.min(persisted).saturating_sub(range.start) * E::BYTES];
        let position = (range.start * E::BYTES) as u64;
        if !bytes.is_empty() && read_full_at(&*self.file(at)?, &mut bytes, position)? < bytes.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let buffered = &self.tail[range.start.saturating_sub(persisted)..range.end.saturating_sub(persisted)];
        Ok(bytes.chunks_exact(E::BYTES).map(E::decode).chain(buffered.iter().copied()).collect())
    }

    /// Up to [`BLOCK_ENTRIES`] entries from `first`, which must not exceed [`Self::len`].
    pub(crate) fn read_block(&mut self, at: IndexPath<'_>, first: usize) -> io::Result<Vec<E>> {
        self.read(at, first..self.len().min(first + BLOCK_ENTRIES))
    }

    /// Keeps the first `len` entries.
    pub(crate) fn truncate(&mut self, at: IndexPath<'_>, len: usize) -> io::Result<()> {
        self.last = None;
        // A file that was removed while the log is open is created again.
        self.exists = self.exists && (len > 0 || self.file.is_kept() || at.disk.try_exists(at.path)?);
        if let Some(in_tail) = len.checked_sub(self.persisted as usize) {
            self.tail.truncate(in_tail);
        } else {
            self.tail.clear();
            self.persisted = len as u32;
        }
        if self.exists {
            self.file(at)?.set_len(u64::from(self.persisted) * E::BYTES as u64)?;
            self.dirty = true;
        }
        Ok(())
    }

    /// Clears the dirty flag and, if it was set, returns the file for the caller to sync.
    pub(crate) fn take_dirty(&mut self, at: IndexPath<'_>) -> io::Result<Option<Arc<dyn DiskFile>>> {
        if !std::mem::take(&mut self.dirty) {
            return Ok(None);
        }
        self.file(at).map(Some)
    }

    /// Makes the next sync include the file, if it exists.
    pub(crate) fn mark_dirty(&mut self) {
        self.dirty = self.exists;
    }

    /// True if the file was created since the previous call, so that its directory must be synced.
    pub(crate) fn take_created(&mut self) -> bool {
        std::mem::take(&mut self.created)
    }

    /// Creates the file if it does not exist.
    pub(crate) fn ensure(&mut self, at: IndexPath<'_>) -> io::Result<()> {
        self.file(at).map(drop)
    }

    /// Releases the handle and the empty buffer if the file was not used since the previous call.
    pub(crate) fn release_idle(&mut self) {
        if !std::mem::take(&mut self.used) && self.tail.is_empty() {
            self.file = Handle::Closed;
            self.tail = Vec::new();
        }
    }

    /// Releases the handle immediately, and the buffer if it is empty.
    pub(crate) fn release(&mut self) {
        self.used = false;
        self.file = Handle::Closed;
        if self.tail.is_empty() && self.exists {
            self.tail = Vec::new();
        }
    }

    fn file(&mut self, at: IndexPath<'_>) -> io::Result<Arc<dyn DiskFile>> {
        self.used = true;
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let file = if self.exists { at.disk.open(at.path)? } else { at.disk.create(at.path)? };
        self.created |= !self.exists;
        self.exists = true;
        self.file = Handle::of(at.disk, &file);
        Ok(file)
    }
}

fn read_entry<E: IndexEntry>(file: &dyn DiskFile, index: usize) -> io::Result<E> {
    let mut bytes = [0; MAX_ENTRY_BYTES];
    let read = read_full_at(file, &mut bytes[..E::BYTES], (index * E::BYTES) as u64)?;
    if read < E::BYTES {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(E::decode(&bytes[..E::BYTES]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::index::OffsetEntry;
    use crate::sim_disk::SimDisk;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn binary_search_matches_linear_search(
            steps in prop::collection::vec(1..50u32, 0..400),
            flushes in prop::collection::vec(0..400usize, 0..5),
            cut in prop::option::of(0..400usize),
            reopen: bool,
        ) {
            let disk = SimDisk::new(1);
            let at = IndexPath { disk: &disk, path: Path::new("/00000000000000000000.index") };
            let mut file = IndexFile::new();
            let mut entries = Vec::new();
            let mut offset = 0;
            for (index, step) in steps.iter().enumerate() {
                offset += step;
                let entry = OffsetEntry { relative_offset: offset, position: offset * 10 };
                entries.push(entry);
                if file.push(entry) || flushes.contains(&index) {
                    file.flush(at).unwrap();
                    file.release();
                }
            }
            if let Some(cut) = cut.filter(|cut| *cut < entries.len()) {
                file.truncate(at, cut).unwrap();
                entries.truncate(cut);
            }
            if reopen && !entries.is_empty() {
                file.flush(at).unwrap();
                file = IndexFile::existing(disk.open(at.path).unwrap().len().unwrap());
            }
            prop_assert_eq!(file.read(at, 0..file.len()).unwrap(), entries.clone());
            prop_assert_eq!(file.last(at).unwrap(), entries.last().copied());
            for target in (0..offset + 60).step_by(7) {
                let expected = entries.iter().enumerate().rfind(|(_, entry)| entry.relative_offset <= target);
                let found = file.last_where(at, |entry| entry.relative_offset <= target).unwrap();
                prop_assert_eq!(found, expected.map(|(index, entry)| (index, *entry)));
            }
        }
    }
}
