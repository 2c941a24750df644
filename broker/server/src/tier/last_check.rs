//! Lets a check of the bucket precede each local deletion, because only a check tells an outage from a loss of everything.
//!
//! The periodic checks alone would let replicas delete last copies until the next one.

use ottla_types::tier::Assurance;

/// A check also serves the deletions that become due within this time after it.
const RECENT_MS: u64 = 2_000;
/// A check that has not ended within this time counts as an outage.
const OVERDUE_AFTER_MS: u64 = 10_000;

#[derive(Debug, Clone, Copy)]
struct Outcome {
    ended_ms: u64,
    has_passed: bool,
}

#[derive(Debug, Default)]
pub(super) struct LastCheck {
    outcome: Option<Outcome>,
    wanted_since_ms: Option<u64>,
}

impl LastCheck {
    pub fn record(&mut self, now_ms: u64, has_passed: bool) {
        *self = Self { outcome: Some(Outcome { ended_ms: now_ms, has_passed }), wanted_since_ms: None };
    }

    /// Asks for another check, unless the last one serves a deletion that became due at `due_ms`.
    pub fn consult(&mut self, due_ms: u64, now_ms: u64) -> Assurance {
        if let Some(recent) = self.outcome.filter(|outcome| due_ms < outcome.ended_ms + RECENT_MS) {
            return if recent.has_passed { Assurance::Confirmed } else { Assurance::Overdue };
        }
        let wanted_since_ms = *self.wanted_since_ms.get_or_insert(now_ms);
        if now_ms < wanted_since_ms + OVERDUE_AFTER_MS { Assurance::Pending } else { Assurance::Overdue }
    }

    /// True if a deletion waits for a check.
    pub const fn is_wanted(&self) -> bool {
        self.wanted_since_ms.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_check_counts() {
        for (has_passed, assurance) in [(true, Assurance::Confirmed), (false, Assurance::Overdue)] {
            let mut check = LastCheck::default();
            check.record(1_000, has_passed);
            assert_eq!(check.consult(2_999, 2_999), assurance);
            assert!(!check.is_wanted());
            assert_eq!(check.consult(3_000, 3_000), Assurance::Pending);
            assert!(check.is_wanted());
        }
    }

    #[test]
    fn a_check_that_hangs_counts_as_an_outage_until_it_ends() {
        let mut check = LastCheck::default();
        let assurances = [50_000, 59_999, 60_000].map(|now_ms| check.consult(now_ms, now_ms));
        assert_eq!(assurances, [Assurance::Pending, Assurance::Pending, Assurance::Overdue]);
        check.record(70_000, true);
        assert!(!check.is_wanted());
        assert_eq!(check.consult(72_000, 72_000), Assurance::Pending);
    }

    #[test]
    fn a_deletion_that_returns_late_can_use_the_check_that_it_has_asked_for() {
        let mut check = LastCheck::default();
        assert_eq!(check.consult(1_000, 1_000), Assurance::Pending);
        check.record(1_100, true);
        assert_eq!(check.consult(1_000, 9_000), Assurance::Confirmed);
    }
}
