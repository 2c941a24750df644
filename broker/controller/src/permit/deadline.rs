//! Permit expiry. A permit's lifetime starts when the active controller first sees it, so a controller
//! failover can extend a permit but never shorten it.

use std::collections::BTreeMap;

/// The deadlines of the outstanding permits, by permit epoch.
#[derive(Debug, Clone, Default)]
pub struct Deadlines {
    ends_ms: BTreeMap<i64, u64>,
}

impl Deadlines {
    /// Synchronizes with the outstanding permits, given as epoch and duration. Existing deadlines are kept.
    pub fn observe(&mut self, now_ms: u64, permits: impl IntoIterator<Item = (i64, u64)>) {
        let mut ends_ms = BTreeMap::new();
        for (epoch, duration_ms) in permits {
            let end = self.ends_ms.get(&epoch).copied().unwrap_or_else(|| now_ms.saturating_add(duration_ms));
            ends_ms.insert(epoch, end);
        }
        self.ends_ms = ends_ms;
    }

    /// Restarts the lifetime of a permit.
    pub fn renew(&mut self, now_ms: u64, epoch: i64, duration_ms: u64) {
        self.ends_ms.insert(epoch, now_ms.saturating_add(duration_ms));
    }

    /// Returns 0 for an expired or unknown permit.
    #[must_use]
    pub fn remaining_ms(&self, now_ms: u64, epoch: i64) -> u64 {
        self.ends_ms.get(&epoch).map_or(0, |end| end.saturating_sub(now_ms))
    }

    #[must_use]
    pub fn has_expired(&self, now_ms: u64, epoch: i64) -> bool {
        self.ends_ms.get(&epoch).is_some_and(|&end| now_ms >= end)
    }

    /// The earliest deadline of any permit.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<u64> {
        self.ends_ms.values().copied().min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permit_counts_from_when_it_was_first_seen() {
        let mut deadlines = Deadlines::default();
        deadlines.observe(10, [(1, 100)]);
        deadlines.observe(50, [(1, 100), (2, 100)]);
        assert!(!deadlines.has_expired(109, 1));
        assert!(deadlines.has_expired(110, 1));
        assert!(!deadlines.has_expired(110, 2));
        assert_eq!(deadlines.poll_timeout(), Some(110));
    }

    #[test]
    fn renewal_restarts_the_lifetime() {
        let mut deadlines = Deadlines::default();
        deadlines.observe(10, [(1, 100)]);
        deadlines.renew(100, 1, 50);
        deadlines.observe(120, [(1, 50)]);
        assert_eq!((deadlines.remaining_ms(120, 1), deadlines.remaining_ms(120, 2)), (30, 0));
        assert!(!deadlines.has_expired(149, 1));
        assert!(deadlines.has_expired(150, 1));
    }

    #[test]
    fn an_ended_permit_has_no_deadline() {
        let mut deadlines = Deadlines::default();
        deadlines.observe(10, [(1, 100)]);
        deadlines.observe(20, []);
        assert_eq!(deadlines.poll_timeout(), None);
        assert!(!deadlines.has_expired(1_000, 1));
    }
}
