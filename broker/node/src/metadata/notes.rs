//! The file through which `ottla recover` and the broker inform each other.
//!
//! It is inside the directory of the metadata log, so that one rename replaces both.

use crate::metadata::node::NodeError;
use crate::rpc::wire::{from_json, to_json};
use ottla_storage::stored::{self, StoredError};
use ottla_storage::{
    Disk, DiskError, Durability, LogDir, MetadataLog, MetadataLogError, RecoveredMetadata, replace_file,
};
use ottla_types::{TimestampMs, TopicPartition};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FILE: &str = ".ottla_recovery";
const TOKENS_RETAINED: usize = 100;

#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Notes {
    /// The `--once` tokens of completed runs, oldest first.
    pub tokens: Vec<String>,
    /// The logs that were adopted or cut, until the controller knows of them.
    pub repaired: BTreeSet<TopicPartition>,
    /// The cluster has continued from another copy of the metadata, and may have used the leader epochs of this
    /// broker's logs for other records.
    pub is_forked: bool,
}

/// The notes may exist, but are unknown.
#[derive(Debug, thiserror::Error)]
pub enum NotesError {
    #[error(
        "{0}; the file belongs to `ottla recover`, and the broker's user must be able to read and write it"
    )]
    Unreadable(#[from] DiskError),
    #[error(
        "{} is damaged: {reason}; repeat the last `ottla recover` with --execute, or remove the file if the broker \
         has run since then",
        path.display()
    )]
    Damaged { path: PathBuf, reason: String },
}

impl From<StoredError> for NotesError {
    fn from(error: StoredError) -> Self {
        match error {
            StoredError::Damaged { path, reason } => Self::Damaged { path, reason },
            StoredError::Unreadable(error) => Self::Unreadable(error),
        }
    }
}

impl Notes {
    /// Reads the notes of the log directory `root`. Only a missing file counts as empty, because a broker
    /// deletes an adopted log that it has no note of.
    pub fn read(disk: &dyn Disk, root: &Path) -> Result<Self, NotesError> {
        let path = MetadataLog::dir_in(disk, root)?.join(FILE);
        Ok(stored::read(disk, &path, from_json)?.unwrap_or_default())
    }

    pub fn write(&self, disk: &dyn Disk, root: &Path) -> Result<(), DiskError> {
        replace_file(disk, &MetadataLog::dir_in(disk, root)?.join(FILE), &to_json(self), Durability::Synced)
    }

    pub fn update(disk: &dyn Disk, root: &Path, change: impl FnOnce(&mut Self)) -> Result<(), NotesError> {
        let old = Self::read(disk, root)?;
        let mut new = old.clone();
        change(&mut new);
        if new != old {
            new.write(disk, root)?;
        }
        Ok(())
    }

    pub fn mark_forked(dir: &LogDir) {
        if let Err(error) = Self::update(&**dir.disk(), dir.path(), |notes| notes.is_forked = true) {
            tracing::error!(%error, "cannot record that the logs have another history; fix this and start again before rejoining");
        }
    }

    pub fn add_token(&mut self, token: Option<&String>) {
        self.tokens.extend(token.cloned());
        self.tokens.drain(..self.tokens.len().saturating_sub(TOKENS_RETAINED));
    }

    /// Sets the metadata log in `root` aside, and installs `new` with these notes.
    pub fn replace_log(
        &self,
        disk: &Arc<dyn Disk>,
        root: &Path,
        new: &RecoveredMetadata,
        now: TimestampMs,
    ) -> Result<(), MetadataLogError> {
        MetadataLog::replace(disk, root, new, (FILE, &to_json(self)), now)
    }
}

/// Replaces a metadata log that a recovery has superseded with an empty one.
pub fn start_over(dir: &Arc<LogDir>, now: TimestampMs) -> Result<MetadataLog, NodeError> {
    let notes = Notes::read(&**dir.disk(), dir.path())?;
    if notes.is_forked {
        return Err(NodeError::Forked);
    }
    tracing::warn!(
        dir = %dir.path().display(),
        "the cluster was recovered on another broker: keeping this metadata log with the suffix .old, and copying the new one"
    );
    notes.replace_log(dir.disk(), dir.path(), &RecoveredMetadata::default(), now)?;
    Ok(MetadataLog::open(dir.clone(), false, now)?.0)
}
