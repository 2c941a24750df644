//! The state that all logs in one log directory share: its health, reserved space, offset checkpoints and
//! flush journal.

mod bulk_sync;
mod flush_journal;
mod offset_checkpoint;
pub(crate) mod reserve;
mod shortage;

pub(crate) use bulk_sync::{PARALLEL_SYNCS, for_each_in_parallel, sync_volume_if_cheaper};
pub use flush_journal::JournalRenewal;
pub(crate) use flush_journal::{MAX_TAIL_BYTES, Tail, replay as replay_journal};

use crate::disk::Disk;
use crate::error::{DiskError, is_media_error};
use crate::names;
use flush_journal::FlushJournal;
use offset_checkpoint::OffsetCheckpoint;
use ottla_types::{Offset, TopicPartition};
use reserve::RESERVE_BYTES;
use shortage::Shortage;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// How much of a full volume's reserve a write may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SpaceClaim {
    Ordinary,
    /// The other half remains for the metadata log, checkpoints and deletions.
    HalfOfReserve,
    Reserve,
}

/// The memory of a directory's logs for copies of recent appends.
#[derive(Debug, Default)]
pub(crate) struct RecentBudget {
    pub(crate) limit_bytes: AtomicUsize,
    pub(crate) used_bytes: AtomicUsize,
}

/// One of the directories in `log.dirs`.
#[derive(Debug)]
pub struct LogDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Set once, to the error that took the directory offline.
    offline: OnceLock<String>,
    full: AtomicBool,
    refuses_transactions: AtomicBool,
    had_io_error: bool,
    /// Set if a log is behind a symbolic link, and may therefore be on another volume.
    has_links: AtomicBool,
    damaged_logs: AtomicU64,
    unflushed_bytes: AtomicU64,
    pub(crate) descriptor_shortage: Shortage,
    recovery_points: OffsetCheckpoint,
    log_starts: OffsetCheckpoint,
    cleaned: OffsetCheckpoint,
    pub(crate) journal: FlushJournal,
    pub(crate) recent_budget: Arc<RecentBudget>,
    pub(crate) segment_count: AtomicUsize,
    /// The number of logs that keep their active segment open between infrequent appends.
    pub(crate) max_kept_open: AtomicUsize,
}

/// The contents of a log directory's checkpoint files at startup.
#[derive(Debug, Default)]
pub struct Checkpoints {
    pub recovery_points: BTreeMap<TopicPartition, Offset>,
    pub log_starts: BTreeMap<TopicPartition, Offset>,
    /// The first dirty offset of each compacted log.
    pub cleaned: BTreeMap<TopicPartition, Offset>,
    /// The previous process took the directory offline, so the page cache may hold data that the disk lacks.
    pub had_io_error: bool,
}

impl LogDir {
    /// A directory whose checkpoints are kept only in memory.
    #[must_use]
    pub fn standalone(disk: Arc<dyn Disk>, path: PathBuf) -> Arc<Self> {
        Self::new(disk, path, None)
    }

    #[must_use]
    pub fn with_checkpoints(disk: Arc<dyn Disk>, path: PathBuf, checkpoints: Checkpoints) -> Arc<Self> {
        Self::new(disk, path, Some(checkpoints))
    }

    fn new(disk: Arc<dyn Disk>, path: PathBuf, checkpoints: Option<Checkpoints>) -> Arc<Self> {
        let has_checkpoints = checkpoints.is_some();
        let Checkpoints { recovery_points, log_starts, cleaned, had_io_error } =
            checkpoints.unwrap_or_default();
        let file = |name| has_checkpoints.then(|| path.join(name));
        Arc::new(Self {
            disk,
            recovery_points: OffsetCheckpoint::new(file(names::RECOVERY_POINT_CHECKPOINT), recovery_points),
            log_starts: OffsetCheckpoint::new(file(names::LOG_START_CHECKPOINT), log_starts),
            cleaned: OffsetCheckpoint::new(file(names::CLEANER_CHECKPOINT), cleaned),
            journal: FlushJournal::default(),
            recent_budget: Arc::default(),
            segment_count: AtomicUsize::new(0),
            max_kept_open: AtomicUsize::new(0),
            offline: OnceLock::new(),
            full: AtomicBool::new(false),
            refuses_transactions: AtomicBool::new(false),
            had_io_error,
            has_links: AtomicBool::new(false),
            damaged_logs: AtomicU64::new(0),
            unflushed_bytes: AtomicU64::new(0),
            descriptor_shortage: Shortage::default(),
            path,
        })
    }

    #[must_use]
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    #[must_use]
    pub fn offline_reason(&self) -> Option<&str> {
        self.offline.get().map(String::as_str)
    }

    pub(crate) fn is_hung(&self) -> bool {
        self.disk.is_hung(&self.path)
    }

    /// True while appends are rejected for lack of space.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// True if calls keep failing for lack of file descriptors.
    #[must_use]
    pub fn is_starved(&self) -> bool {
        self.descriptor_shortage.is_lasting()
    }

    pub(crate) fn admits(&self, claim: SpaceClaim) -> bool {
        match claim {
            _ if !self.is_full() => true,
            SpaceClaim::Ordinary => false,
            SpaceClaim::HalfOfReserve => {
                self.disk.space_bytes(&self.path).is_ok_and(|(free, _)| free > RESERVE_BYTES / 2)
            }
            SpaceClaim::Reserve => true,
        }
    }

    pub(crate) fn set_full(&self, full: bool) -> bool {
        self.full.swap(full, Ordering::Relaxed)
    }

    /// True while the open transactions of all logs exceed the memory limit.
    pub(crate) fn refuses_transactions(&self) -> bool {
        self.refuses_transactions.load(Ordering::Relaxed)
    }

    pub(crate) fn set_refuses_transactions(&self, refuses: bool) -> bool {
        self.refuses_transactions.swap(refuses, Ordering::Relaxed)
    }

    /// Accepts appends again if a full volume has regained space. Call this every few seconds.
    pub fn recheck_free_space(&self) {
        if self.offline_reason().is_some() || !self.is_full() {
            return;
        }
        if reserve::restore(&*self.disk, &self.path) {
            self.set_full(false);
            tracing::info!(dir = %self.path.display(), "log directory has free space again");
        }
    }

    /// Takes the directory offline until the broker restarts.
    pub fn fail(&self, reason: &str) {
        if self.offline.set(reason.to_owned()).is_ok() {
            tracing::error!(dir = %self.path.display(), reason, "log directory is offline");
            // Without the boot id, the next startup distrusts the page cache. An unlink needs neither space
            // nor a sync, and stays visible for as long as that page cache exists.
            let _ = self.disk.remove_file(&self.path.join(names::BOOT_ID));
        }
    }

    /// True if the previous process took the directory offline.
    pub(crate) fn had_io_error(&self) -> bool {
        self.had_io_error
    }

    /// An estimate of the dirty page cache of this directory's logs, a few seconds old.
    pub(crate) fn unflushed_bytes(&self) -> u64 {
        self.unflushed_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_unflushed_bytes(&self, bytes: u64) {
        self.unflushed_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn note_link(&self) {
        self.has_links.store(true, Ordering::Relaxed);
    }

    fn has_links(&self) -> bool {
        self.has_links.load(Ordering::Relaxed)
    }

    pub(crate) fn count_damaged_log(&self) {
        self.damaged_logs.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn damaged_logs(&self) -> u64 {
        self.damaged_logs.load(Ordering::Relaxed)
    }

    /// True if `error` is about a missing, misplaced or unreadable file of the log in `log` while the directory
    /// itself works. A failed write or sync is never confined, because it makes the page cache untrustworthy.
    pub(crate) fn is_confined_to(&self, log: &Path, error: &DiskError) -> bool {
        use ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};
        let identity = self.path.join(names::META_PROPERTIES);
        if !error.path.starts_with(log) {
            return false;
        }
        if is_media_error(&error.source) {
            return ["read", "open", "stat", "list"].contains(&error.action)
                && !log.ends_with(names::METADATA_DIR)
                && self.disk.read_all(&identity).is_ok();
        }
        matches!(error.source.kind(), NotFound | IsADirectory | NotADirectory | PermissionDenied)
            && self.disk.try_exists(&identity).unwrap_or(false)
    }

    /// Handles an I/O error. Lack of space marks the directory full, lack of file descriptors is only reported,
    /// and any other error takes the directory offline.
    pub(crate) fn handle_error(&self, error: &DiskError) {
        if error.is_out_of_descriptors() {
            if self.descriptor_shortage.note() {
                tracing::warn!(%error, "out of file descriptors; the operation will be retried (see ulimit -n)");
            }
            return;
        }
        if !error.is_full() {
            self.fail(&error.to_string());
            return;
        }
        self.mark_full();
        reserve::release(&*self.disk, &self.path, &error.path);
    }

    pub(crate) fn mark_full(&self) {
        if !self.set_full(true) {
            let lacks = if self.lacks_inodes() { "inodes" } else { "bytes" };
            tracing::warn!(dir = %self.path.display(), lacks, "log directory is full: produce requests are refused");
        }
    }

    /// True if the volume can hold hardly any more files, however many bytes are free.
    #[must_use]
    pub fn lacks_inodes(&self) -> bool {
        reserve::lacks_inodes(&*self.disk, &self.path)
    }

    pub(crate) fn recovery_point(&self, partition: &TopicPartition) -> Option<Offset> {
        self.recovery_points.get(partition)
    }

    pub(crate) fn log_start(&self, partition: &TopicPartition) -> Option<Offset> {
        self.log_starts.get(partition)
    }

    /// Checkpoints the end offset that a damaged log should have, so that every later startup detects the
    /// loss.
    pub(crate) fn set_recovery_point(
        &self,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<(), DiskError> {
        self.recovery_points.set(&*self.disk, partition, offset)
    }

    /// Durably lowers a recovery point. This must precede any change to the records above `offset`.
    pub(crate) fn lower_recovery_point(
        &self,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<(), DiskError> {
        self.recovery_points.lower(&*self.disk, partition, offset)
    }

    /// Durably lowers a log start offset before a truncation below it. Recovery would otherwise discard the
    /// log because it ends below its start.
    pub(crate) fn lower_log_start(
        &self,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<(), DiskError> {
        self.log_starts.lower(&*self.disk, partition, offset)
    }

    pub(crate) fn set_log_start(&self, partition: &TopicPartition, offset: Offset) -> Result<(), DiskError> {
        self.log_starts.set(&*self.disk, partition, offset)
    }

    pub(crate) fn save_recovery_points(
        &self,
        collect: impl Fn() -> BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), DiskError> {
        self.recovery_points.save(&*self.disk, collect)
    }

    pub(crate) fn save_log_starts(
        &self,
        collect: impl Fn() -> BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), DiskError> {
        self.log_starts.save(&*self.disk, collect)
    }

    /// The offset up to which a log has been compacted.
    pub(crate) fn cleaned_to(&self, partition: &TopicPartition) -> Option<Offset> {
        self.cleaned.get(partition)
    }

    pub(crate) fn set_cleaned_to(&self, partition: &TopicPartition, offset: Offset) -> Result<(), DiskError> {
        self.cleaned.set(&*self.disk, partition, offset)
    }

    /// Durably lowers the cleaner checkpoint before a truncation to `offset`; 0 removes the entry.
    pub(crate) fn lower_cleaned_to(
        &self,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<(), DiskError> {
        self.cleaned.lower(&*self.disk, partition, offset)
    }
}
