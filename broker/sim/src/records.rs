//! Builds the record batches of the workload, and parses those of clients and coordinators.

use crate::system::{START_WALL_MS, now_ms};
use bytes::{Buf, Bytes};
use ottla_records::control::{self, ControlRecord, Marker};
use ottla_records::{BatchHeader, BuilderOptions, RecordBatch, RecordBatchBuilder, split};
use ottla_types::{LeaderEpoch, Offset, ProducerId, ProducerIdAndEpoch};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;

/// Numbers all transactions of a run in the order in which they began.
pub type TransactionNumber = u32;

/// Identifies a record within its partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordId {
    /// A record of the producer with this index in the scenario.
    Produced { producer: u32, sequence: u32 },
    /// The record with this index among those that a transaction writes to the partition.
    Transactional { producer_id: ProducerId, transaction: TransactionNumber, index: u32 },
    /// The control record that ends a producer's transaction.
    Marker { producer: ProducerIdAndEpoch, outcome: Marker, coordinator_epoch: i32 },
    /// A record of the transaction coordinator.
    TransactionState { producer: ProducerIdAndEpoch, status: Status },
    /// A record of the group coordinator, identified by the hash of its key and value.
    Internal(u64),
}

/// The state of a transactional id in `__transaction_state`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Ongoing,
    Prepare(Marker),
    /// Empty, CompleteCommit or CompleteAbort.
    Idle,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record {
    pub offset: Offset,
    pub id: RecordId,
    /// The epoch of the leader that appended the record.
    pub epoch: LeaderEpoch,
}

/// The content of one batch of a producer without transactions.
pub struct NewBatch {
    pub producer: u32,
    pub sequences: Range<u32>,
    pub is_idempotent: bool,
    pub record_bytes: usize,
    pub timestamp_ms: i64,
}

impl NewBatch {
    pub fn encode(&self) -> Bytes {
        // The ids are far above those that the cluster assigns to transactional producers.
        let id = i64::from(self.producer) + (1 << 40);
        let producer = self.is_idempotent.then_some((id, 0, self.sequences.start as i32));
        let options = BuilderOptions { producer, ..BuilderOptions::default() };
        encode(options, self.producer, self.sequences.clone(), self.record_bytes, self.timestamp_ms)
    }
}

pub fn transactional_batch(
    producer: ProducerIdAndEpoch,
    base_sequence: u32,
    transaction: TransactionNumber,
    indexes: Range<u32>,
) -> Bytes {
    let producer = Some((producer.id.0, producer.epoch.0, base_sequence as i32));
    let options = BuilderOptions { producer, transactional: true, ..BuilderOptions::default() };
    encode(options, transaction, indexes, 8, START_WALL_MS + now_ms() as i64)
}

/// Builds one record for each number. Its value begins with `source` and that number.
fn encode(
    options: BuilderOptions,
    source: u32,
    numbers: Range<u32>,
    bytes: usize,
    timestamp_ms: i64,
) -> Bytes {
    let mut builder = RecordBatchBuilder::new(BuilderOptions { leader_epoch: -1, ..options });
    let mut value = vec![0; bytes];
    for number in numbers {
        value[..4].copy_from_slice(&source.to_be_bytes());
        value[4..8].copy_from_slice(&number.to_be_bytes());
        builder.append(timestamp_ms, None, Some(&value[..]), &[]).expect("the batch is small");
    }
    builder.build()
}

/// Returns the records of consecutive batches. A damaged batch fails the run.
pub fn parse(bytes: Bytes) -> Vec<Record> {
    split(bytes).flat_map(|batch| parse_batch(&batch.expect("a stored batch is malformed"))).collect()
}

pub fn parse_batch(batch: &RecordBatch) -> Vec<Record> {
    batch.verify_crc().expect("a stored batch is corrupt");
    let records = batch.records(1 << 20).expect("a stored batch is malformed").map(|record| {
        let record = record.expect("a stored record is malformed");
        let id = identify(&batch.header, &record);
        Record { offset: record.offset, id, epoch: LeaderEpoch(batch.header.leader_epoch) }
    });
    records.collect()
}

fn identify(header: &BatchHeader, record: &ottla_records::Record) -> RecordId {
    let producer = ProducerIdAndEpoch::new(header.producer_id, header.producer_epoch);
    if header.is_control() {
        let Ok(ControlRecord::EndTransaction { marker, coordinator_epoch }) = control::parse(record) else {
            panic!("a control record is no transaction marker: {record:?}");
        };
        return RecordId::Marker { producer, outcome: marker, coordinator_epoch };
    }
    match (record.key.as_deref(), record.value.clone()) {
        (None, Some(mut value)) if header.is_transactional() => RecordId::Transactional {
            producer_id: producer.id,
            transaction: value.get_u32(),
            index: value.get_u32(),
        },
        (None, Some(mut value)) => {
            RecordId::Produced { producer: value.get_u32(), sequence: value.get_u32() }
        }
        // The group coordinator writes no key with version 0.
        (Some([0, 0, ..]), Some(value)) => transaction_state(value),
        content => RecordId::Internal(BuildHasherDefault::<DefaultHasher>::new().hash_one(content)),
    }
}

/// Decodes the leading fields of Kafka's `TransactionLogValue`, independently of the broker's decoder.
fn transaction_state(mut value: Bytes) -> RecordId {
    let _version = value.get_i16();
    let producer = ProducerIdAndEpoch::new(value.get_i64(), value.get_i16());
    let _timeout_ms = value.get_i32();
    let status = match value.get_i8() {
        1 => Status::Ongoing,
        2 => Status::Prepare(Marker::Commit),
        3 => Status::Prepare(Marker::Abort),
        0 | 4 | 5 => Status::Idle,
        status => panic!("transaction status {status} must not be stored"),
    };
    RecordId::TransactionState { producer, status }
}
