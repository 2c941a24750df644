//! Multi-partition reads that wait for `min_bytes`, the counterpart of Kafka's `DelayedFetch`.

use super::partition::{Partition, ReplicaState};
use super::read::{ReadRequest, ReadResult};
use super::residency::ReadBudget;
use ottla_runtime::clock;
use ottla_types::backoff::Backoff;
use ottla_types::{BrokerId, ErrorCode};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The pauses before a locked replica is read again double between these two.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(1);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(100);
/// A consumer's fetch that has nothing else to return waits this long beyond its deadline for the disk or the
/// bucket.
const DISK_GRACE: Duration = Duration::from_secs(5);

/// One partition to read in a fetch.
#[derive(Debug)]
pub struct FetchTarget<'a> {
    /// The partition's index in its session.
    pub index: usize,
    pub place: &'a mut Place,
    /// The local replica, or the error to return for this partition.
    pub replica: Result<&'a Arc<Partition>, ErrorCode>,
    pub request: ReadRequest,
    /// The preferred read replica (KIP-392), or `BrokerId::NONE`.
    pub preferred: BrokerId,
}

/// The position of a partition's result in [`Reads`]. One from an earlier fetch is recognized, and needs no reset.
#[derive(Debug, Clone, Copy, Default)]
pub struct Place(usize);

/// Size and time limits of a whole fetch.
#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    pub min_bytes: u64,
    /// A soft limit: the first batch is returned even if it is larger (KIP-74).
    pub max_bytes: u64,
    pub deadline: Instant,
}

/// The latest read of each partition of one fetch.
#[derive(Debug)]
pub struct Reads {
    /// Each with the partition's index, in the order of their first reads.
    pub results: Vec<(usize, ReadResult)>,
    /// The partitions that a slow write kept from being read. The caller takes them out to try again.
    pub locked: Vec<usize>,
    pub limits: FetchLimits,
    /// The response must have a result for each partition.
    is_full: bool,
    budget: ReadBudget,
    bytes: u64,
    is_urgent: bool,
    retries: Option<Backoff>,
}

impl Reads {
    pub fn new(limits: FetchLimits, is_full: bool) -> Self {
        Self {
            results: Vec::new(),
            locked: Vec::new(),
            limits,
            is_full,
            budget: ReadBudget::default(),
            bytes: 0,
            is_urgent: false,
            retries: None,
        }
    }

    pub fn get(&self, index: usize, place: Place) -> Option<&ReadResult> {
        self.results.get(place.0).filter(|(of, _)| *of == index).map(|(_, result)| result)
    }

    /// Reads a partition within the remaining bytes, in place of its earlier result. Returns `None` if it is locked.
    pub fn read(
        &mut self,
        target: FetchTarget<'_>,
        now_ms: u64,
        subscribe: impl FnOnce(&mut ReplicaState),
    ) -> Option<&ReadResult> {
        let FetchTarget { index, place, replica, mut request, preferred } = target;
        let is_repeated = self.get(index, *place).is_some();
        if is_repeated {
            let earlier = &mut self.results[place.0].1;
            self.bytes -= earlier.bytes();
            self.budget.release(earlier);
            earlier.drop_records();
        }
        request.max_bytes = request.max_bytes.min(self.limits.max_bytes.saturating_sub(self.bytes));
        request.min_one_batch &= self.bytes == 0;
        let result = match replica {
            Err(error) => ReadResult::failed(error),
            Ok(replica) => match replica.read(&request, &mut self.budget, now_ms, subscribe) {
                Some(result) => ReadResult { preferred, ..result },
                None if self.is_full && replica.is_hung() => ReadResult::failed(ErrorCode::KafkaStorageError),
                None => {
                    if replica.is_hung() {
                        self.retries = Some(Backoff::new(MAX_RETRY_DELAY, MAX_RETRY_DELAY));
                    }
                    self.locked.push(index);
                    return None;
                }
            },
        };
        self.bytes += result.bytes();
        self.is_urgent |= result.is_urgent();
        if is_repeated {
            self.results[place.0].1 = result;
        } else {
            *place = Place(self.results.len());
            self.results.push((index, result));
        }
        Some(&self.results[place.0].1)
    }

    pub fn has_room(&self) -> bool {
        self.bytes == 0 || self.bytes < self.limits.max_bytes
    }

    /// The records that the results hold in memory.
    pub fn copied_bytes(&self) -> usize {
        self.budget.copied_bytes as usize
    }

    pub fn is_satisfied(&self) -> bool {
        self.is_urgent || self.bytes >= self.limits.min_bytes
    }

    /// The time at which a consumer's fetch reads again unless it is woken, or `None` if it is complete.
    pub fn next_read(&mut self, now: Instant) -> Option<Instant> {
        if self.is_full && !self.locked.is_empty() {
            return Some(self.retry_before(now + MAX_RETRY_DELAY));
        }
        // Some clients take an empty response for the end of the log.
        let awaits_disk = self.bytes == 0 && self.budget.cold + self.budget.remote > 0 && !self.is_urgent;
        let deadline = if awaits_disk { self.limits.deadline + DISK_GRACE } else { self.limits.deadline };
        (now < deadline && (awaits_disk || !self.is_satisfied())).then(|| self.retry_before(deadline))
    }

    /// The time at which to try the locked partitions again, or else `deadline`.
    pub fn retry_before(&mut self, deadline: Instant) -> Instant {
        if self.locked.is_empty() {
            return deadline;
        }
        let retries = self.retries.get_or_insert_with(|| Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY));
        deadline.min(clock::now() + retries.next_delay())
    }
}
