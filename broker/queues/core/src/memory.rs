//! Bounds the memory of the sessions, share-partitions and stored share state on one broker.
//!
//! A charge always succeeds, so that stored state loads whatever its size. Callers ask before they grow.
//!
//! A group may use a multiple of what is still free, so the largest group waits first and leaves room for the others.
//! At 200%, one group gets two thirds of the quota, and two groups get 40% each.

use ottla_metadata::memory::{Claimant, Ledger, Use};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// The estimated memory of a range of offsets in a map.
pub(super) const RANGE_BYTES: usize = 64;
/// The same for a note, without its reason.
pub(super) const NOTE_BYTES: usize = 128;
/// A group takes no new records once it uses this percentage of the free memory.
pub(super) const GROWTH_PERCENT: usize = 200;
/// A group that uses less than this fraction of the guaranteed minimum is small.
const SMALL_GROUP_DIVISOR: usize = 64;
/// Small groups may use this fraction of the minimum even if large ones have used the whole quota.
const RESERVE_DIVISOR: usize = 4;

#[derive(Debug)]
pub struct MemoryQuota {
    ledger: Arc<Ledger>,
    /// The memory in use, if no group counts for more than a small one.
    reserve_used: AtomicUsize,
    /// The size of a small group. It is fixed, because `reserve_used` must lose what it has gained.
    small_bytes: usize,
    accounts: Mutex<BTreeMap<Arc<str>, Weak<Account>>>,
}

impl MemoryQuota {
    #[must_use]
    pub fn new(ledger: Arc<Ledger>) -> Arc<Self> {
        Arc::new(Self {
            small_bytes: ledger.minimum_bytes(Use::Queues) / SMALL_GROUP_DIVISOR,
            ledger,
            reserve_used: AtomicUsize::new(0),
            accounts: Mutex::default(),
        })
    }

    pub fn used_bytes(&self) -> usize {
        self.ledger.used_bytes(Use::Queues)
    }

    pub fn limit_bytes(&self) -> usize {
        self.ledger.limit_of(Use::Queues, Claimant::Existing)
    }

    pub fn is_below(&self, percent: usize) -> bool {
        self.used_bytes() < self.limit_bytes() / 100 * percent
    }

    pub fn account(self: &Arc<Self>, group: &Arc<str>) -> Arc<Account> {
        let mut accounts = self.accounts.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(account) = accounts.get(group).and_then(Weak::upgrade) {
            return account;
        }
        let account =
            Arc::new(Account { quota: self.clone(), group: group.clone(), used: AtomicUsize::new(0) });
        accounts.insert(group.clone(), Arc::downgrade(&account));
        account
    }

    /// The free memory that the largest group needs in order to take new records. `cache` is not a group's account.
    pub fn margin_bytes(&self, cache: &str) -> usize {
        // Dropping an account takes the lock, so none may be upgraded under it.
        let all: Vec<_> =
            self.accounts.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect();
        let groups = all.iter().filter_map(Weak::upgrade).filter(|account| *account.group != *cache);
        groups.map(|account| account.used.load(Relaxed)).max().unwrap_or(0) * 100 / GROWTH_PERCENT
    }

    /// Lets consumers return to the queues whose stored state has just overfilled the quota.
    pub(super) fn note_load(&self) {
        self.ledger.note_load(Use::Queues);
    }

    fn has_free(&self, bytes: usize) -> bool {
        self.ledger.fits(Use::Queues, Claimant::Existing, bytes)
    }
}

/// The memory of one group.
#[derive(Debug)]
pub struct Account {
    quota: Arc<MemoryQuota>,
    group: Arc<str>,
    used: AtomicUsize,
}

impl Account {
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        let mut charge = Charge { account: self.clone(), bytes: 0 };
        charge.set(bytes);
        charge
    }

    /// True if the group uses less than `percent` of the free memory.
    pub fn may_grow(&self, percent: usize) -> bool {
        self.quota.has_free(self.used.load(Relaxed) * 100 / percent + 1) || self.fits_reserve(0)
    }

    /// A session that does not grow always fits, because it carries acknowledgements. Sessions may also use the
    /// memory that share-partitions must leave, so that consumers can return to those that are loaded.
    pub fn fits_session(&self, growth_bytes: usize) -> bool {
        growth_bytes == 0
            || self.quota.ledger.fits(Use::Queues, Claimant::Running, growth_bytes)
            || self.fits_reserve(growth_bytes)
    }

    /// For the memory without which consumers could not return to drain a queue.
    pub fn fits(&self, bytes: usize) -> bool {
        self.quota.has_free(bytes) || self.fits_reserve(bytes)
    }

    fn fits_reserve(&self, bytes: usize) -> bool {
        let is_small = self.used.load(Relaxed) + bytes < self.quota.small_bytes;
        let reserve_bytes = self.quota.ledger.minimum_bytes(Use::Queues) / RESERVE_DIVISOR;
        is_small && self.quota.reserve_used.load(Relaxed) < reserve_bytes
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut accounts = self.quota.accounts.lock().unwrap_or_else(PoisonError::into_inner);
        if accounts.get(&self.group).is_some_and(|latest| latest.strong_count() == 0) {
            accounts.remove(&self.group);
        }
    }
}

/// A part of the quota, which is returned when this is dropped.
#[derive(Debug)]
pub struct Charge {
    pub account: Arc<Account>,
    bytes: usize,
}

impl Charge {
    pub fn set(&mut self, bytes: usize) {
        // A decrease wraps around, and so subtracts.
        let growth = bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes));
        if growth == 0 {
            return;
        }
        let quota = &self.account.quota;
        let before = self.account.used.fetch_add(growth, Relaxed);
        let after = before.wrapping_add(growth);
        let small_bytes = quota.small_bytes;
        quota.ledger.replace(Use::Queues, before, after);
        quota.reserve_used.fetch_add(after.min(small_bytes).wrapping_sub(before.min(small_bytes)), Relaxed);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consumers_return_to_a_queue_whose_loaded_state_exceeds_the_quota() {
        let quota = MemoryQuota::new(Ledger::new(3 << 20, 0).into());
        let mut shard = crate::shard::Shard::<()>::new(quota.clone(), 1);
        let stored = quota.account(&"large".into()).charge(100_000);
        assert!(!stored.account.fits(1_000));
        shard.loaded();
        assert!(stored.account.fits(1_000));
        assert!(!stored.account.may_grow(200));
    }

    #[test]
    fn the_largest_group_waits_first_and_a_small_one_starts_in_any_case() {
        let quota = MemoryQuota::new(Ledger::new(3 << 20, 0).into());
        assert_eq!(quota.limit_bytes(), 64_512);
        let mut large = quota.account(&"large".into()).charge(40_000);
        let medium = quota.account(&"medium".into()).charge(5_000);
        assert!(!large.account.may_grow(200));
        assert!(medium.account.may_grow(200));
        assert_eq!([quota.margin_bytes(""), quota.margin_bytes("large")], [20_000, 2_500]);
        large.set(60_000);
        assert!(!large.account.fits(1) && large.account.fits_session(1_000));
        large.set(100_000);
        assert!(large.account.fits_session(0) && !large.account.fits_session(1));
        assert!(!medium.account.fits(1));
        assert!(quota.account(&"new".into()).fits(900));
        drop((large, medium));
        assert_eq!(quota.used_bytes() + quota.reserve_used.load(Relaxed), 0);
        assert!(quota.accounts.lock().unwrap().is_empty());
    }
}
