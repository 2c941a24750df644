//! Flushes replicas in rounds. Each sync is planned under its log's lock, and the whole round runs without locks.

use super::partition::{Partition, Role};
use ottla_storage::{DiskError, FlushPlan, Log, LogError, LogHandle, sync_together};
use ottla_types::{ErrorCode, Timestamps};
use std::sync::Arc;

/// A log is checkpointed when recovery after a power loss would have to verify this many bytes.
const CHECKPOINT_BYTES: u64 = 256 << 20;
/// A log is checkpointed when its oldest unflushed append is this old.
const CHECKPOINT_AGE_MS: u64 = 60_000;
/// Logs checkpointed in one round; each holds about five file descriptors meanwhile.
const CHECKPOINTS_PER_ROUND: usize = 256;

/// Syncs all records of `replicas` and completes the requests that wait for that. Blocks.
///
/// The topic's settings are not consulted, because they may have changed since the sync was requested.
pub fn flush_all(replicas: &[Arc<Partition>], now: Timestamps) {
    sync_round(replicas, now, Log::sync_plan);
}

/// Syncs what a killed process may have left in the page cache. A leader serves only synced records, so it would
/// otherwise begin without those that it had acknowledged. Blocks.
pub fn flush_recovered(mut replicas: Vec<Arc<Partition>>, now: Timestamps) {
    replicas.retain(|replica| {
        let Some(state) = replica.lock_unless_hung() else { return false };
        state.log().is_ok_and(|log| log.reached_flush_messages())
    });
    flush_all(&replicas, now);
}

/// Advances the recovery points of the replicas whose unflushed data is too large or too old. Blocks.
pub fn checkpoint_due(mut replicas: Vec<Arc<Partition>>, now: Timestamps) {
    // The distance counts in both directions, because the wall clock may be set back.
    let is_old = |since| now.wall_ms.abs_diff(since) >= CHECKPOINT_AGE_MS;
    replicas.retain(|replica| {
        let Some(state) = replica.lock_unless_hung() else { return false };
        state.log().is_ok_and(|log| {
            log.unflushed_since().is_some_and(is_old) || log.dirty_bytes() >= CHECKPOINT_BYTES
        })
    });
    for round in replicas.chunks(CHECKPOINTS_PER_ROUND) {
        sync_round(round, now, Log::checkpoint_plan);
    }
}

fn sync_round(
    replicas: &[Arc<Partition>],
    now: Timestamps,
    plan: fn(&mut Log) -> Result<Option<FlushPlan>, LogError>,
) {
    let (mut owners, mut plans) = (Vec::new(), Vec::new());
    for replica in replicas {
        let Ok(log) = replica.lock().log.clone() else { continue };
        let planned = plan(&mut log.lock());
        match planned {
            Ok(Some(plan)) => {
                owners.push((replica, log));
                plans.push(plan);
            }
            // The cleaner and directory moves also sync logs, without informing the leader.
            Ok(None) => replica.publish_flushed_offset(now),
            // The log directory has logged the cause.
            Err(_) => replica.lock().flushed.fail_all(ErrorCode::KafkaStorageError),
        }
    }
    for (((replica, log), plan), result) in owners.iter().zip(&plans).zip(sync_together(&plans)) {
        replica.complete_sync(log, plan, result, now);
    }
}

impl Partition {
    /// The result applies to the log that created the plan, which may no longer be this replica's.
    fn complete_sync(
        self: &Arc<Self>,
        log: &LogHandle,
        plan: &FlushPlan,
        result: Result<(), DiskError>,
        now: Timestamps,
    ) {
        if let Err(error) = result {
            log.lock().flush_failed(plan, &error);
            return self.lock().flushed.fail_all(ErrorCode::KafkaStorageError);
        }
        log.lock().flushed(plan);
        self.publish_flushed_offset(now);
    }

    fn publish_flushed_offset(self: &Arc<Self>, now: Timestamps) {
        let mut state = self.lock();
        let Ok(flushed) = state.log().map(|log| log.flushed_offset()) else { return };
        state.flushed.reached(flushed);
        if let Role::Leader(leader) = &mut state.role {
            leader.handle_flushed(now.now_ms, flushed);
        }
        self.run_effects(&mut state);
    }
}
