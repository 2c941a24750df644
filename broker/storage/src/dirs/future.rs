//! Moves a live log between log directories (KIP-113, `AlterReplicaLogDirs`).
//!
//! The log is copied into a `-future` directory. Once the future log has caught up, it replaces the current
//! log, which is then deleted. An incomplete copy is never served, and a move interrupted by a restart starts
//! over.

use super::lifecycle::unique_dir_name;
use super::{HostedLog, LogDirs, LogHandle};
use crate::error::{AppendError, DiskError, IoContext, LogError, ReadError};
use crate::log::{Log, sync_through};
use crate::log_dir::LogDir;
use crate::names;
use ottla_types::{DirectoryId, ErrorCode, Offset, TimestampMs, TopicPartition, fail_point};
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A move could not be started or continued; the current log stays in use.
#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    #[error("{} is not in log.dirs", dir.display())]
    NoDirectory { dir: PathBuf },
    #[error("log directory {} is offline", dir.display())]
    Offline { dir: PathBuf },
    #[error("{partition} is not hosted on this broker")]
    NotHosted { partition: TopicPartition },
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl MoveError {
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NoDirectory { .. } => ErrorCode::LogDirNotFound,
            Self::NotHosted { .. } => ErrorCode::ReplicaNotAvailable,
            _ => ErrorCode::KafkaStorageError,
        }
    }
}

impl From<ReadError> for MoveError {
    fn from(error: ReadError) -> Self {
        Self::Log(error.into())
    }
}

/// The copy of a log in its destination directory.
#[derive(Debug, Clone)]
pub(super) struct FutureLog {
    log: LogHandle,
    /// The index of the destination in `LogDirs::dirs`.
    pub(super) dir: usize,
    /// The current log's truncation count when the copy last started.
    truncations: u64,
}

/// A future log as reported by `DescribeLogDirs`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FutureLogDescription {
    pub partition: TopicPartition,
    pub bytes: u64,
    /// The number of offsets still to be copied.
    pub lag: Offset,
}

/// The result of one copy step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyProgress {
    /// This many bytes were copied, and more may remain.
    Bytes(u64),
    /// The copy is complete and [`LogDirs::finish_move`] can be called.
    CaughtUp,
    Cancelled,
}

impl LogDirs {
    /// Starts moving a log to the directory `to`, cancelling a move to any other directory. Returns false if
    /// the log is already in `to`.
    pub fn begin_move(
        &self,
        partition: &TopicPartition,
        to: &Path,
        now: TimestampMs,
    ) -> Result<bool, MoveError> {
        let index = self.dirs.iter().position(|dir| dir.takes_partitions && dir.log_dir.path() == to);
        let index = index.ok_or_else(|| MoveError::NoDirectory { dir: to.to_owned() })?;
        if self.dirs[index].log_dir.offline_reason().is_some() {
            return Err(MoveError::Offline { dir: to.to_owned() });
        }
        let hosted = self.hosted.read();
        let current =
            hosted.get(partition).ok_or_else(|| MoveError::NotHosted { partition: partition.clone() })?;
        let destination = self.future.lock().get(partition).map(|future| future.dir);
        if destination == Some(index) {
            return Ok(true);
        }
        self.cancel_move(partition);
        if current.dir == index {
            return Ok(false);
        }
        let future = self.create_future(partition, current, index, now)?;
        self.future.lock().insert(partition.clone(), future);
        Ok(true)
    }

    fn create_future(
        &self,
        partition: &TopicPartition,
        current: &HostedLog,
        index: usize,
        now: TimestampMs,
    ) -> Result<FutureLog, MoveError> {
        let log_dir = Arc::clone(&self.dirs[index].log_dir);
        let path = log_dir.path().join(unique_dir_name(partition, names::FUTURE_DIR));
        let (config, start, truncations) = {
            let log = current.log.lock();
            (Arc::clone(log.config()), log.local_start_offset(), log.truncations())
        };
        let topic_id = current.topic_id.unwrap_or_default();
        let create = || -> Result<Log, MoveError> {
            let mut log = Log::create_at(log_dir, path.clone(), partition.clone(), topic_id, config, now)?;
            if start > 0 {
                log.truncate_fully_and_start_at(start, now)?;
            }
            Ok(log)
        };
        let log = create().inspect_err(|_| self.discard_unfinished_future(partition, &path))?;
        Ok(FutureLog { log: Arc::new(Mutex::new(log)), dir: index, truncations })
    }

    /// The next startup would take the directory for an interrupted move, and perform one that was refused.
    fn discard_unfinished_future(&self, partition: &TopicPartition, path: &Path) {
        if self.disk.try_exists(path).unwrap_or(true) {
            // A rename works without file descriptors, and a removal without space.
            let aside = path.with_file_name(unique_dir_name(partition, names::DELETE_DIR));
            let discarded = if self.disk.rename(path, &aside).is_ok() { aside } else { path.to_owned() };
            self.removals.lock().push((discarded, 0));
        }
    }

    /// Cancels a move and deletes the future log.
    pub fn cancel_move(&self, partition: &TopicPartition) {
        let Some(future) = self.future.lock().remove(partition) else { return };
        let mut log = future.log.lock();
        // The next startup would resume the move if it found the `-future` directory.
        let aside = log.dir().with_file_name(unique_dir_name(partition, names::DELETE_DIR));
        if let Err(error) = log.rename_to(aside) {
            tracing::warn!(%partition, %error, "a cancelled move may begin again after a restart");
        }
        log.detach("the move was cancelled");
        self.removals.lock().push((log.dir().to_owned(), 0));
    }

    /// The offset below which compaction may remove tombstones and markers, given the one that all replicas
    /// have reached. A future log counts as a replica at offset 0, because its copy can start over.
    #[must_use]
    pub fn replicated_offset(&self, partition: &TopicPartition, of_replicas: Offset) -> Offset {
        if self.future.lock().contains_key(partition) { 0 } else { of_replicas }
    }

    /// Copies up to `max_bytes`, but at least one batch, to the future log.
    pub fn copy_step(
        &self,
        partition: &TopicPartition,
        max_bytes: u64,
        now: TimestampMs,
    ) -> Result<CopyProgress, MoveError> {
        let Some(future) = self.future.lock().get(partition).cloned() else {
            return Ok(CopyProgress::Cancelled);
        };
        let Some(current) = self.get(partition) else { return Ok(CopyProgress::Cancelled) };
        let mut copy = future.log.lock();
        let slice = {
            let mut log = current.lock();
            let (start, end) = (log.local_start_offset(), log.log_end_offset());
            if log.truncations() != future.truncations || copy.log_end_offset() < start {
                // The copy may have diverged from the current log, or retention has overtaken it.
                copy.truncate_fully_and_start_at(start, now)?;
                if let Some(known) = self.future.lock().get_mut(partition) {
                    known.truncations = log.truncations();
                }
            }
            copy.set_writable_epoch(log.writable_epoch())?;
            copy.inherit_remote_producers(&log)?;
            copy.inherit_arrivals(&log)?;
            if copy.log_end_offset() >= end {
                return Ok(CopyProgress::CaughtUp);
            }
            log.read(copy.log_end_offset(), max_bytes, true, end)?
        };
        let bytes = match slice.read() {
            // The next step finds the log truncated, or offline if the file was cut.
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                return Ok(CopyProgress::Bytes(0));
            }
            read => read.during("read", copy.dir())?,
        };
        copy.append_as_follower(bytes.into(), now).inspect_err(|_| slice.suspect(None))?;
        // Maintenance skips future logs, and the end of the move invalidates the paths of their old snapshots.
        let deleted = copy.take_deleted_files(now);
        drop(copy);
        deleted.remove(&*self.disk);
        Ok(CopyProgress::Bytes(slice.bytes))
    }

    /// Syncs the future log, so that replacing the current log does not reduce durability. This can be slow.
    pub fn sync_move(&self, partition: &TopicPartition) -> Result<(), MoveError> {
        let Some(future) = self.future.lock().get(partition).cloned() else { return Ok(()) };
        let end = future.log.lock().log_end_offset();
        fail_point!("move-before-sync", return Ok(()));
        sync_through(&future.log, end)?;
        Ok(())
    }

    /// Replaces the current log with the future log and returns it; `None` if more must be copied first. The
    /// caller must hold the replica's lock to prevent appends.
    pub fn finish_move(
        &self,
        partition: &TopicPartition,
        now: TimestampMs,
    ) -> Result<Option<(LogHandle, DirectoryId)>, MoveError> {
        let mut hosted = self.hosted.write();
        let Some(future) = self.future.lock().get(partition).cloned() else { return Ok(None) };
        let Some(current) = hosted.get_mut(partition) else { return Ok(None) };
        let (mut old, mut copy) = (current.log.lock(), future.log.lock());
        let is_behind = old.log_end_offset() != copy.log_end_offset();
        fail_point!("move-before-catching-up", let is_behind = false);
        if old.truncations() != future.truncations || is_behind {
            return Ok(None);
        }
        copy.delete_records_before(old.local_start_offset())?;
        copy.inherit_remote(&old)?;
        copy.set_purged_offset(old.purged_offset())?;
        copy.set_writable_epoch(old.writable_epoch())?;
        copy.set_config(Arc::clone(old.config()));
        self.dirs[future.dir].prepare_move_in(partition, old.log_start_offset())?;
        let aside = self.dirs[current.dir].log_dir.path().join(unique_dir_name(partition, names::DELETE_DIR));
        let unplaced = copy.dir().to_owned();
        let placed = self.promote_future(&mut copy, partition).and_then(|()| {
            fail_point!("keep-log-after-move", return Ok(()));
            old.rename_to(aside.clone())
        });
        if let Err(error) = placed {
            // Roll back, or the next startup would find two logs and not know which is current.
            let _ = copy.rename_to(unplaced);
            return Err(error.into());
        }
        // Without this sync, a power loss could restore the old log and shadow later appends.
        let _ = self.sync_root(old.log_dir());
        copy.inherit_rejected(&mut old);
        old.detach("the log moved to another directory");
        self.removals.lock().push((aside, now + old.config().file_delete_delay_ms));
        drop((old, copy));
        (current.log, current.dir) = (Arc::clone(&future.log), future.dir);
        self.future.lock().remove(partition);
        Ok(Some((future.log, self.dirs[future.dir].id)))
    }

    /// Durably renames the future log. This must complete before the old log, possibly on another disk, is
    /// renamed.
    fn promote_future(&self, copy: &mut Log, partition: &TopicPartition) -> Result<(), DiskError> {
        copy.rename_to(copy.log_dir().path().join(partition.to_string()))?;
        self.sync_root(copy.log_dir())
    }

    /// Syncs a log directory's entries, taking it offline on failure.
    fn sync_root(&self, log_dir: &LogDir) -> Result<(), DiskError> {
        let synced = self.disk.sync_dir(log_dir.path()).during("sync", log_dir.path());
        synced.inspect_err(|error| log_dir.fail(&error.to_string()))
    }

    /// Drains the moves that the last shutdown interrupted, with their destinations.
    #[must_use]
    pub fn interrupted_moves(&self) -> Vec<(TopicPartition, PathBuf)> {
        std::mem::take(&mut *self.interrupted.lock())
    }

    pub(super) fn futures_in(&self, dir: usize) -> Vec<FutureLogDescription> {
        let futures: Vec<_> = {
            let all = self.future.lock();
            let present = all.iter().filter(|(_, future)| future.dir == dir);
            present.map(|(partition, future)| (partition.clone(), future.log.clone())).collect()
        };
        let view = |(partition, log): (TopicPartition, LogHandle)| {
            let end = self.get(&partition).map_or(0, |current| current.lock().log_end_offset());
            let log = log.lock();
            FutureLogDescription {
                bytes: log.size_bytes(),
                lag: (end - log.log_end_offset()).max(0),
                partition,
            }
        };
        futures.into_iter().map(view).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim_disk::SimDisk;
    use crate::{DirsOptions, Disk};
    use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
    use ottla_types::{BrokerId, LeaderEpoch, TopicId, random_uuid};

    fn batch(sequence: i32) -> RecordBatch {
        let options = BuilderOptions { producer: Some((7, 0, sequence)), ..BuilderOptions::default() };
        let mut builder = RecordBatchBuilder::new(options);
        builder.append(0, None, Some(b"value"), &[]).unwrap();
        RecordBatch::new(&builder.build()).unwrap()
    }

    fn start(disk: &SimDisk, now: TimestampMs) -> LogDirs {
        let options = DirsOptions {
            dirs: vec!["/a".into(), "/b".into()],
            node_id: BrokerId(1),
            cluster_id: None,
            boot_id: "boot".to_owned(),
        };
        let dirs = LogDirs::open(Arc::new(disk.clone()), &options).unwrap();
        dirs.load(1, now, &|_, _| Arc::default());
        dirs
    }

    /// Two directories, and an empty log in the first.
    fn hosted(disk: &SimDisk) -> (LogDirs, TopicPartition, LogHandle) {
        let dirs = start(disk, 0);
        let partition = TopicPartition::new("t", 0);
        let log = dirs.create(&partition, TopicId(random_uuid()), None, Arc::default(), 0).unwrap();
        (dirs, partition, log)
    }

    #[test]
    fn a_move_that_cannot_start_leaves_nothing_to_resume() {
        let disk = SimDisk::new(1);
        let (dirs, partition, _) = hosted(&disk);
        disk.exhaust_descriptors(true);
        dirs.begin_move(&partition, Path::new("/b"), 0).unwrap_err();
        disk.exhaust_descriptors(false);

        let directories = || disk.list(Path::new("/b")).unwrap().into_iter().filter(|entry| entry.is_dir);
        assert_eq!(
            directories().find_map(|entry| names::parse_marked_dir(&entry.name, names::FUTURE_DIR)),
            None
        );
        dirs.maintain(0);
        assert_eq!(directories().count(), 0);
    }

    #[test]
    fn an_interrupted_copy_is_removed_although_the_clock_is_set_back() {
        let disk = SimDisk::new(1);
        let (dirs, partition, _) = hosted(&disk);
        assert!(dirs.begin_move(&partition, Path::new("/b"), 0).unwrap());
        disk.crash_process();

        start(&disk, 2_000).maintain(1_000);
        assert!(disk.list(Path::new("/b")).unwrap().iter().all(|entry| !entry.is_dir));
    }

    #[test]
    fn a_batch_behind_a_rejected_one_gets_the_same_error_after_a_move() {
        let (dirs, partition, log) = hosted(&SimDisk::new(1));
        log.lock().append_as_leader(&[batch(0)], LeaderEpoch(0), 0).unwrap();
        log.lock().record_rejected(&batch(1).header, ErrorCode::NotEnoughReplicas, 0);

        assert!(dirs.begin_move(&partition, Path::new("/b"), 0).unwrap());
        dirs.copy_step(&partition, 1 << 20, 0).unwrap();
        let (moved, _) = dirs.finish_move(&partition, 0).unwrap().unwrap();

        let error = moved.lock().append_as_leader(&[batch(2)], LeaderEpoch(0), 0).unwrap_err();
        assert_eq!(error.code(), ErrorCode::NotEnoughReplicas);
    }
}
