//! A share-partition at its leader, as requests use it. [`super::driver`] loads it and writes its state.
//!
//! Only the fetch that has waited longest is woken, and it wakes the next one if records remain.
//! Lock order: the share-partition, then the replica.

use super::Queues;
use super::batch_cache::BatchCache;
use super::metrics::QueueMetrics;
use crate::process::clock::Clock;
use crate::replicas::waiters::ChangedPartitions;
use crate::replicas::{Partition, locking};
use ottla_core::fail_point;
use ottla_core::group::{Refusal, Timestamps};
use ottla_core::share::{Acknowledgement, Charge, Config, Grant, Limits, ShareKey, SharePartition};
use ottla_types::{ErrorCode, LeaderEpoch, TimestampMs};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use tokio::sync::{Notify, oneshot};

/// The estimated memory of a share-partition and its task, without ranges and batches.
const BASE_BYTES: usize = 4 << 10;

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
    pub used_ms: u64,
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
        if self.unconfirmed.len() == self.unconfirmed.capacity() {
            self.unconfirmed.retain(|sender| !sender.is_closed());
        }
        let (sender, receiver) = oneshot::channel();
        self.unconfirmed.push(sender);
        receiver
    }
}

#[derive(Debug)]
pub struct LedPartition {
    pub key: ShareKey,
    pub(super) replica: Arc<Partition>,
    pub(super) since_epoch: LeaderEpoch,
    state: Mutex<State>,
    /// Each of these three wakes one loop of the driver.
    pub(super) changed: Arc<ChangedPartitions>,
    pub(super) write_due: Notify,
    pub(super) letters_due: Notify,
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
        let (changed, broker) = (Arc::<ChangedPartitions>::default(), &queues.broker);
        let state = State {
            machine: None,
            created_ms: 0,
            is_closed: false,
            is_unknown: false,
            log: BatchCache::new(
                replica.clone(),
                changed.clone(),
                broker.config.memory.decompressed_bytes(),
                queues.quota.charge(0),
            ),
            members: BTreeMap::new(),
            waiters: VecDeque::new(),
            unconfirmed: Vec::new(),
            wanted_write: 0,
            begun_write: 0,
            stored_write: 0,
            used_ms: broker.clock.now_ms(),
            tick: 0,
            next_turn_ms: 0,
        };
        Self {
            _charge: queues.quota.charge(BASE_BYTES + key.group.len()),
            key,
            replica,
            since_epoch,
            state: Mutex::new(state),
            changed,
            write_due: Notify::new(),
            letters_due: Notify::new(),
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
        if machine.dead_letters().next().is_some() {
            self.letters_due.notify_one();
        }
        if machine.poll_timeout(now) < state.next_turn_ms {
            self.wake_driver(&mut state.next_turn_ms);
        }
        result
    }

    fn wake_driver(&self, next_turn_ms: &mut u64) {
        *next_turn_ms = 0;
        self.changed.wake.notify_one();
    }

    /// Resolves the settings under the lock, so that they cannot be older than those of the load.
    pub(super) fn set_config(&self, resolve: impl FnOnce() -> Config) {
        self.update(|state, _| {
            let Some(machine) = &mut state.machine else { return };
            machine.set_config(resolve());
            state.log.is_read_committed = machine.config().is_read_committed;
            state.log.clear();
        });
    }

    /// Without records, the fetch is woken for its next attempt. It must [`Self::leave`] in any case.
    pub fn acquire(&self, member: &Arc<str>, waiter: &Arc<Waiter>, limits: Limits) -> Option<Grant> {
        self.update(|state, now| {
            if state.is_closed || waiter.is_cancelled() {
                waiter.wake.notify_one();
                return None;
            }
            let new = || Member { after_write: state.begun_write + 1, waiter: waiter.clone() };
            let known = state.members.entry(member.clone()).or_insert_with(new);
            (known.waiter, state.used_ms) = (waiter.clone(), now.now_ms);
            state.wanted_write = state.wanted_write.max(known.after_write);
            let machine = state.machine.as_mut().filter(|_| known.after_write <= state.stored_write)?;
            let limits = Limits { members: state.members.len(), ..limits };
            let grant =
                machine.may_have_records(now).then(|| machine.acquire(member, limits, &mut state.log, now));
            if grant.as_ref().is_some_and(|grant| grant.records > 0) {
                if machine.needs_refill() {
                    self.wake_driver(&mut state.next_turn_ms);
                }
                return grant;
            }
            if !state.waiters.iter().any(|other| Arc::ptr_eq(other, waiter)) {
                state.waiters.push_back(waiter.clone());
            }
            None
        })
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
        counts_releases: bool,
    ) -> Result<Option<oneshot::Receiver<()>>, Refusal> {
        self.update(|state, now| {
            state.used_ms = now.now_ms;
            let needs_write = state.machine.as_mut().ok_or_else(Self::no_locks)?.acknowledge(
                member,
                all,
                counts_releases,
                now,
            )?;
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

    pub(super) fn release(&self, member: &str, has_failed: bool) {
        self.update(|state, now| {
            state.members.remove(member);
            state.machine.iter_mut().for_each(|machine| machine.release_member(member, has_failed, now));
        });
    }

    /// Fails the pending acknowledgements, and makes the waiting fetches look the partition up again.
    pub(super) fn close(&self) {
        self.update(|state, _| {
            (state.is_closed, state.machine, state.unconfirmed) = (true, None, Vec::new());
            state.log.clear();
            state.members.values().for_each(|member| member.waiter.wake.notify_one());
        });
    }
}
