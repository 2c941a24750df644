//! Multi-partition reads that wait for `min_bytes`, the counterpart of Kafka's `DelayedFetch`.

use super::move_quota::SharedBudget;
use super::partition::Partition;
use super::quota::Quota;
use super::read::{ReadRequest, ReadResult};
use super::ready::ReadyPartitions;
use super::waiters::DataSignal;
use crate::process::clock::Clock;
use ottla_types::{BrokerId, ErrorCode, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a high watermark update waits for records to share a response with.
const HIGH_WATERMARK_LINGER: Duration = Duration::from_millis(10);

/// One partition to read in a fetch.
#[derive(Debug)]
pub struct FetchTarget {
    /// The local replica, or the error to return for this partition.
    pub replica: Result<Arc<Partition>, ErrorCode>,
    pub request: ReadRequest,
    /// The preferred read replica (KIP-392), or `BrokerId::NONE`.
    pub preferred: BrokerId,
    pub throttle: Throttle,
}

/// How the replication quotas apply to a partition in a follower's fetch. By default, none does.
#[derive(Debug, Default)]
pub struct Throttle {
    /// The bytes read count against the leader replication quota.
    pub is_counted: bool,
    /// The bytes read count against this budget of a planned move.
    pub move_budget: Option<SharedBudget>,
    /// One of the two is used up, so the partition is skipped.
    pub is_exceeded: bool,
}

/// Size and time limits of a whole fetch.
#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    pub min_bytes: u64,
    /// A soft limit: the first batch is returned even if it is larger (KIP-74).
    pub max_bytes: u64,
    pub deadline: Instant,
}

/// Reads `targets` in order for a consumer, waiting until `min_bytes` are available or the deadline passes.
pub async fn fetch(targets: &[FetchTarget], limits: FetchLimits, clock: Clock) -> Vec<ReadResult> {
    let results = read_all(targets, limits, clock);
    if can_complete(results.iter(), limits) || targets.is_empty() && Instant::now() >= limits.deadline {
        return results;
    }
    // Register before reading again, so that an append in between is not missed.
    let signal = DataSignal::default();
    for target in targets {
        if let Ok(replica) = &target.replica {
            replica.register(&signal);
        }
    }
    loop {
        let results = read_all(targets, limits, clock);
        if can_complete(results.iter(), limits) {
            return results;
        }
        drop(results);
        tokio::select! {
            () = signal.notified() => {}
            () = tokio::time::sleep_until(limits.deadline) => return read_all(targets, limits, clock),
        }
    }
}

/// The leader's side of a follower's fetch session.
pub struct FollowerSession<'a, T> {
    pub ready: &'a Arc<ReadyPartitions>,
    /// Identifies this session in `ready`; a newer session supersedes it.
    pub generation: u64,
    /// Resolves a partition to its read, or to `None` if it is not in the session.
    pub target: T,
    pub quota: &'a Quota,
}

impl<T: Fn(TopicIdPartition) -> Option<FetchTarget>> FollowerSession<'_, T> {
    /// Reads the `requested` partitions and those with new records. Waits until `min_bytes` are available,
    /// the deadline passes or the follower interrupts the fetch.
    pub async fn fetch(
        &self,
        requested: BTreeSet<TopicIdPartition>,
        limits: FetchLimits,
        clock: Clock,
    ) -> BTreeMap<TopicIdPartition, ReadResult> {
        let mut deadline = limits.deadline;
        let mut results = BTreeMap::new();
        let mut partitions = self.ready.take_records(self.generation, requested);
        loop {
            let is_urgent = self.read(&partitions, limits, clock, &mut results);
            let is_superseded = self.ready.generation() != self.generation;
            if is_urgent || is_superseded || can_complete(results.values(), limits) {
                break;
            }
            let is_over = tokio::select! {
                () = self.ready.wait() => self.ready.take_interrupt(),
                () = tokio::time::sleep_until(deadline) => true,
            };
            if self.ready.has_urgent_high_watermarks() {
                deadline = deadline.min(Instant::now() + HIGH_WATERMARK_LINGER);
            }
            partitions = self.ready.take_records(self.generation, BTreeSet::new());
            if is_over {
                self.read(&partitions, limits, clock, &mut results);
                break;
            }
        }
        let high_watermarks: Vec<_> = self.ready.take_high_watermarks(self.generation).into_iter().collect();
        let rest: Vec<_> = high_watermarks.into_iter().filter(|id| !results.contains_key(id)).collect();
        self.read(&rest, FetchLimits { max_bytes: 0, ..limits }, clock, &mut results);
        results
    }

    /// Reads `partitions` into `results`. Returns whether one of them requires an immediate response.
    fn read(
        &self,
        partitions: &[TopicIdPartition],
        limits: FetchLimits,
        clock: Clock,
        results: &mut BTreeMap<TopicIdPartition, ReadResult>,
    ) -> bool {
        let now_ms = clock.now_ms();
        let taken: u64 = results.values().map(ReadResult::bytes).sum();
        let mut left = limits.max_bytes.saturating_sub(taken);
        let mut is_urgent = false;
        let mut first_skipped = None;
        let mut deferred = Vec::new();
        for (index, &id) in partitions.iter().enumerate() {
            if left == 0 && limits.max_bytes > 0 {
                deferred.extend(&partitions[index..]);
                first_skipped.get_or_insert(id);
                break;
            }
            let Some(target) = (self.target)(id) else { continue };
            if target.throttle.is_exceeded {
                deferred.push(id);
                continue;
            }
            let result = match &target.replica {
                Err(error) => ReadResult::failed(*error),
                Ok(replica) => {
                    let min_one_batch = left == limits.max_bytes && left > 0;
                    let max_bytes = target.request.max_bytes.min(left);
                    replica.subscribe(self.ready);
                    replica.read(&ReadRequest { max_bytes, min_one_batch, ..target.request }, now_ms)
                }
            };
            if target.throttle.is_counted {
                self.quota.record(now_ms, result.bytes());
            }
            if let Some(budget) = &target.throttle.move_budget {
                budget.lock().record(result.bytes());
            }
            is_urgent |= result.is_urgent();
            left = left.saturating_sub(result.bytes());
            if result.batch_exceeds_limit {
                deferred.push(id);
                first_skipped.get_or_insert(id);
            }
            results.insert(id, result);
        }
        if !deferred.is_empty() {
            self.ready.requeue(&deferred, first_skipped);
        }
        is_urgent
    }
}

fn can_complete<'a>(results: impl Iterator<Item = &'a ReadResult>, limits: FetchLimits) -> bool {
    if Instant::now() >= limits.deadline {
        return true;
    }
    let (mut bytes, mut is_urgent) = (0, false);
    for result in results {
        bytes += result.bytes();
        is_urgent |= result.is_urgent();
    }
    bytes >= limits.min_bytes || is_urgent
}

fn read_all(targets: &[FetchTarget], limits: FetchLimits, clock: Clock) -> Vec<ReadResult> {
    let now_ms = clock.now_ms();
    let mut left = limits.max_bytes;
    let mut found_any = false;
    let mut results = Vec::with_capacity(targets.len());
    for target in targets {
        let result = match &target.replica {
            Err(error) => ReadResult::failed(*error),
            Ok(replica) if !target.preferred.is_none() => {
                // Return offsets only; the consumer fetches the records from the preferred replica.
                let request = ReadRequest { max_bytes: 0, min_one_batch: false, ..target.request };
                ReadResult { preferred: target.preferred, ..replica.read(&request, now_ms) }
            }
            Ok(replica) => {
                let request = ReadRequest {
                    max_bytes: target.request.max_bytes.min(left),
                    min_one_batch: !found_any,
                    ..target.request
                };
                replica.read(&request, now_ms)
            }
        };
        found_any |= result.bytes() > 0;
        left = left.saturating_sub(result.bytes());
        results.push(result);
    }
    results
}
