//! State of which each shard of the pool has its own, so that requests on different shards share no cache line.

use crate::pool::{MAX_SHARDS, current_shard};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicIsize, Ordering::Relaxed};

/// Processors fetch cache lines in pairs.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Padded<T>(T);

/// A value for each shard, which is created at its first use. Threads outside of the pool use that of the first shard.
#[derive(Debug, Default)]
pub struct PerShard<T>([OnceLock<Box<Padded<T>>>; MAX_SHARDS]);

impl<T: Default> PerShard<T> {
    #[inline]
    pub fn local(&self) -> &T {
        &self.0[current_shard()].get_or_init(Box::default).0
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().filter_map(|value| Some(&value.get()?.0))
    }
}

/// A sum to which each shard reports its changes once they amount to `STEP`.
#[derive(Debug, Default)]
pub struct BatchedSum<const STEP: usize> {
    reported: AtomicIsize,
    unreported: PerShard<AtomicIsize>,
}

impl<const STEP: usize> BatchedSum<STEP> {
    /// Replaces a term of the sum. Returns true if this shard has reported its changes.
    #[inline]
    pub fn replace(&self, old: usize, new: usize) -> bool {
        if old == new {
            return false;
        }
        let change = new.cast_signed() - old.cast_signed();
        let unreported = self.unreported.local();
        let is_due = (unreported.fetch_add(change, Relaxed) + change).unsigned_abs() >= STEP;
        if is_due {
            self.reported.fetch_add(unreported.swap(0, Relaxed), Relaxed);
        }
        is_due
    }

    /// The sum, to within `STEP` for each other shard.
    #[inline]
    pub fn estimate(&self) -> usize {
        usize::try_from(self.reported.load(Relaxed) + self.unreported.local().load(Relaxed)).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_reports_in_steps_and_sees_its_own_changes_at_once() {
        let sum = BatchedSum::<10>::default();
        let steps =
            [(0, 9), (0, 3), (9, 0), (3, 0)].map(|(old, new)| (sum.replace(old, new), sum.estimate()));
        assert_eq!(steps, [(false, 9), (true, 12), (false, 3), (true, 0)]);
    }
}
