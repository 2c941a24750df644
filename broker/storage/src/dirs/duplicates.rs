//! Chooses between several logs of one partition, as a disk that is put back or an interrupted move leaves them.
//!
//! Only the cluster's metadata knows which one is current (KIP-858), and it arrives after the logs are loaded.
//! Until then one of them is registered provisionally, and none is renamed.

use super::{FailedLog, HostedLog, LogDirs};
use ottla_types::{DirectoryId, TopicId, TopicPartition};
use std::cmp::Reverse;

/// A partition directory after the attempt to open it.
pub(super) type Loaded = Result<HostedLog, FailedLog>;

fn place(log: &Loaded) -> (Option<TopicId>, usize) {
    log.as_ref().map_or_else(|failed| (failed.topic_id, failed.dir), |hosted| (hosted.topic_id, hosted.dir))
}

/// A damaged log ranks highest, because it may be the current one and a stale log must not take its place.
fn rank(log: &Loaded) -> impl Ord + use<> {
    let end = log.as_ref().ok().map(|hosted| {
        let log = hosted.log.lock();
        (log.latest_epoch(), log.log_end_offset())
    });
    (log.is_err(), end, Reverse(place(log).1))
}

impl LogDirs {
    /// Registers the most advanced of a partition's logs, and remembers all of them if there are several.
    pub(super) fn register_loaded(&self, partition: TopicPartition, logs: Vec<Loaded>) {
        if let Some(best) = logs.iter().max_by_key(|log| rank(log)) {
            self.register(&partition, best.clone());
        }
        if logs.len() > 1 {
            self.duplicates.lock().insert(partition, logs);
        }
    }

    fn register(&self, partition: &TopicPartition, log: Loaded) {
        let (mut hosted, mut failed) = (self.hosted.write(), self.failed.write());
        hosted.remove(partition);
        failed.remove(partition);
        match log {
            Ok(log) => drop(hosted.insert(partition.clone(), log)),
            Err(log) => drop(failed.insert(partition.clone(), log)),
        }
    }

    /// Keeps the log with the topic id and in the directory that `assignment` returns, and makes the others stray
    /// logs. Returns the partitions that had several. Must be called before any of them is used.
    pub fn resolve_duplicates(
        &self,
        assignment: impl Fn(&TopicPartition) -> Option<(TopicId, DirectoryId)>,
    ) -> Vec<TopicPartition> {
        let duplicates = self.duplicates.lock().clone();
        for (partition, mut logs) in duplicates {
            let (topic_id, directory) = assignment(&partition).unzip();
            logs.sort_by_cached_key(|log| {
                let (id, dir) = place(log);
                (id.is_none() || id == topic_id, Some(self.dirs[dir].id) == directory, rank(log))
            });
            let Some(current) = logs.pop() else { continue };
            let kept = self.dirs[place(&current).1].log_dir.path();
            tracing::error!(%partition, kept = %kept.display(), "a partition has two logs");
            self.register(&partition, current);
            for stale in logs {
                if let Ok(hosted) = &stale {
                    hosted.log.lock().detach("another directory holds the current log");
                }
                if let Err(error) = self.set_stray_aside(place(&stale).1, &partition) {
                    tracing::error!(%error, "cannot rename the duplicate log; move it out of its log directory");
                }
            }
        }
        std::mem::take(&mut *self.duplicates.lock()).into_keys().collect()
    }

    /// The partitions with an undecided log in the directory, whose checkpoint entries must be kept.
    pub(super) fn duplicates_in(&self, dir: usize) -> Vec<TopicPartition> {
        let all = self.duplicates.lock();
        let here = all.iter().filter(|(_, logs)| logs.iter().any(|log| place(log).1 == dir));
        here.map(|(partition, _)| partition.clone()).collect()
    }
}
