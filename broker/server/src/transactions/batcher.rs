//! Combines the work of many transactions into few requests to each broker.
//!
//! An item is sent at once while its broker has few requests in flight, and otherwise shares the next request
//! with everything that has accumulated. Each item has a list of partitions and gets one error code for each.

use crate::metadata::Metadata;
use crate::rpc::Peers;
use kafka_protocol::protocol::Decodable;
use ottla_core::metadata::{Image, feature};
use ottla_protocol::RequestBody;
use ottla_protocol::api::generated_version;
use ottla_types::{BrokerId, ErrorCode};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// More requests would shorten the queue, but make each of them smaller.
const MAX_IN_FLIGHT: usize = 4;
/// A request is closed at this many partitions, which a broker with little memory still admits.
const MAX_PARTITIONS: usize = 1_000;
/// Longer than the waits for replication on the other broker, which therefore normally responds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// One kind of batched request.
pub(super) trait Exchange: Send + Sync + 'static {
    type Item: std::fmt::Debug + Send;

    fn partition_count(item: &Self::Item) -> usize;

    /// Whether nobody needs the item's result any more, so that it is not sent. It must not take a lock.
    fn is_withdrawn(item: &Self::Item) -> bool;

    /// Returns the codes of all partitions of all items in their order, or `None` without a response.
    fn send(&self, to: BrokerId, items: &[Self::Item])
    -> impl Future<Output = Option<Vec<ErrorCode>>> + Send;

    /// Receives the codes of one item, or `None` if the broker did not respond.
    fn complete(item: Self::Item, codes: Option<&[ErrorCode]>);
}

#[derive(Debug)]
pub(super) struct Batcher<E: Exchange> {
    exchange: E,
    queues: Mutex<BTreeMap<BrokerId, Queue<E::Item>>>,
}

#[derive(Debug)]
struct Queue<I> {
    waiting: VecDeque<I>,
    /// The tasks that send requests, of which each has at most one in flight.
    senders: usize,
}

impl<E: Exchange> Batcher<E> {
    pub fn new(exchange: E) -> Arc<Self> {
        Arc::new(Self { exchange, queues: Mutex::default() })
    }

    /// Queues an item. It is completed on another task, so the caller may hold locks.
    pub fn submit(self: &Arc<Self>, to: BrokerId, item: E::Item) {
        let mut queues = self.queues.lock();
        let queue = queues.entry(to).or_insert_with(|| Queue { waiting: VecDeque::new(), senders: 0 });
        // Items that are already waiting have a task that will take this one along.
        if queue.waiting.is_empty() && queue.senders < MAX_IN_FLIGHT {
            queue.senders += 1;
            tokio::spawn(self.clone().drain(to));
        }
        queue.waiting.push_back(item);
    }

    async fn drain(self: Arc<Self>, to: BrokerId) {
        loop {
            // The tasks that are ready to run go first and add their items, so batches grow with the load.
            tokio::task::yield_now().await;
            let Some(items) = self.next_batch(to) else { return };
            let expected: usize = items.iter().map(E::partition_count).sum();
            let codes = self.exchange.send(to, &items).await;
            let mut rest = codes.as_deref().filter(|codes| codes.len() == expected);
            for item in items {
                let codes = rest.as_mut().and_then(|rest| rest.split_off(..E::partition_count(&item)));
                E::complete(item, codes);
            }
        }
    }

    /// Returns `None`, and retires the calling task, if nothing is waiting.
    fn next_batch(&self, to: BrokerId) -> Option<Vec<E::Item>> {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(&to)?;
        let (mut batch, mut partitions) = (Vec::new(), 0);
        while let Some(item) = queue.waiting.pop_front_if(|_| partitions < MAX_PARTITIONS) {
            if !E::is_withdrawn(&item) {
                partitions += E::partition_count(&item);
                batch.push(item);
            }
        }
        queue.senders -= usize::from(batch.is_empty());
        Some(batch).filter(|batch| !batch.is_empty())
    }
}

/// Sends Kafka's transaction requests to other brokers.
#[derive(Debug, Clone)]
pub(super) struct PeerClient {
    pub metadata: Arc<Metadata>,
    pub peers: Arc<Peers>,
}

impl PeerClient {
    /// Waits until the response arrives, the connection breaks or `to` is fenced. The connection outlives an
    /// abandoned request, so that a retry cannot overtake it.
    pub async fn request<R: Decodable>(&self, to: BrokerId, body: &RequestBody) -> Option<R> {
        if !serves_transactions(&self.metadata.image(), to) {
            return None;
        }
        let version = body.key().api().max;
        let mut response = tokio::select! {
            biased;
            response = tokio::time::timeout(REQUEST_TIMEOUT, self.peers.request(to, body, version)) => response.ok()?.ok()?,
            () = self.metadata.wait_until(|image| !serves_transactions(image, to)) => return None,
        };
        R::decode(&mut response, generated_version(body.key(), version)).ok()
    }
}

/// A broker of an older release would close the connection, and be suspected of having failed.
fn serves_transactions(image: &Image, id: BrokerId) -> bool {
    let broker = image.broker(id).filter(|broker| !broker.fenced);
    broker
        .is_some_and(|broker| broker.features.iter().any(|range| range.name == feature::TRANSACTION_VERSION))
}
