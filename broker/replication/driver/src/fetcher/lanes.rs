//! Applies a fetch response with one task for each log directory, so that a slow one does not hold up the others.
//!
//! A partition is suspended from the arrival of its response until that has been applied. The fetch loop normally
//! waits for this, but continues without the partitions of a directory that is overdue.

use super::replica_fetcher::{FetchedPartition, ReplicaFetcher};
use bytes::Bytes;
use ottla_client::Connection;
use ottla_node::disk::DirActivity;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

/// A directory is overdue once one write has taken this long,
const OVERDUE_WRITE: Duration = Duration::from_millis(10);
/// or all its work, with the syncs, this long.
const OVERDUE_RESPONSE: Duration = Duration::from_millis(200);

/// The directories that have a task, with the responses that it has yet to begin: at most one for each partition.
pub(super) type Lanes = Mutex<BTreeMap<PathBuf, Vec<FetchedPartition>>>;

impl ReplicaFetcher {
    pub(super) async fn apply_by_directory(
        self: &Arc<Self>,
        connection: &Connection,
        partitions: Vec<FetchedPartition>,
    ) {
        let start = |dir: Arc<DirActivity>| {
            let (sender, done) = oneshot::channel();
            ottla_runtime::spawn(self.clone().drain(dir.clone(), connection.clone(), sender));
            (dir, done)
        };
        let tasks: Vec<_> = self.enqueue(partitions).into_iter().map(start).collect();
        let deadline = Instant::now() + OVERDUE_RESPONSE;
        // The tasks usually finish meanwhile, which saves their timers.
        tokio::task::yield_now().await;
        for (dir, mut done) in tasks {
            while dir.stall() < OVERDUE_WRITE
                && Instant::now() < deadline
                && timeout(OVERDUE_WRITE / 2, &mut done).await.is_err()
            {}
        }
    }

    /// Returns the directories that need a task.
    fn enqueue(&self, partitions: Vec<FetchedPartition>) -> Vec<Arc<DirActivity>> {
        let (mut lanes, mut fetcher, mut new) = (self.lanes.lock(), self.fetcher.lock(), Vec::new());
        for mut partition in partitions {
            if fetcher.is_suspended(&partition.replica.id) {
                continue;
            }
            fetcher.set_suspended(partition.replica.id, true);
            let dir = partition.replica.dir.load_full();
            let lane = lanes.entry(dir.path.clone()).or_insert_with(|| {
                new.push(dir.clone());
                Vec::new()
            });
            if !new.iter().any(|other| Arc::ptr_eq(other, &dir)) {
                // Records for an overdue directory would pile up in memory, so they are fetched again.
                (partition.records, partition.fetched.records_bytes) = (Bytes::new(), 0);
            }
            lane.push(partition);
        }
        new
    }

    async fn drain(
        self: Arc<Self>,
        dir: Arc<DirActivity>,
        connection: Connection,
        done: oneshot::Sender<()>,
    ) {
        let mut applied = Vec::new();
        while let Some(mut partitions) = self.dequeue(&dir) {
            self.apply(&connection, &mut partitions).await;
            applied.extend(partitions.into_iter().map(|partition| partition.replica.id));
        }
        let mut fetcher = self.fetcher.lock();
        applied.into_iter().for_each(|id| fetcher.set_suspended(id, false));
        drop(fetcher);
        if done.send(()).is_err() {
            self.fetch_again();
        }
    }

    fn dequeue(&self, dir: &DirActivity) -> Option<Vec<FetchedPartition>> {
        let mut lanes = self.lanes.lock();
        let partitions = std::mem::take(lanes.get_mut(&dir.path)?);
        if partitions.is_empty() {
            lanes.remove(&dir.path);
            return None;
        }
        Some(partitions)
    }
}
