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

const READ_ALL_MS: u64 = 5_000;

/// The partitions with updates for one follower.
#[derive(Debug, Default)]
pub struct Watch {
    news: Mutex<News>,
    nudged: AtomicBool,
    wake: Notify,
}

#[derive(Debug, Default)]
struct News {
    stream: u64,
    records: BTreeSet<TopicIdPartition>,
    marks: BTreeSet<TopicIdPartition>,
    /// The partition to read first, the only position in which a batch may exceed the size limits.
    first: Option<TopicIdPartition>,
    read_all_at_ms: u64,
    /// Whether a new high watermark alone completes a fetch. Set when consumers read from followers.
    tells_marks: bool,
}

impl Watch {
    /// Starts a new fetch session and returns its generation.
    pub fn begin(&self, tells_marks: bool) -> u64 {
        let mut news = self.news.lock();
        *news = News { stream: news.stream + 1, tells_marks, ..News::default() };
        // Release any fetch still parked for the previous session.
        self.wake.notify_waiters();
        news.stream
    }

    pub fn stream(&self) -> u64 {
        self.news.lock().stream
    }

    /// Completes the parked fetch early, because the follower has partitions to add.
    pub fn nudge(&self) {
        self.nudged.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    /// Waits for an update or an interrupt. Wake-ups may be spurious.
    pub async fn wait(&self) {
        self.wake.notified().await;
    }

    /// Returns and clears the interrupt flag.
    pub fn was_nudged(&self) -> bool {
        self.nudged.swap(false, Ordering::AcqRel)
    }

    fn tell_records(&self, partition: TopicIdPartition) {
        self.news.lock().records.insert(partition);
        self.wake.notify_one();
    }

    fn tell_marks(&self, partition: TopicIdPartition) {
        let mut news = self.news.lock();
        let is_first = news.marks.is_empty();
        news.marks.insert(partition);
        if is_first && news.tells_marks {
            self.wake.notify_one();
        }
    }

    /// Whether a high watermark should be sent without waiting for records.
    pub fn has_urgent_marks(&self) -> bool {
        let news = self.news.lock();
        news.tells_marks && !news.marks.is_empty()
    }

    /// Returns whether a full scan is due and, if so, schedules the next one.
    pub fn must_read_all(&self, now_ms: u64) -> bool {
        let mut news = self.news.lock();
        let due = now_ms >= news.read_all_at_ms;
        if due {
            news.read_all_at_ms = now_ms + READ_ALL_MS;
        }
        due
    }

    /// Drains the partitions with new records and returns them with `requested`, in round-robin order.
    pub fn take_records(&self, stream: u64, mut also: BTreeSet<TopicIdPartition>) -> Vec<TopicIdPartition> {
        let mut news = self.news.lock();
        if news.stream == stream {
            also.append(&mut news.records);
        }
        let Some(first) = news.first else { return also.into_iter().collect() };
        also.split_off(&first).into_iter().chain(also).collect()
    }

    /// Drains the partitions whose high watermark moved.
    pub fn take_marks(&self, stream: u64) -> BTreeSet<TopicIdPartition> {
        let mut news = self.news.lock();
        if news.stream == stream { std::mem::take(&mut news.marks) } else { BTreeSet::new() }
    }

    /// Marks unread partitions ready again. The next fetch starts at `first`, so that it cannot starve.
    pub fn put_back(&self, rest: &[TopicIdPartition], first: Option<TopicIdPartition>) {
        let mut news = self.news.lock();
        news.records.extend(rest);
        news.first = first.or(news.first);
    }
}

/// The followers subscribed to one replica.
#[derive(Debug, Default)]
pub struct Watches(Vec<Weak<Watch>>);

impl Watches {
    /// Subscribes a follower, unless it is subscribed already.
    pub fn add(&mut self, watch: &Arc<Watch>) {
        let is_this = |known: &Weak<Watch>| std::ptr::eq(known.as_ptr(), Arc::as_ptr(watch));
        if !self.0.iter().any(is_this) {
            self.0.retain(|known| known.strong_count() > 0);
            self.0.push(Arc::downgrade(watch));
        }
    }

    /// Marks the partition ready for all followers, after an append or to deliver an error.
    pub fn tell_records(&self, partition: TopicIdPartition) {
        self.0.iter().filter_map(Weak::upgrade).for_each(|watch| watch.tell_records(partition));
    }

    pub fn tell_marks(&self, partition: TopicIdPartition) {
        self.0.iter().filter_map(Weak::upgrade).for_each(|watch| watch.tell_marks(partition));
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
    fn each_partition_has_its_turn() {
        let watch = Watch::default();
        let stream = watch.begin(false);
        watch.put_back(&[id(1), id(3)], Some(id(3)));
        watch.tell_records(id(2));
        let named = BTreeSet::from([id(0)]);
        assert_eq!(watch.take_records(stream, named), [id(3), id(0), id(1), id(2)]);
        assert_eq!(watch.take_records(stream, BTreeSet::new()), []);
    }

    #[test]
    fn a_stream_that_was_given_up_takes_nothing_from_the_next() {
        let watch = Watch::default();
        let before = watch.begin(false);
        let stream = watch.begin(false);
        watch.tell_records(id(1));
        watch.tell_marks(id(2));
        assert_eq!(watch.take_records(before, BTreeSet::new()), []);
        assert!(watch.take_marks(before).is_empty());
        assert_eq!(watch.take_records(stream, BTreeSet::new()), [id(1)]);
        assert_eq!(watch.take_marks(stream), BTreeSet::from([id(2)]));
    }

    #[test]
    fn everything_is_read_now_and_then() {
        let watch = Watch::default();
        watch.begin(false);
        assert!(watch.must_read_all(0));
        assert!(!watch.must_read_all(READ_ALL_MS - 1));
        assert!(watch.must_read_all(READ_ALL_MS));
    }
}
