//! Reads a small stored file, and tells a missing file from a damaged one and from one that cannot be read.
//!
//! Only a missing file may be taken for a default. What a damaged one means is up to its caller, and a failed
//! read never says anything about the content.

use crate::disk::Disk;
use crate::error::{DiskError, IoContext};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

/// A file exists, or may exist, but its content is unknown.
#[derive(Debug, thiserror::Error)]
pub enum StoredError {
    #[error("{} is damaged: {reason}", path.display())]
    Damaged { path: PathBuf, reason: String },
    #[error(transparent)]
    Unreadable(#[from] DiskError),
}

/// Returns `None` if the file does not exist.
pub fn read_bytes(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, DiskError> {
    match disk.read_all(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).during("read", path),
    }
}

/// Returns `None` if the file does not exist. Invalid UTF-8 indicates damaged content rather than a failing
/// disk, so it is left for the parser to reject.
pub(crate) fn read_text(disk: &dyn Disk, path: &Path) -> Result<Option<String>, DiskError> {
    Ok(read_bytes(disk, path)?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// Returns `None` if the file does not exist.
pub fn read<T, Reason: Display>(
    disk: &dyn Disk,
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, Reason>,
) -> Result<Option<T>, StoredError> {
    let damaged = |reason: Reason| StoredError::Damaged { path: path.to_owned(), reason: reason.to_string() };
    read_bytes(disk, path)?.map(|bytes| parse(&bytes).map_err(damaged)).transpose()
}

/// Fails if it is unknown whether `path` exists.
pub fn exists(disk: &dyn Disk, path: &Path) -> Result<bool, DiskError> {
    disk.try_exists(path).during("stat", path)
}
