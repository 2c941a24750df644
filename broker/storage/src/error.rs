//! One error type per kind of operation, each with a `code()` that maps it to a Kafka error code. Corruption
//! is never reported as an I/O error.

use crate::producer_state::ProducerStateError;
use ottla_records::BatchError;
use ottla_types::{ErrorCode, LeaderEpoch, Offset};
use std::io;
use std::path::{Path, PathBuf};

/// An I/O error with the operation and path that caused it. Unless the error is transient or confined to one
/// log, it takes the log directory offline.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action} {}: {source}", path.display())]
pub struct DiskError {
    /// The verb in "cannot {action} {path}".
    pub action: &'static str,
    pub path: PathBuf,
    pub source: io::Error,
}

/// The action of a sync that opens a file which its plan did not hold.
pub(crate) const REOPEN: &str = "reopen";

/// True for `EMFILE` and `ENFILE`.
#[must_use]
pub fn is_out_of_descriptors(error: &std::io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

impl DiskError {
    pub(crate) fn new(action: &'static str, path: impl Into<PathBuf>, source: io::Error) -> Self {
        Self { action, path: path.into(), source }
    }

    /// True if the volume is full or its quota is exhausted.
    #[must_use]
    pub fn is_full(&self) -> bool {
        is_full(&self.source)
    }

    /// If this is true, the failed call changed nothing on disk.
    #[must_use]
    pub fn is_out_of_descriptors(&self) -> bool {
        is_out_of_descriptors(&self.source)
    }

    /// True if a file was renamed or deleted between the planning of a sync and its execution.
    pub(crate) fn is_outdated_plan(&self) -> bool {
        self.action == REOPEN && self.source.kind() == io::ErrorKind::NotFound
    }

    /// True if a retry may succeed, because only space or file descriptors ran out, or a sync needs a new plan.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        self.is_full() || self.is_out_of_descriptors() || self.is_outdated_plan()
    }

    #[must_use]
    pub fn code(&self) -> ErrorCode {
        ErrorCode::KafkaStorageError
    }
}

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// True if the device, or a checksum of the file system, has failed the operation.
pub(crate) fn is_media_error(error: &io::Error) -> bool {
    use libc::{EBADMSG, EILSEQ, EIO, ENODATA, ENXIO, ESTALE};
    match error.raw_os_error() {
        #[cfg(target_os = "linux")]
        Some(libc::EUCLEAN | libc::EREMOTEIO) => true,
        code => matches!(code, Some(EIO | EBADMSG | EILSEQ | ENODATA | ENXIO | ESTALE)),
    }
}

/// Attaches the operation and path to an I/O error.
pub(crate) trait IoContext<T> {
    fn during(self, action: &'static str, path: &Path) -> Result<T, DiskError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn during(self, action: &'static str, path: &Path) -> Result<T, DiskError> {
        self.map_err(|source| DiskError::new(action, path, source))
    }
}

/// A log could not be opened and must not be served.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Data that had been written completely is damaged.
    #[error("{}: corrupt at byte {position}: {reason}", path.display())]
    Corrupt { path: PathBuf, position: u64, reason: String },
    /// The log ends before an offset that it is known to have reached.
    #[error("{}: records are missing: the log ends at offset {found} but had reached offset {expected}", path.display())]
    Truncated { path: PathBuf, found: Offset, expected: Offset },
    /// A segment was removed, or a closed one was shortened.
    #[error("{}: records are missing: offsets {start}..{end} are in no segment", path.display())]
    Missing { path: PathBuf, start: Offset, end: Offset },
    #[error("{}: records are missing: the last segment does not exist", path.display())]
    MissingLastSegment { path: PathBuf },
    #[error("log directory {} is offline: {reason}", dir.display())]
    Offline { dir: PathBuf, reason: String },
}

impl OpenError {
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        ErrorCode::KafkaStorageError
    }
}

/// An append was rejected or failed.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The volume is full. The partial write was rolled back and the append can be retried.
    #[error("log directory {} is full", dir.display())]
    DiskFull { dir: PathBuf },
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("{} is offline: {reason}", path.display())]
    Offline { path: PathBuf, reason: String },
    /// All batches of one append must fit into one segment.
    #[error("an append of {bytes} bytes does not fit into a segment of {segment_bytes} bytes")]
    TooLarge { bytes: u64, segment_bytes: u64 },
    /// A fetched batch overlaps the follower's log.
    #[error("batch at offset {base_offset} does not follow log end offset {log_end_offset}")]
    OutOfOrder { base_offset: Offset, log_end_offset: Offset },
    #[error("batch of leader epoch {epoch} after leader epoch {latest}")]
    StaleEpoch { epoch: LeaderEpoch, latest: LeaderEpoch },
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Producer(#[from] ProducerStateError),
    /// An earlier batch of the same producer was rejected with this code and must be retried first.
    #[error("an earlier batch of this producer was rejected: {0}")]
    PredecessorRejected(ErrorCode),
}

impl AppendError {
    /// Whether the batch was valid, and may succeed if the producer sends it again.
    pub(crate) fn is_temporary_refusal(&self) -> bool {
        matches!(
            self,
            Self::DiskFull { .. }
                | Self::Disk(_)
                | Self::Producer(ProducerStateError::TooManyTransactions { .. })
        )
    }

    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            AppendError::DiskFull { .. } | AppendError::Disk(_) | AppendError::Offline { .. } => {
                ErrorCode::KafkaStorageError
            }
            AppendError::TooLarge { .. } => ErrorCode::RecordListTooLarge,
            AppendError::OutOfOrder { .. } => ErrorCode::UnknownServerError,
            AppendError::StaleEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            AppendError::Batch(_) => ErrorCode::CorruptMessage,
            AppendError::Producer(error) => error.code(),
            AppendError::PredecessorRejected(code) => *code,
        }
    }
}

/// A read or an offset lookup failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("offset {offset} is outside of {log_start_offset}..{log_end_offset}")]
    OffsetOutOfRange { offset: Offset, log_start_offset: Offset, log_end_offset: Offset },
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("{} is offline: {reason}", path.display())]
    Offline { path: PathBuf, reason: String },
    /// The segment is damaged, which takes this log offline.
    #[error("{}: corrupt at byte {position}: {reason}", path.display())]
    Corrupt { path: PathBuf, position: u64, reason: String },
}

impl ReadError {
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            ReadError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            ReadError::Disk(_) | ReadError::Offline { .. } | ReadError::Corrupt { .. } => {
                ErrorCode::KafkaStorageError
            }
        }
    }
}

/// A truncation, roll, flush or retention pass failed.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("{} is offline: {reason}", path.display())]
    Offline { path: PathBuf, reason: String },
}

impl LogError {
    /// True if the same call may succeed later; see [`DiskError::is_transient`].
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Disk(error) | Self::Read(ReadError::Disk(error)) if error.is_transient())
    }

    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            LogError::Read(error) => error.code(),
            LogError::Disk(_) | LogError::Offline { .. } => ErrorCode::KafkaStorageError,
        }
    }
}

/// A cleaning pass ended early. Segments that were already swapped in remain valid.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// The caller's throttle cancelled the pass.
    #[error("cleaning was stopped")]
    Stopped,
    /// The log was truncated or lost segments to retention during the pass.
    #[error("the log was changed while it was cleaned")]
    Changed,
    #[error(
        "not enough disk space to compact a segment: at least {needed_bytes} bytes are needed and {free_bytes} are free"
    )]
    InsufficientSpace { needed_bytes: u64, free_bytes: u64 },
    #[error("{}: corrupt at byte {position}: {reason}", path.display())]
    Corrupt { path: PathBuf, position: u64, reason: String },
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Log(#[from] LogError),
}

impl CleanError {
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Corrupt { .. } => ErrorCode::CorruptMessage,
            _ => ErrorCode::KafkaStorageError,
        }
    }

    /// True if a later pass may succeed.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Stopped | Self::Changed | Self::InsufficientSpace { .. } => true,
            Self::Corrupt { .. } => false,
            Self::Disk(error) => error.is_transient(),
            Self::Log(error) => error.is_transient(),
        }
    }
}
