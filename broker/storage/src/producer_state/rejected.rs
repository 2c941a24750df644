//! Keeps a retriable error from turning into `OUT_OF_ORDER_SEQUENCE_NUMBER` for the batches in flight behind
//! it.
//!
//! A batch may be rejected for a reason (full disk, too few in-sync replicas, leader change) that has cleared
//! when the next batch arrives, which then looks like a sequence gap. librdkafka reacts by bumping its epoch
//! on all partitions and resending unacknowledged batches, which duplicates those already stored. Later
//! batches therefore fail with the first batch's error, so that all are retried in order. This also keeps the
//! first batches of an unknown producer in order.
//!
//! The state is not persisted.

use super::eviction;
use ottla_records::BatchSummary;
use ottla_types::{ErrorCode, ProducerEpoch, ProducerId, TimestampMs};
use std::collections::BTreeMap;

/// The per-partition limit, beyond which the oldest entry is evicted.
const PRODUCERS_KEPT: usize = 1_000;
/// The default `delivery.timeout.ms`, after which a client no longer retries the batch.
const KEPT_MS: i64 = 120_000;
/// A rejection lasts this long after it was first found expired, because the clock may only have been stepped.
const GRACE_MS: i64 = 5_000;
/// The time for which the new leader of an empty log waits for first batches. Clients retry within a second.
const FIRST_BATCH_WAIT_MS: i64 = 5_000;

/// A producer's earliest rejected batch that has not been appended since.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Rejection {
    epoch: ProducerEpoch,
    sequence: i32,
    code: ErrorCode,
    at: TimestampMs,
    found_expired_at: Option<TimestampMs>,
}

#[derive(Debug, Default)]
pub(crate) struct RejectedBatches {
    producers: BTreeMap<ProducerId, Rejection>,
    /// The time at which the replica last became the leader.
    leader_since: Option<TimestampMs>,
}

impl RejectedBatches {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.producers.len()
    }

    pub(crate) fn keep_recent(&mut self, count: usize) {
        eviction::keep_recent(&mut self.producers, count, |id, rejected| (rejected.at, *id), |_| false);
    }

    /// Records that `batch` was rejected with the retriable error `code`.
    pub(crate) fn record(&mut self, batch: &BatchSummary, code: ErrorCode, now: TimestampMs) {
        let id = batch.producer_id;
        let rejected = Rejection {
            epoch: batch.producer_epoch,
            sequence: batch.base_sequence,
            code,
            at: now,
            found_expired_at: None,
        };
        match self.producers.get_mut(&id) {
            Some(known) if known.epoch > rejected.epoch => {}
            Some(known) if known.epoch == rejected.epoch && precedes(known.sequence, rejected.sequence) => {
                *known = Rejection { sequence: known.sequence, ..rejected };
            }
            Some(known) => *known = rejected,
            None => {
                self.evict_if_full(now);
                self.producers.insert(id, rejected);
            }
        }
    }

    fn evict_if_full(&mut self, now: TimestampMs) {
        if self.producers.len() < PRODUCERS_KEPT {
            return;
        }
        self.producers.retain(|_, rejected| is_fresh(rejected, now));
        self.keep_recent(PRODUCERS_KEPT - 1);
    }

    /// The error of the rejected batch that precedes `batch`, if any.
    pub(crate) fn predecessor_error(&mut self, batch: &BatchSummary, now: TimestampMs) -> Option<ErrorCode> {
        let rejected = self.producers.get_mut(&batch.producer_id)?;
        if !is_fresh(rejected, now) {
            let found_expired_at = *rejected.found_expired_at.get_or_insert(now);
            if now.saturating_sub(found_expired_at).abs() >= GRACE_MS {
                return None;
            }
        }
        let is_before =
            rejected.epoch == batch.producer_epoch && precedes(rejected.sequence, batch.base_sequence);
        is_before.then_some(rejected.code)
    }

    pub(crate) const fn begin_leadership(&mut self, now: TimestampMs) {
        self.leader_since = Some(now);
    }

    /// Whether a log that has never held a record refuses `batch`, because the producer's first batch may have
    /// been sent before the replica existed or led (KAFKA-15591).
    ///
    /// The wait is limited, because a producer continues its sequence in a topic that was deleted and created
    /// again. A sequence error would be fatal for librdkafka there. It starts with the leadership, after which
    /// every rejection is recorded here, so the partitions of a new topic all wait at the same time.
    pub(crate) fn awaits_first_batch(&mut self, batch: &BatchSummary, now: TimestampMs) -> bool {
        let since = *self.leader_since.get_or_insert(now);
        batch.base_sequence > 0 && now.saturating_sub(since).abs() < FIRST_BATCH_WAIT_MS
    }

    /// Clears the producer's entry once the rejected batch, or a later one, has been appended.
    pub(crate) fn clear(&mut self, batch: &BatchSummary) {
        if let Some(rejected) = self.producers.get(&batch.producer_id)
            && (rejected.epoch != batch.producer_epoch || !precedes(batch.base_sequence, rejected.sequence))
        {
            self.producers.remove(&batch.producer_id);
        }
    }
}

fn is_fresh(rejected: &Rejection, now: TimestampMs) -> bool {
    now.saturating_sub(rejected.at).abs() < KEPT_MS
}

/// Compares sequences with serial number arithmetic, because they wrap from `i32::MAX` to 0.
pub(super) fn precedes(one: i32, other: i32) -> bool {
    let distance = other.wrapping_sub(one) & i32::MAX;
    (1..=i32::MAX / 2).contains(&distance)
}

#[cfg(test)]
mod tests {
    use super::super::tests::batch;
    use super::*;

    const CODE: ErrorCode = ErrorCode::NotEnoughReplicas;

    fn rejected(sequence: i32) -> RejectedBatches {
        let mut rejected = RejectedBatches::default();
        rejected.record(&batch(0, sequence, 2, 0), CODE, 1_000);
        rejected
    }

    #[test]
    fn only_later_batches_inherit_the_error() {
        let mut rejected = rejected(4);
        assert_eq!(rejected.predecessor_error(&batch(0, 6, 2, 0), 1_001), Some(CODE));
        assert_eq!(rejected.predecessor_error(&batch(0, 4, 2, 0), 1_001), None);
        assert_eq!(rejected.predecessor_error(&batch(0, 2, 2, 0), 1_001), None);
        assert_eq!(rejected.predecessor_error(&batch(1, 6, 2, 0), 1_001), None);
    }

    #[test]
    fn the_earliest_rejection_applies_until_its_batch_is_appended() {
        let mut rejected = rejected(4);
        rejected.record(&batch(0, 6, 2, 0), ErrorCode::NotLeaderOrFollower, 1_001);
        rejected.clear(&batch(0, 2, 2, 0));
        assert_eq!(
            rejected.predecessor_error(&batch(0, 6, 2, 0), 1_002),
            Some(ErrorCode::NotLeaderOrFollower)
        );
        rejected.clear(&batch(0, 4, 2, 0));
        assert!(rejected.is_empty());
    }

    #[test]
    fn a_new_epoch_resets_the_rejection() {
        let mut rejected = rejected(4);
        rejected.record(&batch(1, 0, 2, 0), CODE, 1_001);
        rejected.record(&batch(0, 6, 2, 0), CODE, 1_002);
        assert_eq!(rejected.predecessor_error(&batch(0, 8, 2, 0), 1_003), None);
        assert_eq!(rejected.predecessor_error(&batch(1, 2, 2, 0), 1_003), Some(CODE));
        rejected.clear(&batch(2, 0, 1, 0));
        assert!(rejected.is_empty());
    }

    #[test]
    fn retries_do_not_prolong_the_wait_for_a_first_batch() {
        let mut rejected = RejectedBatches::default();
        rejected.begin_leadership(1_000);
        let end = 1_000 + FIRST_BATCH_WAIT_MS;
        rejected.record(&batch(0, 4, 2, 0), CODE, end - 1);
        assert!(rejected.awaits_first_batch(&batch(0, 4, 2, 0), end - 1));
        assert!(!rejected.awaits_first_batch(&batch(0, 0, 2, 0), end - 1));
        assert!(!rejected.awaits_first_batch(&batch(0, 4, 2, 0), end));
    }

    #[test]
    fn only_a_new_leadership_starts_the_wait_for_a_first_batch() {
        let mut rejected = RejectedBatches::default();
        rejected.begin_leadership(1_000);
        let later = 1_000 + FIRST_BATCH_WAIT_MS;
        assert!(!rejected.awaits_first_batch(&batch(0, 4, 2, 0), later));
        rejected.begin_leadership(later);
        assert!(rejected.awaits_first_batch(&batch(0, 4, 2, 0), later));
    }

    #[test]
    fn sequences_wrap() {
        let mut rejected = rejected(i32::MAX - 1);
        assert_eq!(rejected.predecessor_error(&batch(0, 0, 2, 0), 1_001), Some(CODE));
    }

    #[test]
    fn rejections_expire_and_are_bounded_in_number() {
        let mut rejected = rejected(4);
        // The first batch after the expiry may belong to the same burst, if the clock was stepped.
        assert_eq!(rejected.predecessor_error(&batch(0, 6, 2, 0), 1_000 + KEPT_MS), Some(CODE));
        assert_eq!(rejected.predecessor_error(&batch(0, 6, 2, 0), 1_000 + KEPT_MS + GRACE_MS), None);
        for id in 0..2_000 {
            let producer_id = ProducerId(100 + id);
            rejected.record(&BatchSummary { producer_id, ..batch(0, 4, 2, 0) }, CODE, 2_000 + id);
        }
        assert_eq!(rejected.producers.len(), PRODUCERS_KEPT);
        let last = BatchSummary { producer_id: ProducerId(2_099), ..batch(0, 6, 2, 0) };
        assert_eq!(rejected.predecessor_error(&last, 4_000), Some(CODE));
    }
}
