//! The rules by which a leader accepts a transaction marker. Followers and recovery apply whatever the leader
//! accepted.

use super::{ProducerStateError, ProducerStates};
use ottla_records::control::{Marker, MarkerOptions, marker_batch};
use ottla_records::{BatchError, RecordBatch};
use ottla_types::{LeaderEpoch, ProducerEpoch, ProducerIdAndEpoch, TimestampMs, TransactionVersion};
use std::collections::BTreeMap;

/// A coordinator's instruction to end a producer's transaction in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionMarker {
    pub producer: ProducerIdAndEpoch,
    pub outcome: Marker,
    /// The leader epoch of the coordinator's partition, which fences earlier coordinators.
    pub coordinator_epoch: i32,
    pub version: TransactionVersion,
}

impl TransactionMarker {
    /// The control batch, before the log assigns its offset and leader epoch.
    pub fn to_batch(&self, timestamp: TimestampMs) -> Result<RecordBatch, BatchError> {
        let options = MarkerOptions {
            base_offset: 0,
            leader_epoch: LeaderEpoch::NONE.0,
            timestamp,
            producer_id: self.producer.id.0,
            producer_epoch: self.producer.epoch.0,
            coordinator_epoch: self.coordinator_epoch,
        };
        RecordBatch::new(&marker_batch(self.outcome, &options)?)
    }

    /// The newest incarnation of the producer whose transaction this marker may end. With version 2 the marker
    /// already carries the epoch of the next transaction (KIP-1228), unless the epoch could not be bumped
    /// (KAFKA-20090).
    pub(crate) fn ends(&self) -> ProducerIdAndEpoch {
        let ProducerIdAndEpoch { id, epoch } = self.producer;
        let was_bumped = self.version.bumps_epoch() && epoch.0 < i16::MAX;
        ProducerIdAndEpoch { id, epoch: ProducerEpoch(epoch.0.saturating_sub(was_bumped.into())) }
    }
}

/// The part of a producer's state that a marker is checked against.
#[derive(Debug, Clone, Copy)]
struct Fence {
    epoch: ProducerEpoch,
    coordinator_epoch: i32,
    is_open: bool,
}

impl Fence {
    fn validate(self, marker: &TransactionMarker) -> Result<(), ProducerStateError> {
        let ProducerIdAndEpoch { id: producer_id, epoch } = marker.producer;
        if epoch < self.epoch {
            return Err(ProducerStateError::InvalidEpoch { producer_id, epoch, current: self.epoch });
        }
        // Without an open transaction, a repeated marker is harmless and must succeed (KAFKA-19999).
        if self.is_open && marker.ends().epoch < self.epoch {
            return Err(ProducerStateError::LateMarker { producer_id, epoch });
        }
        if marker.coordinator_epoch < self.coordinator_epoch {
            let (epoch, current) = (marker.coordinator_epoch, self.coordinator_epoch);
            return Err(ProducerStateError::CoordinatorFenced { producer_id, epoch, current });
        }
        Ok(())
    }
}

impl ProducerStates {
    /// Validates the producer epoch and the coordinator epoch of a marker.
    pub fn validate_marker(&self, marker: &TransactionMarker) -> Result<(), ProducerStateError> {
        self.fence(marker).map_or(Ok(()), |fence| fence.validate(marker))
    }

    /// Validates each marker as if the valid ones before it had been applied.
    pub(crate) fn validate_markers(
        &self,
        markers: &[TransactionMarker],
    ) -> Vec<Result<(), ProducerStateError>> {
        let mut accepted: BTreeMap<_, Fence> = BTreeMap::new();
        let validate = |marker: &TransactionMarker| {
            let TransactionMarker { producer, coordinator_epoch, .. } = *marker;
            match accepted.get(&producer.id) {
                Some(fence) => fence.validate(marker)?,
                None => self.validate_marker(marker)?,
            }
            accepted.insert(producer.id, Fence { epoch: producer.epoch, coordinator_epoch, is_open: false });
            Ok(())
        };
        markers.iter().map(validate).collect()
    }

    fn fence(&self, marker: &TransactionMarker) -> Option<Fence> {
        self.producers.get(&marker.producer.id).map(|producer| Fence {
            epoch: producer.epoch,
            coordinator_epoch: producer.coordinator_epoch,
            is_open: producer.transaction_start.is_some(),
        })
    }
}
