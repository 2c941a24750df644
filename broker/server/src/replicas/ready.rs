//! Tracks which partitions have something new for a follower.
//!
//! A follower may fetch thousands of mostly idle partitions. Replicas mark themselves ready when they have
//! new records or a new high watermark, and a fetch reads only those and the ones in the request. A periodic
//! full scan keeps the follower's last-caught-up time current on the idle partitions.
//!
//! Invariants:
//! - A partition stays ready until it has been read.
//! - Only the current session drains the ready sets; a superseded session leaves them to its successor.

use ottla_types::TopicIdPartition;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::Notify;

const FULL_SCAN_INTERVAL_MS: u64 = 5_000;
/// For this long after live records, more are expected, which would wait behind a large response.
const LIVE_PERIOD_MS: u64 = 100;
const MIN_COPY_BYTES: u64 = 512 << 10;

/// The partitions with updates for one follower.
#[derive(Debug, Default)]
pub struct ReadyPartitions {
    sets: Mutex<ReadySets>,
    interrupted: AtomicBool,
    wake: Notify,
}

#[derive(Debug, Default)]
struct ReadySets {
    generation: u64,
    records: BTreeSet<TopicIdPartition>,
    high_watermarks: BTreeSet<TopicIdPartition>,
    /// The partition to read first, the only position in which a batch may exceed the size limits.
    first: Option<TopicIdPartition>,
    next_full_scan_ms: u64,
    /// The time and size of the last read for replicas other than new ones.
    live: Option<(u64, u64)>,
    /// Whether a new high watermark alone completes a fetch. Set when consumers read from followers.
    eager_high_watermarks: bool,
}

impl ReadyPartitions {
    /// Starts a new fetch session and returns its generation.
    pub fn start_session(&self, eager_high_watermarks: bool) -> u64 {
        let mut sets = self.sets.lock();
        *sets = ReadySets { generation: sets.generation + 1, eager_high_watermarks, ..ReadySets::default() };
        // Release any fetch still parked for the previous session.
        self.wake.notify_waiters();
        sets.generation
    }

    pub fn generation(&self) -> u64 {
        self.sets.lock().generation
    }

    /// Completes the parked fetch early, because the follower has partitions to add.
    pub fn interrupt(&self) {
        self.interrupted.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    /// Waits for an update or an interrupt. Wake-ups may be spurious.
    pub async fn wait(&self) {
        self.wake.notified().await;
    }

    /// Returns and clears the interrupt flag.
    pub fn take_interrupt(&self) -> bool {
        self.interrupted.swap(false, Ordering::AcqRel)
    }

    fn records_available(&self, partition: TopicIdPartition) {
        self.sets.lock().records.insert(partition);
        self.wake.notify_one();
    }

    fn high_watermark_moved(&self, partition: TopicIdPartition) {
        let mut sets = self.sets.lock();
        let is_first = sets.high_watermarks.is_empty();
        sets.high_watermarks.insert(partition);
        if is_first && sets.eager_high_watermarks {
            self.wake.notify_one();
        }
    }

    /// Whether a high watermark should be sent without waiting for records.
    pub fn has_urgent_high_watermarks(&self) -> bool {
        let sets = self.sets.lock();
        sets.eager_high_watermarks && !sets.high_watermarks.is_empty()
    }

    pub fn record_live(&self, now_ms: u64, bytes: u64) {
        self.sets.lock().live = Some((now_ms, bytes));
    }

    /// The bytes of copies at which a response takes no further one. They get as much as the live records.
    pub fn max_copy_bytes(&self, now_ms: u64) -> u64 {
        let live = self.sets.lock().live.filter(|(at_ms, _)| now_ms < at_ms + LIVE_PERIOD_MS);
        live.map_or(u64::MAX, |(_, bytes)| bytes.max(MIN_COPY_BYTES))
    }

    /// Returns whether a full scan is due and, if so, schedules the next one.
    pub fn full_scan_due(&self, now_ms: u64) -> bool {
        let mut sets = self.sets.lock();
        let due = now_ms >= sets.next_full_scan_ms;
        if due {
            sets.next_full_scan_ms = now_ms + FULL_SCAN_INTERVAL_MS;
        }
        due
    }

    /// Drains the partitions with new records and returns them with `requested`, in round-robin order.
    pub fn take_records(
        &self,
        generation: u64,
        mut requested: BTreeSet<TopicIdPartition>,
    ) -> Vec<TopicIdPartition> {
        let mut sets = self.sets.lock();
        if sets.generation == generation {
            requested.append(&mut sets.records);
        }
        let Some(first) = sets.first else { return requested.into_iter().collect() };
        requested.split_off(&first).into_iter().chain(requested).collect()
    }

    /// Drains the partitions whose high watermark moved.
    pub fn take_high_watermarks(&self, generation: u64) -> BTreeSet<TopicIdPartition> {
        let mut sets = self.sets.lock();
        if sets.generation == generation {
            std::mem::take(&mut sets.high_watermarks)
        } else {
            BTreeSet::new()
        }
    }

    /// Marks unread partitions ready again. The next fetch starts at `first`, so that it cannot starve.
    pub fn requeue(&self, rest: &[TopicIdPartition], first: Option<TopicIdPartition>) {
        let mut sets = self.sets.lock();
        sets.records.extend(rest);
        sets.first = first.or(sets.first);
    }
}

/// The followers subscribed to one replica.
#[derive(Debug, Default)]
pub struct Subscribers(Vec<Weak<ReadyPartitions>>);

impl Subscribers {
    /// Subscribes a follower, unless it is subscribed already.
    pub fn add(&mut self, ready: &Arc<ReadyPartitions>) {
        let is_this = |known: &Weak<ReadyPartitions>| std::ptr::eq(known.as_ptr(), Arc::as_ptr(ready));
        if !self.0.iter().any(is_this) {
            self.0.retain(|known| known.strong_count() > 0);
            self.0.push(Arc::downgrade(ready));
        }
    }

    /// Marks the partition ready for all followers, after an append or to deliver an error.
    pub fn records_available(&self, partition: TopicIdPartition) {
        self.0.iter().filter_map(Weak::upgrade).for_each(|ready| ready.records_available(partition));
    }

    pub fn high_watermark_moved(&self, partition: TopicIdPartition) {
        self.0.iter().filter_map(Weak::upgrade).for_each(|ready| ready.high_watermark_moved(partition));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::{TopicId, Uuid};

    fn id(partition: i32) -> TopicIdPartition {
        TopicIdPartition { topic_id: TopicId(Uuid::from_u128(1)), partition }
    }

    #[test]
    fn the_first_skipped_partition_is_read_first() {
        let ready = ReadyPartitions::default();
        let generation = ready.start_session(false);
        ready.requeue(&[id(1), id(3)], Some(id(3)));
        ready.records_available(id(2));
        let requested = BTreeSet::from([id(0)]);
        assert_eq!(ready.take_records(generation, requested), [id(3), id(0), id(1), id(2)]);
        assert_eq!(ready.take_records(generation, BTreeSet::new()), []);
    }

    #[test]
    fn a_superseded_session_drains_nothing() {
        let ready = ReadyPartitions::default();
        let before = ready.start_session(false);
        let generation = ready.start_session(false);
        ready.records_available(id(1));
        ready.high_watermark_moved(id(2));
        assert_eq!(ready.take_records(before, BTreeSet::new()), []);
        assert!(ready.take_high_watermarks(before).is_empty());
        assert_eq!(ready.take_records(generation, BTreeSet::new()), [id(1)]);
        assert_eq!(ready.take_high_watermarks(generation), BTreeSet::from([id(2)]));
    }

    #[test]
    fn a_full_scan_is_due_periodically() {
        let ready = ReadyPartitions::default();
        ready.start_session(false);
        assert!(ready.full_scan_due(0));
        assert!(!ready.full_scan_due(FULL_SCAN_INTERVAL_MS - 1));
        assert!(ready.full_scan_due(FULL_SCAN_INTERVAL_MS));
    }
}
