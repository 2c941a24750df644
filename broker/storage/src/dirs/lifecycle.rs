//! Creation and deletion of partition logs.

use super::ownership::{is_foreign, other_spelling, remove_log_dir};
use super::{Dir, HostedLog, LogDirs, LogHandle};
use crate::checkpoint::{Durability, format_partition_metadata, replace_file};
use crate::config::LogConfig;
use crate::error::{DiskError, IoContext};
use crate::log::Log;
use crate::names;
use crate::stored;
use ottla_types::{DirectoryId, ErrorCode, Offset, TimestampMs, TopicId, TopicPartition, random_uuid};
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The file name limit on Linux (`NAME_MAX`).
const MAX_NAME_BYTES: usize = 255;

/// A partition's log could not be created.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    /// The directory belongs to another topic of the same name.
    #[error("{partition} already exists with topic id {found}")]
    TopicIdMismatch { partition: TopicPartition, found: TopicId },
    /// The log exists but failed to load.
    #[error("{partition} is offline: {reason}")]
    Offline { partition: TopicPartition, reason: String },
    /// The log once existed here. Recreating it empty would hide the data loss.
    #[error("{partition} was here, and its log is missing")]
    Lost { partition: TopicPartition },
    #[error("{} is not a log and has the name of a partition; move it out of the log directory", path.display())]
    Occupied { path: PathBuf },
    #[error(
        "{partition} would share the directory of {other}, because the file system ignores case; delete one of the topics"
    )]
    CaseCollision { partition: TopicPartition, other: String },
    /// The requested log directory is unknown or offline, or all of them are offline.
    #[error("no online log directory for {partition}")]
    NoDirectory { partition: TopicPartition },
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl CreateError {
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::TopicIdMismatch { .. } => ErrorCode::InconsistentTopicId,
            Self::NoDirectory { .. } => ErrorCode::LogDirNotFound,
            Self::Offline { .. }
            | Self::Lost { .. }
            | Self::Occupied { .. }
            | Self::CaseCollision { .. }
            | Self::Disk(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl LogDirs {
    /// Returns the partition's log, creating it if necessary in `directory` or else in the directory with the
    /// fewest logs, but not in one that hangs. A failed creation is rolled back.
    pub fn create(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        directory: Option<DirectoryId>,
        config: Arc<LogConfig>,
        now: TimestampMs,
    ) -> Result<LogHandle, CreateError> {
        if let Some(failed) = self.failed.read().get(partition) {
            return Err(CreateError::Offline { partition: partition.clone(), reason: failed.reason.clone() });
        }
        let mut hosted = self.hosted.write();
        if let Some(existing) = hosted.get_mut(partition) {
            match existing.topic_id {
                Some(found) if found != topic_id => {
                    return Err(CreateError::TopicIdMismatch { partition: partition.clone(), found });
                }
                Some(_) => {}
                None => self.restore_topic_id(existing, partition, topic_id)?,
            }
            return Ok(Arc::clone(&existing.log));
        }
        if self.journal.lock().contains((topic_id, partition.partition)) {
            return Err(CreateError::Lost { partition: partition.clone() });
        }
        let directory =
            directory.filter(|wanted| !self.online().any(|dir| dir.id == *wanted && dir.log_dir.is_hung()));
        let mut counts = vec![0usize; self.dirs.len()];
        if directory.is_none() && self.dirs.len() > 1 {
            hosted.values().for_each(|log| counts[log.dir] += 1);
        }
        let usable = |index: &usize| {
            let dir = &self.dirs[*index];
            dir.log_dir.offline_reason().is_none()
                && directory.map_or(dir.takes_partitions, |wanted| wanted == dir.id)
        };
        let chosen = (0..self.dirs.len())
            .filter(usable)
            .min_by_key(|&index| (self.dirs[index].log_dir.is_hung(), counts[index]));
        let dir = chosen.ok_or_else(|| CreateError::NoDirectory { partition: partition.clone() })?;
        let (root, name) = (self.dirs[dir].log_dir.path(), partition.to_string());
        if let Some(other) = other_spelling(&*self.disk, root, &name).during("list", root)? {
            return Err(CreateError::CaseCollision { partition: partition.clone(), other });
        }
        let path = root.join(name);
        if is_foreign(&*self.disk, &path)? {
            return Err(CreateError::Occupied { path });
        }
        let log = self.create_in(dir, partition, topic_id, config, now)?;
        let log = Arc::new(Mutex::new(log));
        let entry = HostedLog { log: Arc::clone(&log), topic_id: Some(topic_id), dir, is_moved_in: false };
        hosted.insert(partition.clone(), entry);
        Ok(log)
    }

    /// Rewrites a `partition.metadata` file that was lost in a crash.
    fn restore_topic_id(
        &self,
        hosted: &mut HostedLog,
        partition: &TopicPartition,
        topic_id: TopicId,
    ) -> Result<(), DiskError> {
        let dir = &self.dirs[hosted.dir].log_dir;
        let path = dir.path().join(partition.to_string()).join(names::PARTITION_METADATA);
        let text = format_partition_metadata(topic_id);
        let written = replace_file(&*self.disk, &path, text.as_bytes(), Durability::Synced);
        written.inspect_err(|error| dir.handle_error(error))?;
        hosted.topic_id = Some(topic_id);
        Ok(())
    }

    /// Renames the partition's directory, if it exists, to a `-stray` name.
    pub(super) fn set_stray_aside(&self, dir: usize, partition: &TopicPartition) -> Result<(), DiskError> {
        let root = self.dirs[dir].log_dir.path();
        let path = root.join(partition.to_string());
        if !stored::exists(&*self.disk, &path)? && !self.disk.is_link(&path) {
            return Ok(());
        }
        if self.disk.list(&path).is_ok_and(|entries| entries.is_empty()) && !self.disk.is_link(&path) {
            // A creation was interrupted before its first file.
            return self.disk.remove_dir_all(&path).during("remove", &path);
        }
        // Replay would not find the log under its new name. A failure here must not keep a damaged log in use.
        let _ = self.dirs[dir].log_dir.release_from_journal(&path);
        self.rename_to_stray(&path, partition)
    }

    pub(super) fn rename_to_stray(&self, path: &Path, partition: &TopicPartition) -> Result<(), DiskError> {
        let stray = path.with_file_name(unique_dir_name(partition, names::STRAY_DIR));
        tracing::warn!(path = %path.display(), to = %stray.display(), "renaming a stray log; it is kept until an administrator removes it");
        self.disk.rename(path, &stray).during("rename", path)
    }

    fn create_in(
        &self,
        dir: usize,
        partition: &TopicPartition,
        topic_id: TopicId,
        config: Arc<LogConfig>,
        now: TimestampMs,
    ) -> Result<Log, DiskError> {
        self.set_stray_aside(dir, partition)?;
        let dir = &self.dirs[dir];
        // Checkpoints may still list a deleted partition of the same name.
        let created = dir.clear_checkpoints(partition).and_then(|()| {
            Log::create_in(Arc::clone(&dir.log_dir), partition.clone(), topic_id, config, now)
        });
        let recorded = created.and_then(|log| {
            self.journal.lock().add(&*self.disk, (topic_id, partition.partition), &partition.topic)?;
            Ok(log)
        });
        recorded.inspect_err(|error| {
            dir.log_dir.handle_error(error);
            let path = dir.log_dir.path().join(partition.to_string());
            let _ = self.disk.remove_dir_all(&path);
        })
    }

    /// Deletes a log; its files are removed after `file.delete.delay.ms`, or sooner on a full volume. Needs no
    /// free space. Returns false if there is no such log.
    pub fn delete(&self, partition: &TopicPartition, now: TimestampMs) -> Result<bool, DiskError> {
        self.unregister(partition, now, names::DELETE_DIR, |_, path, removable_at| {
            self.removals.lock().push((path, removable_at));
        })
    }

    /// Takes a log out of use, and gives its directory the `suffix`. `on_renamed` gets the log directory, the new
    /// path, and the time from which no reader needs the files.
    pub(super) fn unregister(
        &self,
        partition: &TopicPartition,
        now: TimestampMs,
        suffix: &str,
        on_renamed: impl FnOnce(usize, PathBuf, TimestampMs),
    ) -> Result<bool, DiskError> {
        self.cancel_move(partition);
        let mut hosted = self.hosted.write();
        let (dir, topic_id, delay_ms) = match hosted.get(partition) {
            Some(log) => (log.dir, log.topic_id, log.log.lock().config().file_delete_delay_ms),
            None => match self.failed.read().get(partition) {
                Some(failed) => (failed.dir, failed.topic_id, 0),
                None => return Ok(false),
            },
        };
        let log_dir = &self.dirs[dir].log_dir;
        match log_dir.lower_cleaned_to(partition, 0).inspect_err(|error| log_dir.handle_error(error)) {
            Err(error) if !error.is_full() => return Err(error),
            // An entry that remains is cleared before the name is used again.
            _ => {}
        }
        let from = log_dir.path().join(partition.to_string());
        if let Some(to) = self.rename_or_remove(dir, &from, partition, suffix)? {
            on_renamed(dir, to, now + delay_ms);
        }
        if let Some(removed) = hosted.remove(partition) {
            removed.log.lock().detach("the partition was deleted");
        }
        self.failed.write().remove(partition);
        if let Some(topic_id) = topic_id {
            self.journal.lock().remove(&*self.disk, (topic_id, partition.partition))?;
        }
        Ok(true)
    }

    /// Returns the new path, or `None` if the directory was missing. If there is no room for the name of a deleted
    /// directory, the directory is removed at once.
    pub(super) fn rename_or_remove(
        &self,
        dir: usize,
        from: &Path,
        partition: &TopicPartition,
        suffix: &str,
    ) -> Result<Option<PathBuf>, DiskError> {
        let log_dir = &self.dirs[dir].log_dir;
        let to = log_dir.path().join(unique_dir_name(partition, suffix));
        let report = |error: &DiskError| log_dir.handle_error(error);
        match self.disk.rename(from, &to).during("rename", from) {
            Ok(()) => Ok(Some(to)),
            Err(error) if error.is_full() && suffix == names::DELETE_DIR => {
                remove_log_dir(&*self.disk, from).during("remove", from).inspect_err(report)?;
                Ok(None)
            }
            Err(error) if log_dir.is_confined_to(from, &error) && !stored::exists(&*self.disk, from)? => {
                Ok(None)
            }
            Err(error) => Err(error).inspect_err(report),
        }
    }

    /// Sets a damaged log aside, or forgets a missing one, so that it can be recreated empty. The caller must
    /// know that another replica has the data.
    pub fn forget_replica(&self, partition: &TopicPartition, topic_id: TopicId) -> Result<(), DiskError> {
        self.cancel_move(partition);
        let mut hosted = self.hosted.write();
        let failed = self.failed.read().get(partition).map(|failed| failed.dir);
        if let Some(dir) = hosted.get(partition).map(|log| log.dir).or(failed) {
            self.set_stray_aside(dir, partition)?;
        }
        if let Some(removed) = hosted.remove(partition) {
            removed.log.lock().detach("the log was set aside to be recreated");
        }
        self.failed.write().remove(partition);
        self.journal.lock().remove(&*self.disk, (topic_id, partition.partition))
    }

    /// Removes the directories of deleted partitions whose delay has passed or whose volume is full.
    pub(super) fn remove_deleted(&self, now: TimestampMs) {
        let is_full = |path: &Path| {
            self.dirs.iter().any(|dir| dir.log_dir.is_full() && path.starts_with(dir.log_dir.path()))
        };
        let due: Vec<_> =
            self.removals.lock().extract_if(.., |(path, due)| *due <= now || is_full(path)).collect();
        for (path, _) in due {
            if let Err(error) = remove_log_dir(&*self.disk, &path) {
                tracing::warn!(path = %path.display(), %error, "cannot remove a deleted partition");
            }
        }
    }
}

impl Dir {
    /// Durably removes a partition from all checkpoints and the flush journal, before its name is reused.
    pub(super) fn clear_checkpoints(&self, partition: &TopicPartition) -> Result<(), DiskError> {
        self.log_dir.release_from_journal(&self.log_dir.path().join(partition.to_string()))?;
        self.log_dir.lower_recovery_point(partition, 0)?;
        self.log_dir.lower_log_start(partition, 0)?;
        self.log_dir.lower_cleaned_to(partition, 0)?;
        self.forget_high_watermark(partition)
    }

    /// Checkpoints the log start offset of a log that moves in, and clears entries left from an earlier stay.
    pub(super) fn prepare_move_in(
        &self,
        partition: &TopicPartition,
        log_start: Offset,
    ) -> Result<(), DiskError> {
        let recorded = self.clear_checkpoints(partition).and_then(|()| match log_start {
            0 => Ok(()),
            _ => self.log_dir.set_log_start(partition, log_start),
        });
        recorded.inspect_err(|error| self.log_dir.handle_error(error))
    }
}

/// Builds a name such as `topic-0.<unique>-delete`, shortening the topic to fit
/// (`LocalLog.logDeleteDirName`).
pub(crate) fn unique_dir_name(partition: &TopicPartition, extra_suffix: &str) -> String {
    let suffix = format!("-{}.{}{}", partition.partition, random_uuid().simple(), extra_suffix);
    let room = MAX_NAME_BYTES - suffix.len();
    let topic: String = partition.topic.chars().take(room.min(partition.topic.len())).collect();
    format!("{topic}{suffix}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_deleted_partition_fits_a_file_system() {
        let long = TopicPartition::new("t".repeat(249), 12_345);
        assert_eq!(unique_dir_name(&long, names::DELETE_DIR).len(), MAX_NAME_BYTES);
        let short = unique_dir_name(&TopicPartition::new("t", 0), names::DELETE_DIR);
        assert!(short.starts_with("t-0.") && short.ends_with("-delete"), "{short}");
        assert_eq!(names::parse_partition_dir(&short), None);
    }
}
