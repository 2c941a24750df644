//! Log compaction, which retains only the latest record of each key (Kafka's `Cleaner`).
//!
//! A pass first maps the keys of the dirty range to their latest offsets, until the map is full. It then
//! copies the retained records, from the log start up to that point, into new segments, merging small ones.
//! Each new segment is swapped in before the next is started. The cleaner checkpoint is written last, so an
//! interrupted pass is repeated.
//!
//! The log is not locked while records are copied. A concurrent truncation or deletion is detected at the
//! swap and ends the pass.
//!
//! Invariants:
//! - the active segment and uncommitted or unsynced records are never modified;
//! - retained records keep their offsets;
//! - the last batch of an output segment and of each producer is retained, even if empty;
//! - tombstones and markers are retained until their delete horizon (KIP-534) has passed and all replicas
//!   have them;
//! - a new segment is synced before it is renamed, and renamed before its sources are deleted.

mod clean;
mod fate;
mod filter;
mod groups;
mod key_map;
mod output;
mod reader;
mod standing;
mod transactions;

pub use clean::{CleanOptions, CleanReport, clean};
pub(crate) use fate::LastBatch;
pub(crate) use groups::{Sizes, group};
pub use key_map::HashKey;
pub(crate) use output::SUFFIXES;
pub use standing::Standing;
pub(crate) use standing::{Facts, Sealed};

use crate::error::{DiskError, LogError};
use ottla_types::{ErrorCode, limits};
use std::path::PathBuf;

/// A batch that decompresses to more than this cannot be cleaned.
const MAX_DECOMPRESSED_BYTES: usize = limits::DECOMPRESSED_BATCH_BYTES;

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
        "no room for a second copy of a segment: {needed_bytes} bytes are needed and {free_bytes} are free"
    )]
    NoRoom { needed_bytes: u64, free_bytes: u64 },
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
    pub fn is_out_of_descriptors(&self) -> bool {
        match self {
            Self::Stopped | Self::Changed | Self::NoRoom { .. } => true,
            Self::Corrupt { .. } | Self::Log(_) => false,
            Self::Disk(error) => error.is_full() || error.is_out_of_descriptors(),
        }
    }
}
