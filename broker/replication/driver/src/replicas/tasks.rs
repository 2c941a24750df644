//! Periodic work on one replica: retention and timeouts. It may block, so it runs off the async workers.

use super::partition::{Partition, ReplicaLocation, ReplicaState, Role, lock_log};
use ottla_replication_core::Leader;
use ottla_storage::{Log, LogHandle, Retention, cache_only};
use ottla_types::{ErrorCode, Offset, Timestamps, fail_point};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A replica whose `flush.ms` ends within this time is not idle. Idle ones are visited more often than that.
const FLUSH_HORIZON_MS: i64 = 60_000;

/// Offsets of a log with which a reader had a problem, and which the caller should verify.
pub type Suspect = (LogHandle, Range<Offset>);

impl ReplicaState {
    /// Retention keeps the records from this offset on, whatever its settings are.
    fn retention_limit(&self, log: &Log, high_watermark: Offset) -> Offset {
        let limit = self.mirrored.as_ref().map_or(high_watermark, |mirrored| {
            mirrored.retention_limit(log.log_start_offset(), self.confirmed_offset).min(high_watermark)
        });
        limit.min(self.cleanup_limit(log))
    }
}

impl Partition {
    /// The log start offset that [`Self::clean`] would leave under `retention`; `None` unless this leader can tell.
    pub fn start_under(&self, retention: Retention, now: Timestamps) -> Option<Offset> {
        cache_only::retry(|| {
            let state = self.lock_unless_hung()?;
            let high_watermark = state.leader().ok()?.high_watermark();
            let mut log = state.log().ok()?;
            let limit = state.retention_limit(&log, high_watermark);
            log.start_under(retention, limit, now.wall_ms).ok()?
        })
    }

    /// Deletes segments that exceed the retention limits and advances the log start offset. A follower deletes only
    /// what its leader has deleted, so that its own clock decides nothing, unless its volume is full.
    pub fn clean(self: &Arc<Self>, now: Timestamps) {
        let _ = cache_only::retry(|| self.lock().log().map(|mut log| log.prepare_retention(now.wall_ms)));
        let mut guard = self.lock();
        let state = &mut *guard;
        let high_watermark = state.high_watermark();
        let Ok(mut log) = lock_log(&state.log) else { return };
        let limit = state.retention_limit(&log, high_watermark);
        let follows_leader = state.leader().is_err() && !log.log_dir().is_full();
        let limit = if follows_leader { limit.min(log.local_start_offset()) } else { limit };
        fail_point!("expire-uncommitted", let limit = log.log_end_offset());
        let cleaned = log.apply_retention(limit, now.wall_ms);
        ottla_node::probe!(RetentionApplied { id: self.id, log: &log, high_watermark });
        match cleaned {
            Ok(false) => return,
            Ok(true) => {}
            Err(error) => {
                tracing::warn!(%error, replica = %self, "retention failed");
                return;
            }
        }
        drop(log);
        self.publish_log_start(state);
    }

    /// Shrinks the ISR or retries a proposal, takes a corrupt log offline, enforces `flush.ms` and looks for a
    /// late transaction. The checks share one lock acquisition, because there may be thousands of replicas and
    /// usually nothing is due.
    pub fn tick(
        self: &Arc<Self>,
        now: Timestamps,
        max_transaction_timeout_ms: i64,
        new_producers: &mut usize,
    ) -> Option<Suspect> {
        let mut guard = self.lock_unless_hung()?;
        let state = &mut *guard;
        if let Role::Leader(leader) = &mut state.role
            && leader.poll_timeout().is_some_and(|at| now.now_ms >= at)
        {
            leader.tick(now.now_ms);
            self.run_effects(state);
        }
        state.forget_deleted_transactions();
        self.check_transactions(state, now, max_transaction_timeout_ms);
        let mut log = lock_log(&state.log).ok()?;
        let entries = log.producer_entries();
        *new_producers += entries.saturating_sub(std::mem::replace(&mut state.producer_entries, entries));
        let is_pending =
            log.is_flush_due(now.wall_ms + FLUSH_HORIZON_MS) || state.leader().is_ok_and(is_replicating);
        self.needs_tick.store(is_pending, Relaxed);
        let suspect = log.take_suspect_offsets();
        let (damage, flush_due) = (log.damage().map(str::to_owned), log.is_flush_due(now.wall_ms));
        let is_emptied = log.is_emptied();
        drop(log);
        if let Some(reason) = damage {
            self.mark_offline(state, reason);
        } else if flush_due {
            self.request_flush();
        }
        let suspect = suspect.and_then(|offsets| Some((state.log.clone().ok()?, offsets)));
        drop(guard);
        // The next record would keep the deleted ones in its segment.
        if is_emptied {
            self.clean(now);
        }
        suspect
    }

    /// Asks the controller to remove this follower from the ISR, so that writes need not wait for it to lag.
    pub fn report_stall(&self) {
        if self.lock().is_in_sync {
            self.outbox.report_location(self.id, ReplicaLocation::Stalled);
        }
    }

    /// Takes only this replica offline and reports the loss, so that the controller elects another leader.
    fn mark_offline(&self, state: &mut ReplicaState, reason: String) {
        tracing::error!(replica = %self, reason, "a replica's log is damaged, the replica is offline");
        state.log = Err(reason);
        ottla_node::probe!(ReplicaLog { id: self.id, log: None });
        state.fail_waiters(ErrorCode::KafkaStorageError);
        self.outbox.report_location(self.id, ReplicaLocation::Lost);
    }
}

fn is_replicating(leader: &Leader) -> bool {
    leader.poll_timeout().is_some()
        || leader.followers().iter().any(|follower| follower.log_end_offset != Some(leader.log_end_offset()))
}
