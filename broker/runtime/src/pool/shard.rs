//! A few threads with their own queue, sockets and timers.

use super::schedule::{KEEP_ALIVE, Schedule, WorkerId};
use super::worker::{Ran, Threads};
use super::{BULK_INDEX, Pool, watchdog};
use crate::{clock, with_long_slices};
use async_task::{Runnable, ScheduleInfo, Task, WithInfo};
use parking_lot::Mutex;
use std::cell::{Cell, OnceCell};
use std::io;
use std::ops::DerefMut;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;
use tokio::runtime::{Builder, Runtime};

thread_local! {
    static SHARD: Cell<Option<&'static Shard>> = const { Cell::new(None) };
    static WORKER: OnceCell<Arc<Worker>> = const { OnceCell::new() };
    /// The shard on which the running task continues if it yields, in place of its own.
    static DESTINATION: Cell<Option<&'static Shard>> = const { Cell::new(None) };
    static IS_POLLING: Cell<bool> = const { Cell::new(false) };
}

#[repr(align(128))]
pub(crate) struct Shard {
    pub(crate) pool: &'static Pool,
    pub(super) index: usize,
    runtime: Runtime,
    schedule: Mutex<Schedule<Runnable, Arc<Worker>>>,
}

pub(crate) struct Worker {
    pub(crate) shard: &'static Shard,
    id: WorkerId,
    thread: std::thread::Thread,
    /// Lets the thread see without the schedule's lock that it has been replaced in its present turn.
    pub(super) is_replaced: AtomicBool,
    /// The file in `/proc` that has the thread's state.
    pub(super) stat_path: PathBuf,
}

impl Shard {
    pub(super) fn launch(pool: &'static Pool, index: usize) -> io::Result<&'static Self> {
        let runtime = Builder::new_current_thread().enable_all().thread_name("ottla-blocking").build()?;
        let schedule = Mutex::new(Schedule::new(1, Instant::now()));
        let shard: &'static Self = Box::leak(Box::new(Self { pool, index, runtime, schedule }));
        if !shard.summon(shard.update(Schedule::revive)) {
            return Err(io::Error::other("the system refuses to start a thread"));
        }
        Ok(shard)
    }

    #[inline]
    pub(crate) fn of_this_thread() -> Option<&'static Self> {
        SHARD.get()
    }

    pub(crate) fn is_bulk(&self) -> bool {
        self.index == BULK_INDEX
    }

    pub(crate) fn is_current(&self) -> bool {
        SHARD.get().is_some_and(|current| std::ptr::eq(current, self))
    }

    pub(crate) fn spawn<R: Send + 'static>(
        &'static self,
        future: impl Future<Output = R> + Send + 'static,
    ) -> Task<R> {
        let schedule = move |runnable: Runnable, info: ScheduleInfo| {
            // A task that was woken during its turn is queued by the thread that ran it.
            let destination = if info.woken_while_running { DESTINATION.get() } else { None };
            destination.unwrap_or(self).enqueue(runnable);
        };
        let (runnable, task) = async_task::spawn(future, WithInfo(schedule));
        runnable.schedule();
        task
    }

    /// Returns true if this thread's task is not on the bulk shard yet, and continues there once it has yielded.
    pub(crate) fn send_task_to_bulk_shard() -> bool {
        let Some(shard) = SHARD.get().filter(|shard| !shard.is_bulk() && !IS_POLLING.get()) else {
            return false;
        };
        DESTINATION.set(shard.pool.bulk_shard());
        DESTINATION.get().is_some()
    }

    fn enqueue(&'static self, runnable: Runnable) {
        // Waking the poller from its own thread needs no system call.
        self.push(runnable, IS_POLLING.get() && self.is_current());
    }

    /// Makes this shard poll the sockets that `register` creates.
    pub(crate) fn adopt<R>(&self, register: impl FnOnce() -> R) -> R {
        let _context = self.runtime.enter();
        register()
    }
}

impl Threads for &'static Shard {
    type Task = Runnable;
    type Thread = Arc<Worker>;

    fn lock(&self) -> impl DerefMut<Target = Schedule<Runnable, Arc<Worker>>> {
        self.schedule.lock()
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn start(&self, id: WorkerId) -> bool {
        let shard = *self;
        let main = move || {
            let me = Arc::new(Worker {
                shard,
                id,
                thread: std::thread::current(),
                is_replaced: AtomicBool::new(false),
                stat_path: watchdog::own_stat_path(),
            });
            SHARD.set(Some(shard));
            WORKER.with(|worker| _ = worker.set(me.clone()));
            let work = || shard.adopt(|| shard.work(id, &me));
            if shard.is_bulk() { with_long_slices(work) } else { work() }
        };
        let name = if shard.is_bulk() { "ottla-bulk" } else { "ottla-worker" };
        std::thread::Builder::new().name(name.to_owned()).spawn(main).is_ok()
    }

    fn run(&self, me: &Arc<Worker>, task: Runnable, now: Instant) -> Ran {
        me.is_replaced.store(false, Relaxed);
        DESTINATION.set(self.is_bulk().then_some(*self));
        clock::remember(now);
        let has_yielded = task.run();
        // A connection reads the clock near the end of its turn, which saves a reading here.
        let own_reading = clock::forget().filter(|reading| *reading != now && !me.is_replaced.load(Relaxed));
        Ran { has_yielded, until: own_reading.unwrap_or_else(Instant::now) }
    }

    fn poll_once(&self) {
        self.poll_until(tokio::task::yield_now());
    }

    /// The tasks that were spawned on Tokio itself run here.
    fn poll_until(&self, done: impl Future<Output = ()>) {
        IS_POLLING.set(true);
        self.runtime.block_on(done);
        IS_POLLING.set(false);
    }

    fn park(&self) {
        std::thread::park_timeout(KEEP_ALIVE);
    }

    fn unpark(&self, worker: &Arc<Worker>) {
        worker.thread.unpark();
    }
}

impl Worker {
    /// Calls `action` if this thread runs a task of a pool and has not been replaced.
    pub(crate) fn if_serving(action: impl FnOnce(&Self)) -> bool {
        WORKER.with(|me| {
            me.get()
                .filter(|me| !IS_POLLING.get() && !me.is_replaced.load(Relaxed))
                .map(|me| action(me))
                .is_some()
        })
    }

    pub(crate) fn hand_off(&self) {
        self.is_replaced.store(true, Relaxed);
        self.shard.hand_off(self.id);
    }
}
