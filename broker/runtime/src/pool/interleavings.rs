//! Runs the real schedule and the real loop of its threads under Shuttle, which chooses their interleavings.
//!
//! A lost wake-up ends as a deadlock, and a broken invariant as a panic. Shuttle prints the schedule that led there.

use super::schedule::{Schedule, WorkerId};
use super::worker::{Ran, Threads};
use shuttle::rand::{Rng, thread_rng};
use shuttle::scheduler::{PctScheduler, RandomScheduler};
use shuttle::sync::{Mutex, mpsc};
use shuttle::{Config, Runner, thread};
use std::ops::DerefMut;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

const RUNS: usize = 1_000;

type Task = Box<dyn FnOnce(&Model, WorkerId) + Send>;
type Thread = (WorkerId, thread::Thread);
type Model = Arc<Shard>;

struct Shard {
    schedule: Mutex<Schedule<Task, Thread>>,
    origin: Instant,
    elapsed_us: AtomicU64,
    /// A planted bug.
    loses_unparks: AtomicBool,
}

impl Threads for Model {
    type Task = Task;
    type Thread = Thread;

    fn lock(&self) -> impl DerefMut<Target = Schedule<Task, Thread>> {
        self.schedule.lock().unwrap()
    }

    /// The steps are long enough to make a poll due, a shard busy, and a parked thread expire.
    fn now(&self) -> Instant {
        let step_us = [0, 0, 0, 600, 4_000, 11_000_000][thread_rng().gen_range(0..6)];
        self.origin + Duration::from_micros(self.elapsed_us.fetch_add(step_us, Relaxed))
    }

    /// Shuttle does not wait for a detached future at the end of a run, as it would for a thread.
    fn start(&self, id: WorkerId) -> bool {
        let shard = self.clone();
        drop(shuttle::future::spawn(async move { shard.work(id, &(id, thread::current())) }));
        true
    }

    fn run(&self, me: &Thread, task: Task, _: Instant) -> Ran {
        task(self, me.0);
        Ran { has_yielded: thread_rng().gen_bool(0.2), until: self.now() }
    }

    fn poll_once(&self) {
        thread::yield_now();
    }

    fn poll_until(&self, done: impl Future<Output = ()>) {
        if thread_rng().gen_bool(0.1) {
            self.push(Box::new(|_, _| ()), true);
        }
        shuttle::future::block_on(done);
    }

    fn park(&self) {
        let times_out = thread_rng().gen_bool(0.2);
        if !times_out {
            thread::park();
        }
    }

    fn unpark(&self, thread: &Thread) {
        if !self.loses_unparks.load(Relaxed) {
            thread.1.unpark();
        }
    }
}

fn explore(scenario: fn(&Model)) {
    for threads in 1..=3 {
        let run = move || {
            let origin = Instant::now();
            let schedule = Mutex::new(Schedule::new(threads, origin));
            let shard =
                Arc::new(Shard { schedule, origin, elapsed_us: 0.into(), loses_unparks: false.into() });
            shard.summon(shard.update(Schedule::revive));
            scenario(&shard);
        };
        let mut config = Config::new();
        config.failure_persistence = shuttle::FailurePersistence::Print;
        Runner::new(RandomScheduler::new_from_seed(1, RUNS), config.clone()).run(run);
        Runner::new(PctScheduler::new_from_seed(1, 4, RUNS), config).run(run);
    }
}

/// Queues `task`, and returns a channel that receives its end.
fn submit(shard: &Model, task: impl FnOnce(&Model, WorkerId) + Send + 'static) -> mpsc::Receiver<()> {
    let (ended, end) = mpsc::channel();
    let task = move |shard: &Model, id| {
        task(shard, id);
        _ = ended.send(());
    };
    shard.push(Box::new(task), false);
    end
}

fn tasks_wait_for_later_ones(shard: &Model) {
    for _ in 0..2 {
        let waits = |shard: &Model, id| {
            let later = submit(shard, |_, _| ());
            shard.hand_off(id);
            later.recv().unwrap();
        };
        for end in [submit(shard, waits), submit(shard, waits)] {
            end.recv().unwrap();
        }
    }
}

#[test]
fn every_task_runs_while_others_hand_off() {
    explore(tasks_wait_for_later_ones);
}

#[test]
fn every_task_runs_while_the_shard_is_resized_and_the_watchdog_errs() {
    explore(|shard| {
        let other = shard.clone();
        thread::spawn(move || {
            for threads in [3, 1] {
                let turns: Vec<_> = other.lock().turns().collect();
                other.update(|schedule| schedule.set_max_active(threads));
                other.summon(other.update(Schedule::recruit));
                turns.into_iter().for_each(|(turn, _)| other.replace(turn, || ()));
            }
        });
        tasks_wait_for_later_ones(shard);
    });
}

#[test]
fn one_check_of_the_watchdog_replaces_a_thread_that_waits_unannounced() {
    explore(|shard| {
        let (begun, beginning) = mpsc::channel();
        let end = submit(shard, move |shard, _| {
            begun.send(()).unwrap();
            submit(shard, |_, _| ()).recv().unwrap();
        });
        beginning.recv().unwrap();
        let turns: Vec<_> = shard.lock().turns().collect();
        turns.into_iter().for_each(|(turn, _)| shard.replace(turn, || ()));
        end.recv().unwrap();
    });
}

#[test]
#[should_panic(expected = "deadlock")]
fn a_lost_wake_up_is_found() {
    explore(|shard| {
        shard.loses_unparks.store(true, Relaxed);
        tasks_wait_for_later_ones(shard);
    });
}
