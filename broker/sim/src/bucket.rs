//! The bucket of tiered storage, behind a network that fails.
//!
//! A request takes effect atomically at the store, whether or not its caller still waits or lives. Reads and
//! listings are consistent, as the design requires.

use crate::system::now_ms;
use async_trait::async_trait;
use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use ottla_bucket::{Bucket, BucketError, MemoryBucket, Pieces};
use ottla_types::BrokerId;
use parking_lot::Mutex;
use rand::seq::SliceRandom;
use rand::{random_bool, random_range, rng};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::sleep;

/// A request reaches the store within this time, or never.
const MAX_DELAY_MS: u64 = 2_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BucketFault {
    /// Some requests are refused, and some responses break midway.
    Errors,
    Slowness,
    /// Some requests fail for their caller, but take effect before or up to two seconds after that.
    LostResponses,
    /// Some uploads of records or pages are stored with a flipped bit.
    Corruption,
    /// Every request is refused.
    Outage,
}

impl BucketFault {
    /// The share of the requests that the fault affects.
    fn probability(self) -> f64 {
        if self == Self::Outage { 1.0 } else { 0.25 }
    }
}

#[derive(Debug)]
pub enum Change {
    Created(String),
    Deleted(Vec<String>),
    /// A broker has read the whole object.
    Downloaded(BrokerId, String),
}

type Effect = Box<dyn FnOnce(&MemoryBucket) -> Option<Change> + Send>;

#[derive(Default)]
pub struct Store {
    pub content: Arc<MemoryBucket>,
    /// The requests on their way, each with the time of its arrival.
    requests: Mutex<Vec<(u64, Effect)>>,
    faults_until_ms: Mutex<BTreeMap<(BrokerId, BucketFault), u64>>,
}

impl Store {
    pub fn connect(self: &Arc<Self>, broker: BrokerId) -> Arc<dyn Bucket> {
        Arc::new(Client { store: self.clone(), broker })
    }

    pub fn impair(&self, broker: BrokerId, fault: BucketFault, until_ms: u64) {
        self.faults_until_ms.lock().insert((broker, fault), until_ms);
    }

    /// Executes the requests that arrive in this millisecond, and calls `observe` after each change.
    pub fn tick(&self, mut observe: impl FnMut(Change)) {
        let arrived: Vec<_> =
            self.requests.lock().extract_if(.., |(arrival_ms, _)| *arrival_ms <= now_ms()).collect();
        for (_, effect) in arrived {
            if let Some(change) = effect(&self.content) {
                tracing::debug!(ms = now_ms(), ?change, "bucket");
                observe(change);
            }
        }
    }
}

/// Completes work on a [`MemoryBucket`].
pub fn at_once<T>(work: impl Future<Output = T>) -> T {
    work.now_or_never().expect("a bucket in memory never waits")
}

/// The store as one broker reaches it.
#[derive(Clone)]
struct Client {
    store: Arc<Store>,
    broker: BrokerId,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the bucket of broker {}", self.broker)
    }
}

impl Client {
    fn suffers(&self, fault: BucketFault) -> bool {
        let until_ms = self.store.faults_until_ms.lock().get(&(self.broker, fault)).copied();
        now_ms() < until_ms.unwrap_or(0) && random_bool(fault.probability())
    }

    fn latency_ms(&self) -> u64 {
        random_range(1..if self.suffers(BucketFault::Slowness) { MAX_DELAY_MS } else { 15 })
    }

    /// `change` describes the effect of an `operation` that succeeds.
    async fn request<T: Send + 'static>(
        &self,
        change: Option<Change>,
        operation: impl FnOnce(&MemoryBucket) -> Result<T, BucketError> + Send + 'static,
    ) -> Result<T, BucketError> {
        let return_trip = Duration::from_millis(self.latency_ms());
        if self.suffers(BucketFault::Outage) || self.suffers(BucketFault::Errors) {
            sleep(return_trip).await;
            return Err(BucketError::Failed("the store is unavailable".to_owned()));
        }
        let is_lost = self.suffers(BucketFault::LostResponses);
        let is_late = is_lost && random_bool(0.5);
        let delay_ms = if is_late { random_range(1..MAX_DELAY_MS) } else { self.latency_ms() };
        let (sender, receiver) = oneshot::channel();
        let effect: Effect = Box::new(move |content| {
            let result = operation(content);
            let change = change.filter(|_| result.is_ok());
            let _ = sender.send(result);
            change
        });
        self.store.requests.lock().push((now_ms() + delay_ms, effect));
        let result = if is_lost {
            Err(BucketError::Failed("the request has timed out".to_owned()))
        } else {
            receiver.await.expect("the store executes every request")
        };
        sleep(return_trip).await;
        result
    }

    fn request_pieces<T: Send + 'static>(
        &self,
        change: Option<Change>,
        operation: impl FnOnce(&MemoryBucket) -> Result<Vec<T>, BucketError> + Send + 'static,
    ) -> Pieces<T> {
        let client = self.clone();
        let response = async move {
            let mut pieces: Vec<_> = match client.request(change, operation).await {
                Ok(pieces) => pieces.into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error)],
            };
            if client.suffers(BucketFault::Errors) {
                pieces.truncate(random_range(0..=pieces.len()));
                pieces.push(Err(BucketError::Failed("the connection was reset".to_owned())));
            }
            stream::iter(pieces)
        };
        response.flatten_stream().boxed()
    }
}

#[async_trait]
impl Bucket for Client {
    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        let mut bytes = parts.concat();
        if name.contains("/objects/") && self.suffers(BucketFault::Corruption) {
            let position = random_range(0..bytes.len());
            bytes[position] ^= 1;
        }
        let name = name.to_owned();
        let change = Change::Created(name.clone());
        let result = self
            .request(Some(change), move |content| at_once(content.create(&name, vec![bytes.into()])))
            .await;
        // A real client repeats a request whose response was lost, and then finds its own object.
        if result.is_ok() && self.suffers(BucketFault::LostResponses) {
            Err(BucketError::Exists)
        } else {
            result
        }
    }

    fn read(&self, name: &str, range: Option<Range<u64>>) -> Pieces<Bytes> {
        let name = name.to_owned();
        let change = range.is_none().then(|| Change::Downloaded(self.broker, name.clone()));
        self.request_pieces(change, move |content| {
            let bytes = at_once(content.get(&name, range, usize::MAX))?;
            Ok(bytes.chunks(random_range(100..2_000)).map(Bytes::copy_from_slice).collect())
        })
    }

    fn list(&self, folder: &str) -> Pieces<String> {
        let folder = folder.to_owned();
        self.request_pieces(None, move |content| {
            let mut names: Vec<String> = at_once(content.list(&folder).try_collect())?;
            names.shuffle(&mut rng());
            Ok(names)
        })
    }

    async fn folders(&self, parent: &str) -> Result<Vec<String>, BucketError> {
        let parent = parent.to_owned();
        self.request(None, move |content| at_once(content.folders(&parent))).await
    }

    async fn delete(&self, names: Vec<String>) -> Result<(), BucketError> {
        let change = Change::Deleted(names.clone());
        self.request(Some(change), move |content| at_once(content.delete(names))).await
    }
}
