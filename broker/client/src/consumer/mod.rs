//! A consumer with manual partition assignment.
//!
//! At most one fetch is in flight per broker. Retriable errors, including leader changes, are retried after a
//! backoff; [`Consumer::poll`] returns all others. Each partition's records are returned in offset order and
//! without duplicates, also across failures.

pub(crate) mod decode;
mod fetch;

use crate::admin::{Admin, OffsetSpec};
use crate::client::Client;
use crate::error::ClientError;
use bytes::Bytes;
use fetch::{BrokerFetch, PartitionResult};
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Visibility of transactional records (`isolation.level`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted,
    ReadCommitted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerOptions {
    /// How long the broker may wait for `min_bytes` (`fetch.max.wait.ms`).
    pub max_wait: Duration,
    pub min_bytes: i32,
    /// Limit on a whole response (`fetch.max.bytes`).
    pub max_bytes: i32,
    /// Limit per partition and response (`max.partition.fetch.bytes`).
    pub max_partition_bytes: i32,
    pub isolation: Isolation,
    /// Limit on the decompressed size of one batch.
    pub max_decompressed_bytes: usize,
    /// The consumer's rack, which lets the broker suggest a nearby replica (KIP-392).
    pub rack: String,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            max_wait: Duration::from_millis(500),
            min_bytes: 1,
            max_bytes: 16 << 20,
            max_partition_bytes: 1 << 20,
            isolation: Isolation::ReadUncommitted,
            max_decompressed_bytes: ottla_types::limits::DECODED_RECORD_BYTES,
            rack: String::new(),
        }
    }
}

/// The initial position in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    Beginning,
    End,
    Offset(i64),
    /// The first record at or after this time (Unix milliseconds), or the end if there is none.
    Timestamp(i64),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedRecord {
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// Records fetched from one partition, in offset order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    pub topic: String,
    pub partition: i32,
    pub high_watermark: i64,
    /// The position after these records, and after the markers and aborted records that follow them.
    pub next_offset: i64,
    /// Empty if the position has only passed markers, aborted records or compacted batches.
    pub records: Vec<FetchedRecord>,
}

type Partition = (String, i32);

#[derive(Debug, Clone)]
struct Position {
    offset: i64,
    end: Option<i64>,
    start: Start,
    not_before: Option<Instant>,
    in_flight: bool,
    failing_since: Option<Instant>,
}

impl Position {
    /// Postpones the next fetch after a failure.
    fn back_off(&mut self, client: &Client, cause: &dyn std::fmt::Display) {
        self.not_before = Some(Instant::now() + RETRY_BACKOFF);
        client
            .options()
            .on_delay
            .retrying(self.failing_since.get_or_insert_with(Instant::now).elapsed(), cause);
    }
}

/// Reads manually assigned partitions; it does not join a group.
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    options: ConsumerOptions,
    positions: BTreeMap<Partition, Position>,
    busy: BTreeSet<i32>,
    fetches: JoinSet<BrokerFetch>,
    ready: VecDeque<Fetched>,
}

impl Consumer {
    #[must_use]
    pub fn new(client: Client, options: ConsumerOptions) -> Self {
        Self {
            client,
            options,
            positions: BTreeMap::new(),
            busy: BTreeSet::new(),
            fetches: JoinSet::new(),
            ready: VecDeque::new(),
        }
    }

    /// Assigns a partition, or seeks if it is already assigned. Fails if `start` cannot be resolved.
    pub async fn assign(&mut self, topic: &str, partition: i32, start: Start) -> Result<(), ClientError> {
        self.assign_all(&[TopicPartition::new(topic, partition)], start).await
    }

    /// Like [`Consumer::assign`], with one lookup for each leader.
    pub async fn assign_all(
        &mut self,
        partitions: &[TopicPartition],
        start: Start,
    ) -> Result<(), ClientError> {
        for (at, offset) in self.resolve(partitions, start).await? {
            self.ready.retain(|fetched| fetched.topic != at.topic || fetched.partition != at.partition);
            let key = (at.topic, at.partition);
            let in_flight = self.positions.get(&key).is_some_and(|position| position.in_flight);
            let position =
                Position { offset, end: None, start, not_before: None, in_flight, failing_since: None };
            self.positions.insert(key, position);
        }
        Ok(())
    }

    /// Assigns all partitions of a topic and returns their indexes.
    pub async fn assign_topic(&mut self, topic: &str, start: Start) -> Result<Vec<i32>, ClientError> {
        let indexes = self.client.partitions(topic, false).await?;
        let partitions: Vec<_> = indexes.iter().map(|index| TopicPartition::new(topic, *index)).collect();
        self.assign_all(&partitions, start).await?;
        Ok(indexes)
    }

    /// Stops fetching a partition and discards its buffered records.
    pub fn unassign(&mut self, topic: &str, partition: i32) {
        self.positions.remove(&(topic.to_owned(), partition));
        self.ready.retain(|fetched| fetched.topic != topic || fetched.partition != partition);
    }

    /// Stops fetching a partition but still returns its buffered records.
    pub fn finish(&mut self, topic: &str, partition: i32) {
        self.positions.remove(&(topic.to_owned(), partition));
    }

    /// Whether no partition is assigned and no records are buffered.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.positions.is_empty() && self.ready.is_empty()
    }

    /// Yields topic, partition and next fetch offset for each assigned partition.
    pub fn positions(&self) -> impl Iterator<Item = (&str, i32, i64)> {
        self.positions.iter().map(|((topic, partition), at)| (topic.as_str(), *partition, at.offset))
    }

    /// Whether every partition has been consumed up to its last reported end offset.
    #[must_use]
    pub fn is_at_end(&self) -> bool {
        self.ready.is_empty() && self.positions.values().all(|at| at.end.is_some_and(|end| at.offset >= end))
    }

    async fn resolve(
        &self,
        partitions: &[TopicPartition],
        start: Start,
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let spec = match start {
            Start::Offset(offset) => return Ok(partitions.iter().map(|at| (at.clone(), offset)).collect()),
            Start::Beginning => OffsetSpec::Earliest,
            Start::End => OffsetSpec::Latest,
            Start::Timestamp(timestamp) => OffsetSpec::Timestamp(timestamp),
        };
        let admin = Admin::new(self.client.clone());
        let mut offsets = admin.offsets(partitions, spec, self.options.isolation).await?;
        // A partition without a record at or after the timestamp starts at its end.
        let unmatched: Vec<_> =
            offsets.iter().filter(|(_, offset)| **offset == -1).map(|(at, _)| at.clone()).collect();
        offsets.extend(admin.offsets(&unmatched, OffsetSpec::Latest, self.options.isolation).await?);
        Ok(offsets)
    }

    /// Returns records of one partition, or `None` if none arrive within `timeout`.
    ///
    /// # Errors
    /// Returns non-retriable errors: an unknown partition, an offset out of range, a corrupt batch. The other
    /// partitions remain readable.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Option<Fetched>, ClientError> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(fetched) = self.ready.pop_front() {
                return Ok(Some(fetched));
            }
            self.start_fetches().await?;
            let wake = self.wake_at().map_or(deadline, |wake| wake.min(deadline));
            if self.fetches.is_empty() {
                if Instant::now() >= deadline {
                    return Ok(None);
                }
                tokio::time::sleep_until(wake).await;
                continue;
            }
            match tokio::time::timeout_at(wake, self.fetches.join_next()).await {
                Ok(Some(Ok(result))) => self.accept(result).await?,
                Ok(_) => {}
                Err(_) if Instant::now() >= deadline => return Ok(None),
                Err(_) => {}
            }
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.positions.values().filter_map(|position| position.not_before).min()
    }

    /// Sends a fetch to every leader that has none in flight.
    async fn start_fetches(&mut self) -> Result<(), ClientError> {
        let now = Instant::now();
        let mut by_leader: BTreeMap<i32, Vec<(Partition, i64, i32)>> = BTreeMap::new();
        let mut refreshed = BTreeSet::new();
        let idle = self.positions.iter_mut().filter(|(_, position)| !position.in_flight);
        for (partition, position) in idle {
            if position.not_before.is_some_and(|when| when > now) {
                continue;
            }
            // One refresh of a topic's metadata serves all its partitions.
            let is_retry = position.not_before.take().is_some() && refreshed.insert(&partition.0);
            match self.client.leader(&partition.0, partition.1, is_retry).await {
                Ok(Some(leader)) if !self.busy.contains(&leader.broker) => {
                    let requested = (partition.clone(), position.offset, leader.epoch);
                    by_leader.entry(leader.broker).or_default().push(requested);
                }
                Ok(Some(_)) => {}
                Ok(None) => {
                    position.back_off(&self.client, &format!("{}-{} has no leader", partition.0, partition.1))
                }
                Err(error)
                    if error.is_retriable() && error.code() != Some(ErrorCode::UnknownTopicOrPartition) =>
                {
                    position.back_off(&self.client, &error);
                }
                Err(error) => return Err(error),
            }
        }
        for (broker, requested) in by_leader {
            for (partition, _, _) in &requested {
                if let Some(position) = self.positions.get_mut(partition) {
                    position.in_flight = true;
                }
            }
            self.busy.insert(broker);
            let (client, options) = (self.client.clone(), self.options.clone());
            self.fetches.spawn(async move { fetch::fetch(&client, &options, broker, requested).await });
        }
        Ok(())
    }

    async fn accept(&mut self, result: BrokerFetch) -> Result<(), ClientError> {
        self.busy.remove(&result.broker);
        let mut first_error = None;
        let (mut to_beginning, mut to_end) = (Vec::new(), Vec::new());
        for (partition, requested, outcome) in result.partitions {
            let Some(position) = self.positions.get_mut(&partition) else { continue };
            position.in_flight = false;
            if position.offset != requested {
                continue;
            }
            let failed = match outcome {
                Ok(PartitionResult { fetched, end }) => {
                    position.offset = fetched.next_offset;
                    position.end = Some(end);
                    position.failing_since = None;
                    if fetched.next_offset > requested {
                        self.ready.push_back(fetched);
                    }
                    continue;
                }
                Err(error) => error,
            };
            position.back_off(&self.client, &failed);
            let restart = match (failed.code(), position.start) {
                (Some(ErrorCode::OffsetOutOfRange), Start::Offset(_)) => None,
                (Some(ErrorCode::OffsetOutOfRange), start) => Some(start),
                _ => None,
            };
            if let Some(start) = restart {
                // Retention overtook the consumer: reset the position, like `auto.offset.reset`.
                let overtaken = if start == Start::End { &mut to_end } else { &mut to_beginning };
                overtaken.push(TopicPartition::new(&partition.0, partition.1));
            } else if !failed.is_retriable() {
                first_error.get_or_insert(failed);
            }
        }
        for (partitions, start) in [(to_beginning, Start::Beginning), (to_end, Start::End)] {
            for (at, offset) in self.resolve(&partitions, start).await? {
                self.positions
                    .entry((at.topic, at.partition))
                    .and_modify(|position| position.offset = offset);
            }
        }
        first_error.map_or(Ok(()), Err)
    }
}
