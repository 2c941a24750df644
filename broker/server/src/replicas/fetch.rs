//! Multi-partition reads that wait for `min_bytes`, the counterpart of Kafka's `DelayedFetch`.

use super::move_quota::SharedBudget;
use super::partition::{Partition, ReplicaState};
use super::quota::Quota;
use super::read::{ReadRequest, ReadResult};
use super::ready::ReadyPartitions;
use super::residency::ReadBudget;
use crate::process::clock::Clock;
use ottla_types::backoff::Backoff;
use ottla_types::{BrokerId, ErrorCode, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a high watermark update waits for records to share a response with.
const HIGH_WATERMARK_LINGER: Duration = Duration::from_millis(10);
/// The pauses before a locked replica is read again double between these two.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(1);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(100);
/// A consumer's fetch that has nothing else to return waits this long beyond its deadline for the disk.
const DISK_GRACE: Duration = Duration::from_secs(5);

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
    /// No producer waits for these records: they are a mirror's, or the follower is a new replica.
    pub is_copy: bool,
}

/// Size and time limits of a whole fetch.
#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    pub min_bytes: u64,
    /// A soft limit: the first batch is returned even if it is larger (KIP-74).
    pub max_bytes: u64,
    pub deadline: Instant,
}

/// The latest read of each partition of one fetch, in the order of `K`.
#[derive(Debug)]
pub struct Reads<K> {
    pub results: BTreeMap<K, Box<ReadResult>>,
    /// The partitions that a slow write kept from being read. The caller takes them out to try again.
    pub locked: Vec<K>,
    /// The response must have a result for each partition.
    is_full: bool,
    limits: FetchLimits,
    budget: ReadBudget,
    bytes: u64,
    is_urgent: bool,
    retries: Backoff,
}

impl<K: Ord + Copy> Reads<K> {
    pub fn new(limits: FetchLimits, is_full: bool) -> Self {
        let (results, locked, budget) = Default::default();
        Self {
            results,
            locked,
            is_full,
            limits,
            budget,
            bytes: 0,
            is_urgent: false,
            retries: Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY),
        }
    }

    /// Reads a partition within the remaining bytes, in place of its earlier result.
    pub fn read(
        &mut self,
        key: K,
        target: &FetchTarget,
        now_ms: u64,
        subscribe: impl FnOnce(&mut ReplicaState),
    ) -> Option<&ReadResult> {
        if let Some(earlier) = self.results.remove(&key) {
            self.bytes -= earlier.bytes();
            self.budget.release(&earlier);
        }
        let request = ReadRequest {
            max_bytes: target.request.max_bytes.min(self.bytes_left()),
            min_one_batch: target.request.min_one_batch && self.bytes == 0,
            ..target.request
        };
        let result = match &target.replica {
            Err(error) => ReadResult::failed(*error),
            Ok(replica) => match replica.read(&request, &mut self.budget, now_ms, subscribe) {
                Some(result) => ReadResult { preferred: target.preferred, ..result },
                None if self.is_full && replica.is_hung() => ReadResult::failed(ErrorCode::KafkaStorageError),
                None => {
                    if replica.is_hung() {
                        self.retries = Backoff::new(MAX_RETRY_DELAY, MAX_RETRY_DELAY);
                    }
                    self.locked.push(key);
                    return None;
                }
            },
        };
        self.bytes += result.bytes();
        self.is_urgent |= result.is_urgent();
        Some(self.results.entry(key).or_insert(Box::new(result)))
    }

    fn bytes_left(&self) -> u64 {
        self.limits.max_bytes.saturating_sub(self.bytes)
    }

    /// The records that the results hold in memory.
    pub fn copied_bytes(&self) -> usize {
        self.budget.copied_bytes as usize
    }

    fn is_satisfied(&self) -> bool {
        self.is_urgent || self.bytes >= self.limits.min_bytes
    }

    /// The time at which a consumer's fetch reads again unless it is woken, or `None` if it is complete.
    pub fn next_read(&mut self, now: Instant) -> Option<Instant> {
        if self.is_full && !self.locked.is_empty() {
            return Some(self.retry_before(now + MAX_RETRY_DELAY));
        }
        // Some clients take an empty response for the end of the log.
        let awaits_disk = self.bytes == 0 && self.budget.cold > 0 && !self.is_urgent;
        let deadline = self.limits.deadline + if awaits_disk { DISK_GRACE } else { Duration::ZERO };
        (now < deadline && (awaits_disk || !self.is_satisfied())).then(|| self.retry_before(deadline))
    }

    fn retry_before(&mut self, deadline: Instant) -> Instant {
        if self.locked.is_empty() {
            return deadline;
        }
        deadline.min(Instant::now() + self.retries.next_delay())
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
    ) -> BTreeMap<TopicIdPartition, Box<ReadResult>> {
        let mut deadline = limits.deadline;
        let mut reads = Reads::new(limits, false);
        self.read(&self.ready.take_records(self.generation, requested), clock, &mut reads);
        let mut is_over = false;
        while !is_over
            && !reads.is_satisfied()
            && self.ready.generation() == self.generation
            && Instant::now() < deadline
        {
            is_over = tokio::select! {
                biased;
                () = self.ready.wait() => self.ready.take_interrupt(),
                () = tokio::time::sleep_until(reads.retry_before(deadline)) => false,
            };
            if self.ready.has_urgent_high_watermarks() {
                deadline = deadline.min(Instant::now() + HIGH_WATERMARK_LINGER);
            }
            reads.locked.clear();
            self.read(&self.ready.take_records(self.generation, BTreeSet::new()), clock, &mut reads);
        }
        let now_ms = clock.now_ms();
        for id in self.ready.take_high_watermarks(self.generation) {
            if !reads.results.contains_key(&id)
                && let Some(target) = (self.target)(id)
            {
                let target = FetchTarget { request: target.request.without_records(), ..target };
                if target.throttle.is_exceeded || reads.read(id, &target, now_ms, |_| ()).is_none() {
                    self.ready.requeue(&[id], None);
                }
            }
        }
        reads.results
    }

    /// Reads `partitions`, and leaves those ready whose records could not be returned.
    fn read(&self, partitions: &[TopicIdPartition], clock: Clock, reads: &mut Reads<TopicIdPartition>) {
        let now_ms = clock.now_ms();
        let mut first_skipped = None;
        let mut deferred = Vec::new();
        let (mut copy_bytes, mut live_bytes) = (0, 0);
        for (index, &id) in partitions.iter().enumerate() {
            if reads.bytes > 0 && reads.bytes_left() == 0 {
                deferred.extend(&partitions[index..]);
                first_skipped.get_or_insert(id);
                break;
            }
            let Some(target) = (self.target)(id) else { continue };
            if target.throttle.is_copy && copy_bytes >= self.ready.max_copy_bytes(now_ms) {
                deferred.push(id);
                first_skipped.get_or_insert(id);
                continue;
            }
            let subscribe = |state: &mut ReplicaState| state.followers.add(self.ready);
            let result =
                if target.throttle.is_exceeded { None } else { reads.read(id, &target, now_ms, subscribe) };
            let Some(result) = result.filter(|result| !result.is_cold) else {
                deferred.push(id);
                continue;
            };
            *(if target.throttle.is_copy { &mut copy_bytes } else { &mut live_bytes }) += result.bytes();
            if target.throttle.is_counted {
                self.quota.record(now_ms, result.bytes());
            }
            if let Some(budget) = &target.throttle.move_budget {
                budget.lock().record(result.bytes());
            }
            if result.batch_exceeds_limit {
                deferred.push(id);
                first_skipped.get_or_insert(id);
            }
        }
        if live_bytes > 0 {
            self.ready.record_live(now_ms, live_bytes);
        }
        if !deferred.is_empty() {
            self.ready.requeue(&deferred, first_skipped);
        }
    }
}
