//! The arithmetic of minimums, the reserve and its headroom.

use super::uses::{Borrowing, Use};

/// The headroom is the last part of the reserve, and has this fraction of the memory limit.
const HEADROOM_DIVISOR: usize = 16;

/// On whose behalf a use grows. As memory fills up, claimants are refused in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claimant {
    /// A new topic, group or transactional id, or a cache. It leaves all of the headroom.
    New,
    /// Lasting state of something that exists, such as a group's offset for another partition.
    Existing,
    Connection,
    /// A member that joins an existing group.
    Member,
    /// Work that is under way, such as a rebalance or a transaction.
    Running,
}

impl Claimant {
    const fn headroom_eighths_left(self) -> usize {
        match self {
            Self::New => 8,
            Self::Existing => 3,
            Self::Connection => 2,
            Self::Member => 1,
            Self::Running => 0,
        }
    }

    /// The same order holds within a minimum or an allowance, for when other uses have taken the whole reserve.
    pub(super) const fn part_of(self, minimum_bytes: usize) -> usize {
        match self {
            Self::New => minimum_bytes / 4 * 3,
            Self::Existing | Self::Member => minimum_bytes / 8 * 7,
            Self::Connection | Self::Running => minimum_bytes,
        }
    }
}

/// The memory of a broker, less the claims of some uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Room {
    /// The memory limit of the process.
    pub limit_bytes: usize,
    /// The part of the limit that all uses share: their minimums and the reserve.
    pub shared_bytes: usize,
    pub claimed_bytes: usize,
}

/// What a broker tells the controller about its memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Report {
    /// The memory that its other uses leave for metadata and replicas.
    pub metadata_room: Room,
    /// The members and offsets that it coordinates.
    pub group_bytes: usize,
    pub transaction_bytes: usize,
}

impl Room {
    pub(super) const fn headroom_bytes(&self) -> usize {
        self.limit_bytes / HEADROOM_DIVISOR
    }

    /// Sets aside what a use holds, and the rest of its minimum unless the use is optional.
    pub fn claim(&mut self, of: Use, used_bytes: usize) {
        let least_bytes = if of.is_optional() { 0 } else { of.minimum_bytes(self.limit_bytes) };
        self.claimed_bytes = self.claimed_bytes.saturating_add(used_bytes.max(least_bytes));
    }

    /// The size up to which `claimant` may fill a use whose allowance begins at `base_bytes`.
    ///
    /// State that nobody could refuse may overfill the reserve, and existing applications must work even then.
    #[must_use]
    pub fn end_of_allowance(&self, of: Use, claimant: Claimant, base_bytes: usize) -> usize {
        let allowance = of.allowance_bytes(self.limit_bytes).filter(|_| claimant != Claimant::New);
        let end_bytes = allowance.map_or(0, |bytes| base_bytes + claimant.part_of(bytes));
        // An allowance takes the place of buffers that are rarely all full, but the process needs the last eighth.
        end_bytes.min((self.limit_bytes / 8 * 7).saturating_sub(self.claimed_bytes))
    }

    /// The size up to which `claimant` may fill a use, once all other uses have made their claims.
    #[must_use]
    pub fn limit_of(&self, of: Use, claimant: Claimant) -> usize {
        let left_bytes = self.headroom_bytes() / 8 * claimant.headroom_eighths_left();
        let open_bytes = self.shared_bytes.saturating_sub(self.claimed_bytes).saturating_sub(left_bytes);
        let minimum_bytes = of.minimum_bytes(self.limit_bytes);
        let with_half = minimum_bytes + open_bytes.saturating_sub(minimum_bytes) / 2;
        let guaranteed_bytes = claimant.part_of(minimum_bytes);
        match of.borrowing() {
            Borrowing::All => open_bytes.max(guaranteed_bytes),
            Borrowing::Half => open_bytes.clamp(guaranteed_bytes, with_half),
            Borrowing::Brief => with_half,
        }
    }
}
