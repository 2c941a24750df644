//! Decides what each thread of a shard does next. This neither waits nor wakes anything itself.
//!
//! The threads share one queue of tasks, and take turns at polling sockets and timers. A thread owns nothing but the
//! task that it runs, so one that waits for a disk is simply replaced. Under light load a single thread does
//! everything, and wakes no other.
//!
//! Invariants, which [`Schedule::check`] asserts:
//! - At most one thread polls.
//! - At least one thread is active, unless no further one can be started.
//! - If a task is queued, an active thread is awake or has been summoned.

use std::collections::VecDeque;
use std::task::Waker;
use std::time::{Duration, Instant};

/// The limit on threads beyond the configured ones.
const MAX_BLOCKED: usize = 256;
/// Sockets and timers are polled this often even if tasks are queued.
const POLL_INTERVAL: Duration = Duration::from_micros(500);
/// But at least this many tasks run between two such polls, however slow the machine is.
const MIN_TURNS_PER_POLL: u64 = 4;
/// A poll that takes this long has probably slept, which shows that the active threads keep up.
const SLEPT: Duration = Duration::from_micros(50);
/// After this long without sleep, further threads are used for [`BUSY_PERIOD`].
const BUSY_AFTER: Duration = Duration::from_millis(3);
const BUSY_PERIOD: Duration = Duration::from_millis(5);
/// A thread that has been parked for this long ends.
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct WorkerId(usize);

/// One poll of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Turn {
    pub worker: WorkerId,
    pub since: Instant,
    number: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The thread is about to ask for its next step.
    Summoned,
    Polling {
        slept_from: Option<Instant>,
    },
    Running(Turn),
    /// The thread runs a task, but does not count as active until that yields.
    Blocked,
    Parked {
        until: Instant,
    },
    /// There is no thread.
    Vacant,
}

struct Worker<Thread> {
    stage: Stage,
    thread: Option<Thread>,
}

pub(super) enum Step<Task> {
    Run(Task),
    /// Poll sockets and timers once.
    Poll,
    /// Poll sockets and timers for as long as [`Schedule::may_sleep`] allows.
    Sleep,
    Park,
    Exit,
}

/// A thread that the caller must wake or start, after it has released the schedule.
#[must_use]
pub(super) enum Summons<Thread> {
    Nobody,
    Poller(Waker),
    Parked(Thread),
    New(WorkerId),
}

pub(super) struct Schedule<Task, Thread> {
    queue: VecDeque<Task>,
    workers: Vec<Worker<Thread>>,
    /// The threads that are neither parked nor blocked.
    active: usize,
    max_active: usize,
    /// The last thread that was needed could not be started.
    lacks_thread: bool,
    has_poller: bool,
    /// Ends the poll of a thread that found the queue empty.
    sleeper: Option<Waker>,
    turns: u64,
    poll_due_at: Instant,
    poll_due_turn: u64,
    /// A task has yielded, and what has arrived meanwhile should not wait for all its turns.
    has_yielded: bool,
    busy_from: Instant,
    busy_until: Instant,
}

impl<Task, Thread: Clone> Schedule<Task, Thread> {
    /// A schedule without threads; [`Self::revive`] summons the first one.
    pub fn new(max_active: usize, now: Instant) -> Self {
        Self {
            queue: VecDeque::new(),
            workers: Vec::new(),
            active: 0,
            max_active,
            lacks_thread: true,
            has_poller: false,
            sleeper: None,
            turns: 0,
            poll_due_at: now,
            poll_due_turn: 0,
            has_yielded: false,
            busy_from: now + BUSY_AFTER,
            busy_until: now,
        }
    }

    /// Surplus threads park after their present task.
    pub fn set_max_active(&mut self, threads: usize) {
        assert!(threads > 0, "a shard needs a thread");
        self.max_active = threads;
    }

    /// Reports the outcome of [`Summons::New`]: the new thread, or `None` if the system has refused it.
    pub fn started(&mut self, id: WorkerId, thread: Option<Thread>) {
        assert_eq!(self.workers[id.0].stage, Stage::Summoned);
        if thread.is_none() {
            self.workers[id.0].stage = Stage::Vacant;
            self.active -= 1;
            self.lacks_thread = true;
        }
        self.workers[id.0].thread = thread;
    }

    /// Queues a task. A sleeper is left alone if another thread is awake, unless it is the caller.
    pub fn push(&mut self, task: Task, is_from_poller: bool) -> Summons<Thread> {
        self.queue.push_back(task);
        let is_needed = self.active == 1 || is_from_poller;
        self.sleeper.take_if(|_| is_needed).map_or(Summons::Nobody, Summons::Poller)
    }

    /// If this returns true, the poller sleeps until `waker` is woken.
    pub fn may_sleep(&mut self, waker: &Waker) -> bool {
        self.sleeper = self.queue.is_empty().then(|| waker.clone());
        self.sleeper.is_some()
    }

    /// Ends the previous step of a thread, and returns the next one.
    pub fn next(&mut self, id: WorkerId, now: Instant, has_yielded: bool) -> (Step<Task>, Summons<Thread>) {
        self.has_yielded |= has_yielded;
        match self.workers[id.0].stage {
            Stage::Parked { until } if now < until => return (Step::Park, Summons::Nobody),
            Stage::Parked { .. } => {
                self.workers[id.0] = Worker { stage: Stage::Vacant, thread: None };
                return (Step::Exit, Summons::Nobody);
            }
            Stage::Polling { slept_from } => self.end_poll(slept_from, now),
            Stage::Blocked => self.active += 1,
            Stage::Summoned | Stage::Running(_) => {}
            Stage::Vacant => unreachable!("a thread that has ended takes no step"),
        }
        if self.active > self.max_active || self.queue.is_empty() && self.has_poller {
            return (Step::Park, self.deactivate(id, Stage::Parked { until: now + KEEP_ALIVE }));
        }
        let is_poll_due = self.has_yielded || self.turns >= self.poll_due_turn && now > self.poll_due_at;
        if (self.has_poller || !is_poll_due)
            && let Some(task) = self.queue.pop_front()
        {
            return (Step::Run(task), self.begin_turn(id, now));
        }
        let may_sleep = self.queue.is_empty();
        self.has_poller = true;
        self.workers[id.0].stage = Stage::Polling { slept_from: may_sleep.then(|| now + SLEPT) };
        (if may_sleep { Step::Sleep } else { Step::Poll }, Summons::Nobody)
    }

    fn end_poll(&mut self, slept_from: Option<Instant>, now: Instant) {
        self.has_poller = false;
        self.has_yielded = false;
        self.poll_due_at = now + POLL_INTERVAL;
        self.poll_due_turn = self.turns + MIN_TURNS_PER_POLL;
        if slept_from.is_some_and(|from| now > from) {
            self.busy_from = now + BUSY_AFTER;
        }
    }

    fn begin_turn(&mut self, id: WorkerId, now: Instant) -> Summons<Thread> {
        self.turns += 1;
        self.workers[id.0].stage = Stage::Running(Turn { worker: id, since: now, number: self.turns });
        if self.active > 2 || self.sleeper.is_none() && now > self.busy_from {
            self.busy_until = now + BUSY_PERIOD;
        }
        if now < self.busy_until { self.recruit() } else { Summons::Nobody }
    }

    /// Replaces a thread until its task yields, unless it has been replaced already.
    pub fn block(&mut self, id: WorkerId) -> Summons<Thread> {
        match self.workers[id.0].stage {
            Stage::Running(_) => self.deactivate(id, Stage::Blocked),
            _ => Summons::Nobody,
        }
    }

    /// The turns of the active threads.
    pub fn turns(&self) -> impl Iterator<Item = (Turn, Thread)> {
        self.workers.iter().filter_map(|worker| match worker.stage {
            Stage::Running(turn) => Some((turn, worker.thread.clone()?)),
            _ => None,
        })
    }

    pub fn is_running(&self, turn: Turn) -> bool {
        self.workers[turn.worker.0].stage == Stage::Running(turn)
    }

    /// Summons a thread if no active one runs tasks, and there is a task to run or nobody polls.
    pub fn revive(&mut self) -> Summons<Thread> {
        if self.active == usize::from(self.has_poller) { self.recruit() } else { Summons::Nobody }
    }

    fn deactivate(&mut self, id: WorkerId, stage: Stage) -> Summons<Thread> {
        self.workers[id.0].stage = stage;
        self.active -= 1;
        self.revive()
    }

    /// Finds a thread for the queued tasks, or else for polling, if the limits allow.
    pub fn recruit(&mut self) -> Summons<Thread> {
        if self.queue.is_empty() && self.has_poller {
            return Summons::Nobody;
        }
        if let Some(sleeper) = self.sleeper.take() {
            return Summons::Poller(sleeper);
        }
        if self.active >= self.max_active {
            return Summons::Nobody;
        }
        // Always taking the first parked thread lets the others expire.
        let parked = self.workers.iter().position(|worker| matches!(worker.stage, Stage::Parked { .. }));
        let index = parked.or_else(|| self.vacancy());
        self.lacks_thread = index.is_none();
        let Some(index) = index else { return Summons::Nobody };
        self.active += 1;
        self.workers[index].stage = Stage::Summoned;
        self.workers[index].thread.clone().map_or(Summons::New(WorkerId(index)), Summons::Parked)
    }

    fn vacancy(&mut self) -> Option<usize> {
        let vacant = self.workers.iter().position(|worker| worker.stage == Stage::Vacant);
        if vacant.is_some() || self.workers.len() >= self.max_active + MAX_BLOCKED {
            return vacant;
        }
        self.workers.push(Worker { stage: Stage::Vacant, thread: None });
        Some(self.workers.len() - 1)
    }

    pub fn check(&self) {
        let count = |is_counted: fn(Stage) -> bool| {
            self.workers.iter().filter(|worker| is_counted(worker.stage)).count()
        };
        let pollers = count(|stage| matches!(stage, Stage::Polling { .. }));
        let runners = count(|stage| matches!(stage, Stage::Summoned | Stage::Running(_)));
        assert_eq!(pollers, usize::from(self.has_poller), "exactly the poller polls");
        assert_eq!(self.active, pollers + runners, "the active threads are miscounted");
        assert!(self.has_poller || self.sleeper.is_none(), "only the poller sleeps");
        if !self.lacks_thread {
            assert!(self.active > 0, "no thread serves");
            assert!(
                self.queue.is_empty() || runners > 0 || self.sleeper.is_none(),
                "a task waits for a sleeper"
            );
        }
    }
}
