//! Counts what a broker holds, and decides what may grow (see `docs/decisions/0065-memory-reserve.md`).
//!
//! Each [`Use`] has a guaranteed minimum, and borrows beyond it from one common reserve. Counting never fails, so
//! stored state loads whatever its size. Callers ask before they grow. Two that ask at the same moment may both be
//! admitted, which exceeds a limit by one request for each thread at most.
//!
//! Abandoned groups keep nothing lasting from growing. Their memory is lent out, and the group coordinator then
//! deletes as many of them as [`Ledger::abandoned_excess_bytes`] asks for.

mod room;
#[cfg(test)]
mod tests;
mod uses;

pub use room::{Claimant, Report, Room};
pub use uses::Use;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use uses::Borrowing;

/// At most this fraction of the limit is lent out before the abandoned groups that hold it are deleted.
const ABANDONED_LOAN_DIVISOR: usize = 4;

/// The memory of one broker.
#[derive(Debug)]
pub struct Ledger {
    limit_bytes: AtomicUsize,
    shared_bytes: AtomicUsize,
    accounts: [Account; Use::ALL.len()],
}

/// An account has a cache line of its own, because some change with every request.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Account {
    used_bytes: AtomicUsize,
    /// The size when the use last had room for something new, or last loaded state. Its allowance begins here.
    base_bytes: AtomicUsize,
    /// The percentage of `used_bytes` that is kept free in addition, for state that a failover may bring.
    takeover_percent: AtomicUsize,
    refusals: AtomicU64,
}

/// A ledger that refuses nothing.
impl Default for Ledger {
    fn default() -> Self {
        Self::new(usize::MAX, usize::MAX)
    }
}

impl Ledger {
    /// The uses share `shared_bytes` of the process's `limit_bytes`.
    #[must_use]
    pub fn new(limit_bytes: usize, shared_bytes: usize) -> Self {
        Self {
            limit_bytes: limit_bytes.into(),
            shared_bytes: shared_bytes.into(),
            accounts: Default::default(),
        }
    }

    pub fn resize(&self, limit_bytes: usize, shared_bytes: usize) {
        self.limit_bytes.store(limit_bytes, Relaxed);
        self.shared_bytes.store(shared_bytes, Relaxed);
    }

    pub fn limit_bytes(&self) -> usize {
        self.limit_bytes.load(Relaxed)
    }

    fn account(&self, of: Use) -> &Account {
        &self.accounts[of as usize]
    }

    pub fn used_bytes(&self, of: Use) -> usize {
        self.account(of).used_bytes.load(Relaxed)
    }

    /// Counts a use that one task measures as a whole.
    pub fn set(&self, of: Use, bytes: usize) {
        self.account(of).used_bytes.store(bytes, Relaxed);
    }

    /// Counts the change of one part of a use.
    pub fn replace(&self, of: Use, old_bytes: usize, new_bytes: usize) {
        if old_bytes != new_bytes {
            // A decrease wraps around, and so subtracts.
            self.account(of).used_bytes.fetch_add(new_bytes.wrapping_sub(old_bytes), Relaxed);
        }
    }

    pub fn charge(self: &Arc<Self>, of: Use, bytes: usize) -> Charge {
        self.replace(of, 0, bytes);
        Charge { ledger: self.clone(), of, bytes }
    }

    /// Takes the result of [`takeover_percent`].
    pub fn set_takeover_percent(&self, of: Use, percent: usize) {
        self.account(of).takeover_percent.store(percent, Relaxed);
    }

    fn with_takeover(&self, of: Use, bytes: usize) -> usize {
        bytes.saturating_add(bytes / 100 * self.account(of).takeover_percent.load(Relaxed))
    }

    pub fn minimum_bytes(&self, of: Use) -> usize {
        of.minimum_bytes(self.limit_bytes())
    }

    pub fn report(&self) -> Report {
        Report {
            metadata_room: self.room_for(&Use::METADATA),
            group_bytes: self.used_bytes(Use::Members) + self.used_bytes(Use::Offsets),
            transaction_bytes: self.used_bytes(Use::Transactions),
        }
    }

    fn unclaimed_room(&self) -> Room {
        Room {
            limit_bytes: self.limit_bytes(),
            shared_bytes: self.shared_bytes.load(Relaxed),
            claimed_bytes: 0,
        }
    }

    /// The memory that all other uses leave to `wanted`.
    fn room_for(&self, wanted: &[Use]) -> Room {
        let mut room = self.unclaimed_room();
        let displaces_groups = wanted.iter().all(|of| of.displaces_groups());
        let counts_brief_loans = wanted.iter().any(|of| of.borrowing() == Borrowing::Brief);
        for other in Use::ALL.into_iter().filter(|other| !wanted.contains(other)) {
            let bytes = match other {
                Use::AbandonedGroups if displaces_groups => {
                    self.used_bytes(other).saturating_sub(room.limit_bytes / ABANDONED_LOAN_DIVISOR)
                }
                // A page is counted before it asks the brokers, and must be able to receive their answers.
                Use::Reports if wanted == [Use::Console] => 0,
                _ if other.borrowing() == Borrowing::Brief && !counts_brief_loans => 0,
                _ => self.used_bytes(other),
            };
            room.claim(other, self.with_takeover(other, bytes));
        }
        room
    }

    /// The memory of abandoned groups that other uses have taken. It is 0 while all fits beside the headroom.
    pub fn abandoned_excess_bytes(&self) -> usize {
        let abandoned_bytes = self.used_bytes(Use::AbandonedGroups);
        let mut room = self.unclaimed_room();
        for of in Use::ALL {
            let bytes = match of {
                // Both lie within one minimum.
                Use::Offsets => self.used_bytes(of) + abandoned_bytes,
                Use::AbandonedGroups => 0,
                _ if of.displaces_groups() => self.used_bytes(of),
                _ => 0,
            };
            room.claim(of, self.with_takeover(of, bytes));
        }
        let open_bytes = room.shared_bytes.saturating_sub(room.headroom_bytes());
        let excess_bytes = room.claimed_bytes.saturating_sub(open_bytes);
        let percent = 100 + self.account(Use::Offsets).takeover_percent.load(Relaxed);
        excess_bytes.saturating_mul(100).div_ceil(percent).min(abandoned_bytes)
    }

    /// The memory that a broker must load, however low its limit is.
    pub fn stored_bytes(&self) -> usize {
        let others = [Use::Segments, Use::PendingOffsets, Use::Transactions, Use::Queues];
        Use::METADATA.into_iter().chain(Use::GROUPS).chain(others).map(|of| self.used_bytes(of)).sum()
    }

    /// The size up to which `claimant` may fill a use at present.
    pub fn limit_of(&self, of: Use, claimant: Claimant) -> usize {
        let bytes = self.room_for(&[of]).limit_of(of, claimant);
        let within_reserve = match self.account(of).takeover_percent.load(Relaxed) {
            0 => bytes,
            percent => bytes / (100 + percent) * 100,
        };
        within_reserve.max(self.end_of_allowance(of, claimant))
    }

    fn end_of_allowance(&self, of: Use, claimant: Claimant) -> usize {
        // Most uses have no allowance, and need not read all accounts twice.
        if claimant == Claimant::New || of.allowance_bytes(self.limit_bytes()).is_none() {
            return 0;
        }
        let is_brief = |of: Use| of.borrowing() == Borrowing::Brief;
        let others = Use::ALL.into_iter().filter(|other| *other != of && (is_brief(of) || !is_brief(*other)));
        let room = Room {
            limit_bytes: self.limit_bytes(),
            shared_bytes: self.shared_bytes.load(Relaxed),
            claimed_bytes: others.map(|other| self.used_bytes(other)).sum(),
        };
        let base_bytes = if is_brief(of) { 0 } else { self.account(of).base_bytes.load(Relaxed) };
        room.end_of_allowance(of, claimant, base_bytes)
    }

    pub fn free_bytes(&self, of: Use, claimant: Claimant) -> usize {
        self.limit_of(of, claimant).saturating_sub(self.used_bytes(of))
    }

    /// True if a use may grow by `bytes`. Within its minimum, this reads no other account.
    pub fn fits(&self, of: Use, claimant: Claimant, bytes: usize) -> bool {
        let after = self.used_bytes(of).saturating_add(bytes);
        self.with_takeover(of, after) <= claimant.part_of(self.minimum_bytes(of))
            || after <= self.limit_of(of, claimant)
    }

    /// Like [`Self::fits`], for a caller that will then grow. Something new does not use up the allowance.
    pub fn admit(&self, of: Use, claimant: Claimant, bytes: usize) -> bool {
        let fits = self.fits(of, claimant, bytes);
        if fits && claimant == Claimant::New {
            self.account(of).base_bytes.store(self.used_bytes(of) + bytes, Relaxed);
        }
        fits
    }

    pub fn count_refusal(&self, of: Use) {
        self.account(of).refusals.fetch_add(1, Relaxed);
    }

    pub fn refusals(&self, of: Use) -> u64 {
        self.account(of).refusals.load(Relaxed)
    }

    /// Renews the allowance of a use that has loaded stored state.
    pub fn note_load(&self, of: Use) {
        self.account(of).base_bytes.store(self.used_bytes(of), Relaxed);
    }

    /// Lets the allowances follow the uses that shrink, or that grow while there is room. Call this every few seconds.
    pub fn update_allowances(&self) {
        for of in Use::ALL {
            if !self.admit(of, Claimant::New, 0) {
                self.account(of).base_bytes.fetch_min(self.used_bytes(of), Relaxed);
            }
        }
    }
}

/// By how many percent a coordinator's state must be able to grow when other brokers fail. The broker leads `led`
/// of the `hosted` partitions of the coordinator's topic, and keeps room for two thirds of all that it hosts.
///
/// With three replicas it normally leads a third, so the result is 100: all partitions of one other broker. Once it
/// leads half, the result is 33, and the cluster admits as much as before the failure.
#[must_use]
pub fn takeover_percent(led: usize, hosted: usize, replication_factor: usize) -> usize {
    // A broker that leads unusually few partitions cannot tell the size of the others from them.
    let hosted_per_hundred_led = (100 * hosted / led.max(1)).min(100 * replication_factor);
    (hosted_per_hundred_led * 2 / 3).saturating_sub(100)
}

/// The memory for a text of a coordinator, which a response that lists it copies twice.
#[must_use]
pub const fn text_bytes(text: &str) -> usize {
    3 * text.len()
}

/// A part of a use, which is returned when this is dropped.
#[derive(Debug)]
pub struct Charge {
    ledger: Arc<Ledger>,
    of: Use,
    bytes: usize,
}

impl Charge {
    pub fn set(&mut self, bytes: usize) {
        self.ledger.replace(self.of, self.bytes, bytes);
        self.bytes = bytes;
    }

    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
