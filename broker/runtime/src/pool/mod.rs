//! The threads that serve connections (see `docs/decisions/0053-threads-and-disks.md`).
//!
//! The pool consists of shards that share no lock. A task stays on the shard on which it was started, except
//! for the turns that it asks to take on the *bulk shard*, where long work delays no short request.

#[cfg(test)]
mod interleavings;
mod schedule;
mod shard;
#[cfg(test)]
mod tests;
mod watchdog;
mod worker;

pub(crate) use shard::{Shard, Worker};

use parking_lot::Mutex;
use std::cell::Cell;
use std::io;
use std::sync::OnceLock;
use std::time::Instant;
use tokio::sync::watch;
use watchdog::Watchdog;
use worker::Threads;

/// Fewer threads could not even out the loads of a few busy connections, and more would contend for their queue.
const THREADS_PER_SHARD: usize = 4;
/// The bulk shard follows all the others.
const BULK_INDEX: usize = 31;
pub(crate) const MAX_SHARDS: usize = BULK_INDEX + 1;

/// The shard for the tasks that other threads spawn.
static FIRST_SHARD: OnceLock<&'static Shard> = OnceLock::new();

thread_local! {
    static IS_EXCLUDED: Cell<bool> = const { Cell::new(false) };
}

/// An executor that lasts as long as its process.
pub struct Pool {
    shards: Mutex<Shards>,
    pub(crate) started: Instant,
    pub(crate) watchdog: Watchdog,
    /// Has a receiver for each task that was cancelled and has not ended.
    pub(crate) cancelled: watch::Sender<()>,
}

#[derive(Default)]
struct Shards {
    all: Vec<&'static Shard>,
    /// Only this many get new connections. The others remain from a larger size, and keep one thread each.
    open: usize,
    next: usize,
    /// Is started at its first use.
    bulk: Option<&'static Shard>,
    /// One fewer than the serving threads, which leaves those a core and a part of a container's CPU quota.
    bulk_threads: usize,
}

impl Shards {
    fn with_bulk(&self) -> Vec<&'static Shard> {
        self.all.iter().copied().chain(self.bulk).collect()
    }

    fn resize_bulk(&self) {
        if let Some(bulk) = self.bulk {
            bulk.update(|schedule| schedule.set_max_active(self.bulk_threads.max(1)));
        }
    }
}

impl Pool {
    /// Runs `main` on a new pool, which this thread watches meanwhile.
    ///
    /// # Errors
    /// Fails if the system refuses the first threads or the descriptors for polling.
    pub fn run<R: Send + 'static>(
        threads: usize,
        main: impl Future<Output = R> + Send + 'static,
    ) -> io::Result<R> {
        let pool: &'static Self = Box::leak(Box::new(Self {
            shards: Mutex::default(),
            started: Instant::now(),
            watchdog: Watchdog::on_this_thread(),
            cancelled: watch::Sender::new(()),
        }));
        pool.resize(threads)?;
        let first = pool.shards.lock().all[0];
        FIRST_SHARD.get_or_init(|| first);
        let (sender, result) = std::sync::mpsc::channel();
        let main = async move {
            _ = sender.send(main.await);
            pool.watchdog.alert();
        };
        first.spawn(main).detach();
        loop {
            let shards = pool.shards.lock().with_bulk();
            pool.watchdog.watch(&shards);
            if let Ok(result) = result.try_recv() {
                return Ok(result);
            }
        }
    }

    /// Changes the number of threads that serve at a time.
    ///
    /// # Errors
    /// Fails if a further shard cannot be started. The number of threads is then unchanged.
    pub fn set_threads(threads: usize) -> io::Result<()> {
        Self::home().map_or(Ok(()), |shard| shard.pool.resize(threads))
    }

    fn resize(&'static self, threads: usize) -> io::Result<()> {
        assert!(threads > 0, "a pool needs a thread");
        let mut shards = self.shards.lock();
        let open = threads.div_ceil(THREADS_PER_SHARD).min(BULK_INDEX);
        for index in shards.all.len()..open {
            shards.all.push(Shard::launch(self, index)?);
        }
        shards.open = open;
        for shard in &shards.all {
            let share = if shard.index < open { (threads - shard.index).div_ceil(open) } else { 1 };
            shard.update(|schedule| schedule.set_max_active(share));
        }
        shards.bulk_threads = threads - 1;
        shards.resize_bulk();
        Ok(())
    }

    /// Returns `None` if the pool has only one thread, or the system refuses a further shard.
    fn bulk_shard(&'static self) -> Option<&'static Shard> {
        let mut shards = self.shards.lock();
        if shards.bulk_threads == 0 {
            return None;
        }
        if shards.bulk.is_none() {
            match Shard::launch(self, BULK_INDEX) {
                Ok(shard) => shards.bulk = Some(shard),
                // Descriptors may be free again at the next call.
                Err(error) if error.raw_os_error().is_some() => {}
                // A shard without a thread is never freed, so only a resize allows another attempt.
                Err(_) => shards.bulk_threads = 0,
            }
            shards.resize_bulk();
        }
        shards.bulk
    }

    /// Makes the tasks that this thread spawns run on its own Tokio runtime, away from the broker's connections.
    pub fn exclude_this_thread() {
        IS_EXCLUDED.set(true);
    }

    /// The shard for the tasks that this thread spawns.
    pub(crate) fn home() -> Option<&'static Shard> {
        match Shard::of_this_thread() {
            Some(shard) if shard.is_bulk() => Some(shard.pool.shards.lock().all[0]),
            Some(shard) => Some(shard),
            None => FIRST_SHARD.get().copied().filter(|_| !IS_EXCLUDED.get()),
        }
    }

    /// Returns the shards in turn.
    pub(crate) fn next_shard() -> Option<&'static Shard> {
        let mut shards = Self::home()?.pool.shards.lock();
        shards.next = (shards.next + 1) % shards.open;
        Some(shards.all[shards.next])
    }
}

#[inline]
pub(crate) fn current_shard() -> usize {
    Shard::of_this_thread().map_or(0, |shard| shard.index)
}
