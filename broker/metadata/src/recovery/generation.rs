//! The ranges of offsets, epochs and producer ids in which a recovered cluster continues.
//!
//! The logs of other brokers are unknown during a recovery, so each counter skips further than a cluster counts
//! in its lifetime.

use ottla_types::{LeaderEpoch, ProducerId, TimestampMs};

/// A generation has room for 100 metadata entries a second during 20 years.
const OFFSET_BITS: u32 = 36;
/// A generation has room for at least a quarter of a million elections in each partition.
const LEADER_EPOCH_BITS: u32 = 19;
/// Keeps terms and offsets within the limits that nodes accept from each other.
const LAST: u64 = 1_000;
const PRODUCER_IDS_PER_MS: i64 = 1_000;

/// The number of recoveries that a cluster has had. It is the upper part of each metadata offset, and thereby of
/// each broker epoch, so builds that are unaware of it still preserve it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation(pub u64);

impl Generation {
    #[must_use]
    pub const fn of_offset(offset: u64) -> Self {
        Self(offset >> OFFSET_BITS)
    }

    #[must_use]
    pub fn of_leader_epoch(epoch: LeaderEpoch) -> Self {
        Self(u64::try_from(epoch.0).unwrap_or(0) >> LEADER_EPOCH_BITS)
    }

    /// `None` after the last possible generation.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        (self.0 < LAST).then_some(Self(self.0 + 1))
    }

    #[must_use]
    pub const fn first_offset(self) -> u64 {
        self.0 << OFFSET_BITS
    }

    #[must_use]
    pub fn first_leader_epoch(self) -> LeaderEpoch {
        LeaderEpoch((self.0.min(LAST) << LEADER_EPOCH_BITS) as i32)
    }

    /// An epoch in the first half of the generation. Two brokers that are recovered independently begin the same
    /// generation, and replicas would take records of the same epoch for the same records.
    #[must_use]
    pub fn starting_leader_epoch(self, salt: u64) -> LeaderEpoch {
        let skipped = if self.0 == 0 { 0 } else { salt % (1 << (LEADER_EPOCH_BITS - 1)) };
        LeaderEpoch(self.first_leader_epoch().0 + skipped as i32)
    }
}

/// A producer id above `used`, and above all that were handed out before `now`, even if no log has them.
#[must_use]
pub fn producer_id_after(used: ProducerId, now: TimestampMs) -> ProducerId {
    ProducerId(used.0.saturating_add(1).max(now.saturating_mul(PRODUCER_IDS_PER_MS)))
}
