//! The runtime of one shard.
//!
//! A request is decided on its own task, which also appends the record if the shard is idle. While an append
//! awaits replication, the shard's task appends whatever was decided since its last turn as one batch. That task
//! also follows the high watermark and runs the timers.

use super::load::{Loads, Replay, load};
use ottla_coordinator_core::codec::RecordError;
use ottla_coordinator_core::{Batch, Sequence};
use ottla_node::process::clock::Clock;
use ottla_records::validate::Validated;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_replication::replicas::{AppendOptions, Partition, Wait};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, Timestamps, fail_point, limits};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::{Instant, Sleep};

/// The longest sleep of a shard's task, which keeps its deadline representable.
const MAX_SLEEP_MS: u64 = 3_600_000;

/// A coordinator's state machine together with its effects.
pub trait StateMachine: std::fmt::Debug + Send + Sized + 'static {
    /// The state as log messages name it, such as "transactions".
    const CONTENTS: &'static str;
    /// Whether a new epoch of the same leader needs a new shard.
    const IS_BOUND_TO_EPOCH: bool;

    /// The state machine without its effects.
    type Core;

    fn core(&self) -> &Self::Core;
    /// An error keeps the shard closed. A machine that can do without the record returns `Ok`.
    fn replay(&mut self, key: &[u8], value: Option<&[u8]>, now: Timestamps) -> Result<(), RecordError>;
    fn loaded(&mut self, now: Timestamps);
    fn next_batch(&self, now_ms: u64) -> Option<Batch>;
    fn appended(&mut self, sequence: Sequence);
    fn append_failed(&mut self, replica: &Partition, error: ErrorCode, now_ms: u64);
    /// The shard is locked, so it may only be used by another task.
    fn committed(&mut self, shard: &Arc<Shard<Self>>, sequence: Sequence, now: Timestamps);
    /// The monotonic time at which a timeout or the next batch is due.
    fn poll_timeout(&self) -> u64;
    fn handle_timeout(&mut self, now: Timestamps);
    /// Sends the responses that are complete. Called after every event.
    fn respond(&mut self);
    /// Panics if an invariant is violated. Debug builds call it after every event.
    fn check(&self);
}

/// The state in one partition of a coordinator's topic, while this broker leads it without interruption.
#[derive(Debug)]
pub struct Shard<M> {
    replica: Arc<Partition>,
    since_epoch: LeaderEpoch,
    /// The leader epoch in which the shard was created.
    coordinator_epoch: LeaderEpoch,
    /// `None` once the shard was unloaded. This lock is acquired before that of the replica.
    state: Mutex<Option<State<M>>>,
    is_unloaded: AtomicBool,
    clock: Clock,
}

#[derive(Debug)]
struct State<M> {
    machine: M,
    /// The appends that await the high watermark, oldest first.
    commits: VecDeque<(Sequence, Wait)>,
    /// Wakes the shard's task, once that has loaded the log.
    task: Option<Waker>,
    /// The time at which the shard's task takes its next turn at the latest.
    next_turn_ms: u64,
}

/// The replica no longer leads in the shard's epoch.
struct LeadershipEnded;

impl<M: StateMachine> Shard<M> {
    pub(super) fn new(
        replica: Arc<Partition>,
        since_epoch: LeaderEpoch,
        machine: impl FnOnce(LeaderEpoch) -> M,
        clock: Clock,
    ) -> Self {
        let coordinator_epoch = leader_epoch(&replica).unwrap_or(since_epoch);
        let state = State {
            machine: machine(coordinator_epoch),
            commits: VecDeque::new(),
            task: None,
            next_turn_ms: 0,
        };
        Self {
            replica,
            since_epoch,
            coordinator_epoch,
            state: Mutex::new(Some(state)),
            is_unloaded: false.into(),
            clock,
        }
    }

    /// Drops the state machine, which fails the waiting requests with `NotCoordinator`.
    pub(super) fn unload(&self) {
        self.is_unloaded.store(true, Ordering::Relaxed);
        let state = self.state.lock().take();
        if let Some(task) = state.and_then(|state| state.task) {
            task.wake();
        }
    }

    pub fn is_unloaded(&self) -> bool {
        self.is_unloaded.load(Ordering::Relaxed)
    }

    /// Whether the shard must be replaced. A replica whose log was offline can lead again in the same epoch,
    /// after its shard has unloaded itself.
    pub fn is_stale(&self) -> bool {
        M::IS_BOUND_TO_EPOCH && leader_epoch(&self.replica) != Some(self.coordinator_epoch)
            || !self.is_current()
            || self.is_unloaded()
    }

    /// Reads the state machine, including uncommitted changes. Fails with `NotCoordinator` once unloaded.
    pub fn inspect<R>(&self, inspect: impl FnOnce(&M::Core) -> Result<R, ErrorCode>) -> Result<R, ErrorCode> {
        inspect(self.state.lock().as_ref().ok_or(ErrorCode::NotCoordinator)?.machine.core())
    }

    /// Applies an event on the caller's task, and wakes the shard's task only for what is left to do.
    pub fn update(self: &Arc<Self>, event: impl FnOnce(&mut M, Timestamps)) {
        let mut guard = self.state.lock();
        let Some(state) = guard.as_mut() else { return };
        let now = self.clock.now();
        event(&mut state.machine, now);
        let has_ended = state.commits.is_empty() && self.advance(state, now).is_err();
        respond(&mut state.machine);
        if has_ended || state.machine.poll_timeout() < state.next_turn_ms {
            state.next_turn_ms = 0;
            state.task.iter().for_each(Waker::wake_by_ref);
        }
    }

    /// Loads the shard and drives it until it is unloaded or the leadership ends.
    pub(super) async fn run(self: Arc<Self>, loads: Arc<Loads>) {
        if load(self.clone(), loads).await {
            let mut timer = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
            poll_fn(|cx| self.poll_turn(timer.as_mut(), cx)).await;
        }
        self.unload();
    }

    fn poll_turn(self: &Arc<Self>, mut timer: Pin<&mut Sleep>, cx: &mut Context<'_>) -> Poll<()> {
        let mut guard = self.state.lock();
        let Some(state) = guard.as_mut() else { return Poll::Ready(()) };
        let now = self.clock.now();
        state.task = Some(cx.waker().clone());
        state.machine.handle_timeout(now);
        let advanced = self.advance(state, now);
        respond(&mut state.machine);
        let sleep_ms = state.machine.poll_timeout().saturating_sub(now.now_ms).min(MAX_SLEEP_MS);
        let deadline = Instant::now() + Duration::from_millis(sleep_ms);
        // An early turn is harmless, and cheaper than moving the timer after every turn.
        if timer.is_elapsed() || deadline < timer.deadline() {
            timer.as_mut().reset(deadline);
        }
        state.next_turn_ms = now.now_ms + sleep_ms;
        if timer.poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        if advanced.is_ok() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Appends the records that are due and acts on the commits, until the rest has to wait for replication.
    fn advance(self: &Arc<Self>, state: &mut State<M>, now: Timestamps) -> Result<(), LeadershipEnded> {
        loop {
            self.append_due(state, now);
            let Some(sequence) = self.take_commit(state)? else { return Ok(()) };
            state.machine.committed(self, sequence, now);
        }
    }

    fn append_due(&self, State { machine, commits, .. }: &mut State<M>, now: Timestamps) {
        while let Some(batch) = machine.next_batch(now.now_ms) {
            if let Err(error) = self.append(&batch, now) {
                return machine.append_failed(&self.replica, error, now.now_ms);
            }
            machine.appended(batch.sequence);
            commits.push_back((batch.sequence, self.wait_committed()));
        }
    }

    fn append(&self, batch: &Batch, now: Timestamps) -> Result<(), ErrorCode> {
        let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
        for (key, value) in &batch.records {
            builder.append(now.wall_ms, Some(key), value.as_deref(), &[]).map_err(|error| error.code())?;
        }
        let batch = Validated::internal(RecordBatch::new(&builder.build()).map_err(|error| error.code())?);
        if !self.is_current() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        self.replica.produce(&batch, AppendOptions::COORDINATOR, now).map(drop).map_err(|error| error.code())
    }

    fn wait_committed(&self) -> Wait {
        fail_point!("send-markers-before-replication", return Wait::Nothing);
        self.replica.wait_committed(self.since_epoch)
    }

    /// Removes the oldest append if it is committed, also below `min.insync.replicas`. Otherwise its commit will
    /// wake the shard's task, whichever task calls this.
    fn take_commit(&self, state: &mut State<M>) -> Result<Option<Sequence>, LeadershipEnded> {
        let mut cx = Context::from_waker(state.task.as_ref().unwrap_or(Waker::noop()));
        while let Some((_, wait)) = state.commits.front_mut() {
            match wait {
                Wait::Failed(_) => return Err(LeadershipEnded),
                Wait::Nothing => return Ok(state.commits.pop_front().map(|(sequence, _)| sequence)),
                Wait::Committed(receiver, _) | Wait::Flushed(receiver) => {
                    let Poll::Ready(result) = Pin::new(receiver).poll(&mut cx) else { break };
                    *wait = if result == Ok(Ok(())) { Wait::Nothing } else { self.wait_committed() };
                }
            }
        }
        Ok(None)
    }
}

fn respond(machine: &mut impl StateMachine) {
    if cfg!(debug_assertions) {
        machine.check();
    }
    machine.respond();
}

fn leader_epoch(replica: &Partition) -> Option<LeaderEpoch> {
    replica.lock().leader().ok().map(|leader| leader.leader_epoch())
}

impl<M: StateMachine> Replay for Shard<M> {
    const CONTENTS: &'static str = M::CONTENTS;

    fn replica(&self) -> &Partition {
        &self.replica
    }

    fn is_current(&self) -> bool {
        self.replica.leads_since(self.since_epoch)
    }

    fn replay_batch(&self, batch: &RecordBatch, from: Offset) -> Result<u64, String> {
        let mut guard = self.state.lock();
        let machine = &mut guard.as_mut().ok_or("the shard was unloaded")?.machine;
        let now = self.clock.now();
        let mut replayed = 0;
        for record in batch.records(limits::DECODED_RECORD_BYTES).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            let Some(key) = record.key.as_ref().filter(|_| record.offset >= from) else { continue };
            machine
                .replay(key, record.value.as_deref(), now)
                .map_err(|error| format!("offset {}: {error}", record.offset))?;
            replayed += 1;
        }
        Ok(replayed)
    }

    fn finish_loading(self: &Arc<Self>) {
        if let Some(state) = self.state.lock().as_mut() {
            state.machine.loaded(self.clock.now());
            state.commits.push_back((Sequence::LOADED, self.wait_committed()));
        }
    }
}
