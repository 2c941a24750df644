//! The ways to lock a replica, whose lock may be held by a write that waits for the disk.

use super::partition::{Partition, ReplicaState};
use parking_lot::{Mutex, MutexGuard};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// A thread that serves connections waits this long for a lock, which is enough for a large append.
const PATIENCE: Duration = Duration::from_millis(1);
const HANG_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Hands the thread off if the lock is not free soon.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.try_lock_for(PATIENCE).unwrap_or_else(|| {
        ottla_runtime::hand_off();
        mutex.lock()
    })
}

impl Partition {
    /// Waits without a limit. Lock order: the replica, then its log.
    pub fn lock(&self) -> MutexGuard<'_, ReplicaState> {
        let state = lock(&self.state);
        self.mark_changed();
        state
    }

    /// Makes the next tick visit this replica. Of the ways to lock it, only [`Self::lock`] does so itself.
    pub fn mark_changed(&self) {
        self.needs_tick.store(true, Relaxed);
    }

    /// Gives up unless the replica and its log are free or about to be, for a caller that can come back later.
    pub fn lock_promptly(&self) -> Option<MutexGuard<'_, ReplicaState>> {
        self.try_lock().or_else(|| if self.dir.load().is_slow() { None } else { self.try_lock_for(PATIENCE) })
    }

    /// Gives up if the directory hangs, for a caller that also works for other directories.
    pub fn lock_unless_hung(&self) -> Option<MutexGuard<'_, ReplicaState>> {
        let mut guard = self.lock_promptly();
        while guard.is_none() && !self.is_hung() {
            ottla_runtime::hand_off();
            guard = self.try_lock_for(HANG_CHECK_INTERVAL);
        }
        guard
    }

    pub fn is_hung(&self) -> bool {
        self.dir.load().is_hung()
    }

    /// True if the replica has no log.
    pub fn is_offline(&self) -> bool {
        self.lock_unless_hung().is_some_and(|state| state.log.is_err())
    }

    fn try_lock(&self) -> Option<MutexGuard<'_, ReplicaState>> {
        self.state.try_lock().filter(|state| !state.log.as_ref().is_ok_and(|log| log.is_locked()))
    }

    fn try_lock_for(&self, timeout: Duration) -> Option<MutexGuard<'_, ReplicaState>> {
        self.state
            .try_lock_for(timeout)
            .filter(|state| state.log.iter().all(|log| log.try_lock_for(timeout).is_some()))
    }
}
