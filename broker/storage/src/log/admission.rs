//! Decides whether a leader appends a producer's batch, acknowledges it as a duplicate, or refuses it.

use super::Log;
use super::append::{AppendInfo, AppendOrigin};
use crate::error::AppendError;
use crate::producer_state::{SequenceCheck, TransactionMarker, Verification};
use ottla_records::{BatchSummary, RecordBatch, TimestampType};
use ottla_types::{ErrorCode, TimestampMs, TransactionVersion};

impl Log {
    /// Records that the replica has become the leader. An empty log then briefly refuses the batches that may have
    /// overtaken a producer's first one.
    pub const fn begin_leadership(&mut self, now: TimestampMs) {
        self.rejected.begin_leadership(now);
    }

    /// Whether an idempotent producer has already appended this batch.
    pub fn is_duplicate(&self, batch: &RecordBatch) -> bool {
        batch.header.has_producer()
            && matches!(self.producers.validate(&batch.summary()), Ok(SequenceCheck::Duplicate { .. }))
    }

    /// Validates a batch against the producer state. Returns the original result if it is a duplicate.
    pub(super) fn check_batch(
        &mut self,
        batch: &RecordBatch,
        origin: AppendOrigin,
        verification: Verification,
        now: TimestampMs,
    ) -> Result<Option<AppendInfo>, AppendError> {
        if !batch.header.has_producer() {
            return Ok(None);
        }
        let summary = batch.summary();
        let producer = summary.producer();
        if let Some((outcome, coordinator_epoch)) = super::producers::marker_of(batch) {
            // A batch does not record its transaction version; `append_markers` applies the stricter rule.
            let version = TransactionVersion::V0;
            self.producers.validate_marker(&TransactionMarker {
                producer,
                outcome,
                coordinator_epoch,
                version,
            })?;
            return Ok(None);
        }
        if summary.is_transactional {
            self.check_verified(&summary, verification)?;
            if origin == AppendOrigin::Client {
                self.check_transaction_limit(producer)?;
            }
        }
        match origin {
            AppendOrigin::Client => self.check_sequence(&summary, now),
            AppendOrigin::Coordinator => Ok(self.producers.validate_epoch(producer).map(|()| None)?),
        }
    }

    fn check_sequence(
        &mut self,
        summary: &BatchSummary,
        now: TimestampMs,
    ) -> Result<Option<AppendInfo>, AppendError> {
        if !self.rejected.is_empty()
            && let Some(code) = self.rejected.predecessor_error(summary, now)
            && self.producers.is_gap(summary)
        {
            return Err(AppendError::PredecessorRejected(code));
        }
        if summary.is_transactional && !self.producers.contains(summary.producer_id) {
            self.guards.validate_first_sequence(summary)?;
        }
        if self.log_end_offset() == 0 && self.rejected.awaits_first_batch(summary, now) {
            self.rejected.record(summary, ErrorCode::NotLeaderOrFollower, now);
            return Err(AppendError::PredecessorRejected(ErrorCode::NotLeaderOrFollower));
        }
        Ok(match self.producers.validate(summary)? {
            SequenceCheck::Append => None,
            SequenceCheck::Duplicate { base_offset, last_offset, timestamp } => {
                let stamped = self.config.timestamp_type == TimestampType::LogAppendTime;
                let log_append_time = stamped.then_some(timestamp);
                Some(AppendInfo { base_offset, last_offset, log_append_time, duplicate: true })
            }
        })
    }
}
