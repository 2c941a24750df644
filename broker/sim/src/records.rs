//! Builds the record batches of the workload, and parses those of clients and coordinators.

use crate::system::{START_WALL_MS, now_ms};
use bytes::{Buf, Bytes};
use ottla_records::control::{self, ControlRecord, Marker};
use ottla_records::{BatchHeader, BuilderOptions, RecordBatch, RecordBatchBuilder, split};
use ottla_types::{LeaderEpoch, Offset, ProducerId, ProducerIdAndEpoch, TimestampMs};
use rand::{random_bool, random_range};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::ops::Range;

/// Numbers all transactions of a run in the order in which they began.
pub type TransactionNumber = u32;

/// The hash of a record's key.
pub type Key = u64;

/// Distinguishes the keys of the workload from those of the coordinators, which begin with a small version.
const KEY_PREFIX: u8 = b'k';

const DELIVER_AFTER: &str = "ottla-deliver-after";
const REMOVAL_MESSAGE: &[u8] = b"Offset removed before it was finished.";

/// Identifies a record within its partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordId {
    /// A record of the producer with this index in the scenario.
    Produced {
        producer: u32,
        sequence: u32,
    },
    /// The record with this index among those that a transaction writes to the partition.
    Transactional {
        producer_id: ProducerId,
        transaction: TransactionNumber,
        index: u32,
    },
    /// The control record that ends a producer's transaction.
    Marker {
        producer: ProducerIdAndEpoch,
        outcome: Marker,
        coordinator_epoch: i32,
    },
    /// A record of the transaction coordinator, with the hash of its transactional id.
    TransactionState {
        key: u64,
        producer: ProducerIdAndEpoch,
        status: Status,
    },
    /// A record of the group or share coordinator, identified by the hash of its key and value.
    Internal(u64),
    DeadLetter(DeadLetter),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeadLetter {
    pub partition: i32,
    pub offset: Offset,
    pub delivery_count: i16,
    /// The two numbers at the start of the copied value.
    pub value: Option<(u32, u32)>,
    /// Only the letter for a range has this.
    pub last_offset: Option<Offset>,
    pub is_of_removal: bool,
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
    pub timestamp_ms: TimestampMs,
    /// The end of the delay that a header asks for.
    pub deliver_at: Option<TimestampMs>,
    /// Absent in markers, and in topics that have neither compaction nor a job queue.
    pub key: Option<Key>,
    pub is_tombstone: bool,
    /// The producer in whose transaction the record is. Absent in markers.
    pub transaction: Option<ProducerId>,
}

/// The effect of a record on its key.
#[derive(Debug, Clone, Copy)]
pub struct Update {
    key: u8,
    is_deletion: bool,
}

impl Update {
    /// Returns one update for each of `count` records, or none if the topic is not compacted. Each key is
    /// written for only two seconds, so that no later value hides one that has returned or is lost.
    pub fn random(count: usize, is_compacted: bool) -> Vec<Self> {
        let random =
            |_| Self { key: (now_ms() / 400) as u8 + random_range(0..5), is_deletion: random_bool(0.3) };
        (0..if is_compacted { count } else { 0 }).map(random).collect()
    }

    /// Returns the keys for a batch of `count` jobs. Some batches have none.
    pub fn of_jobs(count: usize) -> Vec<Self> {
        let random = |_| Self { key: (now_ms() / 800) as u8 + random_range(0..4), is_deletion: false };
        (0..if random_bool(0.8) { count } else { 0 }).map(random).collect()
    }
}

/// The timestamp of a batch, and the delays of its records.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    timestamp_ms: TimestampMs,
    max_delay_ms: u64,
}

impl Timing {
    pub fn new(age_ms: i64, max_delay_ms: u64) -> Self {
        Self { timestamp_ms: START_WALL_MS + now_ms() as i64 - age_ms, max_delay_ms }
    }

    /// A quarter of the records have a delay. It follows from the value, so that a retry has the same bytes.
    fn delay_ms(self, value: &[u8]) -> Option<u64> {
        hash(value).checked_rem(4 * self.max_delay_ms).filter(|ms| *ms < self.max_delay_ms)
    }
}

/// The content of one batch of a producer without transactions.
pub struct NewBatch {
    pub producer: u32,
    pub sequences: Range<u32>,
    pub is_idempotent: bool,
    pub record_bytes: usize,
    pub timing: Timing,
    pub updates: Vec<Update>,
}

impl NewBatch {
    pub fn encode(&self) -> Bytes {
        self.encode_as(self.producer)
    }

    /// Uses the producer id of the producer with this index.
    pub fn encode_as(&self, index: u32) -> Bytes {
        // The ids are far above those that the cluster assigns to transactional producers.
        let id = i64::from(index) + (1 << 40);
        let producer = self.is_idempotent.then_some((id, 0, self.sequences.start as i32));
        let options = BuilderOptions { producer, ..BuilderOptions::default() };
        encode(options, self.producer, self.sequences.clone(), &self.updates, self.record_bytes, self.timing)
    }
}

pub fn transactional_batch(
    producer: ProducerIdAndEpoch,
    base_sequence: u32,
    transaction: TransactionNumber,
    indexes: Range<u32>,
    updates: &[Update],
    timing: Timing,
) -> Bytes {
    let producer = Some((producer.id.0, producer.epoch.0, base_sequence as i32));
    let options = BuilderOptions { producer, transactional: true, ..BuilderOptions::default() };
    encode(options, transaction, indexes, updates, 8, timing)
}

/// Builds one record for each number. Its value, or the header of a tombstone, begins with `source` and that
/// number.
fn encode(
    options: BuilderOptions,
    source: u32,
    numbers: Range<u32>,
    updates: &[Update],
    bytes: usize,
    timing: Timing,
) -> Bytes {
    let mut builder = RecordBatchBuilder::new(BuilderOptions { leader_epoch: -1, ..options });
    let (mut value, timestamp_ms) = (vec![0; bytes], timing.timestamp_ms);
    for (index, number) in numbers.enumerate() {
        value[..4].copy_from_slice(&source.to_be_bytes());
        value[4..8].copy_from_slice(&number.to_be_bytes());
        let key = updates.get(index).map(|update| [KEY_PREFIX, update.key]);
        let key = key.as_ref().map(|key| &key[..]);
        let appended = if updates.get(index).is_some_and(|update| update.is_deletion) {
            builder.append(timestamp_ms, key, None, &[("id", Some(&value[..]))])
        } else if let Some(ms) = timing.delay_ms(&value[..8]) {
            builder.append(
                timestamp_ms,
                key,
                Some(&value[..]),
                &[(DELIVER_AFTER, Some(ms.to_string().as_bytes()))],
            )
        } else {
            builder.append(timestamp_ms, key, Some(&value[..]), &[])
        };
        appended.expect("the batch is small");
    }
    builder.build()
}

/// Returns the records of consecutive batches. A damaged batch fails the run.
pub fn parse(bytes: Bytes) -> Vec<Record> {
    split(bytes).flat_map(|batch| parse_batch(&batch.expect("a stored batch is malformed"))).collect()
}

/// The offset after the last of the batches, which may have lost records to compaction.
pub fn next_offset(bytes: Bytes) -> Option<Offset> {
    split(bytes).last().map(|batch| batch.expect("a stored batch is malformed").header.next_offset())
}

/// The wrong checksums that a fault has written. A broker serves their batches until it finds the damage.
pub static PLANTED_CHECKSUMS: parking_lot::Mutex<Vec<u32>> = parking_lot::Mutex::new(Vec::new());

pub fn parse_batch(batch: &RecordBatch) -> Vec<Record> {
    let is_intact = batch.verify_crc().is_ok() || PLANTED_CHECKSUMS.lock().contains(&batch.header.crc);
    assert!(is_intact, "a stored batch is corrupt: {:?}", batch.header);
    let records = batch.records(1 << 20).expect("a stored batch is malformed").map(|record| {
        let record = record.expect("a stored record is malformed");
        let (header, is_data) = (&batch.header, !batch.header.is_control());
        Record {
            offset: record.offset,
            id: identify(header, &record),
            epoch: LeaderEpoch(header.leader_epoch),
            timestamp_ms: record.timestamp,
            deliver_at: numeric_header(&record, DELIVER_AFTER).map(|ms| record.timestamp + ms),
            key: record.key.as_deref().filter(|_| is_data).map(hash),
            is_tombstone: record.value.is_none(),
            transaction: (is_data && header.is_transactional()).then_some(ProducerId(header.producer_id)),
        }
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
    if let Some(letter) = dead_letter(record) {
        return RecordId::DeadLetter(letter);
    }
    let value = record.value.clone().or_else(|| record.headers.first()?.value.clone());
    match (record.key.as_deref(), value) {
        (None | Some([KEY_PREFIX, _]), Some(mut value)) if header.is_transactional() => {
            RecordId::Transactional {
                producer_id: producer.id,
                transaction: value.get_u32(),
                index: value.get_u32(),
            }
        }
        (None | Some([KEY_PREFIX, _]), Some(mut value)) => {
            RecordId::Produced { producer: value.get_u32(), sequence: value.get_u32() }
        }
        // The group coordinator writes no key with version 0, and that of a share snapshot has further fields.
        (Some(key @ [0, 0, 0, length, id @ ..]), Some(value)) if id.len() == usize::from(*length) => {
            transaction_state(hash(key), value)
        }
        content => RecordId::Internal(hash(content)),
    }
}

fn numeric_header(record: &ottla_records::Record, name: &str) -> Option<i64> {
    let header = record.headers.iter().find(|header| header.key == name)?;
    str::from_utf8(header.value.as_deref()?).ok()?.parse().ok()
}

fn dead_letter(record: &ottla_records::Record) -> Option<DeadLetter> {
    Some(DeadLetter {
        partition: numeric_header(record, "__dlq.errors.partition")? as i32,
        offset: numeric_header(record, "__dlq.errors.offset")?,
        delivery_count: numeric_header(record, "__dlq.errors.delivery.count").unwrap_or(0) as i16,
        value: record.value.clone().map(|mut copy| (copy.get_u32(), copy.get_u32())),
        last_offset: numeric_header(record, "__dlq.errors.last.offset"),
        is_of_removal: record.headers.iter().any(|header| header.value.as_deref() == Some(REMOVAL_MESSAGE)),
    })
}

fn hash(content: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(content)
}

/// Decodes the leading fields of Kafka's `TransactionLogValue`, independently of the broker's decoder.
fn transaction_state(key: u64, mut value: Bytes) -> RecordId {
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
    RecordId::TransactionState { key, producer, status }
}
