//! What the members hold, as they see it. They stay within the prefetch and, on a calm cluster, the group's limit.
//!
//! A member holds a record from the response that delivers it until it sends a verdict or drops its session.

use super::blame::Attempt;
use super::{DELIVERY_LIMIT, LOCK_MS};
use crate::coverage::Path;
use crate::history::History;
use crate::scenario::JobQueue;
use crate::system::now_ms;
use kafka_protocol::protocol::StrBytes;
use ottla_types::{BrokerId, Offset, TopicIdPartition};
use std::collections::BTreeMap;

/// On a calm cluster, a message arrives within this time.
pub const TRANSIT_MS: u64 = 30;

#[derive(Debug, Clone, Copy)]
pub struct Delivery {
    pub id: TopicIdPartition,
    pub offset: Offset,
    pub count: i16,
    pub received_ms: u64,
}

impl Delivery {
    /// Whether the broker certainly still has the lock.
    fn is_locked(&self, history: &History) -> bool {
        history.calm.has_lasted_since(self.received_ms) && now_ms() + TRANSIT_MS < self.received_ms + LOCK_MS
    }
}

#[derive(Debug)]
struct Worker {
    held: BTreeMap<BrokerId, Vec<Delivery>>,
    /// When the member started, or last let go of records.
    busy_ms: u64,
}

#[derive(Debug, Default)]
pub struct Workers {
    running: BTreeMap<StrBytes, Worker>,
    /// When a member last stopped. Its open fetches may have acquired records that it never saw.
    pub(super) stopped_ms: u64,
}

impl Workers {
    pub fn start(&mut self, member: &StrBytes) {
        self.running.insert(member.clone(), Worker { held: BTreeMap::new(), busy_ms: now_ms() });
    }

    pub fn stop(&mut self, member: &StrBytes) {
        self.running.remove(member);
        self.stopped_ms = now_ms();
    }

    pub fn let_go(&mut self, member: &StrBytes, broker: BrokerId) {
        if let Some(worker) = self.running.get_mut(member)
            && worker.held.remove(&broker).is_some()
        {
            worker.busy_ms = now_ms();
        }
    }

    /// Whether no member has run for longer than a lock lasts.
    pub fn are_absent(&self) -> bool {
        self.running.is_empty() && now_ms() > self.stopped_ms + LOCK_MS + 4 * TRANSIT_MS
    }

    pub(super) fn held(&self) -> impl Iterator<Item = &Delivery> {
        self.running.values().flat_map(|worker| worker.held.values().flatten())
    }

    pub(super) fn longest_idle_ms(&self) -> u64 {
        let idle = self.running.values().filter(|worker| worker.held.is_empty());
        idle.map(|worker| now_ms() - worker.busy_ms).max().unwrap_or(0)
    }
}

/// Records the deliveries of one response, of which there is at least one.
pub fn observe_response(history: &mut History, member: &StrBytes, broker: BrokerId, new: Vec<Delivery>) {
    assert!(
        new.len() == 1 || new.iter().all(|delivery| delivery.count < DELIVERY_LIMIT),
        "a last attempt shares its response with other records: {new:?}"
    );
    for &delivery in &new {
        let queue = &mut history.partition(delivery.id).queue;
        queue.attempts.insert(delivery.offset, Attempt { delivery, was_alone: true });
        queue.delivered_ms = now_ms();
    }
    let Some(worker) = history.workers.running.get_mut(member) else { return };
    worker.held.insert(broker, new);
    let mut locked: Vec<Delivery> = worker.held.values().flatten().copied().collect();
    locked.retain(|delivery| delivery.is_locked(history));
    if locked.len() > 1 {
        for delivery in locked {
            let attempts = &mut history.partition(delivery.id).queue.attempts;
            attempts.entry(delivery.offset).and_modify(|attempt| attempt.was_alone = false);
        }
    }
}

/// Checks the limits after a response with this many `records`.
pub fn limits_hold(history: &mut History, jobs: &JobQueue, records: usize) {
    assert!(records <= jobs.prefetch, "a member got {records} jobs with a prefetch of {}", jobs.prefetch);
    let Some(limit) = jobs.max_in_flight else { return };
    let locked: Vec<_> = history.workers.held().filter(|delivery| delivery.is_locked(history)).collect();
    assert!(locked.len() <= limit, "more than {limit} jobs are in flight: {locked:?}");
    if locked.len() == limit {
        history.coverage.count(Path::QueueLimitReached);
    }
}
