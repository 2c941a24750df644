//! Tracks whether a tiered replica would have heard of any loss in the bucket that the present leader knows of.

use ottla_types::LeaderEpoch;
use ottla_types::tier::Assurance;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A leader that has not read the manifest within this time is taken to be cut off from the bucket.
const OVERDUE_AFTER_MS: u64 = 10_000;

/// The time until which a follower's stream counts as having brought all of its leader's reports.
pub type InformedUntil = Arc<AtomicU64>;

#[derive(Debug)]
pub struct LeaderWord {
    leader_epoch: LeaderEpoch,
    assurance: Assurance,
    /// The time at which the wait for the manifest began.
    awaited_since_ms: u64,
    /// A leader has `None`.
    stream: Option<InformedUntil>,
}

impl Default for LeaderWord {
    fn default() -> Self {
        Self {
            leader_epoch: LeaderEpoch::NONE,
            assurance: Assurance::Pending,
            awaited_since_ms: 0,
            stream: None,
        }
    }
}

impl LeaderWord {
    /// The leader has found its uploads in the manifest, and reports each loss that it learns of.
    pub fn confirm(&mut self, leader_epoch: LeaderEpoch, stream: Option<InformedUntil>) {
        *self = Self { leader_epoch, assurance: Assurance::Confirmed, awaited_since_ms: 0, stream };
    }

    /// The leader is present. Unless it has confirmed anything before, it has yet to read the manifest.
    pub fn await_manifest(&mut self, leader_epoch: LeaderEpoch, stream: Option<InformedUntil>, now_ms: u64) {
        if self.leader_epoch != leader_epoch {
            *self = Self { leader_epoch, awaited_since_ms: now_ms, ..Self::default() };
        }
        self.stream = stream;
    }

    pub fn note_time(&mut self, now_ms: u64) {
        if self.assurance == Assurance::Pending && now_ms >= self.awaited_since_ms + OVERDUE_AFTER_MS {
            self.assurance = Assurance::Overdue;
        }
    }

    pub fn assurance(&self, leader_epoch: LeaderEpoch, now_ms: u64) -> Assurance {
        let is_fresh = self.stream.as_ref().is_none_or(|until_ms| now_ms < until_ms.load(Ordering::Acquire));
        if is_fresh && !self.is_awaited(leader_epoch) { self.assurance } else { Assurance::Pending }
    }

    /// True if the leader of this epoch may be about to read the manifest.
    pub fn is_awaited(&self, leader_epoch: LeaderEpoch) -> bool {
        self.leader_epoch != leader_epoch || self.assurance == Assurance::Pending
    }

    pub fn confirmed_epoch(&self) -> LeaderEpoch {
        if self.assurance == Assurance::Confirmed { self.leader_epoch } else { LeaderEpoch::NONE }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(3);

    #[test]
    fn a_confirmation_ends_with_its_epoch_or_its_stream() {
        let mut word = LeaderWord::default();
        word.confirm(EPOCH, Some(Arc::new(AtomicU64::new(500))));
        assert_eq!(word.assurance(EPOCH, 499), Assurance::Confirmed);
        assert_eq!(word.assurance(EPOCH, 500), Assurance::Pending);
        assert_eq!(word.assurance(LeaderEpoch(4), 499), Assurance::Pending);
    }

    #[test]
    fn each_leader_gets_its_own_time_to_read_the_manifest() {
        let mut word = LeaderWord::default();
        let mut visit = |epoch, now_ms| {
            word.await_manifest(epoch, None, now_ms);
            word.note_time(now_ms);
            word.assurance(epoch, now_ms)
        };
        assert_eq!(visit(EPOCH, 50_000), Assurance::Pending);
        assert_eq!(visit(EPOCH, 59_999), Assurance::Pending);
        assert_eq!(visit(EPOCH, 60_000), Assurance::Overdue);
        assert_eq!(visit(LeaderEpoch(4), 60_001), Assurance::Pending);
    }

    #[test]
    fn a_leader_that_was_never_heard_is_not_overdue() {
        let mut word = LeaderWord::default();
        word.note_time(60_000);
        assert_eq!(word.assurance(EPOCH, 60_000), Assurance::Pending);
    }
}
