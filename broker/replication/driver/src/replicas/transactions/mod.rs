//! A leader's part in transactions: verification guards, markers, and the detection of hanging transactions.

use super::append::writable_leader;
use super::partition::{Partition, ReplicaState, lock_log};
use ottla_node::network::RepeatLimit;
use ottla_storage::producer_state::ProducerStateError;
use ottla_storage::{OpenTransaction, TransactionMarker, VerificationGuard};
use ottla_types::{ErrorCode, Offset, ProducerIdAndEpoch, Timestamps, TransactionVersion, fail_point};
use std::sync::Arc;

/// The time beyond `transaction.max.timeout.ms` after which an open transaction is late, as in Kafka.
const LATE_TRANSACTION_BUFFER_MS: i64 = 300_000;

impl Partition {
    /// Returns the guard to append with once the coordinator has confirmed the transaction, or `None` if the
    /// transaction is already open here and needs no confirmation.
    pub fn begin_verification(
        &self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: Timestamps,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        let state = self.lock();
        let mut log = state.log()?;
        state.leader()?;
        log.begin_verification(producer, sequence, version, now.wall_ms).map_err(|error| error.code())
    }

    /// Appends `markers` as leader in one write, and returns the offset or error of each. The caller must wait
    /// for the high watermark before it acknowledges them.
    pub fn append_markers(
        self: &Arc<Self>,
        markers: &[TransactionMarker],
        now: Timestamps,
    ) -> Vec<Result<Offset, ErrorCode>> {
        fail_point!(
            "ignore-marker-epoch",
            let markers = &markers
                .iter()
                .map(|marker| TransactionMarker { version: TransactionVersion::V0, ..*marker })
                .collect::<Vec<_>>()[..]
        );
        let written = self.write_markers(&mut self.lock(), markers, now);
        match written {
            Ok(results) => {
                results.into_iter().map(|result| result.map_err(|error| self.refuse_marker(&error))).collect()
            }
            Err(code) => vec![Err(code); markers.len()],
        }
    }

    fn refuse_marker(&self, error: &ProducerStateError) -> ErrorCode {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        if let Some(suppressed) = LIMIT.pass(self.id) {
            tracing::warn!(replica = %self, suppressed, "refused a transaction marker: {error}");
        }
        error.code()
    }

    fn write_markers(
        self: &Arc<Self>,
        state: &mut ReplicaState,
        markers: &[TransactionMarker],
        now: Timestamps,
    ) -> Result<Vec<Result<Offset, ProducerStateError>>, ErrorCode> {
        let mut log = lock_log(&state.log)?;
        let leader = writable_leader(&mut state.role, -1)?;
        let first_offset = log.log_end_offset();
        // An aligned mirror has no transaction of this cluster, and its offsets belong to the source.
        if state.mirrored.as_ref().is_some_and(|it| it.partition.shared_end.is_none()) {
            return Ok(markers.iter().map(|_| Ok(first_offset)).collect());
        }
        let appended = log.append_markers(markers, leader.leader_epoch(), now.wall_ms);
        #[cfg(feature = "simulation")]
        for (marker, result) in markers.iter().zip(appended.iter().flatten()) {
            if let (&Ok(base_offset), Ok(batch)) = (result, marker.to_batch(now.wall_ms)) {
                ottla_node::probe!(Appended {
                    id: self.id,
                    epoch: leader.leader_epoch(),
                    base_offset,
                    batch: &batch
                });
            }
        }
        // A write that spans segments can fail after it has appended some of the markers.
        if log.log_end_offset() > first_offset {
            leader.handle_append(now.now_ms, log.log_end_offset());
            if log.reached_flush_messages() {
                self.request_flush();
            }
            drop(log);
            self.run_effects(state);
            state.followers.wake_all();
        }
        appended.map_err(|error| error.code())
    }

    /// Updates [`ReplicaState::late_transaction`]. Followers do so too, so that a leader change does not restart
    /// the measurement.
    pub(super) fn check_transactions(&self, state: &mut ReplicaState, now: Timestamps, max_timeout_ms: i64) {
        let high_watermark = state.high_watermark();
        let oldest = lock_log(&state.log).ok().and_then(|mut log| {
            // Without this call, a replica that serves no fetches would never forget its ended transactions.
            log.last_stable_offset(high_watermark);
            log.oldest_transaction(now.wall_ms)
        });
        state.late_transaction =
            oldest.filter(|oldest| oldest.idle_ms > max_timeout_ms + LATE_TRANSACTION_BUFFER_MS);
        if let Some(late) = state.late_transaction.filter(|_| state.leader().is_ok()) {
            self.warn_of(late);
        }
    }

    fn warn_of(&self, late: OpenTransaction) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        if LIMIT.pass(self.id).is_none() {
            return;
        }
        let (topic, partition, start) = (&self.topic, self.id.partition, late.first_offset);
        tracing::warn!(
            "late transaction in {self}: producer {} (epoch {}) has been idle for {} s and blocks read_committed \
             consumers at offset {start}; if `ottla transaction find-hanging` lists it, end it with \
             `ottla transaction abort --topic {topic} --partition {partition} --start-offset {start}`",
            late.producer.id,
            late.producer.epoch,
            late.idle_ms / 1_000,
        );
    }
}

#[cfg(test)]
mod tests;
