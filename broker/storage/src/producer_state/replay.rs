//! The producer state at an offset of the past, which tiered storage keeps with each object.

use super::ProducerStates;
use crate::log::marker_of;
use ottla_records::RecordBatch;
use ottla_records::control::Marker;
use ottla_types::{LeaderEpoch, Offset, TimestampMs};

/// At up to 150 bytes each, the state stays a small part of an object.
const MAX_PRODUCERS: usize = 2_000;

impl ProducerStates {
    /// Applies a committed batch of a log that has this [`crate::Log::writable_epoch`].
    pub fn replay(&mut self, batch: &RecordBatch, writable_epoch: Option<LeaderEpoch>) {
        match writable_epoch {
            Some(epoch) => self.promote(epoch),
            None => self.clear_writable_epoch(),
        }
        let Some((marker, coordinator_epoch)) = marker_of(batch) else { return self.apply(&batch.summary()) };
        self.apply_marker(&batch.summary(), marker == Marker::Abort, coordinator_epoch);
        // The marker is replicated, so its transaction need not be remembered.
        self.first_unstable_offset(batch.header.next_offset());
    }

    /// Forgets idle producers, and the open transactions whose records are all below `log_start_offset`.
    pub fn prune(&mut self, log_start_offset: Offset, now: TimestampMs, expiration_ms: i64) {
        for id in self.transactions_below(log_start_offset) {
            self.forget(id);
        }
        self.expire(now, expiration_ms);
        self.keep_recent(MAX_PRODUCERS);
    }
}
