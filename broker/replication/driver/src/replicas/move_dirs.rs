//! Moves replicas between this broker's log directories in the background (KIP-113).

use super::{Partition, ReplicaLocation};
use crate::replicas::Replicas;
use ottla_node::process::clock::Clock;
use ottla_storage::LogDirs;
use ottla_storage::{CopyProgress, MoveError};
use ottla_types::{ErrorCode, TopicPartition, fail_point};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Bytes copied between two quota checks.
const STEP_BYTES: u64 = 1 << 20;
/// Caps a throttle delay, so that a raised quota takes effect promptly.
const MAX_THROTTLE_DELAY: Duration = Duration::from_millis(500);

/// Runs the moves requested with AlterReplicaLogDirs (KIP-113).
#[derive(Debug)]
pub struct DirMover {
    pub clock: Clock,
    pub dirs: Arc<LogDirs>,
    pub replicas: Arc<Replicas>,
}

impl DirMover {
    /// Starts moving a replica to the log directory `to`, or cancels its move if it is already in `to`. On
    /// error the replica stays in place.
    pub fn begin(self: &Arc<Self>, name: &TopicPartition, to: &Path) -> Result<(), MoveError> {
        if !self.dirs.begin_move(name, to, self.clock.wall_ms())? {
            return Ok(());
        }
        let (mover, name) = (self.clone(), name.clone());
        ottla_runtime::spawn(async move {
            if let Err(error) = mover.run(&name).await {
                tracing::error!(%name, %error, "cannot move the replica to another log directory");
                mover.dirs.cancel_move(&name);
            }
        });
        Ok(())
    }

    /// Resumes the moves that the last shutdown interrupted.
    pub fn resume(self: &Arc<Self>) {
        for (name, to) in self.dirs.interrupted_moves() {
            if let Err(error) = self.begin(&name, &to) {
                tracing::warn!(%name, to = %to.display(), %error, "cannot resume the move to another log directory");
            }
        }
    }

    async fn run(self: &Arc<Self>, name: &TopicPartition) -> Result<(), MoveError> {
        loop {
            let now_ms = self.clock.now_ms();
            if let Some(wait) = self.replicas.quotas.between_dirs.wait(now_ms) {
                tokio::time::sleep(wait.min(MAX_THROTTLE_DELAY)).await;
                continue;
            }
            let (here, partition) = (self.clone(), name.clone());
            let step = ottla_runtime::spawn_blocking(move || {
                here.dirs.copy_step(&partition, STEP_BYTES, here.clock.wall_ms())
            });
            // A panic while copying leaves the current log intact, so cancelling is safe.
            let Ok(copied) = step.await else {
                self.dirs.cancel_move(name);
                return Ok(());
            };
            match copied? {
                CopyProgress::Bytes(bytes) => self.replicas.quotas.between_dirs.record(now_ms, bytes),
                CopyProgress::Cancelled => return Ok(()),
                CopyProgress::CaughtUp => {
                    if self.complete_move(name).await? {
                        return Ok(());
                    }
                }
            }
        }
    }

    async fn complete_move(self: &Arc<Self>, name: &TopicPartition) -> Result<bool, MoveError> {
        let Some(replica) =
            self.replicas.topic(&name.topic).and_then(|topic| topic.partition(name.partition))
        else {
            self.dirs.cancel_move(name);
            return Ok(true);
        };
        let (here, partition) = (self.clone(), name.clone());
        let changed = ottla_runtime::spawn_blocking(move || {
            ottla_node::probe!(Moving);
            here.dirs.sync_move(&partition)?;
            replica.swap_log(&here, &partition)
        });
        changed.await.unwrap_or(Ok(false))
    }
}

impl Partition {
    /// Replaces the log with its copy. Returns `false` if the copy has fallen behind again.
    fn swap_log(&self, mover: &DirMover, name: &TopicPartition) -> Result<bool, MoveError> {
        let mut state = self.lock();
        let Some((log, directory)) = mover.dirs.finish_move(name, mover.clock.wall_ms())? else {
            return Ok(false);
        };
        ottla_node::probe!(Moved { id: self.id, log: &log });
        self.replace_log(&mut state, Ok(log), &mover.replicas.dirs);
        // Producers waiting for a sync of the old log must retry.
        state.flushed.fail_all(ErrorCode::KafkaStorageError);
        drop(state);
        tracing::info!(%name, "a replica moved to another directory");
        fail_point!("move-without-report", return Ok(true));
        self.outbox.report_location(self.id, ReplicaLocation::Placed(directory));
        Ok(true)
    }
}
