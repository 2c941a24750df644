//! The leader's side of transactions: verifying a transaction's first batch, and appending its marker.

use super::Log;
use crate::error::AppendError;
use crate::producer_state::{ProducerStateError, TransactionMarker, Verification, VerificationGuard};
use ottla_records::BatchSummary;
use ottla_types::{LeaderEpoch, Offset, ProducerIdAndEpoch, TimestampMs, TransactionVersion};

impl Log {
    /// Returns the guard with which `producer` may open a transaction once its coordinator has agreed, or
    /// `None` if the transaction is already open. Fails if the producer is fenced.
    pub fn begin_verification(
        &mut self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: TimestampMs,
    ) -> Result<Option<VerificationGuard>, ProducerStateError> {
        self.producers.validate_epoch(producer)?;
        let is_open = self.producers.has_open_transaction(producer);
        Ok((!is_open).then(|| self.guards.begin(producer, sequence, version, now)))
    }

    /// Open transactions cannot be evicted, so their number is limited by refusing new ones.
    pub(super) fn check_transaction_limit(
        &self,
        producer: ProducerIdAndEpoch,
    ) -> Result<(), ProducerStateError> {
        if self.log_dir.refuses_transactions() && !self.producers.has_open_transaction(producer) {
            return Err(ProducerStateError::TooManyTransactions { producer_id: producer.id });
        }
        Ok(())
    }

    pub(super) fn check_verified(
        &self,
        batch: &BatchSummary,
        verification: Verification,
    ) -> Result<(), ProducerStateError> {
        let Verification::Required(guard) = verification else { return Ok(()) };
        let producer = batch.producer();
        if self.producers.has_open_transaction(producer) {
            return Ok(());
        }
        self.producers.validate_epoch(producer)?;
        if !self.guards.is_valid(producer, guard) {
            return Err(ProducerStateError::Unverified { producer_id: producer.id });
        }
        Ok(())
    }

    /// Appends the valid markers in one write, and returns each marker's offset or the reason why it is
    /// invalid. Only markers that exceed a segment together take several writes, and only then may an error
    /// leave some of them appended.
    pub fn append_markers(
        &mut self,
        markers: &[TransactionMarker],
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Result<Vec<Result<Offset, ProducerStateError>>, AppendError> {
        self.check_leader_append(leader_epoch)?;
        let first_offset = self.offsets.end();
        let mut batches = Vec::with_capacity(markers.len());
        let mut results = Vec::with_capacity(markers.len());
        for (marker, validated) in markers.iter().zip(self.producers.validate_markers(markers)) {
            let offset = first_offset + batches.len() as Offset;
            if validated.is_ok() {
                self.guards.revoke_through(marker.ends());
                batches.push(marker.to_batch(now)?);
            }
            results.push(validated.map(|()| offset));
        }
        let mut rest = &batches[..];
        while !rest.is_empty() {
            let (group, following) = rest.split_at(self.count_fitting(rest));
            self.assign_and_write(group, leader_epoch, now)?;
            rest = following;
        }
        self.debug_check();
        Ok(results)
    }
}
