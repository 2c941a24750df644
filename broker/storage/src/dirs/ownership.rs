//! Decides whether a directory that is named like a partition is a log of this broker. Any other directory is
//! never opened, renamed or removed.

use super::{Dir, LogDirs};
use crate::disk::{DirEntry, Disk};
use crate::error::{DiskError, IoContext};
use crate::log::Log;
use crate::names;
use ottla_types::TopicPartition;
use std::io;
use std::path::{Path, PathBuf};

/// A larger number at the end of an unknown directory's name is a date or a time.
const MAX_PLAUSIBLE_PARTITION: i32 = 199_999;

impl LogDirs {
    /// Must be called after the replica journal has been read.
    pub(super) fn is_own_log(&self, dir: &Dir, path: &Path, partition: &TopicPartition) -> bool {
        if self.journal.lock().has_named(partition) || dir.log_dir.recovery_point(partition).is_some() {
            return true;
        }
        // The directory of another user is left alone, and no log can be created in its place. After any other
        // error it counts as a log, so that its replica stays offline instead of starting empty.
        self.has_content_of_own_log(path, partition).unwrap_or_else(|error| {
            is_plausible(partition) && error.source.kind() != io::ErrorKind::PermissionDenied
        })
    }

    fn has_content_of_own_log(&self, path: &Path, partition: &TopicPartition) -> Result<bool, DiskError> {
        let topic_id = Log::read_topic_id(&*self.disk, path)?;
        let is_copy = topic_id.is_some_and(|id| self.journal.lock().note_copy(id, &partition.topic));
        Ok(!is_copy && looks_like_log(&*self.disk, path, partition)?)
    }
}

fn is_plausible(partition: &TopicPartition) -> bool {
    partition.partition <= MAX_PLAUSIBLE_PARTITION
}

/// Judges by the content alone: a log has a topic id or, if a crash lost that, no files but those of a log.
fn looks_like_log(disk: &dyn Disk, path: &Path, partition: &TopicPartition) -> Result<bool, DiskError> {
    if !is_plausible(partition) {
        return Ok(false);
    }
    let entries = disk.list(path).during("list", path)?;
    Ok(!entries.is_empty() && !has_other_content(&entries))
}

/// True if `path` is a file, or a directory without a topic id that contains more than the files of a log.
pub(super) fn is_foreign(disk: &dyn Disk, path: &Path) -> Result<bool, DiskError> {
    match disk.list(path) {
        Ok(entries) => Ok(has_other_content(&entries)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(true),
        Err(error) => Err(error).during("list", path),
    }
}

fn has_other_content(entries: &[DirEntry]) -> bool {
    entries.iter().all(|entry| entry.name != names::PARTITION_METADATA)
        && entries.iter().any(|entry| !names::is_log_file(&entry.name))
}

/// The entry of `dir` that `name` leads to although it is spelled in another case, as on macOS by default.
pub(super) fn other_spelling(disk: &dyn Disk, dir: &Path, name: &str) -> io::Result<Option<String>> {
    if !disk.try_exists(&dir.join(name))? {
        return Ok(None);
    }
    let entries = disk.list(dir)?;
    if entries.iter().any(|entry| entry.name == name) {
        return Ok(None);
    }
    Ok(entries.into_iter().map(|entry| entry.name).find(|other| other.eq_ignore_ascii_case(name)))
}

/// The path of some partition's log in the log directory `dir`.
pub(super) fn any_log_in(disk: &dyn Disk, dir: &Path) -> Result<Option<PathBuf>, DiskError> {
    let entries = disk.list(dir).during("list", dir)?;
    for entry in entries.iter().filter(|entry| entry.is_dir && entry.name != names::METADATA_DIR) {
        let path = dir.join(&entry.name);
        if let Some(partition) = names::parse_partition_dir(&entry.name)
            && looks_like_log(disk, &path, &partition)?
        {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

/// Removes a deleted partition's directory. Of a symbolic link's target, only the files of the log are removed.
pub(super) fn remove_log_dir(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    if disk.is_link(path) {
        for entry in disk.list(path)?.iter().filter(|it| !it.is_dir && names::is_log_file(&it.name)) {
            disk.remove_file(&path.join(&entry.name))?;
        }
    }
    disk.remove_dir_all(path)
}
