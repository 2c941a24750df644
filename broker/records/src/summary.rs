//! Typed batch metadata for code that does not need the records.

use crate::header::BatchHeader;
use ottla_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, TimestampMs};

/// The fields of a [`BatchHeader`] with deltas and attributes resolved. The producer id, epoch and sequences
/// are -1 for a non-idempotent producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchSummary {
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The largest record timestamp, or the log append time.
    pub max_timestamp: TimestampMs,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: i32,
    pub last_sequence: i32,
    pub is_transactional: bool,
    pub is_control: bool,
    pub record_count: i32,
    pub total_bytes: usize,
}

impl BatchSummary {
    /// True if an idempotent or transactional producer wrote the batch.
    #[must_use]
    pub const fn has_producer(&self) -> bool {
        self.producer_id.0 >= 0
    }

    #[must_use]
    pub const fn producer(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id: self.producer_id, epoch: self.producer_epoch }
    }

    #[must_use]
    pub const fn next_offset(&self) -> Offset {
        self.last_offset.saturating_add(1)
    }
}

impl From<&BatchHeader> for BatchSummary {
    fn from(header: &BatchHeader) -> Self {
        Self {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            leader_epoch: LeaderEpoch(header.leader_epoch),
            max_timestamp: header.max_timestamp,
            producer_id: ProducerId(header.producer_id),
            producer_epoch: ProducerEpoch(header.producer_epoch),
            base_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            is_transactional: header.is_transactional(),
            is_control: header.is_control(),
            record_count: header.record_count,
            total_bytes: header.total_bytes(),
        }
    }
}
