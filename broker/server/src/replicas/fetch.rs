//! Multi-partition reads that wait for `min_bytes`, the counterpart of Kafka's `DelayedFetch`.

use super::append::Now;
use super::partition::Partition;
use super::quota::Quota;
use super::read::{ReadAnswer, ReadRequest};
use super::waiters::DataSignal;
use super::watch::Watch;
use crate::process::clock::Clock;
use ottla_types::{BrokerId, ErrorCode, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a high watermark update waits for records to share a response with.
const MARKS_WAIT: Duration = Duration::from_millis(10);

/// One partition to read in a fetch.
#[derive(Debug)]
pub struct Target {
    /// The local replica, or the error to return for this partition.
    pub replica: Result<Arc<Partition>, ErrorCode>,
    pub request: ReadRequest,
    /// The preferred read replica (KIP-392), or `BrokerId::NONE`.
    pub preferred: BrokerId,
    pub throttle: Throttle,
}

/// How the leader replication quota applies to a partition in a follower's fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Throttle {
    #[default]
    Free,
    /// The bytes read count against the quota.
    Counted,
    /// The quota is exceeded, so the partition is skipped.
    Held,
}

/// Size and time limits of a whole fetch.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub min_bytes: u64,
    /// A soft limit: the first batch is returned even if it is larger (KIP-74).
    pub max_bytes: u64,
    pub deadline: Instant,
}

/// Reads `targets` in order for a consumer, waiting until `min_bytes` are available or the deadline passes.
pub async fn fetch(targets: &[Target], limits: Limits, clock: Clock) -> Vec<ReadAnswer> {
    let answers = read_all(targets, limits, clock);
    if is_enough(answers.iter(), limits) || targets.is_empty() && Instant::now() >= limits.deadline {
        return answers;
    }
    // Register before reading again, so that an append in between is not missed.
    let signal = DataSignal::default();
    for target in targets {
        if let Ok(replica) = &target.replica {
            replica.register(&signal);
        }
    }
    loop {
        let answers = read_all(targets, limits, clock);
        if is_enough(answers.iter(), limits) {
            return answers;
        }
        drop(answers);
        tokio::select! {
            () = signal.notified() => {}
            () = tokio::time::sleep_until(limits.deadline) => return read_all(targets, limits, clock),
        }
    }
}

/// The leader's side of a follower's fetch session.
pub struct Stream<'a, T> {
    pub watch: &'a Arc<Watch>,
    /// Identifies this session in `ready`; a newer session supersedes it.
    pub number: u64,
    /// Resolves a partition to its read, or to `None` if it is not in the session.
    pub target: T,
    pub quota: &'a Quota,
}

impl<T: Fn(TopicIdPartition) -> Option<Target>> Stream<'_, T> {
    /// Reads the `requested` partitions and those with new records. Waits until `min_bytes` are available,
    /// the deadline passes or the follower interrupts the fetch.
    pub async fn fetch(
        &self,
        named: BTreeSet<TopicIdPartition>,
        limits: Limits,
        clock: Clock,
    ) -> BTreeMap<TopicIdPartition, ReadAnswer> {
        let mut deadline = limits.deadline;
        let mut answers = BTreeMap::new();
        let mut turn = self.watch.take_records(self.number, named);
        loop {
            let is_urgent = self.read(&turn, limits, clock, &mut answers);
            let is_given_up = self.watch.stream() != self.number;
            if is_urgent || is_given_up || is_enough(answers.values(), limits) {
                break;
            }
            let is_over = tokio::select! {
                () = self.watch.wait() => self.watch.was_nudged(),
                () = tokio::time::sleep_until(deadline) => true,
            };
            if self.watch.has_urgent_marks() {
                deadline = deadline.min(Instant::now() + MARKS_WAIT);
            }
            turn = self.watch.take_records(self.number, BTreeSet::new());
            if is_over {
                self.read(&turn, limits, clock, &mut answers);
                break;
            }
        }
        let marks: Vec<_> = self.watch.take_marks(self.number).into_iter().collect();
        let rest: Vec<_> = marks.into_iter().filter(|id| !answers.contains_key(id)).collect();
        self.read(&rest, Limits { max_bytes: 0, ..limits }, clock, &mut answers);
        answers
    }

    /// Reads `partitions` into `results`. Returns whether one of them requires an immediate response.
    fn read(
        &self,
        turn: &[TopicIdPartition],
        limits: Limits,
        clock: Clock,
        answers: &mut BTreeMap<TopicIdPartition, ReadAnswer>,
    ) -> bool {
        let now = Now { ms: clock.now_ms(), wall_ms: 0 };
        let taken: u64 = answers.values().map(ReadAnswer::bytes).sum();
        let mut left = limits.max_bytes.saturating_sub(taken);
        let mut is_urgent = false;
        let mut passed_over = None;
        let mut held = Vec::new();
        for (index, &id) in turn.iter().enumerate() {
            if left == 0 && limits.max_bytes > 0 {
                held.extend(&turn[index..]);
                passed_over.get_or_insert(id);
                break;
            }
            let Some(target) = (self.target)(id) else { continue };
            if target.throttle == Throttle::Held {
                held.push(id);
                continue;
            }
            let answer = match &target.replica {
                Err(error) => ReadAnswer::failed(*error),
                Ok(replica) => {
                    let min_one_batch = left == limits.max_bytes && left > 0;
                    let max_bytes = target.request.max_bytes.min(left);
                    replica.watch(self.watch);
                    replica.read(&ReadRequest { max_bytes, min_one_batch, ..target.request }, now)
                }
            };
            if target.throttle == Throttle::Counted {
                self.quota.record(now.ms, answer.bytes());
            }
            is_urgent |= answer.is_urgent();
            left = left.saturating_sub(answer.bytes());
            if answer.is_passed_over {
                held.push(id);
                passed_over.get_or_insert(id);
            }
            answers.insert(id, answer);
        }
        if !held.is_empty() {
            self.watch.put_back(&held, passed_over);
        }
        is_urgent
    }
}

fn is_enough<'a>(answers: impl Iterator<Item = &'a ReadAnswer>, limits: Limits) -> bool {
    if Instant::now() >= limits.deadline {
        return true;
    }
    let (mut bytes, mut is_urgent) = (0, false);
    for answer in answers {
        bytes += answer.bytes();
        is_urgent |= answer.is_urgent();
    }
    bytes >= limits.min_bytes || is_urgent
}

fn read_all(targets: &[Target], limits: Limits, clock: Clock) -> Vec<ReadAnswer> {
    let now = Now { ms: clock.now_ms(), wall_ms: 0 };
    let mut left = limits.max_bytes;
    let mut found_any = false;
    let mut answers = Vec::with_capacity(targets.len());
    for target in targets {
        let answer = match &target.replica {
            Err(error) => ReadAnswer::failed(*error),
            Ok(replica) if !target.preferred.is_none() => {
                // Return offsets only; the consumer fetches the records from the preferred replica.
                let request = ReadRequest { max_bytes: 0, min_one_batch: false, ..target.request };
                ReadAnswer { preferred: target.preferred, ..replica.read(&request, now) }
            }
            Ok(replica) => {
                let request = ReadRequest {
                    max_bytes: target.request.max_bytes.min(left),
                    min_one_batch: !found_any,
                    ..target.request
                };
                replica.read(&request, now)
            }
        };
        found_any |= answer.bytes() > 0;
        left = left.saturating_sub(answer.bytes());
        answers.push(answer);
    }
    answers
}
