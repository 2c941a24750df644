//! Requests parked on one partition, the counterpart of Kafka's purgatory.
//!
//! An offset waiter completes exactly once, in offset order. A dropped data waiter is removed at the next
//! registration or wake-up. The network layer bounds both lists by limiting the requests in flight.

use ottla_types::{ErrorCode, Offset};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::sync::{Notify, oneshot};

/// Wakes one waiting fetch request; shared by all partitions that it reads.
pub type DataSignal = Arc<Notify>;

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

/// Fetches that wait for more data.
#[derive(Debug, Default)]
pub struct DataWaiters {
    waiting: Vec<Weak<Notify>>,
}

impl DataWaiters {
    /// Adds a waiting fetch; it stays until its signal is dropped.
    pub fn register(&mut self, signal: &DataSignal) {
        self.waiting.retain(|other| other.strong_count() > 0);
        self.waiting.push(Arc::downgrade(signal));
    }

    /// Makes every waiting fetch read again, to pick up new records or an error.
    pub fn wake_all(&mut self) {
        self.waiting.retain(|waiter| match waiter.upgrade() {
            Some(signal) => {
                signal.notify_one();
                true
            }
            None => false,
        });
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
        let mut waiters = DataWaiters::default();
        let signal = DataSignal::default();
        waiters.register(&signal);
        waiters.wake_all();
        signal.notified().await;
        drop(signal);
        waiters.wake_all();
        assert!(waiters.waiting.is_empty());
    }
}
