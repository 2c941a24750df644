//! The responses that producers and consumers receive agree with the committed records.

use crate::history::PartitionHistory;
use crate::records::{Record, RecordId};
use crate::scenario::ProducerConfig;
use ottla_types::Offset;

/// A record acknowledged with `acks=all` is committed at the offset that the response named.
pub fn acked_is_committed(partition: &PartitionHistory, offset: Offset, id: RecordId) {
    assert_eq!(partition.committed_id(offset), Some(id), "acknowledged offset {offset} is not committed");
}

/// A consumer receives committed records only, in order and without gaps.
pub fn consumed_is_committed(partition: &PartitionHistory, position: Offset, record: Record) {
    assert_eq!(record.offset, position, "a consumer skipped records");
    assert_eq!(
        partition.committed_id(position),
        Some(record.id),
        "consumed offset {position} is not committed"
    );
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
