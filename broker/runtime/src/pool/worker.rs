//! Carries out a [`Schedule`], on real threads or on those of the tests that explore its interleavings.

use super::schedule::{Schedule, Step, Summons, Turn, WorkerId};
use std::future::poll_fn;
use std::ops::DerefMut;
use std::task::Poll;
use std::time::Instant;

/// The end of a task's turn.
pub(super) struct Ran {
    pub has_yielded: bool,
    pub until: Instant,
}

/// A handle to one shard.
pub(super) trait Threads: Sized {
    type Task;
    type Thread: Clone;

    fn lock(&self) -> impl DerefMut<Target = Schedule<Self::Task, Self::Thread>>;
    fn now(&self) -> Instant;
    /// Starts a thread that calls [`Self::work`]. Returns false if the system refuses.
    fn start(&self, id: WorkerId) -> bool;
    fn run(&self, me: &Self::Thread, task: Self::Task, now: Instant) -> Ran;
    fn poll_once(&self);
    fn poll_until(&self, done: impl Future<Output = ()>);
    /// These behave as `std::thread::park_timeout` and `Thread::unpark`.
    fn park(&self);
    fn unpark(&self, thread: &Self::Thread);

    #[inline]
    fn update<R>(&self, change: impl FnOnce(&mut Schedule<Self::Task, Self::Thread>) -> R) -> R {
        let mut schedule = self.lock();
        let result = change(&mut schedule);
        if cfg!(debug_assertions) {
            schedule.check();
        }
        result
    }

    /// Returns false if the system refuses a thread. The watchdog then tries again.
    #[inline]
    fn summon(&self, summons: Summons<Self::Thread>) -> bool {
        match summons {
            Summons::Nobody => {}
            Summons::Poller(waker) => waker.wake(),
            Summons::Parked(thread) => self.unpark(&thread),
            Summons::New(id) => {
                if !self.start(id) {
                    self.update(|schedule| schedule.started(id, None));
                    return false;
                }
            }
        }
        true
    }

    fn push(&self, task: Self::Task, is_from_poller: bool) {
        self.summon(self.update(|schedule| schedule.push(task, is_from_poller)));
    }

    fn hand_off(&self, id: WorkerId) {
        self.summon(self.update(|schedule| schedule.block(id)));
    }

    /// Replaces a thread that waits without having announced it. `tell` is called if its turn still lasts.
    fn replace(&self, turn: Turn, tell: impl FnOnce()) {
        self.summon(self.update(|schedule| {
            if !schedule.is_running(turn) {
                return Summons::Nobody;
            }
            tell();
            schedule.block(turn.worker)
        }));
    }

    /// The life of a thread.
    fn work(&self, id: WorkerId, me: &Self::Thread) {
        self.update(|schedule| schedule.started(id, Some(me.clone())));
        let mut last_turn = None;
        loop {
            let Ran { has_yielded, until: now } =
                last_turn.take().unwrap_or_else(|| Ran { has_yielded: false, until: self.now() });
            let (step, summons) = self.update(|schedule| schedule.next(id, now, has_yielded));
            self.summon(summons);
            match step {
                Step::Run(task) => last_turn = Some(self.run(me, task, now)),
                Step::Poll => self.poll_once(),
                Step::Sleep => self.poll_until(poll_fn(|cx| {
                    let sleeps = self.update(|schedule| schedule.may_sleep(cx.waker()));
                    if sleeps { Poll::Pending } else { Poll::Ready(()) }
                })),
                Step::Park => self.park(),
                Step::Exit => return,
            }
        }
    }
}
