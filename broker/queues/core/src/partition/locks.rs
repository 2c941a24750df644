//! The locks of a share-partition. Every change also updates the counts of their holders.

use super::Attempts;
use super::ranges::{ALL, Ranges, len};
use crate::holder::{Holder, LockKind};
use ottla_types::Offset;
use std::ops::{Deref, Range};
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Lock {
    pub holder: Arc<Holder>,
    pub kind: LockKind,
    /// Excludes the delivery that this lock is for.
    pub attempts: Attempts,
    pub deadline_ms: u64,
    /// An earlier holder has accepted the record, so an interruption finishes it.
    pub has_succeeded: bool,
}

impl Lock {
    pub fn is_of(&self, member: &str) -> bool {
        *self.holder.member == *member
    }
}

#[derive(Debug)]
pub(super) struct Locks(Ranges<Lock>);

impl Locks {
    pub fn new() -> Self {
        Self(Ranges::new())
    }

    pub fn insert(&mut self, offsets: Range<Offset>, lock: Lock) {
        lock.holder.add(lock.kind, len(&offsets));
        self.0.insert(offsets, lock);
    }

    pub fn take(
        &mut self,
        offsets: Range<Offset>,
        is_selected: impl Fn(&Lock) -> bool,
    ) -> Vec<(Range<Offset>, Lock)> {
        let taken = self.0.take(offsets, is_selected);
        for (offsets, lock) in &taken {
            lock.holder.add(lock.kind, -len(offsets));
        }
        taken
    }

    pub fn remove(&mut self, offsets: Range<Offset>) {
        self.take(offsets, |_| true);
    }

    pub fn held_by(&self, member: &str, offsets: Range<Offset>) -> i64 {
        self.within(offsets).filter(|(_, lock)| lock.is_of(member)).map(|(own, _)| len(&own)).sum()
    }
}

impl Deref for Locks {
    type Target = Ranges<Lock>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Drop for Locks {
    fn drop(&mut self) {
        self.remove(ALL);
    }
}
