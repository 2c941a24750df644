//! The threads that serve connections (see `docs/decisions/0053-threads-and-disks.md`).
//!
//! The threads share one queue of tasks, and take turns at polling Tokio's sockets and timers. A thread owns
//! nothing but the task that it runs, so one that waits for a disk is simply replaced. Under light load a single
//! thread does everything, and wakes no other.
//!
//! Invariants:
//! - Unless [`MAX_BLOCKED`] threads are blocked, at least one is active.
//! - If a task is queued, an active thread is awake or has been woken.

#[cfg(test)]
mod tests;
mod watchdog;

use async_task::{Runnable, Task};
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::cell::{Cell, OnceCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};

/// The limit on threads beyond the configured ones.
const MAX_BLOCKED: usize = 256;
/// Sockets and timers are polled this often even if tasks are queued.
const POLL_INTERVAL: Duration = Duration::from_micros(500);
/// A poll that takes this long has probably slept, which shows that the active threads keep up.
const SLEPT: Duration = Duration::from_micros(50);
/// After this long without sleep, further threads are used for [`BUSY_PERIOD`].
const BUSY_AFTER: Duration = Duration::from_millis(3);
const BUSY_PERIOD: Duration = Duration::from_millis(5);
/// A thread that has been parked for this long ends.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// The pool for tasks that other threads spawn.
static PROCESS_POOL: OnceLock<&'static Pool> = OnceLock::new();

thread_local! {
    static WORKER: OnceCell<Arc<Worker>> = const { OnceCell::new() };
    static IS_POLLING: Cell<bool> = const { Cell::new(false) };
    static IS_EXCLUDED: Cell<bool> = const { Cell::new(false) };
}

/// An executor that lasts as long as its process.
pub struct Pool {
    runtime: Runtime,
    state: Mutex<State>,
    watchdog: Condvar,
}

struct State {
    queue: VecDeque<Runnable>,
    workers: Vec<Arc<Worker>>,
    parked: Vec<Arc<Worker>>,
    /// The threads that are neither parked nor blocked.
    active: usize,
    max_active: usize,
    has_poller: bool,
    /// Ends the poll of a thread that found the queue empty.
    poller: Option<Waker>,
    polled_at: Instant,
    is_poll_due: bool,
    slept_at: Instant,
    busy_until: Instant,
    /// The watchdog sleeps while this is false, and clears it if no task is running.
    has_run: bool,
    is_watchdog_asleep: bool,
}

/// A thread of the pool. Its fields change only under the pool's lock.
pub(crate) struct Worker {
    pool: &'static Pool,
    unparked: Condvar,
    running_since: Mutex<Option<Instant>>,
    /// The thread does not count as active until its task yields.
    is_blocked: AtomicBool,
    /// The file in `/proc` that has the thread's state.
    stat_path: OnceLock<PathBuf>,
}

impl Pool {
    /// Runs `main` on a new pool, which this thread watches meanwhile.
    ///
    /// # Errors
    /// Fails if the system refuses the first thread or the descriptors for polling.
    pub fn run<R: Send + 'static>(
        threads: usize,
        main: impl Future<Output = R> + Send + 'static,
    ) -> io::Result<R> {
        let now = Instant::now();
        let pool: &'static Self = Box::leak(Box::new(Self {
            runtime: Builder::new_current_thread().enable_all().thread_name("ottla-blocking").build()?,
            watchdog: Condvar::new(),
            state: Mutex::new(State {
                queue: VecDeque::new(),
                workers: Vec::new(),
                parked: Vec::new(),
                active: 0,
                max_active: threads,
                has_poller: false,
                poller: None,
                polled_at: now,
                is_poll_due: false,
                slept_at: now,
                busy_until: now,
                has_run: false,
                is_watchdog_asleep: false,
            }),
        }));
        PROCESS_POOL.get_or_init(|| pool);
        pool.start_thread(&mut pool.state.lock())?;
        let (sender, result) = std::sync::mpsc::channel();
        pool.spawn(async move { sender.send(main.await) }).detach();
        loop {
            pool.watch();
            if let Ok(result) = result.try_recv() {
                return Ok(result);
            }
        }
    }

    /// Changes the number of threads that serve at a time. Surplus threads park after their present task.
    pub fn set_threads(threads: usize) {
        assert!(threads > 0, "a pool needs a thread");
        if let Some(pool) = Self::current() {
            pool.state.lock().max_active = threads;
        }
    }

    /// Makes the tasks that this thread spawns run on its own Tokio runtime, away from the broker's connections.
    pub fn exclude_this_thread() {
        IS_EXCLUDED.set(true);
    }

    pub(crate) fn current() -> Option<&'static Self> {
        WORKER
            .with(|me| me.get().map(|me| me.pool))
            .or_else(|| PROCESS_POOL.get().copied().filter(|_| !IS_EXCLUDED.get()))
    }

    pub(crate) fn spawn<R: Send + 'static>(
        &'static self,
        future: impl Future<Output = R> + Send + 'static,
    ) -> Task<R> {
        let (runnable, task) = async_task::spawn(future, |runnable| self.schedule(runnable));
        runnable.schedule();
        task
    }

    fn schedule(&self, runnable: Runnable) {
        let mut state = self.state.lock();
        state.queue.push_back(runnable);
        // Waking the poller from its own thread needs no system call.
        if (state.active == 1 || IS_POLLING.get())
            && let Some(poller) = state.poller.take()
        {
            drop(state);
            poller.wake();
        }
    }

    /// Finds a thread for the queued tasks, or else for polling, if the limits allow.
    fn recruit(&'static self, state: &mut State) {
        if state.queue.is_empty() && state.has_poller {
            return;
        }
        if let Some(poller) = state.poller.take() {
            poller.wake();
        } else if state.active < state.max_active {
            if let Some(worker) = state.parked.pop() {
                state.active += 1;
                worker.unparked.notify_one();
            } else if state.workers.len() < state.max_active + MAX_BLOCKED {
                // If the system refuses, the watchdog tries again.
                let _ = self.start_thread(state);
            }
        }
    }

    fn start_thread(&'static self, state: &mut State) -> io::Result<()> {
        let worker = Arc::new(Worker {
            pool: self,
            unparked: Condvar::new(),
            running_since: Mutex::new(None),
            is_blocked: AtomicBool::new(false),
            stat_path: OnceLock::new(),
        });
        let me = worker.clone();
        std::thread::Builder::new().name("ottla-worker".to_owned()).spawn(move || self.work(&me))?;
        state.workers.push(worker);
        state.active += 1;
        Ok(())
    }

    fn work(&'static self, me: &Arc<Worker>) {
        WORKER.with(|worker| _ = worker.set(me.clone()));
        me.stat_path.get_or_init(watchdog::own_stat_path);
        let _context = self.runtime.enter();
        let mut state = self.state.lock();
        loop {
            let mut now = Instant::now();
            if state.active > state.max_active || state.queue.is_empty() && state.has_poller {
                if self.park(me, &mut state) {
                    continue;
                }
                return state.workers.retain(|other| !Arc::ptr_eq(other, me));
            }
            if !state.has_poller
                && (state.queue.is_empty() || state.is_poll_due || now > state.polled_at + POLL_INTERVAL)
            {
                now = self.poll(&mut state, now);
            }
            if let Some(runnable) = state.queue.pop_front() {
                self.run_task(me, &mut state, runnable, now);
            }
        }
    }

    fn run_task(
        &'static self,
        me: &Worker,
        state: &mut MutexGuard<'_, State>,
        runnable: Runnable,
        now: Instant,
    ) {
        if state.active > 2 || state.poller.is_none() && now > state.slept_at + BUSY_AFTER {
            state.busy_until = now + BUSY_PERIOD;
        }
        if now < state.busy_until {
            self.recruit(state);
        }
        state.has_run = true;
        if std::mem::take(&mut state.is_watchdog_asleep) {
            self.watchdog.notify_one();
        }
        *me.running_since.lock() = Some(now);
        if MutexGuard::unlocked(state, || runnable.run()) {
            // The task has yielded, and what has arrived meanwhile should not wait for all its turns.
            state.is_poll_due = true;
        }
        *me.running_since.lock() = None;
        if me.is_blocked.load(Relaxed) {
            me.is_blocked.store(false, Relaxed);
            state.active += 1;
        }
    }

    /// Polls sockets and timers until a task is queued, and returns the time. Tasks that were spawned on Tokio
    /// itself run here.
    fn poll(&self, state: &mut MutexGuard<'_, State>, started: Instant) -> Instant {
        let may_sleep = state.queue.is_empty();
        let until_queued = poll_fn(|cx| {
            let mut state = self.state.lock();
            state.poller = state.queue.is_empty().then(|| cx.waker().clone());
            if state.poller.is_some() { Poll::Pending } else { Poll::Ready(()) }
        });
        (state.has_poller, state.is_poll_due) = (true, false);
        IS_POLLING.set(true);
        state.polled_at = MutexGuard::unlocked(state, || {
            if may_sleep {
                self.runtime.block_on(until_queued)
            } else {
                self.runtime.block_on(tokio::task::yield_now())
            }
            Instant::now()
        });
        IS_POLLING.set(false);
        state.has_poller = false;
        if may_sleep && state.polled_at > started + SLEPT {
            state.slept_at = state.polled_at;
        }
        state.polled_at
    }

    /// Waits until the thread is needed. Returns false if it should end instead.
    fn park(&'static self, me: &Arc<Worker>, state: &mut MutexGuard<'_, State>) -> bool {
        self.deactivate(state);
        state.parked.push(me.clone());
        me.unparked.wait_for(state, KEEP_ALIVE);
        state.parked.extract_if(.., |other| Arc::ptr_eq(other, me)).count() == 0
    }

    fn deactivate(&'static self, state: &mut State) {
        state.active -= 1;
        if state.active == usize::from(state.has_poller) {
            self.recruit(state);
        }
    }
}

impl Worker {
    /// Calls `action` if this thread runs a task of a pool and has not been replaced.
    pub(crate) fn if_serving(action: impl FnOnce(&Self)) -> bool {
        WORKER.with(|me| {
            me.get()
                .filter(|me| !IS_POLLING.get() && !me.is_blocked.load(Relaxed))
                .map(|me| action(me))
                .is_some()
        })
    }

    pub(crate) fn hand_off(&self) {
        self.block(&mut self.pool.state.lock());
    }

    fn block(&self, state: &mut State) {
        if !self.is_blocked.swap(true, Relaxed) {
            self.pool.deactivate(state);
        }
    }
}
