//! Replays the flush journal at startup. Replay is idempotent, so it may itself be interrupted by a crash.

use super::file::{Entry, JournalFile};
use crate::disk::{Disk, DiskFile, write_all_at};
use crate::error::{DiskError, IoContext};
use crate::log_dir::bulk_sync::{PARALLEL_SYNCS, sync_on_threads};
use crate::names;
use crate::stored;
use std::collections::BTreeMap;
use std::io::ErrorKind::{IsADirectory, NotADirectory, NotFound};
use std::path::Path;
use std::sync::Arc;

/// Writes the entries of the journal in `dir` to their segments, syncs those and deletes the journal.
///
/// This also runs if only the process crashed: a failed writeback may have left pages that look clean.
pub(crate) fn replay(disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
    let journal = JournalFile::open(disk, dir, names::FLUSH_JOURNAL)?;
    let next = JournalFile::open(disk, dir, names::NEXT_FLUSH_JOURNAL)?;
    if let Some(journal) = journal {
        let (mut replay, mut bytes) = (Replay { disk, dir, segments: BTreeMap::new() }, 0);
        for file in std::iter::once(&journal).chain(next.as_ref().filter(|next| next.continues(&journal))) {
            bytes += file.for_each_entry(|entry| replay.apply_with_retry(&entry))?;
        }
        replay.sync()?;
        tracing::info!(dir = %dir.display(), bytes, "replayed the flush journal");
        // The journal may just have replaced another one, which a power loss must not bring back.
        disk.sync_dir(dir).during("sync", dir)?;
        journal.delete(disk)?;
    }
    next.map_or(Ok(()), |next| next.delete(disk))
}

struct Replay<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    /// The segments visited since the last sync; `None` for one that no longer exists.
    segments: BTreeMap<String, Option<OpenSegment>>,
}

struct OpenSegment {
    file: Arc<dyn DiskFile>,
    len_bytes: u64,
}

impl Replay<'_> {
    fn apply_with_retry(&mut self, entry: &Entry<'_>) -> Result<(), DiskError> {
        match self.apply(entry) {
            Err(error) if error.is_out_of_descriptors() => self.sync()?,
            Err(error) if error.is_full() => _ = self.disk.remove_file(&self.dir.join(names::RESERVE)),
            result => return result,
        }
        self.apply(entry)
    }

    fn apply(&mut self, entry: &Entry<'_>) -> Result<(), DiskError> {
        let path = self.dir.join(entry.name);
        if !self.segments.contains_key(entry.name) {
            self.segments.insert(entry.name.to_owned(), self.open(&path)?);
        }
        // A segment that ends before the entry has lost durable bytes. Log recovery handles that damage, and a
        // hole would only disguise it.
        if let Some(Some(segment)) = self.segments.get_mut(entry.name)
            && entry.position <= segment.len_bytes
        {
            write_all_at(&*segment.file, entry.bytes, entry.position).during("write", &path)?;
            segment.len_bytes = segment.len_bytes.max(entry.position + entry.bytes.len() as u64);
        }
        Ok(())
    }

    fn open(&self, path: &Path) -> Result<Option<OpenSegment>, DiskError> {
        match self.disk.open(path) {
            Ok(file) => Ok(Some(OpenSegment { len_bytes: file.len().during("stat", path)?, file })),
            Err(error) if matches!(error.kind(), NotFound | IsADirectory | NotADirectory) => {
                // The segment or its log was deleted. That must be durable before the entries are discarded, or
                // a power loss could restore the segment without its tail.
                let parent = match path.parent() {
                    Some(parent) if stored::exists(self.disk, parent)? => parent,
                    _ => self.dir,
                };
                self.disk.sync_dir(parent).during("sync", parent).map(|()| None)
            }
            Err(error) => Err(error).during("open", path),
        }
    }

    /// Syncs and closes the open segments.
    fn sync(&mut self) -> Result<(), DiskError> {
        let segments = std::mem::take(&mut self.segments).into_iter();
        let files: Vec<_> =
            segments.filter_map(|(name, open)| Some((self.dir.join(name), open?.file))).collect();
        sync_on_threads(&files, PARALLEL_SYNCS)
    }
}
