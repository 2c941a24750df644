//! The runtime of one shard: handle a request, append and replay its records, and reply once they are
//! committed.

mod append;
mod load;
mod rebalance;
mod transactions;

pub use rebalance::RebalanceReply;
pub use transactions::TransactionalWrite;

use ottla_groups_core::coordinator::{AbandonedGroup, PROGRESS_INTERVAL_MS, Progress};
use ottla_groups_core::{self as machine, CoordinatorResult, GroupSettings, RequestContext, Token};
use ottla_metadata::diagnostics::GroupEvents;
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::process::blocking;
use ottla_node::process::clock::Clock;
use ottla_replication::membership::registration::Registration;
use ottla_replication::replicas::{Partition, Wait};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, Timestamps, TopicId};
use rebalance::{Parked, deliver};
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;
use tokio::sync::{Mutex, MutexGuard, Notify};
use transactions::MarkerQueue;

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
    markers: MarkerQueue,
    context: Arc<ShardContext>,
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
        Self { replica, since_epoch, state: Mutex::new(state), markers: MarkerQueue::default(), context }
    }

    /// False once another broker may have written to the partition. A new epoch of the same leader changes nothing.
    pub fn is_current(&self) -> bool {
        self.replica.leads_since(self.since_epoch)
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.markers.is_open()
    }

    /// Waiters are served in order. Yielding to the scheduler before queueing could reorder a client's commits.
    async fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = tokio::task::unconstrained(self.state.lock()).await;
        if let Some(machine) = &mut state.machine {
            self.markers.replay_before(Offset::MAX, machine);
        }
        state
    }

    pub fn replica(&self) -> &Arc<Partition> {
        &self.replica
    }

    /// Reads the state machine, including uncommitted changes. Fails with `NotCoordinator` once unloaded.
    pub async fn inspect<R>(&self, inspect: impl FnOnce(&machine::Shard) -> R) -> Result<R, ErrorCode> {
        self.lock().await.machine.as_ref().map(inspect).ok_or(ErrorCode::NotCoordinator)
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

    /// Replaces the shard's reservations in the ledger with its size.
    pub(super) async fn measure_memory(&self) {
        if let Some(machine) = &mut self.lock().await.machine {
            blocking::run_if(true, || machine.measure_memory());
        }
    }

    /// Measures the shard, and adds the groups that may give way to `groups`.
    pub(super) async fn list_abandoned(&self, groups: &mut Vec<AbandonedGroup>) {
        if let Some(machine) = &mut self.lock().await.machine {
            blocking::run_if(true, || {
                machine.measure_memory();
                groups.extend(machine.abandoned_groups());
            });
        }
    }

    /// Deletes those of `groups` that are still abandoned, and returns them without waiting for replication.
    pub(super) async fn give_way(
        self: &Arc<Self>,
        groups: &[AbandonedGroup],
    ) -> Result<Vec<AbandonedGroup>, ErrorCode> {
        let mut state = self.lock().await;
        blocking::run_if(true, || {
            let machine = state.machine.as_mut().ok_or(ErrorCode::NotCoordinator)?;
            let outcome = self.context.with_call(|call| machine.give_way(call, groups));
            self.apply(&mut state, outcome)
        })
    }

    /// Handles the expired timers and returns the next deadline.
    pub(super) async fn fire_timers(self: &Arc<Self>) -> Option<u64> {
        loop {
            let mut state = self.lock().await;
            if self.context.registration.lease.check(&self.context.metadata.image()).is_err() {
                // Parked members look for the successor. Heartbeats are refused, so the time counts as a stall.
                state.parked.clear();
                return Some(self.context.clock.now_ms() + PROGRESS_INTERVAL_MS);
            }
            let (machine, progress) = (state.machine.as_mut()?, self.progress()?);
            machine.observe_wall_clock(self.context.clock.wall_ms());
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
                let is_immediate = outcome.records.is_empty() && only_confirms(&outcome.reply);
                let reply = self.apply(&mut state, outcome)?;
                Ok::<_, ErrorCode>((reply, if is_immediate { Wait::Nothing } else { self.commit() }))
            })?;
        self.committed_in_time(commit).await?;
        Ok(reply)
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
