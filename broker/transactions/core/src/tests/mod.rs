//! Tests of the transaction coordinator, and the driver that they share.

mod durability;
mod random;
mod records;
mod transitions;

use super::*;
use ottla_metadata::memory::{Ledger, Use};
use ottla_types::TransactionVersion::{self, V0, V2};
use ottla_types::{ErrorCode, LeaderEpoch, ProducerId, ProducerIdAndEpoch, Timestamps, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

const ID: &str = "app";
const TIMEOUT_MS: i32 = 10_000;
const NEW: ProducerIdAndEpoch = ProducerIdAndEpoch::NONE;
const INIT: Operation = Operation::Init { timeout_ms: TIMEOUT_MS };

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new("orders", index)
}

fn add(indexes: &[i32], version: TransactionVersion) -> Operation {
    Operation::Add { partitions: indexes.iter().copied().map(partition).collect(), version }
}

const fn commit(version: TransactionVersion) -> Operation {
    Operation::End { is_commit: true, version }
}

const fn abort(version: TransactionVersion) -> Operation {
    Operation::End { is_commit: false, version }
}

const fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch::new(id, epoch)
}

/// A shard with its log. Appends, replication and markers happen only when a test asks for them.
struct Driver {
    shard: Shard<u64>,
    quota: Arc<Ledger>,
    epoch: LeaderEpoch,
    at: Timestamps,
    log: Vec<EncodedRecord>,
    /// The number of records below the high watermark.
    committed_records: usize,
    appended: Sequence,
    markers: Vec<(Arc<str>, Marker)>,
    responses: BTreeMap<u64, Response>,
    next_token: u64,
    next_producer_id: i64,
}

impl Driver {
    fn new() -> Self {
        Self::with_memory(usize::MAX)
    }

    fn with_memory(bytes: usize) -> Self {
        let quota = Arc::new(only_minimum(bytes));
        let mut driver = Self {
            shard: Shard::new(Config::default(), LeaderEpoch(0), quota.clone()),
            quota,
            epoch: LeaderEpoch(0),
            at: Timestamps { now_ms: 1_000, wall_ms: 1_700_000_000_000 },
            log: Vec::new(),
            committed_records: 0,
            appended: Sequence::LOADED,
            markers: Vec::new(),
            responses: BTreeMap::new(),
            next_token: 0,
            next_producer_id: 1,
        };
        driver.fail_over(0);
        driver.replicate();
        driver
    }

    /// Starts with an idle producer at `epoch`, whose id is 0.
    fn at_epoch(epoch: i16) -> Self {
        let mut driver = Self::new();
        driver.call(NEW, INIT).unwrap();
        let transaction = Transaction { producer: producer(0, epoch), ..driver.state().clone() };
        driver.log.push(record::encode(ID, Some(&transaction), V2));
        driver.fail_over(driver.log.len());
        driver.replicate();
        driver
    }

    /// Loads a new coordinator from the first `records` of the log.
    fn fail_over(&mut self, records: usize) {
        assert!(records >= self.committed_records, "committed records survive an election");
        self.log.truncate(records);
        self.epoch = self.epoch.next();
        self.shard = Shard::new(Config::default(), self.epoch, self.quota.clone());
        self.shard.set_level(V2);
        for (key, value) in &self.log {
            self.shard.replay(Record::decode(key, value.as_deref()).unwrap().unwrap(), self.at);
        }
        self.shard.loaded(self.at);
        self.appended = Sequence::LOADED;
        self.markers.clear();
    }

    fn collect(&mut self) {
        for (token, response) in self.shard.drain_responses() {
            assert!(self.responses.insert(token, response).is_none(), "a request was answered twice");
        }
    }

    fn send_as(&mut self, id: &str, producer: ProducerIdAndEpoch, operation: Operation) -> u64 {
        self.next_token += 1;
        self.next_producer_id += 1;
        let new_producer_id = Some(ProducerId(self.next_producer_id));
        let request = Request { transactional_id: id.into(), producer, operation, new_producer_id };
        self.shard.handle(self.next_token, request, self.at);
        self.collect();
        self.next_token
    }

    fn send(&mut self, producer: ProducerIdAndEpoch, operation: Operation) -> u64 {
        self.send_as(ID, producer, operation)
    }

    fn append(&mut self) {
        while let Some(batch) = self.shard.next_batch(self.at.now_ms) {
            self.log.extend(batch.records);
            self.shard.appended(batch.sequence);
            self.appended = batch.sequence;
        }
    }

    fn fail_append(&mut self) {
        if self.shard.next_batch(self.at.now_ms).is_some() {
            self.shard.append_failed(ErrorCode::CoordinatorNotAvailable, self.at.now_ms);
            self.collect();
        }
    }

    fn replicate(&mut self) {
        self.committed_records = self.log.len();
        self.markers.extend(self.shard.committed(self.appended, self.at));
        self.collect();
    }

    fn write_markers(&mut self) -> Vec<Marker> {
        let markers = std::mem::take(&mut self.markers);
        markers.iter().for_each(|(id, _)| self.shard.markers_written(id, self.at));
        self.collect();
        markers.into_iter().map(|(_, marker)| marker).collect()
    }

    fn advance(&mut self, ms: u64) {
        self.at.now_ms += ms;
        self.at.wall_ms += i64::try_from(ms).unwrap();
        if self.shard.poll_timeout() <= self.at.now_ms {
            self.shard.handle_timeout(self.at);
            self.collect();
        }
    }

    /// Appends and commits what is due, and writes the resulting markers.
    fn settle(&mut self) -> Vec<Marker> {
        self.append();
        self.replicate();
        self.write_markers()
    }

    /// Runs one request on a healthy cluster.
    fn call(
        &mut self,
        producer: ProducerIdAndEpoch,
        operation: Operation,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        let token = self.send(producer, operation);
        self.settle();
        self.responses.remove(&token).unwrap().map(|reply| match reply {
            Reply::Producer(producer) => producer,
            other => panic!("unexpected {other:?}"),
        })
    }

    /// Initializes a producer and adds partition 0 to its transaction.
    fn begin(&mut self, version: TransactionVersion) -> ProducerIdAndEpoch {
        let producer = self.call(NEW, INIT).unwrap();
        self.call(producer, add(&[0], version)).unwrap()
    }

    fn state(&self) -> &Transaction {
        self.shard.describe(ID).unwrap()
    }
}

/// A broker without a reserve, which guarantees `bytes` to transactional ids.
fn only_minimum(bytes: usize) -> Ledger {
    Ledger::new(bytes.saturating_mul(128), 0)
}
