//! The flush journal of a log directory: makes small appends to many logs durable with one write and one sync.
//!
//! The journal is a physical redo log. An entry holds bytes that were already written to a segment, and their
//! position. Draining syncs those segments and deletes the journal, and a [renewal](renewal) does so beside the
//! appends. After a crash the entries are written to their segments again before any log is opened, so log recovery
//! is unaware of the journal.
//!
//! Invariants:
//! - Before an entry is written, the segment's name and all of its earlier bytes are durable, in the segment or
//!   in earlier entries.
//! - A path with entries is only appended to, or removed. [`LogDir::release_from_journal`] must be called before
//!   the file is truncated or its path is reused; replay would otherwise restore stale records.
//! - The journal of an offline directory is kept, because it may be the only durable copy of its entries.
//!
//! Lock order: a log, `files`, `segments`.

mod file;
mod renewal;
mod replay;

pub use renewal::JournalRenewal;
pub(crate) use replay::replay;

use super::LogDir;
use crate::disk::DiskFile;
use crate::error::{DiskError, IoContext};
use crate::log_dir::bulk_sync::sync_files;
use crate::segment::NamedFile;
use file::JournalFile;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::ops::{Bound, Range};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A journal of this size is drained before the next append, which bounds its disk usage and the time of replay.
const MAX_BYTES: u64 = 64 << 20;
/// Writing a larger tail twice costs a cloud volume more than the operations of a separate sync.
pub(crate) const MAX_TAIL_BYTES: u64 = 48 << 10;

/// The bytes at the end of a segment that are not durable yet.
#[derive(Debug)]
pub(crate) struct Tail<'a> {
    /// The segment's path relative to the log directory.
    pub(crate) name: &'a str,
    pub(crate) file: &'a Arc<dyn DiskFile>,
    pub(crate) range: Range<u64>,
    /// [`FlushJournal::generation`] as it was read under the log's lock, together with `range`.
    pub(crate) generation: u64,
}

#[derive(Debug, Default)]
struct Files {
    /// Exists only between an append and the next drain.
    current: Option<JournalFile>,
    /// The journal that `current` continues, during a renewal.
    previous: Option<JournalFile>,
}

/// A segment that has entries. It stays open so that the kernel keeps its writeback errors.
#[derive(Debug)]
struct Journaled {
    file: Arc<dyn DiskFile>,
    /// False if only the previous journal has entries.
    is_current: bool,
}

/// The state of a log directory's journal.
#[derive(Debug, Default)]
pub(crate) struct FlushJournal {
    /// Locked for a whole append or drain.
    files: Mutex<Files>,
    segments: Mutex<BTreeMap<String, Journaled>>,
    is_renewing: AtomicBool,
    generation: AtomicU64,
    is_enabled: AtomicBool,
}

impl FlushJournal {
    /// Counts the calls of [`LogDir::release_from_journal`]. A tail from an earlier generation may be stale.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    /// Allows or refuses appends. Only an owner that calls [`replay()`] at every start may allow them.
    pub(crate) fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Ordering::SeqCst);
    }

    /// Registers the segments of `tails`, unless a tail may be stale. A concurrent release either raises the
    /// generation first, or finds its segment registered and waits for the append.
    fn register(&self, tails: &[Tail<'_>]) -> bool {
        let mut segments = self.segments.lock();
        if tails.iter().any(|tail| tail.generation != self.generation()) {
            return false;
        }
        for tail in tails {
            match segments.get_mut(tail.name) {
                Some(segment) => segment.is_current = true,
                None => {
                    let segment = Journaled { file: Arc::clone(tail.file), is_current: true };
                    segments.insert(tail.name.to_owned(), segment);
                }
            }
        }
        true
    }
}

impl LogDir {
    /// Makes all `tails` durable. Returns false if the caller has to sync their segments instead.
    ///
    /// # Errors
    /// A sync failed, and the directory is offline.
    pub(crate) fn append_to_journal(&self, tails: &[Tail<'_>]) -> Result<bool, DiskError> {
        let mut files = self.journal.files.lock();
        self.check_journal_online()?;
        if files.current.as_ref().is_some_and(|file| file.len_bytes() >= MAX_BYTES) {
            self.drain(&mut files)?;
        }
        if !self.journal.is_enabled.load(Ordering::SeqCst) || self.is_full() || !self.journal.register(tails)
        {
            return Ok(false);
        }
        match self.write_tails(&mut files.current, tails) {
            Ok(file) => file.sync().map(|()| true).inspect_err(|error| self.fail(&error.to_string())),
            // The journal may end in a partial frame, so it is discarded. If the cause is more than a lack of
            // space or descriptors, the syncs of the segments report it.
            Err(error) => {
                tracing::debug!(%error, "cannot append to the flush journal; syncing the segments instead");
                self.drain(&mut files).map(|()| false)
            }
        }
    }

    fn write_tails<'a>(
        &self,
        slot: &'a mut Option<JournalFile>,
        tails: &[Tail<'_>],
    ) -> Result<&'a JournalFile, DiskError> {
        let file = match slot {
            Some(file) => file,
            None => slot.insert(JournalFile::create(&**self.disk(), self.path())?),
        };
        file.append(tails)?;
        Ok(file)
    }

    /// Ensures that replay never writes to `path`, a segment or the directory of a log, what was appended before
    /// this call. The caller holds the log's lock, or the log is closed.
    ///
    /// # Errors
    /// The journal had to be drained, and the directory is offline.
    pub(crate) fn release_from_journal(&self, path: &Path) -> Result<(), DiskError> {
        let Some(name) = self.relative_name(path) else { return Ok(()) };
        let children = format!("{name}/");
        self.journal.generation.fetch_add(1, Ordering::SeqCst);
        let has_entries = {
            let segments = self.journal.segments.lock();
            let next = segments.range::<str, _>((Bound::Included(&*children), Bound::Unbounded)).next();
            segments.contains_key(name) || next.is_some_and(|(next, _)| next.starts_with(&children))
        };
        if has_entries { self.drain_journal() } else { Ok(()) }
    }

    /// Syncs the segments that have entries and deletes the journal. Needs no space and no file descriptor.
    ///
    /// # Errors
    /// The directory is offline, and the journal is left for the next start.
    pub(crate) fn drain_journal(&self) -> Result<(), DiskError> {
        self.drain(&mut self.journal.files.lock())
    }

    fn journaled_segments(&self) -> Vec<NamedFile> {
        let named =
            |(name, segment): (&String, &Journaled)| (self.path().join(name), Arc::clone(&segment.file));
        self.journal.segments.lock().iter().map(named).collect()
    }

    fn drain(&self, files: &mut Files) -> Result<(), DiskError> {
        self.check_journal_online()?;
        if let Some(current) = &files.current {
            sync_files(self, &self.journaled_segments())
                // After another thread's sync has failed, these may have succeeded without writing anything.
                .and_then(|()| self.check_journal_online())
                .and_then(|()| {
                    files.previous.iter().chain([current]).try_for_each(|it| it.delete(&**self.disk()))
                })
                .inspect_err(|error| self.fail(&error.to_string()))?;
        }
        *files = Files::default();
        // Cleared last, so that a concurrent release waits until the entries are deleted.
        self.journal.segments.lock().clear();
        Ok(())
    }

    fn check_journal_online(&self) -> Result<(), DiskError> {
        self.offline_reason()
            .map_or(Ok(()), |reason| Err(io::Error::other(reason)))
            .during("sync", self.path())
    }

    /// The name of `path` in the journal.
    pub(crate) fn relative_name<'a>(&self, path: &'a Path) -> Option<&'a str> {
        path.strip_prefix(self.path()).ok()?.to_str()
    }
}
