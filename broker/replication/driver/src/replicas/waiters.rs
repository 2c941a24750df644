//! Requests parked on one partition, the counterpart of Kafka's purgatory.
//!
//! An offset waiter completes exactly once, in offset order. A data waiter is woken once for each
//! registration. The network layer bounds both lists by limiting the requests in flight.

use super::ready::Subscribers;
use ottla_types::{ErrorCode, Offset};
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use tokio::sync::{Notify, oneshot};

/// Requests waiting for a watermark, such as the high watermark or the flushed offset, to advance.
#[derive(Debug, Default)]
pub struct OffsetWaiters {
    /// Sorted by offset, and then by arrival.
    waiting: VecDeque<(Offset, oneshot::Sender<Result<(), ErrorCode>>)>,
}

impl OffsetWaiters {
    /// Completes once the watermark is at least `offset`.
    pub fn wait_for(&mut self, offset: Offset) -> oneshot::Receiver<Result<(), ErrorCode>> {
        let (sender, receiver) = oneshot::channel();
        let position = self.waiting.partition_point(|(other, _)| *other <= offset);
        self.waiting.insert(position, (offset, sender));
        receiver
    }

    /// Completes all waiters at or below `watermark`.
    pub fn reached(&mut self, watermark: Offset) {
        const KEPT_CAPACITY: usize = 16;
        while let Some((_, sender)) = self.waiting.pop_front_if(|(offset, _)| *offset <= watermark) {
            // The receiver is closed if the request timed out.
            let _ = sender.send(Ok(()));
        }
        if self.waiting.is_empty() && self.waiting.capacity() > KEPT_CAPACITY {
            self.waiting = VecDeque::new();
        }
    }

    pub fn fail_all(&mut self, error: ErrorCode) {
        for (_, sender) in std::mem::take(&mut self.waiting) {
            let _ = sender.send(Err(error));
        }
    }
}

/// The readers of committed records that have read a partition since it last changed.
#[derive(Debug, Default)]
pub struct DataWaiters {
    pub consumers: Subscribers,
    share_groups: Vec<Weak<Notify>>,
}

impl DataWaiters {
    pub fn register(&mut self, share_group: &Arc<Notify>) {
        if self.share_groups.iter().any(|known| known.as_ptr() == Arc::as_ptr(share_group)) {
            return;
        }
        if self.share_groups.len() == self.share_groups.capacity() {
            self.share_groups.retain(|other| other.strong_count() > 0);
        }
        self.share_groups.push(Arc::downgrade(share_group));
    }

    /// Makes every reader read again, to pick up new records or an error.
    pub fn wake_all(&mut self) {
        self.consumers.wake_all();
        for share_group in self.share_groups.drain(..).filter_map(|known| known.upgrade()) {
            share_group.notify_one();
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
    async fn a_registered_share_group_is_woken_once_by_new_data() {
        let mut waiters = DataWaiters::default();
        let signal = Arc::default();
        waiters.register(&signal);
        waiters.wake_all();
        signal.notified().await;
        assert!(waiters.share_groups.is_empty());
    }
}
