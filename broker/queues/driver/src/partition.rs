//! A share-partition at its leader, as requests use it. [`super::driver`] loads it and writes its state.
//!
//! Only the fetch that has waited longest is woken, and it wakes the next one if records remain.
//! Lock order: the share-partition, then the replica.

use super::Queues;
use super::batch_cache::{BatchCache, CACHE_ACCOUNT, CACHE_PERCENT};
use super::leases::LeaseCount;
use super::metrics::QueueMetrics;
use ottla_groups_core::Refusal;
use ottla_node::process::clock::Clock;
use ottla_queues_core::{
    Acknowledgement, Charge, Config, Decompressed, Grant, Holder, Limits, SessionEnd, ShareKey,
    SharePartition,
};
use ottla_replication::replicas::{Partition, locking};
use ottla_types::{BrokerId, ErrorCode, LeaderEpoch, TimestampMs, Timestamps, fail_point};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use tokio::sync::{Notify, oneshot};

/// The estimated memory of a share-partition and its task, without ranges and batches.
pub(super) const BASE_BYTES: usize = 4 << 10;

/// One fetch, while it waits for records.
#[derive(Debug, Default)]
pub struct Waiter {
    pub wake: Notify,
    is_cancelled: AtomicBool,
}

impl Waiter {
    pub(super) fn cancel(&self) {
        self.is_cancelled.store(true, SeqCst);
        self.wake.notify_one();
    }

    pub fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(SeqCst)
    }
}

#[derive(Debug)]
pub(super) struct Member {
    /// The member gets records once this write has succeeded, which shows that no offset reset came before it.
    pub after_write: u64,
    pub waiter: Arc<Waiter>,
}

#[derive(Debug)]
pub(super) struct State {
    /// `None` while the state loads, and once the share-partition is closed.
    pub machine: Option<SharePartition>,
    pub created_ms: TimestampMs,
    pub is_closed: bool,
    /// The coordinator had no state at the last attempt to load it.
    pub is_unknown: bool,
    pub log: BatchCache,
    pub members: BTreeMap<Arc<str>, Member>,
    waiters: VecDeque<Arc<Waiter>>,
    /// The requests that wait for the next write.
    pub unconfirmed: Vec<oneshot::Sender<()>>,
    /// The numbers of the last write that is wanted without a change, that has begun, and that has succeeded.
    pub wanted_write: u64,
    pub begun_write: u64,
    pub stored_write: u64,
    /// The requests that wait for the next survey.
    pub unsurveyed: Vec<oneshot::Sender<()>>,
    pub used_ms: u64,
    /// Until this time, the share-partition stays in memory for its counts.
    pub watched_until_ms: u64,
    /// The time of the last fetch, which shows that the group may read the topic.
    pub fetched_ms: Option<u64>,
    /// The same for an SQS worker alone.
    pub polled_ms: Option<u64>,
    /// The brokers at which SQS workers wait for jobs.
    pub watchers: BTreeSet<BrokerId>,
    pub lease_count: Option<LeaseCount>,
    /// The number of the period in which the driver took its last turn.
    pub tick: u64,
    /// The time at which the driver takes its next turn at the latest.
    pub next_turn_ms: u64,
}

impl State {
    pub fn needs_write(&self) -> bool {
        self.wanted_write > self.begun_write
            || !self.unconfirmed.is_empty()
            || self.machine.as_ref().is_some_and(SharePartition::is_dirty)
    }

    /// Resolves once the present state is stored, or fails if the share-partition closes first.
    pub fn until_stored(&mut self) -> oneshot::Receiver<()> {
        enqueue(&mut self.unconfirmed)
    }

    pub fn until_surveyed(&mut self) -> oneshot::Receiver<()> {
        enqueue(&mut self.unsurveyed)
    }
}

fn enqueue(requests: &mut Vec<oneshot::Sender<()>>) -> oneshot::Receiver<()> {
    if requests.len() == requests.capacity() {
        requests.retain(|sender| !sender.is_closed());
    }
    let (sender, receiver) = oneshot::channel();
    requests.push(sender);
    receiver
}

#[derive(Debug)]
pub struct LedPartition {
    pub key: ShareKey,
    pub replica: Arc<Partition>,
    pub(super) since_epoch: LeaderEpoch,
    state: Mutex<State>,
    decompressed: Mutex<(Decompressed, Charge)>,
    /// Each of these five wakes one loop of the driver.
    pub(super) changed: Arc<Notify>,
    pub(super) write_due: Notify,
    pub(super) letters_due: Notify,
    pub(super) survey_due: Notify,
    pub(super) watchers_due: Notify,
    /// Why the dead letters that are due have not been written in spite of several retries.
    pub(super) letter_failure: Mutex<Option<String>>,
    clock: Clock,
    metrics: Arc<QueueMetrics>,
    _charge: Charge,
}

impl LedPartition {
    pub(super) fn new(
        queues: &Queues,
        key: ShareKey,
        replica: Arc<Partition>,
        since_epoch: LeaderEpoch,
    ) -> Self {
        let (changed, broker) = (Arc::<Notify>::default(), &queues.broker);
        let caches = queues.quota.account(&CACHE_ACCOUNT.into());
        let state = State {
            machine: None,
            created_ms: 0,
            is_closed: false,
            is_unknown: false,
            log: BatchCache::new(queues, replica.clone(), changed.clone()),
            members: BTreeMap::new(),
            waiters: VecDeque::new(),
            unconfirmed: Vec::new(),
            wanted_write: 0,
            begun_write: 0,
            stored_write: 0,
            used_ms: broker.clock.now_ms(),
            unsurveyed: Vec::new(),
            watched_until_ms: 0,
            fetched_ms: None,
            polled_ms: None,
            watchers: BTreeSet::new(),
            lease_count: None,
            tick: 0,
            next_turn_ms: 0,
        };
        Self {
            _charge: queues.quota.account(&key.group).charge(BASE_BYTES + key.group.len()),
            key,
            replica,
            since_epoch,
            state: Mutex::new(state),
            changed,
            write_due: Notify::new(),
            letters_due: Notify::new(),
            survey_due: Notify::new(),
            watchers_due: Notify::new(),
            decompressed: Mutex::new((Decompressed::default(), caches.charge(0))),
            letter_failure: Mutex::default(),
            clock: broker.clock,
            metrics: queues.metrics.clone(),
        }
    }

    /// Applies an event, and wakes the fetch and the loops that have work afterwards.
    pub(super) fn update<R>(&self, event: impl FnOnce(&mut State, Timestamps) -> R) -> R {
        let state = &mut *locking::lock(&self.state);
        let now = self.clock.now();
        state.log.now_ms = now.now_ms;
        let result = event(state, now);
        state.log.settle();
        if state.needs_write() {
            self.write_due.notify_one();
        }
        let Some(machine) = &mut state.machine else { return result };
        self.metrics.add(std::mem::take(&mut machine.counters));
        if let Some(first) = state.waiters.front().filter(|_| machine.may_have_records(now)) {
            first.wake.notify_one();
        }
        if !state.watchers.is_empty() && machine.has_backlog(now) {
            self.watchers_due.notify_one();
        }
        if let Some(count) = &mut state.lease_count {
            count.set(machine.leased_records());
        }
        if !state.unsurveyed.is_empty() {
            self.survey_due.notify_one();
        }
        if machine.has_dead_letters() {
            self.letters_due.notify_one();
        }
        if machine.poll_timeout(now) < state.next_turn_ms {
            self.wake_driver(&mut state.next_turn_ms);
        }
        result
    }

    fn wake_driver(&self, next_turn_ms: &mut u64) {
        *next_turn_ms = 0;
        self.changed.notify_one();
    }

    /// Resolves the settings under the lock, so that they cannot be older than those of the load.
    pub(super) fn set_config(&self, resolve: impl FnOnce() -> Config) {
        self.update(|state, _| {
            let Some(machine) = &mut state.machine else { return };
            machine.set_config(resolve());
            state.log.configure(machine.config());
            self.wake_driver(&mut state.next_turn_ms);
        });
    }

    /// Returns records or a need. Otherwise the fetch is woken for its next attempt. It must [`Self::leave`] in any case.
    pub fn acquire(&self, holder: &Arc<Holder>, waiter: &Arc<Waiter>, limits: Limits) -> Option<Grant> {
        self.update(|state, now| {
            if state.is_closed || waiter.is_cancelled() {
                waiter.wake.notify_one();
                return None;
            }
            let new = || Member { after_write: state.begun_write + 1, waiter: waiter.clone() };
            let known = state.members.entry(holder.member.clone()).or_insert_with(new);
            (known.waiter, state.used_ms) = (waiter.clone(), now.now_ms);
            state.fetched_ms = Some(now.now_ms);
            state.wanted_write = state.wanted_write.max(known.after_write);
            let machine = state.machine.as_mut().filter(|_| known.after_write <= state.stored_write)?;
            let place = state.waiters.iter().position(|other| Arc::ptr_eq(other, waiter));
            let idle_members = state.waiters.len() - usize::from(place.is_some());
            let limits = Limits { members: state.members.len(), idle_members, ..limits };
            let grant =
                machine.may_have_records(now).then(|| machine.acquire(holder, limits, &mut state.log, now));
            if grant.as_ref().is_some_and(|grant| grant.records > 0 || grant.need.is_some()) {
                if let Some(place) = place {
                    state.waiters.remove(place);
                }
                if machine.needs_refill() {
                    self.wake_driver(&mut state.next_turn_ms);
                }
                return grant;
            }
            if place.is_none() {
                state.waiters.push_back(waiter.clone());
            }
            None
        })
    }

    /// The record batches for the response.
    pub fn encode(&self, grant: &Grant) -> Vec<u8> {
        let (decompressed, charge) = &mut *locking::lock(&self.decompressed);
        let records = grant.encode(decompressed);
        charge.set(decompressed.memory_bytes());
        if !charge.account.may_grow(CACHE_PERCENT) {
            *decompressed = Decompressed::default();
            charge.set(0);
        }
        records
    }

    pub(super) fn forget_decompressed(&self) {
        let (decompressed, charge) = &mut *locking::lock(&self.decompressed);
        *decompressed = Decompressed::default();
        charge.set(0);
    }

    /// Whether records wait although the share-partition has members.
    pub(super) fn has_backlog(&self) -> bool {
        let state = locking::lock(&self.state);
        !state.members.is_empty()
            && state.machine.as_ref().is_some_and(|machine| machine.has_backlog(self.clock.now()))
    }

    pub fn leave(&self, waiter: &Arc<Waiter>) {
        self.update(|state, _| state.waiters.retain(|other| !Arc::ptr_eq(other, waiter)));
    }

    /// The size of the log from the next available record, up to `max_bytes`. Returns `None` if it is unknown.
    pub fn available_bytes(&self, max_bytes: u64) -> Option<u64> {
        self.update(|state, _| {
            let found = state.log.locate(state.machine.as_ref()?.next_offset(), max_bytes)?;
            let end =
                if state.log.is_read_committed { found.last_stable_offset } else { found.high_watermark };
            Some(if found.slice.as_ref().is_some_and(|slice| slice.next_offset < end) {
                max_bytes
            } else {
                found.bytes()
            })
        })
    }

    /// The lasting reason why a fetch gets no records, if there is one.
    pub fn error(&self) -> Option<ErrorCode> {
        let state = locking::lock(&self.state);
        state.is_unknown.then_some(ErrorCode::UnknownTopicOrPartition).or(state.log.error)
    }

    pub fn lock_duration_ms(&self) -> Option<i32> {
        locking::lock(&self.state).machine.as_ref().map(|machine| machine.config().lock_duration_ms)
    }

    /// Returns the write for which the response must wait.
    pub fn acknowledge(
        &self,
        member: &str,
        all: &[Acknowledgement<'_>],
        is_closing: bool,
    ) -> Result<Option<oneshot::Receiver<()>>, Refusal> {
        self.update(|state, now| {
            state.used_ms = now.now_ms;
            let needs_write = state
                .machine
                .as_mut()
                .ok_or_else(Self::no_locks)?
                .acknowledge(member, all, is_closing, now)?;
            fail_point!("acknowledge-before-share-write", let needs_write = false);
            Ok(needs_write.then(|| state.until_stored()))
        })
    }

    pub fn no_locks() -> Refusal {
        Refusal::new(
            ErrorCode::InvalidRecordState,
            "The locks of this partition were lost, so its records are delivered again.",
        )
    }

    /// Notes that the member no longer fetches this partition. It keeps its locks.
    pub fn detach(&self, member: &str) {
        locking::lock(&self.state).members.remove(member);
    }

    pub(super) fn release(&self, member: &str, end: SessionEnd) {
        self.update(|state, now| {
            state.members.remove(member);
            state.machine.iter_mut().for_each(|machine| machine.release_member(member, end, now));
        });
    }

    /// Fails the pending acknowledgements, and makes the waiting fetches look the partition up again.
    pub(super) fn close(&self) {
        self.update(|state, _| {
            (state.is_closed, state.machine, state.unconfirmed) = (true, None, Vec::new());
            state.unsurveyed.clear();
            state.lease_count = None;
            state.log.clear();
            state.members.values().for_each(|member| member.waiter.wake.notify_one());
        });
    }
}
