//! The responses that producers and consumers receive agree with the committed records.

use super::compaction::why_obsolete;
use crate::history::PartitionHistory;
use crate::records::{Record, RecordId};
use crate::scenario::ProducerConfig;
use ottla_types::Offset;
use std::ops::Range;

/// A record acknowledged with `acks=all` is committed at the offset that the response named.
pub fn acked_is_committed(partition: &PartitionHistory, offset: Offset, id: RecordId) {
    assert_eq!(partition.committed_id(offset), Some(id), "acknowledged offset {offset} is not committed");
}

/// A consumer receives committed records only, and in order.
pub fn consumed_is_committed(partition: &PartitionHistory, position: Offset, record: Record) {
    assert!(record.offset >= position, "a consumer at {position} received {record:?}");
    assert!(
        partition.committed_id(record.offset) == Some(record.id),
        "a consumed record is not committed: {record:?}"
    );
}

/// A consumer skips only the records that compaction may remove.
pub fn skipped_are_obsolete(partition: &PartitionHistory, mut skipped: Range<Offset>) {
    let needed = skipped.find(|offset| why_obsolete(partition, *offset).is_none());
    assert!(needed.is_none(), "a consumer skipped offset {needed:?}");
}

/// The records of an idempotent producer are committed exactly once and in order.
pub fn idempotence_holds(partition: &PartitionHistory, producers: &[ProducerConfig]) {
    let mut next_sequences = vec![0; producers.len()];
    for (record, _) in &partition.committed {
        if let RecordId::Produced { producer, sequence } = record.id
            && producers[producer as usize].is_idempotent
        {
            let next = &mut next_sequences[producer as usize];
            assert_eq!(sequence, *next, "a record is duplicated, missing or out of order: {record:?}");
            *next += 1;
        }
    }
}
