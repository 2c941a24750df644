//! Gives out and changes the leases of SQS workers at the leader of their partition. [`super::polls`] calls this.
//!
//! No request waits here for a job. A broker that has found none is told once when there may be one.

use super::calls::Call;
use super::describe::view_of;
use super::{LedPartition, OUT_OF_MEMORY, Queues, ServedGroup};
use ottla_queues_core::{Grant, LeaseAction, LeaseLimits, LeaseOutcome, ShareKey, SharePartition};
use ottla_types::jobs::Excerpt;
use ottla_types::{
    ApiError, BrokerId, ErrorCode, LeaderEpoch, Offset, TimestampMs, Timestamps, TopicIdPartition,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use tokio::time::timeout;

/// Names one delivery of a job in a share-partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub offset: Offset,
    pub count: i16,
    /// A reset of the group's offsets voids its leases.
    pub created_ms: TimestampMs,
    /// After an unclean election, the offset may have another job.
    pub leader_epoch: LeaderEpoch,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LeaseRequest {
    pub group: Arc<str>,
    pub partitions: Vec<TopicIdPartition>,
    pub limits: LeaseLimits,
    /// The group has `ottla.share.max.in.flight`.
    pub needs_permits: bool,
    /// The broker that wants to hear of the next job if there is none now.
    pub watcher: Option<BrokerId>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Leased {
    pub id: TopicIdPartition,
    pub leases: Vec<Lease>,
    /// Record batches with the jobs, and possibly with their neighbours.
    pub records: Excerpt,
}

/// Why there is no job. Of several partitions, the greatest reason counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum NoJob {
    Empty,
    /// The share-partition cannot track further leases.
    Full,
    /// Jobs are due, but wait for the log or for a permit.
    Busy,
}

pub type Leasing = Result<Leased, NoJob>;

/// Keeps the leases of a share-partition among the locks that count towards the group's limit.
#[derive(Debug)]
pub(super) struct LeaseCount {
    /// The group renews its permits while it is referenced.
    _group: Arc<ServedGroup>,
    locks: Arc<AtomicI64>,
    counted: i64,
}

impl LeaseCount {
    pub fn set(&mut self, leases: i64) {
        self.locks.fetch_add(leases - std::mem::replace(&mut self.counted, leases), SeqCst);
    }
}

impl Drop for LeaseCount {
    fn drop(&mut self) {
        self.set(0);
    }
}

fn loading() -> ApiError {
    ApiError::new(ErrorCode::CoordinatorLoadInProgress, "The queue's state is still loading.")
}

impl Queues {
    fn open_led(self: &Arc<Self>, key: &ShareKey) -> Result<Arc<LedPartition>, ApiError> {
        // A successor may already have delivered the records that this broker considers available.
        let lease = &self.broker.registration.lease;
        lease.check(&self.broker.metadata.peek()).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        if let Some(partition) = self.find(key) {
            return Ok(partition);
        }
        let replica = self.broker.replicas.get(key.id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        self.open(key, replica)?.ok_or_else(|| ApiError::new(ErrorCode::KafkaStorageError, OUT_OF_MEMORY))
    }

    /// Takes jobs from the first partition that has any.
    pub(super) fn lease_led(self: &Arc<Self>, request: &LeaseRequest) -> Result<Leasing, ApiError> {
        ottla_runtime::watch_closely();
        let mut result = Ok(NoJob::Empty);
        for id in &request.partitions {
            let partition = self.open_led(&ShareKey::of_jobs(request.group.clone(), *id));
            match partition.and_then(|partition| self.lease_within_limit(&partition, request)) {
                Ok(Ok(leased)) => return Ok(Ok(leased)),
                Ok(Err(reason)) => result = result.map(|earlier| reason.max(earlier)),
                Err(error) => result = Err(error),
            }
        }
        result.map(Err)
    }

    fn lease_within_limit(
        self: &Arc<Self>,
        partition: &LedPartition,
        request: &LeaseRequest,
    ) -> Result<Leasing, ApiError> {
        if !request.needs_permits {
            return self.lease_in(partition, request.limits, request.watcher);
        }
        let (group, now_ms) = (self.serve_group(&request.group), self.broker.clock.now_ms());
        let locks = group.dispatcher.lock().lock_counter();
        partition.update(|state, _| {
            if !state.is_closed {
                state.lease_count.get_or_insert_with(|| LeaseCount {
                    _group: group.clone(),
                    locks,
                    counted: 0,
                });
            }
        });
        let permits = group.dispatcher.lock().begin_leasing(request.limits.max_records, now_ms);
        let leasing =
            self.lease_in(partition, LeaseLimits { max_records: permits, ..request.limits }, request.watcher);
        let is_lacking = permits == 0 && matches!(leasing, Ok(Err(NoJob::Busy)));
        group.dispatcher.lock().end_leasing(permits, is_lacking, now_ms);
        if is_lacking {
            group.permits_wanted.notify_one();
        }
        leasing
    }

    fn lease_in(
        &self,
        partition: &LedPartition,
        limits: LeaseLimits,
        watcher: Option<BrokerId>,
    ) -> Result<Leasing, ApiError> {
        let view = view_of(&partition.replica)?;
        let attempt = partition.update(|state, now| {
            (state.used_ms, state.fetched_ms, state.polled_ms) =
                (now.now_ms, Some(now.now_ms), Some(now.now_ms));
            // The first write stores the start offset.
            let machine = state.machine.as_mut().filter(|_| state.stored_write > 0).ok_or_else(loading)?;
            machine.handle_log_change(view.visible(machine.config()));
            let grant = machine.lease(limits, &mut state.log, now);
            if machine.needs_refill() {
                partition.changed.notify_one();
            }
            if grant.records > 0 {
                return Ok(Ok((grant, state.created_ms)));
            }
            let reason = no_job(machine, state.log.error, now)?;
            // Without a permit, the watcher would be woken at once for jobs that it cannot take.
            state.watchers.extend(watcher.filter(|_| limits.max_records > 0 || reason == NoJob::Empty));
            Ok::<_, ApiError>(Err(reason))
        })?;
        Ok(attempt.map(|(grant, created_ms)| self.leased(partition, &grant, created_ms, view.leader_epoch)))
    }

    fn leased(
        &self,
        partition: &LedPartition,
        grant: &Grant,
        created_ms: TimestampMs,
        leader_epoch: LeaderEpoch,
    ) -> Leased {
        let records = partition.encode(grant);
        let each = grant.acquired.iter().flat_map(|range| {
            range.offsets.clone().map(|offset| Lease {
                offset,
                count: range.delivery_count,
                created_ms,
                leader_epoch,
            })
        });
        let leases: Vec<_> = each.collect();
        if let Some(topic) = self.broker.replicas.topic_by_id(partition.key.id.topic_id) {
            topic.metrics.fetch_requests.fetch_add(1, Relaxed);
            topic.metrics.bytes_out.fetch_add(records.len() as u64, Relaxed);
        }
        partition.replica.load.count_acquired(leases[0].offset, records.len() as u64);
        Leased { id: partition.key.id, leases, records: Excerpt(records) }
    }

    /// Returns an outcome for each change, once all are stored.
    pub(super) async fn change_leases_led(
        self: &Arc<Self>,
        key: &ShareKey,
        changes: &[(Lease, LeaseAction)],
    ) -> Result<Vec<LeaseOutcome>, ApiError> {
        let partition = self.open_led(key)?;
        let view = view_of(&partition.replica)?;
        let mut are_void = Vec::new();
        for (lease, _) in changes {
            let end = self.end_of_history(&partition.replica, lease.leader_epoch)?;
            are_void
                .push(lease.offset >= end.map_or(view.log_end_offset, |end| end.min(view.log_end_offset)));
        }
        let (outcomes, stored) = partition.update(|state, now| {
            state.used_ms = now.now_ms;
            let machine = state.machine.as_mut().ok_or_else(loading)?;
            machine.handle_log_change(view.visible(machine.config()));
            let outcomes = changes.iter().zip(are_void).map(|(&(lease, action), is_void)| {
                if is_void || lease.created_ms != state.created_ms {
                    return LeaseOutcome::Gone;
                }
                machine.change_lease(lease.offset, lease.count, action, &mut state.log, now)
            });
            Ok::<_, ApiError>((outcomes.collect(), state.until_stored()))
        })?;
        let stored = timeout(self.write_timeout, stored).await.map_err(|_| ErrorCode::RequestTimedOut)?;
        stored.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        Ok(outcomes)
    }

    /// Finishes jobs whatever their state is.
    pub(super) async fn finish_led(
        self: &Arc<Self>,
        key: &ShareKey,
        offsets: &[Offset],
    ) -> Result<(), ApiError> {
        let Some(partition) = self.load(key, true).await? else { return Ok(()) };
        let (created_ms, leader_epoch) =
            (partition.update(|state, _| state.created_ms), view_of(&partition.replica)?.leader_epoch);
        let finish = |&offset| (Lease { offset, count: 0, created_ms, leader_epoch }, LeaseAction::Finish);
        self.change_leases(key, &Vec::from_iter(offsets.iter().map(finish))).await.map(drop)
    }

    /// Tells each watching broker once that the share-partition may have jobs, or has closed.
    pub(super) fn wake_watchers(self: &Arc<Self>, partition: &LedPartition) {
        for to in partition.update(|state, _| std::mem::take(&mut state.watchers)) {
            let (queues, group) = (self.clone(), partition.key.group.clone());
            if to == self.broker.config.node_id {
                self.wake_line(&group);
            } else {
                // A poll that misses this looks again after a while.
                ottla_runtime::spawn(async move { _ = queues.ask_other(to, Call::JobsDue(group)).await });
            }
        }
    }
}

fn no_job(
    machine: &SharePartition,
    log_error: Option<ErrorCode>,
    now: Timestamps,
) -> Result<NoJob, ErrorCode> {
    match log_error {
        _ if !machine.has_due(now) => Ok(NoJob::Empty),
        Some(code) => Err(code),
        None if machine.is_full() => Ok(NoJob::Full),
        None => Ok(NoJob::Busy),
    }
}
