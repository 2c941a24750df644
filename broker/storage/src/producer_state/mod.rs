//! A partition's idempotent and transactional producers (KIP-98, Kafka's `ProducerStateManager`). This module
//! does no I/O.
//!
//! As in Kafka 4, an unknown producer may start at any sequence because its state may have expired, so
//! `UNKNOWN_PRODUCER_ID` is never returned.

mod error;
mod eviction;
mod marker;
mod promotion;
mod rejected;
mod replay;
mod snapshot;
mod transactions;
mod unreplicated;
mod verification;

pub use error::ProducerStateError;
pub use marker::TransactionMarker;
pub(crate) use rejected::RejectedBatches;
pub use snapshot::SnapshotError;
pub use transactions::OpenTransaction;
pub(crate) use verification::VerificationGuards;
pub use verification::{Verification, VerificationGuard};

use ottla_records::BatchSummary;
use ottla_records::control::RESET_PRODUCER_ID;
use ottla_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, TimestampMs};
use std::collections::BTreeMap;
use unreplicated::UnreplicatedTransactions;

/// The number of batches cached per producer, which is also its limit of in-flight batches.
const BATCHES_KEPT: usize = 5;
const NO_SEQUENCE: i32 = -1;

/// The result of validating an acceptable batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SequenceCheck {
    Append,
    /// The batch is a retry and is acknowledged with its original offsets and timestamp.
    Duplicate {
        base_offset: Offset,
        last_offset: Offset,
        timestamp: TimestampMs,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ProducerBatch {
    last_sequence: i32,
    last_offset: Offset,
    offset_delta: i32,
    timestamp: TimestampMs,
}

impl ProducerBatch {
    fn first_sequence(&self) -> i32 {
        self.last_sequence.wrapping_sub(self.offset_delta) & i32::MAX
    }

    fn base_offset(&self) -> Offset {
        self.last_offset - i64::from(self.offset_delta)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Producer {
    epoch: ProducerEpoch,
    coordinator_epoch: i32,
    /// The timestamp in its last batch, which the client chose. It has no bearing on expiration.
    last_timestamp: TimestampMs,
    /// The broker's clock at the first expiration check after its last batch; `None` before that check.
    idle_since: Option<TimestampMs>,
    /// The offset of its last batch or marker, which orders producers for eviction. Snapshots omit that of a
    /// marker.
    last_offset: Offset,
    transaction_start: Option<Offset>,
    /// Oldest first, at most [`BATCHES_KEPT`].
    batches: Vec<ProducerBatch>,
}

impl Producer {
    fn new(epoch: ProducerEpoch) -> Self {
        Self {
            epoch,
            coordinator_epoch: -1,
            last_timestamp: -1,
            idle_since: None,
            last_offset: -1,
            transaction_start: None,
            batches: Vec::new(),
        }
    }

    fn check(&self) {
        assert!(self.batches.len() <= BATCHES_KEPT, "too many cached batches: {self:?}");
    }

    fn last_sequence(&self) -> i32 {
        self.batches.last().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    fn validate_epoch(&self, claimed: ProducerIdAndEpoch) -> Result<(), ProducerStateError> {
        let ProducerIdAndEpoch { id: producer_id, epoch } = claimed;
        if epoch < self.epoch {
            return Err(ProducerStateError::InvalidEpoch { producer_id, epoch, current: self.epoch });
        }
        Ok(())
    }

    fn raise_epoch(&mut self, epoch: ProducerEpoch) {
        if epoch != self.epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
    }
}

/// A producer as reported by `DescribeProducers`. Absent values are -1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub last_sequence: i32,
    pub last_timestamp: TimestampMs,
    /// The epoch of the coordinator that wrote the last marker.
    pub coordinator_epoch: i32,
    pub transaction_start_offset: Offset,
}

/// A transaction that was ended by a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompletedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The offset of the marker.
    pub last_offset: Offset,
    pub aborted: bool,
}

/// All producers of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProducerStates {
    producers: BTreeMap<ProducerId, Producer>,
    /// The open transactions, keyed by first offset.
    ongoing: BTreeMap<Offset, ProducerId>,
    unreplicated: UnreplicatedTransactions,
    /// The producers of earlier leader epochs belong to another cluster; see [`promotion`].
    writable_epoch: Option<LeaderEpoch>,
}

impl ProducerStates {
    /// Panics if an invariant is violated. Debug builds check every producer after a bulk change, but only
    /// the affected one after an append.
    pub fn check(&self) {
        self.producers.values().for_each(Producer::check);
        self.check_transactions();
    }

    fn check_transactions(&self) {
        // A stale entry would hold back the last stable offset forever.
        for (&first_offset, id) in &self.ongoing {
            let start = self.producers.get(id).and_then(|producer| producer.transaction_start);
            assert_eq!(start, Some(first_offset), "producer {id} does not own its open transaction");
        }
    }

    fn debug_check(&self) {
        if cfg!(debug_assertions) {
            self.check();
        }
    }

    fn debug_check_producer(&self, id: ProducerId) {
        if cfg!(debug_assertions) {
            self.producers.get(&id).into_iter().for_each(Producer::check);
            self.check_transactions();
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Validates the epoch, sequence and transaction state of a client's batch.
    pub fn validate(&self, batch: &BatchSummary) -> Result<SequenceCheck, ProducerStateError> {
        let Some(producer) = self.producers.get(&batch.producer_id).filter(|_| batch.has_producer()) else {
            return Ok(SequenceCheck::Append);
        };
        let producer_id = batch.producer_id;
        producer.validate_epoch(batch.producer())?;
        if batch.is_control {
            return Ok(SequenceCheck::Append);
        }
        if batch.producer_epoch == producer.epoch
            && let Some(known) = producer.batches.iter().find(|known| {
                known.first_sequence() == batch.base_sequence && known.last_sequence == batch.last_sequence
            })
        {
            return Ok(SequenceCheck::Duplicate {
                base_offset: known.base_offset(),
                last_offset: known.last_offset,
                timestamp: known.timestamp,
            });
        }
        let last_sequence =
            if batch.producer_epoch == producer.epoch { producer.last_sequence() } else { NO_SEQUENCE };
        if !follows(last_sequence, batch.base_sequence) {
            let sequence = batch.base_sequence;
            return Err(ProducerStateError::OutOfOrderSequence { producer_id, sequence, last_sequence });
        }
        if producer.transaction_start.is_some() && !batch.is_transactional {
            return Err(ProducerStateError::InvalidTransactionState { producer_id });
        }
        Ok(SequenceCheck::Append)
    }

    /// True if earlier batches of the producer are missing, or may be because the producer is unknown.
    pub(crate) fn is_gap(&self, batch: &BatchSummary) -> bool {
        match self.validate(batch) {
            Ok(SequenceCheck::Append) => !self.contains(batch.producer_id),
            Err(ProducerStateError::OutOfOrderSequence { .. }) => true,
            Ok(SequenceCheck::Duplicate { .. }) | Err(_) => false,
        }
    }

    /// Fails if a newer epoch has fenced `producer`.
    pub(crate) fn validate_epoch(&self, producer: ProducerIdAndEpoch) -> Result<(), ProducerStateError> {
        self.producers.get(&producer.id).map_or(Ok(()), |known| known.validate_epoch(producer))
    }

    pub(crate) fn contains(&self, id: ProducerId) -> bool {
        self.producers.contains_key(&id)
    }

    /// Applies an appended data batch. Use [`Self::apply_marker`] for markers.
    pub fn apply(&mut self, batch: &BatchSummary) {
        if !batch.has_producer() || batch.is_control {
            return;
        }
        if self.precedes_promotion(batch) && !batch.is_transactional {
            return;
        }
        let producer =
            self.producers.entry(batch.producer_id).or_insert_with(|| Producer::new(batch.producer_epoch));
        producer.raise_epoch(batch.producer_epoch);
        if producer.batches.len() == BATCHES_KEPT {
            producer.batches.remove(0);
        }
        producer.batches.push(ProducerBatch {
            last_sequence: batch.last_sequence,
            last_offset: batch.last_offset,
            offset_delta: i32::try_from(batch.last_offset - batch.base_offset).unwrap_or(i32::MAX),
            timestamp: batch.max_timestamp,
        });
        producer.last_timestamp = batch.max_timestamp;
        producer.last_offset = batch.last_offset;
        producer.idle_since = None;
        if batch.is_transactional && producer.transaction_start.is_none() {
            producer.transaction_start = Some(batch.base_offset);
            self.ongoing.insert(batch.base_offset, batch.producer_id);
        }
        self.debug_check_producer(batch.producer_id);
    }

    /// Applies an appended marker and returns the transaction that it completed, if any.
    pub fn apply_marker(
        &mut self,
        batch: &BatchSummary,
        aborted: bool,
        coordinator_epoch: i32,
    ) -> Option<CompletedTransaction> {
        if batch.producer_id.0 == RESET_PRODUCER_ID {
            ottla_types::fail_point!("mirror-keeps-producers", return None);
            self.producers.clear();
            self.ongoing.clear();
            return None;
        }
        let producer =
            self.producers.entry(batch.producer_id).or_insert_with(|| Producer::new(batch.producer_epoch));
        producer.raise_epoch(batch.producer_epoch);
        producer.coordinator_epoch = coordinator_epoch;
        producer.last_timestamp = batch.max_timestamp;
        producer.last_offset = batch.last_offset;
        producer.idle_since = None;
        let transaction_start = producer.transaction_start.take();
        if self.precedes_promotion(batch) {
            self.producers.remove(&batch.producer_id);
        }
        let first_offset = transaction_start?;
        self.ongoing.remove(&first_offset);
        let last_offset = batch.last_offset;
        self.unreplicated.push(first_offset, last_offset);
        self.debug_check_producer(batch.producer_id);
        Some(CompletedTransaction { producer_id: batch.producer_id, first_offset, last_offset, aborted })
    }

    /// Removes producers that have been idle for `expiration_ms` and have no open transaction.
    pub fn expire(&mut self, now: TimestampMs, expiration_ms: i64) {
        self.producers.retain(|_, producer| {
            let idle_since = *producer.idle_since.get_or_insert(now);
            producer.transaction_start.is_some() || now.saturating_sub(idle_since) < expiration_ms
        });
        self.debug_check();
    }

    /// Retains only the `count` most recent producers and those with an open transaction.
    pub(crate) fn keep_recent(&mut self, count: usize) {
        let is_open = |producer: &Producer| producer.transaction_start.is_some();
        eviction::keep_recent(&mut self.producers, count, |_, producer| producer.last_offset, is_open);
        self.debug_check();
    }

    /// The last offsets of each producer's oldest and latest cached batch.
    pub(crate) fn cached_batches(&self) -> impl Iterator<Item = (ProducerId, [Offset; 2])> + '_ {
        self.producers.iter().filter_map(|(&id, it)| {
            Some((id, [it.batches.first()?.last_offset, it.batches.last()?.last_offset]))
        })
    }

    pub fn views(&self) -> impl Iterator<Item = ActiveProducer> + '_ {
        self.producers.iter().map(|(&producer_id, producer)| ActiveProducer {
            producer_id,
            producer_epoch: producer.epoch,
            last_sequence: producer.last_sequence(),
            last_timestamp: producer.last_timestamp,
            coordinator_epoch: producer.coordinator_epoch,
            transaction_start_offset: producer.transaction_start.unwrap_or(-1),
        })
    }
}

fn follows(last_sequence: i32, next_sequence: i32) -> bool {
    i64::from(next_sequence) == i64::from(last_sequence) + 1
        || (next_sequence == 0 && last_sequence == i32::MAX)
}

#[cfg(test)]
mod tests;
