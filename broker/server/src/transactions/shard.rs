//! The runtime of one shard.
//!
//! A request is decided on its own task, which also appends the record if the shard is idle. While an append
//! awaits replication, the shard's task appends whatever was decided since its last turn as one batch. That task
//! also follows the high watermark and runs the timers.

use super::marker_sender::MarkerSender;
use super::metrics::TransactionMetrics;
use crate::coordinator::load::{Replay, load};
use crate::network::{LogLimit, RepeatLimit};
use crate::process::clock::Clock;
use crate::replicas::{AppendOptions, Partition, Wait};
use ottla_core::diagnostics::quote;
use ottla_core::fail_point;
use ottla_core::group::{Timestamps, append_error};
use ottla_core::transaction::{self as machine, Batch, Record, Request, Response, Sequence};
use ottla_records::validate::Validated;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TransactionVersion, limits};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, Sleep};

/// The longest sleep of a shard's task, which keeps its deadline representable.
const MAX_SLEEP_MS: u64 = 3_600_000;

pub type Machine = machine::Shard<oneshot::Sender<Response>>;

/// The dependencies that all shards share.
#[derive(Debug)]
pub(super) struct ShardContext {
    pub clock: Clock,
    pub markers: Arc<MarkerSender>,
    pub loads: Arc<Semaphore>,
    pub metrics: TransactionMetrics,
}

/// The transactional ids of one partition of `__transaction_state`, while this broker leads it in one epoch.
#[derive(Debug)]
pub struct Shard {
    replica: Arc<Partition>,
    since_epoch: LeaderEpoch,
    /// The leader epoch that the shard's markers carry.
    coordinator_epoch: LeaderEpoch,
    /// `None` once the shard was unloaded. This lock is acquired before that of the replica.
    state: Mutex<Option<State>>,
    is_unloaded: AtomicBool,
    context: Arc<ShardContext>,
}

#[derive(Debug)]
struct State {
    machine: Machine,
    /// The appends that await the high watermark, oldest first.
    commits: VecDeque<(Sequence, Wait)>,
    /// Wakes the shard's task, once that has loaded the log.
    task: Option<Waker>,
    /// The time at which the shard's task takes its next turn at the latest.
    next_turn_ms: u64,
}

/// The replica no longer leads in the shard's epoch.
struct LeadershipEnded;

impl Shard {
    pub(super) fn new(
        replica: Arc<Partition>,
        since_epoch: LeaderEpoch,
        machine: impl FnOnce(LeaderEpoch) -> Machine,
        context: Arc<ShardContext>,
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
            context,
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

    pub(super) fn is_unloaded(&self) -> bool {
        self.is_unloaded.load(Ordering::Relaxed)
    }

    /// Whether the shard must be replaced. A replica whose log was offline can lead again in the same epoch,
    /// after its shard has unloaded itself.
    ///
    /// A later epoch also needs a new shard. Metadata updates can skip the term of another coordinator, whose
    /// markers would then fence those of this shard forever.
    pub(super) fn is_stale(&self) -> bool {
        leader_epoch(&self.replica) != Some(self.coordinator_epoch)
            || !self.is_current()
            || self.is_unloaded()
    }

    pub(super) fn set_level(&self, level: TransactionVersion) {
        self.state.lock().iter_mut().for_each(|state| state.machine.set_level(level));
    }

    /// Reads the state machine, including uncommitted changes. Fails with `NotCoordinator` once unloaded.
    pub fn inspect<R>(&self, inspect: impl FnOnce(&Machine) -> Result<R, ErrorCode>) -> Result<R, ErrorCode> {
        inspect(&self.state.lock().as_ref().ok_or(ErrorCode::NotCoordinator)?.machine)
    }

    /// Passes a request to the state machine before it returns. The future ends within seconds.
    pub fn submit(self: &Arc<Self>, request: Request) -> impl Future<Output = Response> + use<> {
        let (sender, receiver) = oneshot::channel();
        self.update(|machine, now| machine.handle(sender, request, now));
        async { receiver.await.unwrap_or(Err(ErrorCode::NotCoordinator)) }
    }

    /// Completes the prepared transaction of `id`.
    pub(super) fn markers_written(self: &Arc<Self>, id: &Arc<str>) {
        self.update(|machine, now| machine.markers_written(id, now));
    }

    /// Applies an event on the caller's task, and wakes the shard's task only for what is left to do.
    fn update(self: &Arc<Self>, event: impl FnOnce(&mut Machine, Timestamps)) {
        let mut guard = self.state.lock();
        let Some(state) = guard.as_mut() else { return };
        let now = self.context.clock.now();
        event(&mut state.machine, now);
        let has_ended = state.commits.is_empty() && self.advance(state, now).is_err();
        self.respond(&mut state.machine);
        if has_ended || state.machine.poll_timeout() < state.next_turn_ms {
            state.next_turn_ms = 0;
            state.task.iter().for_each(Waker::wake_by_ref);
        }
    }

    /// Loads the shard and drives it until it is unloaded or the leadership ends.
    pub(super) async fn run(self: Arc<Self>) {
        if load(self.clone(), self.context.loads.clone()).await {
            let mut timer = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
            poll_fn(|cx| self.poll_turn(timer.as_mut(), cx)).await;
        }
        self.unload();
    }

    fn poll_turn(self: &Arc<Self>, mut timer: Pin<&mut Sleep>, cx: &mut Context<'_>) -> Poll<()> {
        let mut guard = self.state.lock();
        let Some(state) = guard.as_mut() else { return Poll::Ready(()) };
        let now = self.context.clock.now();
        state.task = Some(cx.waker().clone());
        let timed_out = state.machine.handle_timeout(now);
        if self.append_due(state, now) {
            timed_out.iter().for_each(|id| self.report_timeout(id));
        }
        let advanced = self.advance(state, now);
        self.respond(&mut state.machine);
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
    fn advance(self: &Arc<Self>, state: &mut State, now: Timestamps) -> Result<(), LeadershipEnded> {
        loop {
            self.append_due(state, now);
            let Some(sequence) = self.take_commit(state)? else { return Ok(()) };
            for (id, marker) in state.machine.committed(sequence, now) {
                self.context.markers.write(self.clone(), id, marker);
            }
        }
    }

    fn respond(&self, machine: &mut Machine) {
        self.context.metrics.add(machine.take_counters());
        // A send fails only if the client has disconnected.
        machine.drain_responses().for_each(|(sender, response)| _ = sender.send(response));
    }

    /// Returns false if an append failed.
    fn append_due(&self, State { machine, commits, .. }: &mut State, now: Timestamps) -> bool {
        while let Some(batch) = machine.next_batch(now.now_ms) {
            if let Err(error) = self.append(&batch, now) {
                static LIMIT: LogLimit = LogLimit::new();
                if let Some(suppressed) = LIMIT.pass().filter(|_| error != ErrorCode::NotLeaderOrFollower) {
                    tracing::warn!(shard = %self.replica, %error, suppressed, "cannot write the state of transactions");
                }
                machine.append_failed(append_error(error), now.now_ms);
                return false;
            }
            machine.appended(batch.sequence);
            commits.push_back((batch.sequence, self.wait_committed()));
        }
        true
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
    fn take_commit(&self, state: &mut State) -> Result<Option<Sequence>, LeadershipEnded> {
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

    fn report_timeout(&self, id: &str) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        self.context.metrics.count_timeout();
        if let Some(suppressed) = LIMIT.pass(id) {
            tracing::warn!(
                suppressed,
                "aborting the transaction of {}, which exceeded its transaction.timeout.ms",
                quote(id)
            );
        }
    }
}

fn leader_epoch(replica: &Partition) -> Option<LeaderEpoch> {
    replica.lock().leader().ok().map(|leader| leader.leader_epoch())
}

impl Replay for Shard {
    const CONTENTS: &'static str = "transactions";

    fn replica(&self) -> &Partition {
        &self.replica
    }

    fn is_current(&self) -> bool {
        self.replica.leads_since(self.since_epoch)
    }

    /// An unreadable record keeps the shard closed, because skipping it could abort a committed transaction.
    fn replay_batch(&self, batch: &RecordBatch, from: Offset) -> Result<u64, String> {
        let mut guard = self.state.lock();
        let machine = &mut guard.as_mut().ok_or("the shard was unloaded")?.machine;
        let now = self.context.clock.now();
        let mut replayed = 0;
        for record in batch.records(limits::DECODED_RECORD_BYTES).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            let Some(key) = record.key.as_ref().filter(|_| record.offset >= from) else { continue };
            let decoded = Record::decode(key, record.value.as_deref());
            if let Some(known) = decoded.map_err(|error| format!("offset {}: {error}", record.offset))? {
                machine.replay(known, now);
                replayed += 1;
            }
        }
        Ok(replayed)
    }

    fn finish_loading(self: &Arc<Self>) {
        if let Some(state) = self.state.lock().as_mut() {
            state.machine.loaded(self.context.clock.now());
            state.commits.push_back((Sequence::LOADED, self.wait_committed()));
        }
    }
}
