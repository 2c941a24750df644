//! Notices that the bucket has gone back in time, as after a restore of the store or a failover to a copy that lags.
//!
//! Such a bucket has the owner's token, but lacks the latest objects. Its [checkpoint](super::checkpoints) is lower than
//! before. A broker that sees this gives up its rights for a while, which makes its leaders compare their partitions
//! with the bucket. The wait gives the other brokers time to see the low checkpoint. A broker that has not seen it can
//! still hide it with a new one, so only the [confirmation](ottla_bucket::confirmation) of each deletion protects the records.

/// The checkpoints that one broker has seen in the bucket, under one claim.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sightings {
    token: u64,
    highest: u64,
    doubted_until_ms: u64,
}

impl Sightings {
    /// A listing that begins now must show at least this checkpoint.
    pub fn expected(&self, token: u64) -> u64 {
        if self.token == token { self.highest } else { 0 }
    }

    pub fn note(&mut self, token: u64, stored: u64) {
        if self.token != token {
            *self = Self { token, ..Self::default() };
        }
        self.highest = self.highest.max(stored);
    }

    /// Continues from the lower checkpoint `stored`.
    pub fn note_rollback(&mut self, token: u64, stored: u64, doubted_until_ms: u64) {
        *self = Self { token, highest: stored, doubted_until_ms };
    }

    pub const fn is_doubted(&self, now_ms: u64) -> bool {
        now_ms < self.doubted_until_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_listing_does_not_lower_the_expectation() {
        let mut sightings = Sightings::default();
        sightings.note(1, 8);
        sightings.note(1, 7);
        assert_eq!(sightings.expected(1), 8);
    }

    #[test]
    fn a_doubt_ends_with_its_time_or_its_claim() {
        let mut sightings = Sightings::default();
        sightings.note(1, 8);
        sightings.note_rollback(1, 5, 100);
        sightings.note(1, 5);
        assert_eq!([sightings.expected(1), sightings.expected(2)], [5, 0]);
        assert_eq!([99, 100].map(|now_ms| sightings.is_doubted(now_ms)), [true, false]);
        sightings.note(2, 0);
        assert!(!sightings.is_doubted(99));
    }
}
