//! Combines the work of many clients into few requests to each broker.
//!
//! An item is sent at once while its broker has few requests in flight, and otherwise shares the next request
//! with everything that has accumulated. Each item has a list of partitions and gets one result for each.

use ottla_types::BrokerId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// More requests would shorten the queue, but make each of them smaller.
const MAX_IN_FLIGHT: usize = 4;
/// A request is closed at this many partitions, which a broker with little memory still admits.
pub const MAX_PARTITIONS: usize = 1_000;

/// One kind of batched request.
pub trait Exchange: Send + Sync + 'static {
    type Item: std::fmt::Debug + Send;
    type Output: Send;

    fn partition_count(item: &Self::Item) -> usize;

    /// The item's part of [`MAX_PARTITIONS`], which is at least its number of partitions.
    fn weight(item: &Self::Item) -> usize {
        Self::partition_count(item)
    }

    /// Whether nobody needs the item's result any more, so that it is not sent. It must not take a lock.
    fn is_withdrawn(item: &Self::Item) -> bool;

    /// Returns the results of all partitions of all items in their order, or `None` without a response.
    fn send(
        &self,
        to: BrokerId,
        items: &[Self::Item],
    ) -> impl Future<Output = Option<Vec<Self::Output>>> + Send;

    /// Receives the results of one item, or `None` if the broker did not respond.
    fn complete(item: Self::Item, results: Option<&[Self::Output]>);
}

#[derive(Debug)]
pub struct Batcher<E: Exchange> {
    exchange: E,
    queues: Mutex<BTreeMap<BrokerId, Queue<E::Item>>>,
}

#[derive(Debug)]
struct Queue<I> {
    waiting: VecDeque<I>,
    /// The tasks that send requests, of which each has at most one in flight.
    senders: usize,
}

impl<I> Default for Queue<I> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), senders: 0 }
    }
}

impl<E: Exchange> Batcher<E> {
    pub fn new(exchange: E) -> Arc<Self> {
        Arc::new(Self { exchange, queues: Mutex::default() })
    }

    /// Queues an item. It is completed on another task, so the caller may hold locks.
    pub fn submit(self: &Arc<Self>, to: BrokerId, item: E::Item) {
        let mut queues = self.queues.lock();
        let queue = queues.entry(to).or_default();
        // Items that are already waiting have a task that will take this one along.
        if queue.waiting.is_empty() && queue.senders < MAX_IN_FLIGHT {
            queue.senders += 1;
            ottla_runtime::spawn(self.clone().drain(to));
        }
        queue.waiting.push_back(item);
    }

    async fn drain(self: Arc<Self>, to: BrokerId) {
        loop {
            // The tasks that are ready to run go first and add their items, so batches grow with the load.
            tokio::task::yield_now().await;
            let items = self.next_batch(to);
            if !items.is_empty() {
                self.send(to, items).await;
            }
            if self.try_retire(to) {
                return;
            }
        }
    }

    fn next_batch(&self, to: BrokerId) -> Vec<E::Item> {
        let mut queues = self.queues.lock();
        let (waiting, mut batch, mut partitions) =
            (&mut queues.entry(to).or_default().waiting, Vec::new(), 0);
        while let Some(item) = waiting.pop_front_if(|_| partitions < MAX_PARTITIONS) {
            if !E::is_withdrawn(&item) {
                partitions += E::weight(&item);
                batch.push(item);
            }
        }
        batch
    }

    async fn send(&self, to: BrokerId, items: Vec<E::Item>) {
        let expected: usize = items.iter().map(E::partition_count).sum();
        let results = self.exchange.send(to, &items).await;
        let mut rest = results.as_deref().filter(|results| results.len() == expected);
        for item in items {
            let results = rest.as_mut().and_then(|rest| rest.split_off(..E::partition_count(&item)));
            E::complete(item, results);
        }
    }

    /// Gives up the calling task's place as a sender, unless items are waiting.
    fn try_retire(&self, to: BrokerId) -> bool {
        let mut queues = self.queues.lock();
        let queue = queues.entry(to).or_default();
        queue.senders -= usize::from(queue.waiting.is_empty());
        queue.waiting.is_empty()
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "these tests have no pool")]
mod tests {
    use super::*;
    use ottla_types::ErrorCode;
    use tokio::sync::{Semaphore, oneshot};

    /// Responds with the codes that the items carry, one request per permit.
    #[derive(Debug)]
    struct Echo {
        permits: Semaphore,
        requests: Mutex<Vec<usize>>,
    }

    impl Exchange for Echo {
        type Item = (Vec<ErrorCode>, oneshot::Sender<Option<Vec<ErrorCode>>>);
        type Output = ErrorCode;

        fn partition_count((codes, _): &Self::Item) -> usize {
            codes.len()
        }

        fn is_withdrawn((_, sender): &Self::Item) -> bool {
            sender.is_closed()
        }

        async fn send(&self, _: BrokerId, items: &[Self::Item]) -> Option<Vec<ErrorCode>> {
            self.requests.lock().push(items.len());
            self.permits.acquire().await.ok()?.forget();
            Some(items.iter().flat_map(|(codes, _)| codes.clone()).collect())
        }

        fn complete((_, sender): Self::Item, codes: Option<&[ErrorCode]>) {
            let _ = sender.send(codes.map(<[_]>::to_vec));
        }
    }

    fn batcher(permits: usize) -> Arc<Batcher<Echo>> {
        Batcher::new(Echo { permits: Semaphore::new(permits), requests: Mutex::default() })
    }

    fn submit(
        batcher: &Arc<Batcher<Echo>>,
        codes: &[ErrorCode],
    ) -> oneshot::Receiver<Option<Vec<ErrorCode>>> {
        let (sender, receiver) = oneshot::channel();
        batcher.submit(BrokerId(1), (codes.to_vec(), sender));
        receiver
    }

    #[tokio::test]
    async fn the_items_of_all_runnable_tasks_share_a_request_and_get_their_own_codes() {
        let batcher = batcher(1);
        let items: [&[_]; 3] =
            [&[ErrorCode::None, ErrorCode::RequestTimedOut], &[], &[ErrorCode::InvalidRequest]];
        let first = submit(&batcher, items[0]);
        drop(submit(&batcher, items[0]));
        let later = [items[1], items[2]].map(|codes| {
            let batcher = batcher.clone();
            tokio::spawn(async move { submit(&batcher, codes).await })
        });
        assert_eq!(first.await.unwrap().unwrap(), items[0]);
        for (task, codes) in later.into_iter().zip(&items[1..]) {
            assert_eq!(task.await.unwrap().unwrap().unwrap(), *codes);
        }
        assert_eq!(*batcher.exchange.requests.lock(), [3]);
    }

    #[tokio::test]
    async fn items_beyond_the_requests_in_flight_accumulate_and_all_learn_of_a_failure() {
        let batcher = batcher(0);
        let mut receivers = Vec::new();
        for _ in 0..MAX_IN_FLIGHT + 3 {
            receivers.push(submit(&batcher, &[ErrorCode::None]));
            while batcher.exchange.requests.lock().len() < receivers.len().min(MAX_IN_FLIGHT) {
                tokio::task::yield_now().await;
            }
        }
        batcher.exchange.permits.close();
        for receiver in receivers {
            assert_eq!(receiver.await, Ok(None));
        }
        assert_eq!(*batcher.exchange.requests.lock(), [1, 1, 1, 1, 3]);
    }
}
