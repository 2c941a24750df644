//! Applies the follower state machines' effects to their logs.
//!
//! The metadata may give a replica a new leader epoch at any moment. Each effect therefore carries the epoch
//! in which it was decided, and touches neither the log nor the follower of another epoch.

use super::replica_fetcher::ReplicaFetcher;
use super::requests;
use super::truncation::Truncation;
use crate::replicas::flush_rounds::flush_followers;
use crate::replicas::partition::ReplicaState;
use crate::replicas::{Partition, Role, lock_log};
use ottla_client::Connection;
use ottla_node::network::LogLimit;
use ottla_replication_core::{Fetcher, FollowerEffect};
use ottla_storage::Log;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use std::sync::Arc;

/// A replica in the leader epoch that an effect belongs to.
pub(super) struct EffectTarget {
    pub(super) replica: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
}

/// The most partitions in one ListOffsets request, which keeps it below a leader's limit of array elements.
const MAX_LOOKUPS: usize = 4_000;

/// The effects that wait for a disk or for the leader, and are therefore performed for many partitions at once.
#[derive(Default)]
pub(super) struct Deferred {
    flushes: Vec<EffectTarget>,
    /// The followers whose log start offset has advanced.
    log_starts: Vec<EffectTarget>,
    /// The followers whose fetch offset is out of range.
    lookups: Vec<EffectTarget>,
}

impl Deferred {
    pub(super) fn is_empty(&self) -> bool {
        self.flushes.is_empty() && self.log_starts.is_empty() && self.lookups.is_empty()
    }
}

impl ReplicaFetcher {
    /// Runs the pending effects of one replica or of all, except those that it adds to `deferred`.
    pub(super) async fn run_effects(&self, only: Option<&Arc<Partition>>, deferred: &mut Deferred) {
        loop {
            let next = match only {
                Some(replica) => self.fetcher.lock().next_effect_of(&replica.id),
                None => self.fetcher.lock().next_effect(),
            };
            let Some((id, leader_epoch, effect)) = next else { return };
            let Some(replica) = only.cloned().or_else(|| self.context.replicas.get(id)) else { continue };
            let target = EffectTarget { replica, leader_epoch };
            match effect {
                FollowerEffect::Append | FollowerEffect::HighWatermarkAdvanced(_) => {
                    unreachable!("{effect:?} is taken under the lock under which it arises")
                }
                FollowerEffect::Truncate { leader_end } => {
                    self.truncate_to_divergence(&target, leader_end).await
                }
                FollowerEffect::TruncateTo(offset) => self.truncate(&target, Truncation::To(offset)).await,
                FollowerEffect::StartAt(offset) => self.truncate(&target, Truncation::StartAt(offset)).await,
                FollowerEffect::Recopy { log_start_offset, purged_offset } => {
                    self.truncate(&target, Truncation::Recopy { log_start_offset, purged_offset }).await
                }
                FollowerEffect::Refill(offset) => self.truncate(&target, Truncation::Refill(offset)).await,
                FollowerEffect::ListOffsets => deferred.lookups.push(target),
                FollowerEffect::Flush => deferred.flushes.push(target),
                FollowerEffect::LogStartAdvanced(offset) => {
                    self.with_log(&target, |log, _| {
                        warn_on_error(&target.replica, log.delete_records_before(offset))
                    });
                    target.replica.lock().data.wake_all();
                    deferred.log_starts.push(target);
                }
            }
        }
    }

    /// Performs the deferred effects, and those that follow from them.
    pub(super) async fn run_deferred(
        self: &Arc<Self>,
        connection: Option<&Connection>,
        mut deferred: Deferred,
    ) {
        loop {
            let Deferred { flushes, log_starts, lookups } = std::mem::take(&mut deferred);
            self.begin_log_start_syncs(log_starts);
            self.flush(flushes).await;
            if lookups.is_empty() {
                return;
            }
            for targets in lookups.chunks(MAX_LOOKUPS) {
                self.fetch_leader_offsets(connection, targets).await;
            }
            for target in &lookups {
                self.run_effects(Some(&target.replica), &mut deferred).await;
            }
        }
    }

    /// Syncs the logs together and lets their followers fetch again.
    async fn flush(&self, targets: Vec<EffectTarget>) {
        if targets.is_empty() {
            return;
        }
        // Success is read from the logs below.
        flush_followers(targets.iter().map(|target| target.replica.clone()).collect(), self.context.clock)
            .await;
        for target in &targets {
            let flushed = self.with_log(target, |log, _| {
                Some(log.flushed_offset()).filter(|flushed| *flushed >= log.log_end_offset())
            });
            if flushed == Some(None) {
                // The follower fetches nothing until a sync succeeds, so writes would wait for it.
                target.replica.report_stall();
            }
            self.complete(target, flushed.flatten(), Fetcher::handle_flushed);
        }
    }

    /// Runs `action` on the log and the high watermark, if the replica still follows this leader in that
    /// epoch.
    pub(super) fn with_log<T>(
        &self,
        target: &EffectTarget,
        action: impl FnOnce(&mut Log, &mut Offset) -> T,
    ) -> Option<T> {
        self.with_locked_log(target.leader_epoch, &mut target.replica.lock(), action)
    }

    pub(super) fn with_locked_log<T>(
        &self,
        epoch: LeaderEpoch,
        state: &mut ReplicaState,
        action: impl FnOnce(&mut Log, &mut Offset) -> T,
    ) -> Option<T> {
        let Role::Follower { leader, leader_epoch, high_watermark } = &mut state.role else { return None };
        if *leader != self.leader || *leader_epoch != epoch {
            return None;
        }
        let mut log = lock_log(&state.log).ok()?;
        // A shutdown locks each log after it has stopped the streams, so no write can follow its last sync.
        if self.is_stopped() {
            return None;
        }
        Some(action(&mut log, high_watermark))
    }

    /// Reports an effect's outcome to its follower. `None` is a failure, which the follower retries.
    pub(super) fn complete<T>(
        &self,
        target: &EffectTarget,
        outcome: Option<T>,
        report: impl FnOnce(&mut Fetcher, &TopicIdPartition, T),
    ) {
        let id = &target.replica.id;
        match (self.fetcher.lock().in_epoch(id, target.leader_epoch), outcome) {
            (Some(fetcher), Some(outcome)) => report(fetcher, id, outcome),
            (Some(fetcher), None) => fetcher.handle_log_failure(self.context.clock.now_ms(), id),
            (None, _) => {}
        }
    }

    async fn fetch_leader_offsets(&self, connection: Option<&Connection>, targets: &[EffectTarget]) {
        let results = match connection {
            Some(open) => requests::leader_offsets(&self.context, open, targets).await,
            None => vec![Err(ErrorCode::NetworkException); targets.len()],
        };
        for (target, offsets) in targets.iter().zip(results) {
            self.complete(target, Some(offsets), |fetcher, id, offsets| {
                fetcher.handle_leader_offsets(self.context.clock.now_ms(), id, offsets)
            });
        }
    }
}

/// Logs a failure at a limited rate: one cause usually hits every partition at every retry.
pub(super) fn warn_on_error<T>(replica: &Partition, result: Result<T, impl std::fmt::Display>) -> Option<T> {
    static LIMIT: LogLimit = LogLimit::new();
    if let Err(error) = &result
        && let Some(suppressed) = LIMIT.pass()
    {
        tracing::warn!(target: super::LOG_TARGET, %replica, %error, suppressed, "a follower cannot write its log and will retry");
    }
    result.ok()
}
