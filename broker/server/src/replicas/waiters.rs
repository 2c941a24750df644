//! Requests parked on one partition, the counterpart of Kafka's purgatory.
//!
//! An offset waiter completes exactly once, in offset order. A data waiter is woken once for each
//! registration. The network layer bounds both lists by limiting the requests in flight.

use ottla_core::fetch_session::PartitionKey;
use ottla_types::{ErrorCode, Offset, TopicIdPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use tokio::sync::{Notify, oneshot};

/// Requests waiting for a watermark, such as the high watermark or the flushed offset, to advance.
#[derive(Debug, Default)]
pub struct OffsetWaiters {
    waiting: BTreeMap<(Offset, u64), oneshot::Sender<Result<(), ErrorCode>>>,
    next_ticket: u64,
}

impl OffsetWaiters {
    /// Completes once the watermark is at least `offset`.
    pub fn wait_for(&mut self, offset: Offset) -> oneshot::Receiver<Result<(), ErrorCode>> {
        let (sender, receiver) = oneshot::channel();
        self.next_ticket += 1;
        self.waiting.insert((offset, self.next_ticket), sender);
        receiver
    }

    /// Completes all waiters at or below `watermark`.
    pub fn reached(&mut self, watermark: Offset) {
        while let Some(first) = self.waiting.first_entry() {
            if first.key().0 > watermark {
                break;
            }
            // The receiver is closed if the request timed out.
            let _ = first.remove().send(Ok(()));
        }
    }

    pub fn fail_all(&mut self, error: ErrorCode) {
        for (_, sender) in std::mem::take(&mut self.waiting) {
            let _ = sender.send(Err(error));
        }
    }
}

/// The partitions that a consumer must read again. It lasts as long as the consumer's fetch session.
#[derive(Debug, Default)]
pub struct ChangedPartitions {
    pub uses_topic_ids: bool,
    pub keys: Mutex<BTreeSet<PartitionKey>>,
    pub wake: Notify,
}

/// The consumers that have read a partition since it last changed.
#[derive(Debug)]
pub struct DataWaiters {
    id: TopicIdPartition,
    topic: Arc<str>,
    waiting: Vec<Weak<ChangedPartitions>>,
}

impl DataWaiters {
    pub fn new(id: TopicIdPartition, topic: Arc<str>) -> Self {
        Self { id, topic, waiting: Vec::new() }
    }

    pub fn register(&mut self, consumer: &Arc<ChangedPartitions>) {
        if self.waiting.iter().any(|known| known.as_ptr() == Arc::as_ptr(consumer)) {
            return;
        }
        if self.waiting.len() == self.waiting.capacity() {
            self.waiting.retain(|other| other.strong_count() > 0);
        }
        self.waiting.push(Arc::downgrade(consumer));
    }

    /// Makes every consumer read again, to pick up new records or an error.
    pub fn wake_all(&mut self) {
        for consumer in self.waiting.drain(..).filter_map(|consumer| consumer.upgrade()) {
            consumer.keys.lock().insert(match consumer.uses_topic_ids {
                true => PartitionKey::by_id(self.id.topic_id, self.id.partition),
                false => PartitionKey::by_name(self.topic.clone(), self.id.partition),
            });
            consumer.wake.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_waiters_up_to_the_watermark_complete() {
        let mut waiters = OffsetWaiters::default();
        let mut early = waiters.wait_for(5);
        let mut late = waiters.wait_for(6);
        waiters.reached(5);
        assert_eq!(early.try_recv(), Ok(Ok(())));
        assert!(late.try_recv().is_err());
        waiters.fail_all(ErrorCode::NotLeaderOrFollower);
        assert_eq!(late.try_recv(), Ok(Err(ErrorCode::NotLeaderOrFollower)));
    }

    #[tokio::test]
    async fn a_registered_fetch_is_woken_by_new_data() {
        let mut waiters = DataWaiters::new(
            TopicIdPartition { topic_id: ottla_types::TopicId::ZERO, partition: 3 },
            "t".into(),
        );
        let signal = Arc::<ChangedPartitions>::default();
        waiters.register(&signal);
        waiters.wake_all();
        signal.wake.notified().await;
        assert_eq!(*signal.keys.lock(), [PartitionKey::by_name("t", 3)].into());
        drop(signal);
        waiters.wake_all();
        assert!(waiters.waiting.is_empty());
    }
}
