//! Applies the follower state machines' effects to their logs.
//!
//! The metadata may give a replica a new leader epoch at any moment. Each effect therefore carries the epoch
//! in which it was decided, and touches neither the log nor the follower of another epoch.

use super::replica_fetcher::{FetchedPartition, ReplicaFetcher};
use super::requests;
use super::truncation::Truncation;
use crate::network::LogLimit;
use crate::replicas::following::follower_log;
use crate::replicas::partition::ReplicaState;
use crate::replicas::{Partition, Role, flush, lock_log};
use ottla_client::Connection;
use ottla_core::replication::{Fetcher, Follower, FollowerEffect};
use ottla_storage::{AppendError, Log, sync_log_start};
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
    /// The log start offset that each follower is about to report.
    log_starts: Vec<(EffectTarget, Offset)>,
    /// The followers whose fetch offset is out of range.
    lookups: Vec<EffectTarget>,
}

impl Deferred {
    pub(super) fn is_empty(&self) -> bool {
        self.flushes.is_empty() && self.log_starts.is_empty() && self.lookups.is_empty()
    }
}

/// The partitions whose effects are to be run.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    All,
    Replica(&'a Arc<Partition>),
    /// One partition, whose response is first passed to its follower.
    Response {
        partition: &'a FetchedPartition,
        now_ms: u64,
    },
}

impl ReplicaFetcher {
    /// Runs the pending effects of `scope`, except those that it adds to `deferred`.
    pub(super) async fn run_effects(&self, scope: Scope<'_>, deferred: &mut Deferred) {
        let only = match scope {
            Scope::All => None,
            Scope::Replica(replica) => Some(replica),
            Scope::Response { partition, .. } => Some(&partition.replica),
        };
        for step in 0_usize.. {
            let (id, leader_epoch, effect, fetch_offset, is_last) = {
                let mut fetcher = self.fetcher.lock();
                if let (0, Scope::Response { partition, now_ms }) = (step, scope) {
                    fetcher.handle_partition(now_ms, &partition.replica.id, &partition.fetched);
                }
                let next = match only {
                    Some(replica) => fetcher.next_effect_of(&replica.id),
                    None => fetcher.next_effect(),
                };
                let Some((id, leader_epoch, effect)) = next else { return };
                (
                    id,
                    leader_epoch,
                    effect,
                    fetcher.follower(&id).map(Follower::log_end_offset),
                    !fetcher.has_effects(),
                )
            };
            let Some(replica) = only.cloned().or_else(|| self.context.replicas.get(id)) else { continue };
            let target = EffectTarget { replica, leader_epoch };
            match effect {
                FollowerEffect::Append => {
                    if let Scope::Response { partition, .. } = scope {
                        self.append(&target, fetch_offset, partition);
                    }
                }
                FollowerEffect::Truncate { leader_end } => {
                    self.truncate_to_divergence(&target, leader_end).await
                }
                FollowerEffect::TruncateTo(offset) => self.truncate(&target, Truncation::To(offset)).await,
                FollowerEffect::StartAt(offset) => self.truncate(&target, Truncation::StartAt(offset)).await,
                FollowerEffect::Recopy { log_start_offset, purged_offset } => {
                    self.truncate(&target, Truncation::Recopy { log_start_offset, purged_offset }).await
                }
                FollowerEffect::ListOffsets => deferred.lookups.push(target),
                FollowerEffect::Flush => deferred.flushes.push(target),
                FollowerEffect::HighWatermarkAdvanced(offset) => {
                    self.advance_high_watermark(&target, offset);
                    // No effect follows from this one.
                    if is_last {
                        return;
                    }
                }
                FollowerEffect::LogStartAdvanced(offset) => {
                    self.with_log(&target, |log, _| {
                        warn_on_error(&target, log.delete_records_before(offset))
                    });
                    target.replica.lock().data.wake_all();
                    deferred.log_starts.push((target, offset));
                }
            }
        }
    }

    /// Performs the deferred effects, and those that follow from them.
    pub(super) async fn run_deferred(&self, connection: Option<&Connection>, mut deferred: Deferred) {
        loop {
            let Deferred { flushes, log_starts, lookups } = std::mem::take(&mut deferred);
            self.flush(flushes).await;
            self.sync_log_starts(log_starts).await;
            if lookups.is_empty() {
                return;
            }
            for targets in lookups.chunks(MAX_LOOKUPS) {
                self.fetch_leader_offsets(connection, targets).await;
            }
            for target in &lookups {
                self.run_effects(Scope::Replica(&target.replica), &mut deferred).await;
            }
        }
    }

    async fn sync_log_starts(&self, log_starts: Vec<(EffectTarget, Offset)>) {
        if log_starts.is_empty() {
            return;
        }
        let logs: Vec<_> =
            log_starts.iter().flat_map(|(target, _)| target.replica.lock().log.clone()).collect();
        let now = self.context.clock.wall_ms();
        // Success is read from the logs below.
        let _ =
            ottla_runtime::spawn_blocking(move || logs.iter().for_each(|log| _ = sync_log_start(log, now)))
                .await;
        for (target, offset) in &log_starts {
            self.retract_unless_durable(target, *offset);
        }
    }

    /// Keeps a follower from confirming a log start offset that its log has not stored.
    fn retract_unless_durable(&self, target: &EffectTarget, log_start_offset: Offset) {
        let (id, state) = (&target.replica.id, target.replica.lock());
        let stored = state.log().map(|log| follower_log(&log));
        let mut fetcher = self.fetcher.lock();
        let Some(fetcher) = fetcher.in_epoch(id, target.leader_epoch) else { return };
        match stored {
            Ok(log) if log.log_start_offset >= log_start_offset => {}
            Ok(log) => {
                fetcher.handle_log_reset(id, log);
                fetcher.handle_log_failure(self.context.clock.now_ms(), id);
            }
            Err(_) => _ = fetcher.unfollow(id),
        }
    }

    /// Syncs the logs together and lets their followers fetch again.
    async fn flush(&self, targets: Vec<EffectTarget>) {
        if targets.is_empty() {
            return;
        }
        let replicas: Vec<_> = targets.iter().map(|target| target.replica.clone()).collect();
        let now = self.context.clock.now();
        // Success is read from the logs below.
        let _ = ottla_runtime::spawn_blocking(move || flush::flush_all(&replicas, now)).await;
        for target in &targets {
            let flushed = self.with_log(target, |log, _| {
                Some(log.flushed_offset()).filter(|flushed| *flushed >= log.log_end_offset())
            });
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
        self.with_locked_log(target, &mut target.replica.lock(), action)
    }

    fn advance_high_watermark(&self, target: &EffectTarget, offset: Offset) {
        let mut state = target.replica.lock();
        self.with_locked_log(target, &mut state, |log, high_watermark| {
            *high_watermark = offset.max(log.log_start_offset())
        });
        state.data.wake_all();
    }

    fn with_locked_log<T>(
        &self,
        target: &EffectTarget,
        state: &mut ReplicaState,
        action: impl FnOnce(&mut Log, &mut Offset) -> T,
    ) -> Option<T> {
        let Role::Follower { leader, leader_epoch, high_watermark } = &mut state.role else { return None };
        if *leader != self.leader || *leader_epoch != target.leader_epoch {
            return None;
        }
        let mut log = lock_log(&state.log).ok()?;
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

    fn append(&self, target: &EffectTarget, fetch_offset: Option<Offset>, response: &FetchedPartition) {
        let now = self.context.clock.recent();
        let mut replaced = None;
        let mut is_stalled = false;
        let appended = self.with_log(target, |log, _| {
            let before = log.log_end_offset();
            if fetch_offset != Some(before) {
                // The records were fetched for a log that has been replaced, and would leave a hole in this one.
                replaced = Some(follower_log(log));
                return None;
            }
            let appended = match log.append_as_follower(response.records.clone(), now.wall_ms) {
                Err(error @ (AppendError::Batch(_) | AppendError::OutOfOrder { .. })) => {
                    self.warn_of_invalid_records(target, before, &error);
                    None
                }
                appended => {
                    is_stalled = matches!(appended, Err(AppendError::DiskFull { .. }))
                        || appended.is_err() && log.log_dir().is_starved();
                    warn_on_error(target, appended)
                }
            };
            // A partial append counts as progress; the remaining batches are fetched again.
            (appended.is_some() || log.log_end_offset() > before).then(|| follower_log(log))
        });
        if is_stalled {
            target.replica.report_stall();
        }
        if replaced.is_some() {
            return self.complete(target, replaced, Fetcher::handle_log_reset);
        }
        self.complete(target, appended.flatten(), |fetcher, id, log| {
            if fetcher.is_throttled(id) {
                self.context.replicas.quotas.follower.record(now.now_ms, response.records.len() as u64);
            }
            fetcher.handle_appended(id, &response.fetched, log.log_end_offset, log.latest_epoch);
        });
    }

    fn warn_of_invalid_records(&self, target: &EffectTarget, offset: Offset, error: &AppendError) {
        static LIMIT: LogLimit = LogLimit::new();
        if let Some(suppressed) = LIMIT.pass() {
            tracing::warn!(
                replica = %target.replica, leader = %self.leader, offset, %error, suppressed,
                "the leader sent invalid records; fetching them again, which makes it verify its log"
            );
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
pub(super) fn warn_on_error<T>(
    target: &EffectTarget,
    result: Result<T, impl std::fmt::Display>,
) -> Option<T> {
    static LIMIT: LogLimit = LogLimit::new();
    if let Err(error) = &result
        && let Some(suppressed) = LIMIT.pass()
    {
        tracing::warn!(replica = %target.replica, %error, suppressed, "a follower cannot write its log and will retry");
    }
    result.ok()
}
