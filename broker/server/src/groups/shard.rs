//! The runtime of one shard: handle a request, append and replay its records, and reply once they are
//! committed.

use super::batch;
use crate::config::BrokerConfig;
use crate::membership::registration::Registration;
use crate::metadata::Metadata;
use crate::process::blocking;
use crate::process::clock::Clock;
use crate::replicas::{AppendOptions, Partition, Wait};
use ottla_core::diagnostics::GroupEvents;
use ottla_core::fail_point;
use ottla_core::group::classic::{JoinReply, SyncReply};
use ottla_core::group::coordinator::Progress;
use ottla_core::group::records::Record;
use ottla_core::group::{
    self as machine, CoordinatorResult, Effect, GroupSettings, RequestContext, Timestamps, Token,
    append_error,
};
use ottla_records::validate::Validated;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, ProducerId, TopicId};
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;
use tokio::sync::{Mutex, MutexGuard, Notify, oneshot};

/// The dependencies that all shards share.
#[derive(Debug)]
pub(super) struct ShardContext {
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub registration: Arc<Registration>,
    /// Membership changes that have not been logged yet.
    pub events: parking_lot::Mutex<GroupEvents>,
    /// Wakes the timer task when a shard has an earlier deadline.
    pub timer_moved: Notify,
}

/// A parked JoinGroup or SyncGroup request.
#[derive(Debug)]
enum Parked {
    Join(oneshot::Sender<JoinReply>),
    Sync(oneshot::Sender<SyncReply>),
}

#[derive(Debug)]
struct State {
    /// `None` once the shard was unloaded.
    machine: Option<machine::Shard>,
    parked: HashMap<Token, Parked>,
    next_token: u64,
    /// The monotonic time of the timer task's next visit. An earlier deadline has to wake the task.
    next_check_ms: u64,
}

/// The groups of one partition of `__consumer_offsets`, while this broker leads it without interruption.
#[derive(Debug)]
pub struct Shard {
    replica: Arc<Partition>,
    since_epoch: LeaderEpoch,
    /// The lock is asynchronous, so that requests waiting for a large rebalance occupy no thread.
    state: Mutex<State>,
    context: Arc<ShardContext>,
}

/// The reply to a JoinGroup or SyncGroup, which waits either for a commit or for the rebalance.
#[derive(Debug)]
pub struct RebalanceReply<R> {
    reply: Option<R>,
    commit: Wait,
    receiver: oneshot::Receiver<R>,
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.replica.fmt(f)
    }
}

impl Shard {
    /// The shard rejects requests until it has been loaded.
    pub(super) fn new(
        replica: Arc<Partition>,
        since_epoch: LeaderEpoch,
        machine: machine::Shard,
        context: Arc<ShardContext>,
    ) -> Self {
        let state =
            State { machine: Some(machine), parked: HashMap::new(), next_token: 0, next_check_ms: u64::MAX };
        Self { replica, since_epoch, state: Mutex::new(state), context }
    }

    /// False once another broker may have written to the partition. A new epoch of the same leader changes nothing.
    pub fn is_current(&self) -> bool {
        self.replica.lock().leader().is_ok_and(|leader| leader.since_epoch() == self.since_epoch)
    }

    /// Waiters are served in order. Yielding to the scheduler before queueing could reorder a client's commits.
    async fn lock(&self) -> MutexGuard<'_, State> {
        tokio::task::unconstrained(self.state.lock()).await
    }

    pub fn replica(&self) -> &Arc<Partition> {
        &self.replica
    }

    /// Reads the state machine, including uncommitted changes. Fails with `NotCoordinator` once unloaded.
    pub async fn inspect<R>(&self, inspect: impl FnOnce(&machine::Shard) -> R) -> Result<R, ErrorCode> {
        self.lock().await.machine.as_ref().map(inspect).ok_or(ErrorCode::NotCoordinator)
    }

    /// Replays a record of the log while the shard is loading.
    pub(super) fn replay(&self, record: &Record, offset: Offset, producer: ProducerId) {
        if let Some(machine) = &mut self.state.blocking_lock().machine {
            machine.replay(record, offset, producer);
        }
    }

    /// Opens the shard for requests.
    pub(super) fn loaded(self: &Arc<Self>) {
        self.step(&mut self.state.blocking_lock(), |machine, call| machine.loaded(call));
    }

    /// Drops the state machine and fails the parked requests with `NotCoordinator`.
    pub(super) async fn unload(self: &Arc<Self>) {
        let mut state = self.lock().await;
        let Some(machine) = state.machine.take() else { return };
        let effects = self.context.with_call(|call| machine.unloaded(call));
        deliver(&mut state, effects);
        state.parked.clear();
    }

    pub(super) async fn set_settings(&self, settings: Arc<GroupSettings>) {
        if let Some(machine) = &mut self.lock().await.machine {
            machine.set_settings(settings);
        }
    }

    /// Deletes the committed offsets of `deleted` topics.
    pub(super) async fn topics_deleted(self: &Arc<Self>, deleted: &BTreeMap<&str, TopicId>) {
        self.step(&mut *self.lock().await, |machine, call| {
            let CoordinatorResult { records, append, atomic, reply: _ } =
                machine.topics_deleted(call, deleted);
            CoordinatorResult { records, append, atomic, reply: () }
        });
    }

    /// Handles the expired timers and returns the next deadline.
    pub(super) async fn fire_timers(self: &Arc<Self>) -> Option<u64> {
        loop {
            let mut state = self.lock().await;
            let (machine, progress) = (state.machine.as_mut()?, self.progress()?);
            machine.observe_progress(progress);
            let next = machine.poll_timeout();
            if next.is_none_or(|next| next > progress.now_ms) {
                state.next_check_ms = next.unwrap_or(u64::MAX);
                return next;
            }
            // A stall after the observation must not count against the members either.
            let at = Timestamps { now_ms: progress.now_ms, wall_ms: self.context.clock.wall_ms() };
            blocking::run_if(true, || {
                self.step(&mut state, |machine, call| machine.handle_timeout(RequestContext { at, ..call }))
            });
        }
    }

    fn progress(&self) -> Option<Progress> {
        let replica = self.replica.lock();
        let leader = replica.leader().ok()?;
        Some(Progress {
            now_ms: self.context.clock.now_ms(),
            high_watermark: leader.high_watermark(),
            log_end_offset: leader.log_end_offset(),
        })
    }

    /// Reads the state machine and waits until the state that was read is committed.
    ///
    /// # Errors
    /// Fails if the leadership is lost first, or after `offsets.commit.timeout.ms`.
    pub async fn read<R>(&self, inspect: impl FnOnce(&machine::Shard) -> R) -> Result<R, ErrorCode> {
        let found = self.inspect(inspect).await?;
        self.committed_in_time(self.commit()).await.map(|()| found)
    }

    /// Runs an operation that has no requester.
    fn step(
        self: &Arc<Self>,
        state: &mut State,
        operation: impl FnOnce(&mut machine::Shard, RequestContext<'_>) -> CoordinatorResult<()>,
    ) {
        let Some(machine) = &mut state.machine else { return };
        let outcome = self.context.with_call(|call| operation(machine, call));
        // The state machine's timers retry a failed append.
        let _ = self.apply(state, outcome);
    }

    /// Handles a request and waits until its records are committed.
    ///
    /// # Errors
    /// Returns the state machine's error, or the reason why the records were not committed.
    pub async fn request<R>(
        self: &Arc<Self>,
        operation: impl FnOnce(&mut machine::Shard, RequestContext<'_>) -> Result<CoordinatorResult<R>, ErrorCode>,
    ) -> Result<R, ErrorCode> {
        self.heartbeat(None, operation, |_| false).await
    }

    /// Like [`Shard::request`], for a request that may compute an assignment for the group that it
    /// `rebalances`. A reply that `only_confirms` the member's state does not wait for the records of other
    /// requests.
    pub async fn heartbeat<R>(
        self: &Arc<Self>,
        rebalances: Option<&str>,
        operation: impl FnOnce(&mut machine::Shard, RequestContext<'_>) -> Result<CoordinatorResult<R>, ErrorCode>,
        only_confirms: impl FnOnce(&R) -> bool,
    ) -> Result<R, ErrorCode> {
        let mut state = self.lock().await;
        let (reply, commit) =
            blocking::run_if(rebalances.is_some_and(|group_id| state.is_large(group_id)), move || {
                let machine = state.machine.as_mut().ok_or(ErrorCode::NotCoordinator)?;
                let outcome = self.context.with_call(|call| operation(machine, call))?;
                // An isolated broker may have been replaced, and the timeout of the wait sends the member to its successor.
                let is_immediate = outcome.records.is_empty()
                    && only_confirms(&outcome.reply)
                    && !self.context.registration.isolation.is_isolated();
                let reply = self.apply(&mut state, outcome)?;
                Ok::<_, ErrorCode>((reply, if is_immediate { Wait::Nothing } else { self.commit() }))
            })?;
        self.committed_in_time(commit).await?;
        Ok(reply)
    }

    /// Handles a JoinGroup. The wait is left to [`Shard::finish`], so that the caller can free the request
    /// first.
    pub async fn join(
        self: &Arc<Self>,
        group_id: &str,
        operation: impl FnOnce(
            &mut machine::Shard,
            RequestContext<'_>,
            Token,
        ) -> CoordinatorResult<Option<JoinReply>>,
    ) -> Result<RebalanceReply<JoinReply>, ErrorCode> {
        let mut state = self.lock().await;
        let mut pending = blocking::run_if(state.is_large(group_id), || {
            self.handle_parkable(&mut state, Parked::Join, operation)
        })?;
        if pending.reply.as_ref().is_some_and(|reply| reply.error == ErrorCode::MemberIdRequired) {
            // Pending member ids are not persisted, so there is nothing to wait for.
            pending.commit = Wait::Nothing;
        }
        Ok(pending)
    }

    /// Handles a SyncGroup in the same way as [`Shard::join`].
    pub async fn sync(
        self: &Arc<Self>,
        group_id: &str,
        operation: impl FnOnce(
            &mut machine::Shard,
            RequestContext<'_>,
            Token,
        ) -> CoordinatorResult<Option<SyncReply>>,
    ) -> Result<RebalanceReply<SyncReply>, ErrorCode> {
        let mut state = self.lock().await;
        blocking::run_if(state.is_large(group_id), || {
            self.handle_parkable(&mut state, Parked::Sync, operation)
        })
    }

    fn handle_parkable<R>(
        self: &Arc<Self>,
        state: &mut State,
        parked: fn(oneshot::Sender<R>) -> Parked,
        operation: impl FnOnce(&mut machine::Shard, RequestContext<'_>, Token) -> CoordinatorResult<Option<R>>,
    ) -> Result<RebalanceReply<R>, ErrorCode> {
        let (sender, receiver) = oneshot::channel();
        let token = Token(state.next_token);
        let Some(machine) = &mut state.machine else { return Err(ErrorCode::NotCoordinator) };
        let outcome = self.context.with_call(|call| operation(machine, call, token));
        state.next_token += 1;
        let is_parked = outcome.reply.is_none();
        if is_parked {
            state.parked.insert(token, parked(sender));
        }
        match self.apply(state, outcome) {
            _ if is_parked => Ok(RebalanceReply { reply: None, commit: Wait::Nothing, receiver }),
            reply => Ok(RebalanceReply { reply: reply?, commit: self.commit(), receiver }),
        }
    }

    /// Waits until the reply may be sent.
    pub async fn finish<R>(&self, pending: RebalanceReply<R>) -> Result<R, ErrorCode> {
        match pending.reply {
            Some(reply) => {
                self.committed_in_time(pending.commit).await?;
                Ok(reply)
            }
            // Unloading the shard drops the sender.
            None => pending.receiver.await.map_err(|_| ErrorCode::NotCoordinator),
        }
    }

    /// Appends and replays an operation's records, and completes the parked requests that it has resolved.
    fn apply<R>(self: &Arc<Self>, state: &mut State, outcome: CoordinatorResult<R>) -> Result<R, ErrorCode> {
        let appended = self.append(state, &outcome);
        for event in
            state.machine.iter_mut().flat_map(machine::Shard::drain_events).filter(|_| appended.is_ok())
        {
            self.context.events.lock().record(event);
        }
        let next = state.machine.as_ref().and_then(machine::Shard::poll_timeout);
        if let Some(next) = next.filter(|next| *next < state.next_check_ms) {
            state.next_check_ms = next;
            self.context.timer_moved.notify_one();
        }
        let effects = state.machine.as_mut().map(machine::Shard::drain_effects).unwrap_or_default();
        deliver(state, effects);
        if let Some(append) = outcome.append {
            self.report_stored(state, append, appended.map_or_else(Wait::Failed, |()| self.commit()));
        }
        appended.map(|()| outcome.reply).map_err(append_error)
    }

    fn append<R>(&self, state: &mut State, outcome: &CoordinatorResult<R>) -> Result<(), ErrorCode> {
        let now = self.context.clock.now();
        let mut rest = &outcome.records[..];
        while !rest.is_empty() {
            let (batch, taken) = batch::build(
                rest,
                outcome.atomic,
                self.context.config.memory.group_member_bytes(),
                now.wall_ms,
            )?;
            if !self.is_current() {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            let produced = self
                .replica
                .produce(&Validated::internal(batch), AppendOptions::COORDINATOR, now)
                .map_err(|e| e.code())?;
            let (done, remaining) = rest.split_at(taken);
            if let Some(machine) = &mut state.machine {
                for (offset, record) in (produced.base_offset..).zip(done) {
                    machine.replay(record, offset, ProducerId::NONE);
                }
            }
            rest = remaining;
        }
        Ok(())
    }

    /// A wait for the commit of all records replayed so far.
    fn commit(&self) -> Wait {
        fail_point!("respond-to-group-before-replication", return Wait::Nothing);
        self.replica.wait_committed(self.since_epoch)
    }

    /// Bounds the wait by `offsets.commit.timeout.ms`, so that clients retry while replication is stalled.
    async fn committed_in_time(&self, commit: Wait) -> Result<(), ErrorCode> {
        if matches!(commit, Wait::Nothing) {
            return Ok(());
        }
        let timeout = self.context.config.offsets_commit_timeout;
        let committed = tokio::time::timeout(timeout, self.committed(commit)).await;
        committed.unwrap_or(Err(append_error(ErrorCode::RequestTimedOut)))
    }

    async fn committed(&self, commit: Wait) -> Result<(), ErrorCode> {
        let (receiver, ack) = match commit {
            Wait::Committed(receiver, ack) => (receiver, ack),
            Wait::Failed(error) => return Err(append_error(error)),
            Wait::Nothing | Wait::Flushed(_) => return Ok(()),
        };
        let done = receiver.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower));
        done.and_then(|()| self.replica.check_ack(ack)).map_err(append_error)
    }

    /// Reports the result of `append` to the state machine as soon as `commit` resolves.
    fn report_stored(self: &Arc<Self>, state: &mut State, append: machine::AppendId, commit: Wait) {
        match commit {
            Wait::Nothing => self.step(state, |machine, call| machine.stored(call, append, Ok(()))),
            Wait::Failed(error) => self.step(state, |machine, call| machine.stored(call, append, Err(error))),
            pending => {
                let shard = self.clone();
                tokio::spawn(async move {
                    let stored = shard.committed(pending).await;
                    shard
                        .step(&mut *shard.lock().await, |machine, call| machine.stored(call, append, stored));
                });
            }
        }
    }
}

impl State {
    fn is_large(&self, group_id: &str) -> bool {
        self.machine.as_ref().is_some_and(|machine| machine.is_large(group_id))
    }
}

impl ShardContext {
    fn with_call<R>(&self, operation: impl FnOnce(RequestContext<'_>) -> R) -> R {
        let topics = self.metadata.image();
        let at = self.clock.now();
        operation(RequestContext { at, topics: &*topics })
    }
}

fn deliver(state: &mut State, effects: Vec<Effect>) {
    for effect in effects {
        // A send fails only if the client has disconnected.
        match effect {
            Effect::Join { token, reply } => {
                if let Some(Parked::Join(sender)) = state.parked.remove(&token) {
                    let _ = sender.send(reply);
                }
            }
            Effect::Sync { token, reply } => {
                if let Some(Parked::Sync(sender)) = state.parked.remove(&token) {
                    let _ = sender.send(reply);
                }
            }
        }
    }
}
