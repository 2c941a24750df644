//! The transactional ids of one partition of `__transaction_state`, during one leadership.
//!
//! Invariants:
//! - Neither a response nor a marker leaves before the records that it depends on are committed.
//! - The markers of a prepared transaction are requested once, and the id accepts nothing until they are
//!   written.

use super::config::Config;
use super::memory::admits;
use super::record::Record;
use super::request::{Marker, Operation, Request, Response};
use super::state::{State, Transaction};
use super::store::{Entry, Store};
use super::transition::{self, Decision};
use super::waiting::{Held, Parked, Waiting};
use super::{Batch, Sequence};
use ottla_metadata::memory::{Ledger, Use};
use ottla_metadata::recovery::Generation;
use ottla_types::{ErrorCode, LeaderEpoch, Timestamps, TransactionVersion, fail_point};
use std::collections::VecDeque;
use std::sync::Arc;

/// The longest wait of a response for replication, after which the client retries.
const COMMIT_TIMEOUT_MS: u64 = 5_000;
/// A completion waits this long for a decision with which it can share an append. This is the default commit
/// interval of Kafka Streams.
const COMPLETION_LINGER_MS: u64 = 100;
/// That wait is rounded up, so that the timers of several shards fire together. All of them at once would delay
/// requests noticeably.
const LINGER_ROUNDING_MS: u64 = 10;
/// After a failed append, the shard's own writes pause for this long.
const RETRY_BACKOFF_MS: u64 = 250;
/// Requests do not wait for a transaction that has been prepared for this long, because they would delay the
/// other transactions in the same request of a partition leader.
const STALLED_AFTER_MS: u64 = 1_000;
/// The most ids that expire in one turn.
const MAX_EXPIRATIONS: usize = 10_000;

/// Counts of events, which are not persisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counters {
    pub commits: u64,
    /// All completed aborts, whether a client or the coordinator began them.
    pub aborts: u64,
}

/// The current size of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stats {
    pub ids: usize,
    pub ongoing: usize,
    pub prepared: usize,
    /// Prepared transactions whose markers have been outstanding for over a second.
    pub stalled: usize,
}

/// The coordinator of one partition. `T` identifies a requester for the driver.
///
/// The driver calls [`Self::replay`] for the whole log and then [`Self::loaded`], and reports
/// [`Sequence::LOADED`] to [`Self::committed`] when the high watermark reaches the end of that log. After each
/// event it appends every [`Self::next_batch`] and sends [`Self::drain_responses`]. It drops the shard when the
/// leadership ends, and answers the remaining requesters with `NOT_COORDINATOR`.
#[derive(Debug)]
pub struct Shard<T> {
    config: Config,
    coordinator_epoch: LeaderEpoch,
    /// The latest epoch at whose start the log may have lost committed records.
    unclean_epoch: LeaderEpoch,
    is_loaded: bool,
    store: Store,
    waiting: Waiting<T>,
    next_ticket: u64,
    /// The decisions that await the high watermark, oldest first.
    uncommitted: VecDeque<(Sequence, Arc<str>)>,
    committed: Sequence,
    /// The latest expiry of an id, on which the absence of any id may depend.
    removed: Sequence,
    /// The time at which the unwritten records are due.
    append_at_ms: Option<u64>,
    /// Timeouts and expiry write nothing before this time.
    paused_until_ms: u64,
    expire_at_ms: u64,
    counters: Counters,
}

impl<T> Shard<T> {
    #[must_use]
    pub fn new(config: Config, coordinator_epoch: LeaderEpoch, ledger: Arc<Ledger>) -> Self {
        Self {
            config,
            coordinator_epoch,
            unclean_epoch: Generation::of_leader_epoch(coordinator_epoch).first_leader_epoch(),
            is_loaded: false,
            store: Store::new(ledger),
            waiting: Waiting::new(),
            next_ticket: 0,
            uncommitted: VecDeque::new(),
            committed: Sequence::default(),
            removed: Sequence::LOADED,
            append_at_ms: None,
            paused_until_ms: 0,
            expire_at_ms: u64::MAX,
            counters: Counters::default(),
        }
    }

    /// Takes account of the partition's last unclean election.
    #[must_use]
    pub fn with_unclean_epoch(mut self, epoch: LeaderEpoch) -> Self {
        self.unclean_epoch = self.unclean_epoch.max(epoch);
        self
    }

    /// Adopts the finalized level of `transaction.version`.
    pub const fn set_level(&mut self, level: TransactionVersion) {
        self.store.level = level;
    }

    /// Applies a record of the log while the shard is loading.
    pub fn replay(&mut self, record: Record, at: Timestamps) {
        debug_assert!(!self.is_loaded, "a loaded shard is the only writer of its log");
        let entry = record.transaction.map(|transaction| Entry {
            deadline_ms: deadline_of(&transaction, at),
            transaction,
            sequence: Sequence::LOADED,
        });
        self.store.set(&record.transactional_id, entry);
    }

    /// Opens the shard for requests.
    pub fn loaded(&mut self, at: Timestamps) {
        self.is_loaded = true;
        self.store.ledger.note_load(Use::Transactions);
        self.expire_at_ms = at.now_ms.saturating_add(self.config.expiration_interval_ms);
        fail_point!("skip-markers-at-transaction-load", return);
        self.uncommitted.extend(self.store.prepared().iter().map(|id| (Sequence::LOADED, id.clone())));
    }

    /// Handles a request. Its response appears in [`Self::drain_responses`], now or later.
    pub fn handle(&mut self, token: T, request: Request, at: Timestamps) {
        if let Err(error) = self.validate(&request) {
            return self.waiting.ready.push((token, Err(error)));
        }
        self.next_ticket += 1;
        let deadline_ms = at.now_ms.saturating_add(self.config.completion_wait_ms);
        self.attempt(Parked { token, request, ticket: self.next_ticket, deadline_ms }, at);
    }

    fn validate(&self, request: &Request) -> Result<(), ErrorCode> {
        // A record's key stores the length of the id in two bytes.
        if !(1..=i16::MAX as usize).contains(&request.transactional_id.len()) {
            return Err(ErrorCode::InvalidRequest);
        }
        match request.operation {
            Operation::Init { timeout_ms } if !(1..=self.config.max_timeout_ms).contains(&timeout_ms) => {
                Err(ErrorCode::InvalidTransactionTimeout)
            }
            _ => self.check_loaded(),
        }
    }

    const fn check_loaded(&self) -> Result<(), ErrorCode> {
        if self.is_loaded { Ok(()) } else { Err(ErrorCode::CoordinatorLoadInProgress) }
    }

    fn attempt(&mut self, parked: Parked<T>, at: Timestamps) {
        let (id, entry) =
            (&parked.request.transactional_id, self.store.get(&parked.request.transactional_id));
        if entry.is_some_and(|entry| self.must_wait(entry, &parked.request.operation, at.now_ms)) {
            return self.waiting.park(parked);
        }
        let current = entry.map(|entry| &entry.transaction);
        let mut sequence = entry.map_or(self.removed, |entry| entry.sequence);
        let Decision { next, mut response } =
            transition::decide(current, &parked.request, self.unclean_epoch, at.wall_ms);
        match next {
            Some(next) if admits(&self.store.ledger, id, current, &next) => {
                sequence = self.write(id, next, at)
            }
            Some(_) => {
                self.store.ledger.count_refusal(Use::Transactions);
                response = Err(ErrorCode::CoordinatorNotAvailable);
            }
            None => {}
        }
        fail_point!("respond-to-transaction-before-replication", let sequence = self.committed);
        if sequence <= self.committed {
            self.waiting.ready.push((parked.token, response));
        } else {
            let deadline_ms = at.now_ms + COMMIT_TIMEOUT_MS;
            self.waiting.hold(Held { token: parked.token, response, sequence, deadline_ms });
        }
    }

    fn must_wait(&self, entry: &Entry, operation: &Operation, now_ms: u64) -> bool {
        if entry.transaction.state.is_prepared() {
            return now_ms < entry.deadline_ms;
        }
        // Retries would otherwise use up the epochs while replication is stalled (KAFKA-9666).
        matches!(operation, Operation::Init { .. }) && entry.sequence > self.committed
    }

    fn write(&mut self, id: &Arc<str>, next: Transaction, at: Timestamps) -> Sequence {
        // A jump of the wall clock must not move the deadline of a transaction that has begun.
        let deadline_ms = match self.store.get(id) {
            Some(entry) if entry.transaction.state == next.state => entry.deadline_ms,
            _ => deadline_of(&next, at),
        };
        let sequence = self.store.write(id, Some(next), deadline_ms);
        self.uncommitted.push_back((sequence, id.clone()));
        self.append_at_ms = Some(0);
        sequence
    }

    fn resume(&mut self, id: &Arc<str>, at: Timestamps) {
        for parked in self.waiting.unpark(id) {
            self.attempt(parked, at);
        }
    }

    /// The next records to append. The driver reports the result to [`Self::appended`] or
    /// [`Self::append_failed`] before any other event.
    #[must_use]
    pub fn next_batch(&self, now_ms: u64) -> Option<Batch> {
        self.append_at_ms.filter(|due| *due <= now_ms).and_then(|_| self.store.next_batch())
    }

    pub fn appended(&mut self, sequence: Sequence) {
        self.store.appended(sequence);
        self.append_at_ms = self.append_at_ms.filter(|_| self.store.has_unwritten());
    }

    /// Reverts the decisions that the log does not have, and fails their requests with `error`.
    pub fn append_failed(&mut self, error: ErrorCode, now_ms: u64) {
        let appended = self.store.roll_back();
        self.uncommitted.retain(|(sequence, _)| *sequence <= appended);
        self.removed = self.removed.min(appended);
        self.waiting.fail_after(appended, error);
        self.paused_until_ms = now_ms + RETRY_BACKOFF_MS;
        self.append_at_ms = self.store.has_unwritten().then_some(self.paused_until_ms);
    }

    /// Reports that the high watermark has passed the batch with this `sequence`. The driver writes each
    /// returned marker, however long that takes, and then calls [`Self::markers_written`] with its id.
    #[must_use]
    pub fn committed(&mut self, sequence: Sequence, at: Timestamps) -> Vec<(Arc<str>, Marker)> {
        self.committed = self.committed.max(sequence);
        self.waiting.release(self.committed);
        let mut markers = Vec::new();
        while let Some((decided, id)) = self.uncommitted.pop_front_if(|(decided, _)| *decided <= sequence) {
            match self
                .store
                .get(&id)
                .filter(|entry| entry.sequence == decided)
                .map(|entry| &entry.transaction)
            {
                Some(transaction) if transaction.state.is_prepared() => {
                    markers.push((id, self.marker(transaction)))
                }
                _ => self.resume(&id, at),
            }
        }
        markers
    }

    fn marker(&self, transaction: &Transaction) -> Marker {
        Marker {
            producer: transaction.producer,
            is_commit: transaction.state == State::PrepareCommit,
            coordinator_epoch: self.coordinator_epoch.0,
            version: transaction.version,
            partitions: transaction.partitions.clone(),
        }
    }

    /// Completes the prepared transaction of `id`, and handles the requests that waited for that.
    ///
    /// # Panics
    /// Panics unless [`Self::committed`] has returned a marker for `id` that was not reported yet.
    pub fn markers_written(&mut self, id: &Arc<str>, at: Timestamps) {
        let entry = self.store.get(id).filter(|entry| entry.transaction.state.is_prepared());
        let entry = entry.expect("only its markers complete a prepared transaction");
        let transaction = transition::complete(&entry.transaction, at.wall_ms);
        let counter = match transaction.state {
            State::CompleteCommit => &mut self.counters.commits,
            _ => &mut self.counters.aborts,
        };
        *counter += 1;
        self.store.write_completion(id, Entry { transaction, ..*entry });
        self.append_at_ms
            .get_or_insert((at.now_ms + COMPLETION_LINGER_MS).next_multiple_of(LINGER_ROUNDING_MS));
        self.resume(id, at);
    }

    /// The monotonic time of the next call to [`Self::handle_timeout`] and [`Self::next_batch`].
    #[must_use]
    pub fn poll_timeout(&self) -> u64 {
        let abort_at_ms = self.store.deadlines().first().map_or(u64::MAX, |(deadline_ms, _)| *deadline_ms);
        let write_at_ms = abort_at_ms.min(self.expire_at_ms).max(self.paused_until_ms);
        self.waiting.next_deadline().into_iter().chain(self.append_at_ms).fold(write_at_ms, u64::min)
    }

    /// Fails overdue requests and expires unused ids. Aborts the transactions that have timed out, and returns
    /// their ids.
    pub fn handle_timeout(&mut self, at: Timestamps) -> Vec<Arc<str>> {
        self.waiting.expire(at.now_ms);
        if !self.is_loaded || at.now_ms < self.paused_until_ms {
            return Vec::new();
        }
        if self.expire_at_ms <= at.now_ms {
            self.expire_ids(at);
        }
        let overdue = self.store.deadlines().iter().take_while(|(deadline_ms, _)| *deadline_ms <= at.now_ms);
        let overdue: Vec<_> = overdue.map(|(_, id)| id.clone()).collect();
        for id in &overdue {
            if let Some(entry) = self.store.get(id) {
                self.write(id, transition::time_out(&entry.transaction, at.wall_ms), at);
            }
        }
        overdue
    }

    fn expire_ids(&mut self, at: Timestamps) {
        let unused_since_ms = at.wall_ms.saturating_sub(self.config.id_expiration_ms);
        let is_expired = |it: &Transaction| !it.state.is_open() && it.last_update_ms <= unused_since_ms;
        let expired = self.store.entries().filter(|(_, entry)| is_expired(&entry.transaction));
        let expired: Vec<_> = expired.map(|(id, _)| id.clone()).take(MAX_EXPIRATIONS).collect();
        for id in &expired {
            self.removed = self.store.write(id, None, 0);
            self.append_at_ms = Some(0);
        }
        let pause_ms = if expired.len() < MAX_EXPIRATIONS { self.config.expiration_interval_ms } else { 1 };
        self.expire_at_ms = at.now_ms.saturating_add(pause_ms);
    }

    pub fn drain_responses(&mut self) -> impl Iterator<Item = (T, Response)> {
        self.waiting.ready.drain(..)
    }

    /// The latest state of `id` for administrators, including decisions that are not committed yet.
    ///
    /// # Errors
    /// `CoordinatorLoadInProgress`, or `TransactionalIdNotFound` if the id is unknown or has expired.
    pub fn describe(&self, id: &str) -> Result<&Transaction, ErrorCode> {
        self.check_loaded()?;
        self.store.get(id).map(|entry| &entry.transaction).ok_or(ErrorCode::TransactionalIdNotFound)
    }

    /// Like [`Self::describe`], for all ids in alphabetical order.
    ///
    /// # Errors
    /// `CoordinatorLoadInProgress` until the log has been replayed.
    pub fn list(&self) -> Result<impl Iterator<Item = (&Arc<str>, &Transaction)>, ErrorCode> {
        self.check_loaded().map(|()| self.store.entries().map(|(id, entry)| (id, &entry.transaction)))
    }

    /// The producers whose transactions are decided as committed, and whose markers may still be on their way.
    ///
    /// # Errors
    /// `CoordinatorLoadInProgress` until the log has been replayed.
    pub fn committing(&self) -> Result<Vec<i64>, ErrorCode> {
        self.check_loaded()?;
        let prepared = self.store.prepared().iter().filter_map(|id| self.store.get(id));
        let committing = prepared.filter(|entry| entry.transaction.state == crate::State::PrepareCommit);
        Ok(committing.map(|entry| entry.transaction.producer.id.0).collect())
    }

    /// Panics if an invariant is violated.
    pub fn check(&self) {
        self.store.check();
    }

    /// Takes the counts since the last call.
    pub fn take_counters(&mut self) -> Counters {
        std::mem::take(&mut self.counters)
    }

    /// Counts the ids and open transactions.
    ///
    /// # Errors
    /// `CoordinatorLoadInProgress` until the log has been replayed.
    pub fn stats(&self, now_ms: u64) -> Result<Stats, ErrorCode> {
        self.check_loaded()?;
        let prepared = self.store.prepared().iter().filter_map(|id| self.store.get(id));
        Ok(Stats {
            ids: self.store.entries().len(),
            ongoing: self.store.deadlines().len(),
            prepared: self.store.prepared().len(),
            stalled: prepared.filter(|entry| entry.deadline_ms <= now_ms).count(),
        })
    }
}

/// An ongoing transaction keeps the time that it has left, at most its whole timeout, across coordinators.
fn deadline_of(transaction: &Transaction, at: Timestamps) -> u64 {
    if transaction.state != State::Ongoing {
        return at.now_ms + STALLED_AFTER_MS;
    }
    let elapsed_ms = at.wall_ms.saturating_sub(transaction.start_ms).max(0);
    at.now_ms + u64::try_from(i64::from(transaction.timeout_ms).saturating_sub(elapsed_ms)).unwrap_or(0)
}
