//! Appends the records of an operation, replays them and waits until they are committed.

use super::rebalance::deliver;
use super::{Shard, State, TransactionalWrite};
use crate::batch;
use ottla_groups_core::{self as machine, CoordinatorResult, append_error};
use ottla_records::validate::Validated;
use ottla_replication::replicas::{AppendOptions, Wait};
use ottla_types::{ErrorCode, ProducerId, fail_point};
use std::sync::Arc;
use tokio::time::Instant;

impl Shard {
    /// Appends and replays an operation's records, and completes the parked requests that it has resolved.
    pub(super) fn apply<R>(
        self: &Arc<Self>,
        state: &mut State,
        outcome: CoordinatorResult<R>,
    ) -> Result<R, ErrorCode> {
        self.apply_in(None, state, outcome)
    }

    /// Like [`Shard::apply`], for records that may belong to a transaction.
    pub(super) fn apply_in<R>(
        self: &Arc<Self>,
        transaction: Option<TransactionalWrite>,
        state: &mut State,
        outcome: CoordinatorResult<R>,
    ) -> Result<R, ErrorCode> {
        let appended = self.append(transaction, state, &outcome);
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

    fn append<R>(
        &self,
        transaction: Option<TransactionalWrite>,
        state: &mut State,
        outcome: &CoordinatorResult<R>,
    ) -> Result<(), ErrorCode> {
        let now = self.context.clock.now();
        let max_bytes = self.context.config.memory.group_write_bytes();
        let producer = transaction.map(|write| write.producer);
        let options = transaction.map_or(AppendOptions::COORDINATOR, |write| AppendOptions {
            verification: write.verification,
            ..AppendOptions::COORDINATOR
        });
        let mut rest = &outcome.records[..];
        while !rest.is_empty() {
            let (batch, taken) = batch::build(rest, outcome.atomic, producer, max_bytes, now.wall_ms)?;
            if !self.is_current() {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            let produced =
                self.replica.produce(&Validated::internal(batch), options, now).map_err(|e| e.code())?;
            let (done, remaining) = rest.split_at(taken);
            if let Some(machine) = &mut state.machine {
                self.markers.replay_before(produced.base_offset, machine);
                for (offset, record) in (produced.base_offset..).zip(done) {
                    machine.replay(record, offset, producer.map_or(ProducerId::NONE, |producer| producer.id));
                }
            }
            rest = remaining;
        }
        Ok(())
    }

    /// A wait for the commit of all records replayed so far.
    pub(super) fn commit(&self) -> Wait {
        fail_point!("respond-to-group-before-replication", return Wait::Nothing);
        self.replica.wait_committed(self.since_epoch)
    }

    /// Bounds the wait by `offsets.commit.timeout.ms`, so that clients retry while replication is stalled.
    pub(super) async fn committed_in_time(&self, commit: Wait) -> Result<(), ErrorCode> {
        if matches!(commit, Wait::Nothing) {
            return Ok(());
        }
        let deadline = Instant::now() + self.context.config.offsets_commit_timeout;
        self.replica.complete(commit, deadline).await.map_err(append_error)
    }

    /// Reports the result of `append` to the state machine as soon as `commit` resolves.
    fn report_stored(self: &Arc<Self>, state: &mut State, append: machine::AppendId, commit: Wait) {
        match commit {
            Wait::Nothing => self.step(state, |machine, call| machine.stored(call, append, Ok(()))),
            Wait::Failed(error) => self.step(state, |machine, call| machine.stored(call, append, Err(error))),
            pending => {
                let shard = self.clone();
                ottla_runtime::spawn(async move {
                    let stored = shard.replica.until_complete(pending).await.map_err(append_error);
                    shard
                        .step(&mut *shard.lock().await, |machine, call| machine.stored(call, append, stored));
                });
            }
        }
    }
}
