//! Replaces threads that have begun to wait without announcing it.
//!
//! The kernel does not tell in advance whether a write to the page cache will be throttled, or will wait for the
//! file system's journal.

use super::{Pool, Worker};
use parking_lot::MutexGuard;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Bounds the time for which such a thread holds up other tasks. Each check costs a wake-up.
const INTERVAL: Duration = Duration::from_millis(8);
/// The thread of a task that has run for this long is examined.
const SUSPICIOUS: Duration = Duration::from_millis(2);

impl Pool {
    /// Waits for one interval in which tasks run, then checks their threads.
    pub(super) fn watch(&'static self) {
        let mut state = self.state.lock();
        if !std::mem::take(&mut state.has_run) {
            state.is_watchdog_asleep = true;
            self.watchdog.wait(&mut state);
            state.has_run = false;
        }
        MutexGuard::unlocked(&mut state, || std::thread::sleep(INTERVAL));
        let running: Vec<_> =
            state.workers.iter().filter_map(|it| Some((it.clone(), (*it.running_since.lock())?))).collect();
        state.has_run |= !running.is_empty();
        for (worker, since) in running {
            if worker.is_blocked.load(Relaxed) || since.elapsed() < SUSPICIOUS {
                continue;
            }
            let is_runnable = MutexGuard::unlocked(&mut state, || worker.is_runnable());
            match *worker.running_since.lock() == Some(since) {
                true if is_runnable => self.recruit(&mut state),
                true => worker.block(&mut state),
                false => {}
            }
        }
        if state.active == 0 {
            self.recruit(&mut state);
        }
    }
}

impl Worker {
    /// True if the thread is computing or lacks a CPU, which more threads would not help. Without `/proc`, every
    /// long task counts as waiting.
    fn is_runnable(&self) -> bool {
        let stat = self.stat_path.get().and_then(|path| std::fs::read_to_string(path).ok());
        stat.is_some_and(|stat| stat.contains(") R "))
    }
}

pub(super) fn own_stat_path() -> PathBuf {
    Path::new("/proc/thread-self/stat").canonicalize().unwrap_or_default()
}
