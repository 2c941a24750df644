//! Verification guards, which keep a late batch from opening a transaction that no coordinator will end
//! (KIP-890, Kafka's `VerificationStateEntry`).
//!
//! Before a producer's first batch of a transaction is appended, the leader asks the coordinator whether the
//! partition is part of that transaction. The transaction may end while the response is in transit. A guard is
//! therefore taken before the request, is revoked by the transaction's marker, and is required for the append.
//!
//! Revoking a guard is always safe, because the producer retries and is verified again. The state is not
//! persisted.

use super::rejected::precedes;
use super::{NO_SEQUENCE, ProducerStateError, eviction};
use ottla_records::BatchSummary;
use ottla_types::{ProducerEpoch, ProducerIdAndEpoch, TimestampMs, TransactionVersion};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// The per-partition limit, at which the older half of the guards is revoked.
const GUARDS_KEPT: usize = 4_096;
/// The default `delivery.timeout.ms`, after which a client no longer retries the batch.
const KEPT_MS: i64 = 120_000;

/// Identifies one verification. No two are equal, even if a replica replaces its log in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct VerificationGuard(u64);

impl VerificationGuard {
    fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// The condition under which a transactional batch is appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verification {
    /// Any batch may open a transaction, as with `transaction.partition.verification.enable=false`.
    Skipped,
    /// The batch must continue an open transaction, or hold a guard that has not been revoked.
    Required(Option<VerificationGuard>),
}

#[derive(Debug)]
struct Pending {
    guard: VerificationGuard,
    lowest_sequence: i32,
    requested_at: TimestampMs,
}

#[derive(Debug, Default)]
pub(crate) struct VerificationGuards {
    /// The epoch is part of the key, so that an unverified epoch cannot displace the producer's real one.
    pending: BTreeMap<ProducerIdAndEpoch, Pending>,
}

impl VerificationGuards {
    /// Returns the guard that all concurrent verifications of `producer` share.
    pub(crate) fn begin(
        &mut self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: TimestampMs,
    ) -> VerificationGuard {
        if self.len() >= GUARDS_KEPT {
            self.keep_recent(GUARDS_KEPT / 2);
        }
        // A transaction with an epoch of its own starts at sequence 0 in every partition.
        let lowest_sequence = if version.bumps_epoch() { 0 } else { sequence };
        let pending = self.pending.entry(producer).or_insert_with(|| Pending {
            guard: VerificationGuard::new(),
            lowest_sequence,
            requested_at: now,
        });
        if precedes(lowest_sequence, pending.lowest_sequence) {
            pending.lowest_sequence = lowest_sequence;
        }
        pending.requested_at = now;
        pending.guard
    }

    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn keep_recent(&mut self, count: usize) {
        eviction::keep_recent(&mut self.pending, count, |_, pending| pending.guard, |_| false);
    }

    pub(crate) fn is_valid(&self, producer: ProducerIdAndEpoch, guard: Option<VerificationGuard>) -> bool {
        self.pending.get(&producer).is_some_and(|pending| Some(pending.guard) == guard)
    }

    /// Keeps a batch of an unknown producer, which may otherwise start at any sequence, from overtaking an
    /// earlier one that is still being verified (KAFKA-14904).
    pub(crate) fn validate_first_sequence(&self, batch: &BatchSummary) -> Result<(), ProducerStateError> {
        match self.pending.get(&batch.producer()) {
            Some(pending) if precedes(pending.lowest_sequence, batch.base_sequence) => {
                Err(ProducerStateError::OutOfOrderSequence {
                    producer_id: batch.producer_id,
                    sequence: batch.base_sequence,
                    last_sequence: NO_SEQUENCE,
                })
            }
            _ => Ok(()),
        }
    }

    /// Revokes the guards of a producer id, up to and including the given epoch.
    pub(crate) fn revoke_through(&mut self, last: ProducerIdAndEpoch) {
        let first = ProducerIdAndEpoch { epoch: ProducerEpoch(i16::MIN), ..last };
        while let Some((&producer, _)) = self.pending.range(first..=last).next() {
            self.pending.remove(&producer);
        }
    }

    pub(crate) fn revoke_all(&mut self) {
        self.pending.clear();
    }

    /// Revokes the guards of verifications that failed and were not retried.
    pub(crate) fn expire(&mut self, now: TimestampMs) {
        self.pending.retain(|_, pending| now.saturating_sub(pending.requested_at).abs() < KEPT_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(guards: &mut VerificationGuards, id: i64, now: TimestampMs) -> Option<VerificationGuard> {
        Some(guards.begin(ProducerIdAndEpoch::new(id, 0), 0, TransactionVersion::V1, now))
    }

    #[test]
    fn a_guard_expires_unless_its_verification_is_retried() {
        let mut guards = VerificationGuards::default();
        let (abandoned, retried) = (begin(&mut guards, 1, 0), begin(&mut guards, 2, 0));
        assert_eq!(begin(&mut guards, 2, 1), retried);
        guards.expire(KEPT_MS);
        assert!(!guards.is_valid(ProducerIdAndEpoch::new(1, 0), abandoned));
        assert!(guards.is_valid(ProducerIdAndEpoch::new(2, 0), retried));
    }

    #[test]
    fn a_flood_of_producers_revokes_the_oldest_guards() {
        let mut guards = VerificationGuards::default();
        let oldest = begin(&mut guards, i64::MAX, 0);
        let flood: Vec<_> = (0..10_000).map(|id| begin(&mut guards, id, 0)).collect();
        assert!(guards.pending.len() <= GUARDS_KEPT);
        assert!(!guards.is_valid(ProducerIdAndEpoch::new(i64::MAX, 0), oldest));
        assert!(guards.is_valid(ProducerIdAndEpoch::new(9_000, 0), flood[9_000]));
    }
}
