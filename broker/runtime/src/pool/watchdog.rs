//! Replaces threads that have begun to wait without announcing it.
//!
//! The kernel does not tell in advance whether a write to the page cache will be throttled, or will wait for the
//! file system's journal.

use super::schedule::Schedule;
use super::worker::Threads;
use super::{Shard, Worker};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// Bounds the time for which such a thread holds up other tasks. Each check costs a wake-up.
const INTERVAL: Duration = Duration::from_millis(8);
/// The interval while the tasks only keep an idle cluster alive.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// The thread of a task that has run for this long is examined.
const SUSPICIOUS: Duration = Duration::from_millis(2);

pub(crate) struct Watchdog {
    thread: std::thread::Thread,
    is_alert: AtomicBool,
}

impl Watchdog {
    pub(super) fn on_this_thread() -> Self {
        Self { thread: std::thread::current(), is_alert: AtomicBool::new(true) }
    }

    /// Makes the next check follow within [`INTERVAL`]. Only the first call in an interval writes to memory.
    pub(crate) fn alert(&self) {
        if !self.is_alert.load(Relaxed) {
            self.is_alert.store(true, Relaxed);
            self.thread.unpark();
        }
    }

    /// Waits for one interval, then checks the threads.
    pub(super) fn watch(&self, shards: &[&'static Shard]) {
        if !self.is_alert.load(Relaxed) {
            std::thread::park_timeout(IDLE_INTERVAL);
        }
        if self.is_alert.swap(false, Relaxed) {
            std::thread::sleep(INTERVAL);
        }
        for shard in shards {
            let turns: Vec<_> = shard.lock().turns().collect();
            for (turn, worker) in turns {
                self.is_alert.store(true, Relaxed);
                if turn.since.elapsed() < SUSPICIOUS {
                    continue;
                }
                if worker.is_runnable() {
                    shard.summon(shard.update(Schedule::recruit));
                } else {
                    shard.replace(turn, || worker.is_replaced.store(true, Relaxed));
                }
            }
            shard.summon(shard.update(Schedule::revive));
        }
    }
}

impl Worker {
    /// True if the thread is computing or lacks a CPU, which more threads would not help. Without `/proc`, every
    /// long task counts as waiting.
    fn is_runnable(&self) -> bool {
        std::fs::read_to_string(&self.stat_path).is_ok_and(|stat| stat.contains(") R "))
    }
}

pub(super) fn own_stat_path() -> PathBuf {
    Path::new("/proc/thread-self/stat").canonicalize().unwrap_or_default()
}
