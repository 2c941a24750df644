//! Makes the log start offsets of followers durable, beside the fetches of their stream.
//!
//! A fetch confirms DeleteRecords with its log start offset, so it reports a new one only after the sync.

use super::effects::{EffectTarget, warn_on_error};
use super::replica_fetcher::ReplicaFetcher;
use ottla_storage::{Log, sync_log_start};
use ottla_types::backoff::Backoff;
use ottla_types::{LeaderEpoch, TimestampMs, TopicIdPartition};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// The followers for which a task syncs. That task also covers the offsets that arrive before it ends.
pub(super) type Syncing = Mutex<BTreeSet<(TopicIdPartition, LeaderEpoch)>>;

impl ReplicaFetcher {
    /// The replicas must be in one directory.
    pub(super) fn begin_log_start_syncs(self: &Arc<Self>, mut targets: Vec<EffectTarget>) {
        targets.retain(|target| self.syncing.lock().insert((target.replica.id, target.leader_epoch)));
        if !targets.is_empty() {
            ottla_runtime::spawn(self.clone().sync_log_starts(targets));
        }
    }

    async fn sync_log_starts(self: Arc<Self>, mut targets: Vec<EffectTarget>) {
        let mut backoff = RETRY_BACKOFF;
        while let Some(first) = targets.first() {
            let dir = first.replica.dir.load_full();
            let permit = dir.log_start_syncs.acquire().await;
            if self.is_stopped() {
                // The logs are being synced and closed.
                return;
            }
            let logs: Vec<_> = targets.iter().flat_map(|target| target.replica.lock().log.clone()).collect();
            let now = self.context.clock.wall_ms();
            let sync_all = move || logs.iter().filter(|log| advance_durable_start(log, now)).count();
            let advanced_logs = ottla_runtime::spawn_blocking(sync_all).await;
            drop(permit);
            targets.retain(|target| self.report_log_start(target));
            self.fetch_again();
            if advanced_logs.is_ok_and(|count| count > 0) {
                // The offsets that have arrived during a successful sync need not wait.
                backoff = RETRY_BACKOFF;
            } else if !targets.is_empty() {
                tokio::time::sleep(backoff.next_delay()).await;
            }
        }
    }

    /// Tells the follower which offset is durable. Returns true if it needs a further sync.
    fn report_log_start(&self, target: &EffectTarget) -> bool {
        let id = &target.replica.id;
        let report = |log: Option<&mut Log>| {
            let mut fetcher = self.fetcher.lock();
            if let Some(log) = log
                && let Some(fetcher) = fetcher.in_epoch(id, target.leader_epoch)
            {
                fetcher.handle_log_start_synced(id, log.durable_start_offset());
                if let Some(offset) =
                    fetcher.follower(id).and_then(|follower| follower.unsynced_start_offset())
                {
                    // A move between directories may have replaced the log with one that starts earlier.
                    warn_on_error(&target.replica, log.delete_records_before(offset));
                    return true;
                }
            }
            // The fetcher is still locked, so a later offset cannot miss both this task and a new one.
            self.syncing.lock().remove(&(*id, target.leader_epoch));
            false
        };
        self.with_log(target, |log, _| report(Some(log))).unwrap_or_else(|| report(None))
    }
}

/// Returns true if the sync has made a higher offset durable. The log itself reports a failure of its disk.
fn advance_durable_start(log: &Mutex<Log>, now: TimestampMs) -> bool {
    let before = log.lock().durable_start_offset();
    sync_log_start(log, now).is_ok() && log.lock().durable_start_offset() > before
}
