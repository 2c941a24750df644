//! Syncs and closes all logs, and marks the directories in which that succeeded.

use super::{Dir, LogDirs};
use crate::checkpoint::Durability;
use crate::error::{DiskError, IoContext};
use crate::log::sync_together;
use crate::log_dir::for_each_in_parallel;
use crate::names;
use crate::stored;
use ottla_types::{BrokerEpoch, fail_point};
use parking_lot::Mutex;

/// Each log of a round holds about five file descriptors.
const LOGS_PER_ROUND: usize = 128;

/// The files of a log directory that are written without a sync while the broker runs.
const CHECKPOINTS: [&str; 4] = [
    names::RECOVERY_POINT_CHECKPOINT,
    names::LOG_START_CHECKPOINT,
    names::HIGH_WATERMARK_CHECKPOINT,
    names::REPLICA_JOURNAL,
];

impl LogDirs {
    /// Syncs all logs with their indexes, then writes the checkpoints.
    pub fn flush_all(&self) {
        for round in self.handles().chunks(LOGS_PER_ROUND) {
            let planned = round.iter().filter_map(|handle| {
                let mut log = handle.lock();
                // A full disk has no room for indexes and a producer snapshot, but syncing records needs none.
                let plan = log.checkpoint_plan().or_else(|_| log.sync_plan()).ok()??;
                Some((handle, plan))
            });
            let (handles, plans): (Vec<_>, Vec<_>) = planned.unzip();
            for ((handle, plan), synced) in handles.into_iter().zip(&plans).zip(sync_together(&plans)) {
                let mut log = handle.lock();
                // A failure takes the directory offline and is logged there.
                let _ = log.finish_sync(plan, synced);
                log.release_files();
            }
        }
        self.checkpoint();
    }

    /// Syncs all logs, closes them on up to `threads` threads, and writes the markers of a clean shutdown.
    pub fn shutdown(&self, threads: usize) {
        fail_point!("stop-without-sync", self.hosted.write().clear());
        self.flush_all();
        let logs: Vec<_> = std::mem::take(&mut *self.hosted.write()).into_values().collect();
        let unclean = Mutex::new(Vec::new());
        for_each_in_parallel(&logs, threads, |hosted| {
            let mut log = hosted.log.lock();
            // An append that was in flight may have followed the common sync. Under this lock, no other can.
            let synced = if log.flushed_offset() < log.log_end_offset() { log.sync() } else { Ok(()) };
            if let Err(error) = log.close_in_place() {
                tracing::warn!(partition = %log.partition(), %error, "cannot close the log");
                unclean.lock().push(hosted.dir);
            } else if let Err(error) = synced {
                tracing::warn!(partition = %log.partition(), %error, "cannot sync the log");
                unclean.lock().push(hosted.dir);
            }
        });
        let (unclean, epoch) = (unclean.into_inner(), *self.broker_epoch.lock());
        for (index, dir) in self.dirs.iter().enumerate() {
            // A flush that is still in flight must not create another journal.
            dir.log_dir.journal.set_enabled(false);
            let clean = dir.log_dir.drain_journal().is_ok()
                && dir.log_dir.offline_reason().is_none()
                && !unclean.contains(&index);
            if clean && let Err(error) = dir.mark_clean(epoch) {
                tracing::warn!(%error, "cannot write the clean shutdown marker; the next startup will recover all logs");
            }
        }
    }
}

impl Dir {
    fn mark_clean(&self, epoch: Option<BrokerEpoch>) -> Result<(), DiskError> {
        let (disk, root) = (self.log_dir.disk(), self.log_dir.path());
        let path = root.join(names::CLEAN_SHUTDOWN);
        disk.create(&path).during("create", &path)?;
        let Some(epoch) = epoch else { return Ok(()) };
        for path in CHECKPOINTS.iter().map(|name| root.join(name)) {
            if stored::exists(&**disk, &path)? {
                disk.open(&path).and_then(|file| file.sync_data()).during("sync", &path)?;
            }
        }
        self.write_marker(names::SYNCED, &epoch.to_string(), Durability::Synced)
    }
}
