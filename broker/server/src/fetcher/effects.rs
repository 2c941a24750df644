//! Applies the follower state machines' effects to their logs.
//!
//! The metadata may give a replica a new leader epoch at any moment. Each effect therefore carries the epoch
//! in which it was decided, and touches neither the log nor the follower of another epoch.

use super::replica_fetcher::{FetchedPartition, ReplicaFetcher, follower_log};
use super::requests;
use super::truncation::Truncation;
use crate::network::LogLimit;
use crate::replicas::{Partition, Role, flush, lock_log};
use ottla_client::Connection;
use ottla_core::replication::{Fetcher, FollowerEffect};
use ottla_storage::Log;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A replica in the leader epoch that an effect belongs to.
pub(super) struct EffectTarget {
    pub(super) replica: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
}

impl ReplicaFetcher {
    /// Runs all pending effects except syncs, which are collected in `unflushed` and performed together.
    pub(super) async fn run_effects(
        &self,
        connection: Option<&Connection>,
        response: Option<&FetchedPartition>,
        unflushed: &mut Vec<EffectTarget>,
    ) {
        loop {
            let Some((id, leader_epoch, effect)) = self.fetcher.lock().next_effect() else { return };
            let Some(replica) = self.context.replicas.get(id) else { continue };
            let target = EffectTarget { replica, leader_epoch };
            match effect {
                FollowerEffect::Append => {
                    if let Some(response) = response {
                        self.append(&target, response);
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
                FollowerEffect::ListOffsets => self.fetch_leader_offsets(connection, &target).await,
                FollowerEffect::Flush => unflushed.push(target),
                FollowerEffect::HighWatermarkAdvanced(offset) => {
                    self.with_log(&target, |_, high_watermark| *high_watermark = offset);
                    target.replica.lock().data.wake_all();
                }
                FollowerEffect::LogStartAdvanced(offset) => {
                    self.with_log(&target, |log, _| {
                        warn_on_error(&target, log.delete_records_before(offset))
                    });
                }
            }
        }
    }

    /// Syncs the logs together and lets their followers fetch again.
    pub(super) async fn flush(&self, targets: Vec<EffectTarget>) {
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
        let mut guard = target.replica.lock();
        let state = &mut *guard;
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

    fn append(&self, target: &EffectTarget, response: &FetchedPartition) {
        let now = self.context.clock.now();
        let appended = self.with_log(target, |log, _| {
            let before = log.log_end_offset();
            let appended =
                warn_on_error(target, log.append_as_follower(response.records.clone(), now.wall_ms));
            // A partial append counts as progress; the remaining batches are fetched again.
            (appended.is_some() || log.log_end_offset() > before).then(|| follower_log(log))
        });
        if let Some(topic) = self.context.replicas.topic_by_id(target.replica.id.topic_id) {
            topic.metrics.replication_bytes_in.fetch_add(response.records.len() as u64, Relaxed);
        }
        if self.fetcher.lock().is_throttled(&target.replica.id) {
            self.context.replicas.quotas.follower.record(now.now_ms, response.records.len() as u64);
        }
        self.complete(target, appended.flatten(), |fetcher, id, log| {
            fetcher.handle_appended(id, &response.fetched, log.log_end_offset, log.latest_epoch);
        });
    }

    async fn fetch_leader_offsets(&self, connection: Option<&Connection>, target: &EffectTarget) {
        let offsets = match connection {
            Some(open) => {
                requests::leader_offsets(&self.context, open, &target.replica, target.leader_epoch).await
            }
            None => Err(ErrorCode::NetworkException),
        };
        self.complete(target, Some(offsets), |fetcher, id, offsets| {
            fetcher.handle_leader_offsets(self.context.clock.now_ms(), id, offsets)
        });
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
