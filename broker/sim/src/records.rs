//! Builds and parses the record batches of the workload.

use bytes::{Buf, Bytes};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder, split};
use ottla_types::{LeaderEpoch, Offset};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// Identifies a record within its partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordId {
    /// A record of the producer with this index in the scenario.
    Produced { producer: u32, sequence: u32 },
    /// A record of the group coordinator, identified by the hash of its key and value.
    Internal(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record {
    pub offset: Offset,
    pub id: RecordId,
    /// The epoch of the leader that appended the record.
    pub epoch: LeaderEpoch,
}

/// The content of one batch of the workload.
pub struct NewBatch {
    pub producer: u32,
    pub sequences: std::ops::Range<u32>,
    pub is_idempotent: bool,
    pub record_bytes: usize,
    pub timestamp_ms: i64,
}

impl NewBatch {
    pub fn encode(&self) -> Bytes {
        let producer = self.is_idempotent.then_some((self.producer.into(), 0, self.sequences.start as i32));
        let mut builder = RecordBatchBuilder::new(BuilderOptions {
            producer,
            leader_epoch: -1,
            ..BuilderOptions::default()
        });
        let mut value = vec![0; self.record_bytes];
        for sequence in self.sequences.clone() {
            value[..4].copy_from_slice(&self.producer.to_be_bytes());
            value[4..8].copy_from_slice(&sequence.to_be_bytes());
            builder.append(self.timestamp_ms, None, Some(&value[..]), &[]).expect("the batch is small");
        }
        builder.build()
    }
}

/// Returns the records of consecutive batches. A damaged batch fails the run.
pub fn parse(bytes: Bytes) -> Vec<Record> {
    split(bytes).flat_map(|batch| parse_batch(&batch.expect("a stored batch is malformed"))).collect()
}

pub fn parse_batch(batch: &RecordBatch) -> Vec<Record> {
    batch.verify_crc().expect("a stored batch is corrupt");
    let records = batch.records(1 << 20).expect("a stored batch is malformed").map(|record| {
        let record = record.expect("a stored record is malformed");
        let id = match (&record.key, record.value.clone()) {
            (None, Some(mut value)) => {
                RecordId::Produced { producer: value.get_u32(), sequence: value.get_u32() }
            }
            content => RecordId::Internal(BuildHasherDefault::<DefaultHasher>::new().hash_one(content)),
        };
        Record { offset: record.offset, id, epoch: LeaderEpoch(batch.header.leader_epoch) }
    });
    records.collect()
}
