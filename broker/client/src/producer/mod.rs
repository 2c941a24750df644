//! A producer with batching, compression and optional idempotence.
//!
//! Each partition has at most one batch in flight, which preserves order and sequence numbers across
//! failures; the next batch fills meanwhile. The buffer is bounded in bytes, and [`Producer::send`] waits
//! while it is full. A record is delivered only once its [`Delivery`] succeeds. A batch that the broker finds
//! too large is split and sent again (KIP-126), so only a record that is too large by itself fails.

mod batch;
mod sender;

use crate::client::Client;
use crate::error::ClientError;
use crate::partitioner::{Sticky, by_key};
use batch::{Accumulator, Command, Pending};
use bytes::Bytes;
use kafka_protocol::messages::InitProducerIdRequest;
use ottla_records::Compression;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;

/// A topic's partitions are taken from the client's cache this often, instead of for each record.
const ROUTE_MAX_AGE: Duration = Duration::from_millis(100);

/// The acknowledgement that a record needs (`acks`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// The broker sends no response.
    None,
    /// The leader has appended the record.
    Leader,
    /// All in-sync replicas have the record.
    All,
}

impl Acks {
    fn code(self) -> i16 {
        match self {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct ProducerOptions {
    pub acks: Acks,
    pub compression: Compression,
    /// The compression level; `None` uses the codec's default.
    pub level: Option<i32>,
    /// How long a batch waits for more records.
    pub linger: Duration,
    /// Target size of a batch before compression.
    pub batch_bytes: usize,
    /// Limit on the total size of undelivered records.
    pub buffer_bytes: usize,
    /// Lets the broker deduplicate retried batches. Requires [`Acks::All`].
    pub idempotent: bool,
    /// Time limit for delivering a batch, including retries.
    pub delivery_timeout: Duration,
    /// How long the broker may wait for replication.
    pub request_timeout: Duration,
    /// Whether sending to an unknown topic may auto-create it.
    pub create_topics: bool,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            compression: Compression::None,
            level: None,
            linger: Duration::from_millis(5),
            batch_bytes: 256 << 10,
            buffer_bytes: 32 << 20,
            idempotent: true,
            delivery_timeout: Duration::from_secs(120),
            request_timeout: Duration::from_secs(30),
            create_topics: true,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OutgoingRecord {
    pub topic: String,
    /// `None` partitions by key, or uses the sticky partitioner if there is no key.
    pub partition: Option<i32>,
    pub key: Option<Bytes>,
    /// `None` is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
    /// Unix milliseconds; `None` uses the current time.
    pub timestamp: Option<i64>,
}

impl OutgoingRecord {
    fn bytes(&self) -> usize {
        let part = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
        let headers: usize = self.headers.iter().map(|(key, value)| key.len() + part(value) + 10).sum();
        part(&self.key) + part(&self.value) + headers + 40
    }
}

/// The position of an acknowledged record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivered {
    pub partition: i32,
    /// The offset, or -1 if unknown, as with [`Acks::None`].
    pub offset: i64,
    /// The log append time if the topic uses it, otherwise the create time.
    pub timestamp: i64,
}

/// The pending result of [`Producer::send`].
#[derive(Debug)]
pub struct Delivery {
    outcome: oneshot::Receiver<Result<Delivered, Box<ClientError>>>,
}

impl Delivery {
    /// Waits until the record is acknowledged, is rejected or times out.
    pub async fn wait(self) -> Result<Delivered, ClientError> {
        match self.outcome.await {
            Ok(outcome) => outcome.map_err(|error| *error),
            Err(_) => Err(ClientError::Misuse("the producer was closed".to_owned())),
        }
    }
}

/// Sends records to a cluster. Buffered records are still sent after it is dropped.
#[derive(Debug)]
pub struct Producer {
    client: Client,
    options: ProducerOptions,
    commands: mpsc::Sender<Command>,
    buffer: Arc<Semaphore>,
    routes: Mutex<BTreeMap<String, Route>>,
}

impl Producer {
    /// Creates a producer. An idempotent producer first obtains a producer id, which can fail.
    pub async fn new(client: Client, options: ProducerOptions) -> Result<Self, ClientError> {
        let idempotent = options.idempotent && options.acks == Acks::All;
        let producer_id = if idempotent { Some(init_producer_id(&client).await?) } else { None };
        let (commands, queue) = mpsc::channel(1024);
        let accumulator = Accumulator::new(client.clone(), options.clone(), producer_id);
        tokio::spawn(accumulator.run(queue));
        let buffer = Arc::new(Semaphore::new(options.buffer_bytes.min(u32::MAX as usize)));
        Ok(Self { client, options, commands, buffer, routes: Mutex::default() })
    }

    /// Queues a record, waiting while the buffer is full.
    ///
    /// # Errors
    /// Fails if the topic or partition does not exist, or the record is larger than the buffer.
    pub async fn send(&self, mut record: OutgoingRecord) -> Result<Delivery, ClientError> {
        let partition = match self.partition_of(&record) {
            Some(partition) => partition?,
            None => Box::pin(self.look_up_partition_of(&record)).await?,
        };
        let bytes = record.bytes();
        if bytes > self.options.buffer_bytes {
            let limit = self.options.buffer_bytes;
            return Err(ClientError::Misuse(format!(
                "a record of {bytes} bytes exceeds the producer buffer of {limit} bytes"
            )));
        }
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        let closed = || ClientError::Misuse("the producer was closed".to_owned());
        // Most records need not wait, and are spared the futures for that.
        let buffer = match Arc::clone(&self.buffer).try_acquire_many_owned(permits) {
            Ok(buffer) => buffer,
            Err(_) => {
                Box::pin(Arc::clone(&self.buffer).acquire_many_owned(permits)).await.map_err(|_| closed())?
            }
        };
        let slot = match self.commands.try_reserve() {
            Ok(slot) => slot,
            Err(_) => Box::pin(self.commands.reserve()).await.map_err(|_| closed())?,
        };
        let (outcome, delivery) = oneshot::channel();
        let topic = std::mem::take(&mut record.topic);
        let pending = Box::new(Pending { record, bytes, outcome, _buffer: buffer });
        slot.send(Command::Send { topic, partition, pending });
        Ok(Delivery { outcome: delivery })
    }

    /// Sends all buffered records without lingering and waits until each has succeeded or failed. With
    /// [`Acks::None`] it waits until the brokers have read them, so that the process may exit.
    pub async fn flush(&self) {
        let (done, flushed) = oneshot::channel();
        if self.commands.send(Command::Flush(done)).await.is_ok() {
            let _ = flushed.await;
        }
        if self.options.acks == Acks::None {
            self.client.drain_connections().await;
        }
    }

    /// Returns `None` unless the topic's partitions were looked up recently.
    fn partition_of(&self, record: &OutgoingRecord) -> Option<Result<i32, ClientError>> {
        let mut routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        let route =
            routes.get_mut(&record.topic).filter(|route| route.looked_up_at.elapsed() < ROUTE_MAX_AGE)?;
        Some(route.choose(record, self.options.batch_bytes))
    }

    async fn look_up_partition_of(&self, record: &OutgoingRecord) -> Result<i32, ClientError> {
        let partitions = self.client.partitions(&record.topic, self.options.create_topics).await?;
        let mut routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        let sticky = routes.remove(&record.topic).map(|route| route.sticky).unwrap_or_default();
        let route = Route { partitions, sticky, looked_up_at: Instant::now() };
        routes.entry(record.topic.clone()).or_insert(route).choose(record, self.options.batch_bytes)
    }
}

/// The partitions of one topic, in ascending order.
#[derive(Debug)]
struct Route {
    partitions: Vec<i32>,
    sticky: Sticky,
    looked_up_at: Instant,
}

impl Route {
    fn choose(&mut self, record: &OutgoingRecord, batch_bytes: usize) -> Result<i32, ClientError> {
        let (topic, count) = (&record.topic, self.partitions.len());
        let index = match (record.partition, &record.key) {
            (Some(requested), _) => self.partitions.binary_search(&requested).map_err(|_| {
                ClientError::Misuse(format!(
                    "topic {topic:?} has {count} partitions; partition {requested} does not exist"
                ))
            })?,
            (None, Some(key)) => by_key(key, count),
            (None, None) => self.sticky.next(record.bytes(), count, batch_bytes),
        };
        let partition = self.partitions.get(index).copied();
        partition.ok_or_else(|| ClientError::Misuse(format!("topic {topic:?} has no partitions")))
    }
}

pub(crate) async fn init_producer_id(client: &Client) -> Result<(i64, i16), ClientError> {
    let deadline = Instant::now() + client.options().retry_timeout;
    let mut backoff = crate::client::Backoff::default();
    loop {
        let request =
            InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(60_000);
        let response = client.any().await?.send(request).await?;
        match crate::error::ApiError::check_code(response.error_code) {
            Ok(()) => return Ok((*response.producer_id, response.producer_epoch)),
            Err(error) if error.code.is_retriable() && Instant::now() < deadline => {
                backoff.wait(client, ClientError::refused("a producer id", error)).await;
            }
            Err(error) => return Err(ClientError::refused("a producer id", error)),
        }
    }
}
