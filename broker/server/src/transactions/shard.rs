//! The runtime of one shard. Requests are decided on their own tasks. The shard's task appends whatever was
//! decided since its last turn as one batch, follows the high watermark, and runs the timers and markers.

use super::marker_sender::MarkerSender;
use super::metrics::TransactionMetrics;
use crate::coordinator::load::{Replay, load};
use crate::membership::registration::Registration;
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
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The longest sleep of a shard's task, which keeps its deadline representable.
const MAX_SLEEP_MS: u64 = 3_600_000;

pub type Machine = machine::Shard<oneshot::Sender<Response>>;

/// The dependencies that all shards share.
#[derive(Debug)]
pub(super) struct ShardContext {
    pub clock: Clock,
    pub registration: Arc<Registration>,
    pub markers: Arc<MarkerSender>,
    pub loads: Arc<Semaphore>,
    pub metrics: TransactionMetrics,
}

/// The transactional ids of one partition of `__transaction_state`, while this broker leads it without
/// interruption.
#[derive(Debug)]
pub struct Shard {
    replica: Arc<Partition>,
    since_epoch: LeaderEpoch,
    /// `None` once the shard was unloaded. This lock is acquired before that of the replica.
    machine: Mutex<Option<Machine>>,
    /// Wakes the shard's task when a request has left work for it.
    wake: Notify,
    context: Arc<ShardContext>,
}

/// The work that a shard's task has begun.
#[derive(Default)]
struct InFlight {
    /// The appends that await the high watermark, oldest first.
    commits: VecDeque<(Sequence, Wait)>,
    /// One task per prepared transaction, which yields its id when all markers are written.
    markers: JoinSet<Arc<str>>,
}

enum Event {
    Committed(Sequence),
    MarkersWritten(Arc<str>),
    Woken,
}

impl Shard {
    pub(super) fn new(
        replica: Arc<Partition>,
        since_epoch: LeaderEpoch,
        machine: Machine,
        context: Arc<ShardContext>,
    ) -> Self {
        Self { replica, since_epoch, machine: Mutex::new(Some(machine)), wake: Notify::new(), context }
    }

    /// Drops the state machine, which fails the waiting requests with `NotCoordinator`.
    pub(super) fn unload(&self) {
        let machine = self.machine.lock().take();
        self.wake.notify_one();
        drop(machine);
    }

    /// Whether the shard must be replaced. A replica whose log was offline can lead again in the same epoch,
    /// after its shard has unloaded itself.
    pub(super) fn is_stale(&self) -> bool {
        !self.is_current() || self.machine.lock().is_none()
    }

    pub(super) fn set_level(&self, level: TransactionVersion) {
        self.machine.lock().iter_mut().for_each(|machine| machine.set_level(level));
    }

    /// Reads the state machine, including uncommitted changes. Fails with `NotCoordinator` once unloaded.
    pub fn inspect<R>(&self, inspect: impl FnOnce(&Machine) -> Result<R, ErrorCode>) -> Result<R, ErrorCode> {
        inspect(self.machine.lock().as_ref().ok_or(ErrorCode::NotCoordinator)?)
    }

    /// Passes a request to the state machine before it returns. The future ends within seconds.
    pub fn submit(&self, request: Request) -> impl Future<Output = Response> + use<> {
        let (sender, receiver) = oneshot::channel();
        // An isolated broker may have been replaced, and must not confirm a transaction that has ended since.
        let is_deposed = self.context.registration.isolation.check_append(&self.replica).is_err();
        if let Some(machine) = self.machine.lock().as_mut().filter(|_| !is_deposed) {
            let due_ms = machine.poll_timeout();
            machine.handle(sender, request, self.context.clock.now());
            self.respond(machine);
            if machine.poll_timeout() < due_ms {
                self.wake.notify_one();
            }
        }
        async { receiver.await.unwrap_or(Err(ErrorCode::NotCoordinator)) }
    }

    /// Loads the shard and drives it until it is unloaded or the leadership ends.
    pub(super) async fn run(self: Arc<Self>) {
        load(self.clone(), self.context.loads.clone()).await;
        let mut in_flight = InFlight::default();
        in_flight.commits.push_back((Sequence::LOADED, self.wait_committed()));
        let mut timer = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        let mut event = Event::Woken;
        while let Some(sleep) = self.turn(event, &mut in_flight) {
            // An early wake-up is harmless, and cheaper than moving the timer after every turn.
            if timer.is_elapsed() || Instant::now() + sleep < timer.deadline() {
                timer.as_mut().reset(Instant::now() + sleep);
            }
            event = tokio::select! {
                biased;
                committed = self.next_commit(&mut in_flight.commits) => match committed {
                    Some(sequence) => Event::Committed(sequence),
                    None => break,
                },
                Some(Ok(id)) = in_flight.markers.join_next() => Event::MarkersWritten(id),
                () = self.wake.notified() => Event::Woken,
                () = timer.as_mut() => Event::Woken,
            };
        }
        self.unload();
    }

    /// Applies an event and performs its effects. Returns the time until the next deadline.
    fn turn(&self, event: Event, in_flight: &mut InFlight) -> Option<Duration> {
        let mut guard = self.machine.lock();
        let (machine, now) = (guard.as_mut()?, self.context.clock.now());
        match event {
            Event::Committed(sequence) => {
                for (id, marker) in machine.committed(sequence, now) {
                    in_flight.markers.spawn(self.context.markers.clone().write(id, marker));
                }
            }
            Event::MarkersWritten(id) => machine.markers_written(&id, now),
            Event::Woken => {}
        }
        let timed_out = machine.handle_timeout(now);
        if self.append_due(machine, now, &mut in_flight.commits) {
            timed_out.iter().for_each(|id| self.report_timeout(id));
        }
        self.respond(machine);
        Some(Duration::from_millis(machine.poll_timeout().saturating_sub(now.now_ms).min(MAX_SLEEP_MS)))
    }

    fn respond(&self, machine: &mut Machine) {
        self.context.metrics.add(machine.take_counters());
        // A send fails only if the client has disconnected.
        machine.drain_responses().for_each(|(sender, response)| _ = sender.send(response));
    }

    /// Returns false if an append failed.
    fn append_due(
        &self,
        machine: &mut Machine,
        now: Timestamps,
        commits: &mut VecDeque<(Sequence, Wait)>,
    ) -> bool {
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

    /// Waits for the oldest append, also below `min.insync.replicas`. Returns `None` if the leadership ends.
    async fn next_commit(&self, commits: &mut VecDeque<(Sequence, Wait)>) -> Option<Sequence> {
        loop {
            let Some((_, wait)) = commits.front_mut() else { return std::future::pending().await };
            match wait {
                Wait::Failed(_) => return None,
                Wait::Committed(receiver, _) | Wait::Flushed(receiver) => {
                    *wait = if receiver.await == Ok(Ok(())) { Wait::Nothing } else { self.wait_committed() };
                }
                Wait::Nothing => return commits.pop_front().map(|(sequence, _)| sequence),
            }
        }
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
        let mut guard = self.machine.lock();
        let (machine, now) = (guard.as_mut().ok_or("the shard was unloaded")?, self.context.clock.now());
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
        self.machine.lock().iter_mut().for_each(|machine| machine.loaded(self.context.clock.now()));
    }
}
