//! Waits for records in the partitions of a session, and acquires them.
//!
//! Permissions and quotas are checked before every attempt, and nothing waits after a successful one. A record is
//! therefore never locked for a response that omits it.

use super::session::Session;
use ottla_metadata::Image;
use ottla_protocol::ErrorFields;
use ottla_protocol::newer_messages::share_fetch_response::{AcquiredRecords, PartitionData};
use ottla_queues::{LedPartition, OUT_OF_MEMORY};
use ottla_queues_core::dispatch::{Fetch, Followup, Ticket};
use ottla_queues_core::{Grant, Limits, Need};
use ottla_types::acl::Operation;
use ottla_types::{ApiError, ErrorCode, TopicIdPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// A fetch that waits for more than one byte looks again this often.
const MIN_BYTES_INTERVAL: Duration = Duration::from_millis(20);
/// A fetch that may not take the records that there are is in no partition's line, and looks again this often.
const RESTRICTED_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Acquisition<'a> {
    session: &'a Session<'a>,
    fetch: Fetch,
    limits: Limits,
    response: &'a mut BTreeMap<TopicIdPartition, PartitionData>,
    /// The share-partitions at which this fetch may be waiting.
    visited: BTreeMap<TopicIdPartition, Arc<LedPartition>>,
    /// The share-partitions that could not be loaded at the last attempt.
    without_memory: Vec<TopicIdPartition>,
    has_records: bool,
    has_error: bool,
}

/// What a fetch waits for after an attempt without records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Awaited {
    Records,
    /// The broker lacks a permit, or has too many new claims.
    Room,
    /// The member holds too many records, or the broker awaits its turn.
    Turn,
}

impl Drop for Acquisition<'_> {
    fn drop(&mut self) {
        self.leave_partitions();
        self.session.turn.group.dispatcher.lock().end_fetch(&self.session.key.member, self.now_ms());
    }
}

impl<'a> Acquisition<'a> {
    pub fn new(
        session: &'a Session<'a>,
        limits: Limits,
        response: &'a mut BTreeMap<TopicIdPartition, PartitionData>,
    ) -> Self {
        session.turn.group.dispatcher.lock().begin_fetch(&session.key.member);
        let is_exact = limits.hard_max_records == limits.max_records;
        let has_other_leaders = !is_exact && session.has_other_leaders(&session.context.image());
        Self {
            session,
            fetch: Fetch { max_records: limits.max_records, is_exact, has_other_leaders },
            limits,
            response,
            visited: BTreeMap::new(),
            without_memory: Vec::new(),
            has_records: false,
            has_error: false,
        }
    }

    fn now_ms(&self) -> u64 {
        self.session.context.broker.clock.now_ms()
    }

    fn leave_partitions(&mut self) {
        for partition in std::mem::take(&mut self.visited).into_values() {
            partition.leave(&self.session.turn.waiter);
        }
    }

    pub async fn run(mut self, min_bytes: u64, mut deadline: Instant) -> Result<(), ApiError> {
        let Session { context, key, turn, .. } = self.session;
        let (min_bytes, mut seen) = (min_bytes.min(self.limits.max_bytes as u64), self.session.authorized_at);
        while min_bytes > 1
            && Instant::now() < deadline
            && !turn.waiter.is_cancelled()
            && !self.has_bytes(min_bytes)
        {
            sleep_until(deadline.min(Instant::now() + MIN_BYTES_INTERVAL)).await;
        }
        while !turn.waiter.is_cancelled() && context.charge_share_fetch(0) {
            let image = context.image();
            if std::mem::replace(&mut seen, image.offset()) != image.offset() {
                super::check_group(context, Operation::Read, &key.group)?;
            }
            let awaited = self.attempt(image);
            if self.has_records || self.has_error {
                break;
            }
            if let Some(wait_ms) = turn.group.dispatcher.lock().max_wait_ms(&key.member, self.now_ms()) {
                deadline = deadline.min(Instant::now() + Duration::from_millis(wait_ms));
            }
            if Instant::now() >= deadline || !self.wait(awaited, deadline).await {
                self.report_lasting_errors();
                break;
            }
            // A long scan wakes this fetch after each of its steps.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Returns false at the deadline.
    async fn wait(&self, awaited: Awaited, deadline: Instant) -> bool {
        let turn = &self.session.turn;
        let until = if awaited == Awaited::Records {
            deadline
        } else {
            deadline.min(Instant::now() + RESTRICTED_INTERVAL)
        };
        tokio::select! {
            biased;
            () = turn.waiter.wake.notified() => true,
            () = turn.group.room_freed.notified(), if awaited == Awaited::Room => true,
            () = sleep_until(until) => until < deadline,
        }
    }

    fn has_bytes(&self, min_bytes: u64) -> bool {
        let queues = &self.session.context.broker.queues;
        let sizes = self
            .session
            .turn
            .partitions
            .iter()
            .map(|id| queues.find(&self.session.share_key(*id))?.available_bytes(min_bytes));
        sizes.sum::<Option<u64>>().is_none_or(|bytes| bytes >= min_bytes)
    }

    fn attempt(&mut self, image: Arc<Image>) -> Awaited {
        let Session { key, turn, .. } = self.session;
        let now_ms = self.now_ms();
        let ticket = turn.group.dispatcher.lock().begin_attempt(&key.member, self.fetch, now_ms);
        let Some(ticket) = ticket else {
            self.leave_partitions();
            return Awaited::Turn;
        };
        let need = self.visit_partitions(&image, &ticket);
        let followup = turn.group.dispatcher.lock().end_attempt(&ticket, self.has_records, need, now_ms);
        match followup {
            Some(Followup::Notify) => {
                turn.group.claims_changed.notify_one();
                turn.waiter.wake.notify_one();
            }
            Some(Followup::AskForPermits) => turn.group.permits_wanted.notify_one(),
            None => {}
        }
        match need {
            Some(_) if turn.group.dispatcher.lock().is_claimed(&key.member) => Awaited::Turn,
            Some(_) => Awaited::Room,
            None => {
                turn.group.offer_free_permit(now_ms);
                Awaited::Records
            }
        }
    }

    fn visit_partitions(&mut self, image: &Image, ticket: &Ticket) -> Option<Need> {
        let turn = &self.session.turn;
        let mut limits = Limits {
            max_records: self.limits.max_records.min(ticket.hard_max_records.max(1)),
            hard_max_records: ticket.hard_max_records,
            is_isolated: ticket.is_isolated,
            ..self.limits
        };
        let mut need = None;
        self.without_memory.clear();
        // Any partition may be first, or a busy one would starve the others.
        let first = rand::random_range(0..turn.partitions.len().max(1));
        for &id in turn.partitions.iter().cycle().skip(first).take(turn.partitions.len()) {
            match self.open(image, id) {
                Err(code) => self.fail(id, code),
                Ok(None) => self.without_memory.push(id),
                Ok(Some(partition)) => match partition.acquire(&ticket.holder, &turn.waiter, limits) {
                    Some(grant) if grant.need.is_some() => need = need.max(grant.need),
                    Some(grant) => self.add(&partition, &grant, &mut limits),
                    None => _ = self.visited.insert(id, partition),
                },
            }
            if limits.max_records <= 0 || need == Some(Need::Isolation) {
                break;
            }
        }
        need
    }

    fn open(&self, image: &Image, id: TopicIdPartition) -> Result<Option<Arc<LedPartition>>, ErrorCode> {
        let (context, key) = (self.session.context, self.session.share_key(id));
        context.authorize_topic_id(image, Operation::Read, id.topic_id)?;
        // A successor may already have delivered the records that this broker considers available.
        if context.broker.registration.lease.check(image).is_err() {
            context.connection.was_turned_away.store(true, Release);
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let queues = &context.broker.queues;
        match queues.find(&key) {
            None => queues.open(&key, context.replica_by_id(image, id.topic_id, id.partition)?),
            found => Ok(found),
        }
    }

    /// Reduces `limits` to the room that is left in the response.
    fn add(&mut self, partition: &LedPartition, grant: &Grant, limits: &mut Limits) {
        let id = partition.key.id;
        let (context, entry) = (self.session.context, self.response.entry(id).or_default());
        entry.records = partition.encode(grant).into();
        entry.acquired_records.extend(grant.acquired.iter().map(|it| AcquiredRecords {
            first_offset: it.offsets.start,
            last_offset: it.offsets.end - 1,
            delivery_count: it.delivery_count,
            ..Default::default()
        }));
        context.charge_share_fetch(entry.records.len());
        if let Some(topic) = context.broker.replicas.topic_by_id(id.topic_id) {
            topic.metrics.fetch_requests.fetch_add(1, Relaxed);
            topic.metrics.bytes_out.fetch_add(entry.records.len() as u64, Relaxed);
        }
        if let Some(newest) = grant.acquired.last() {
            partition.replica.load.count_acquired(newest.offsets.start, entry.records.len() as u64);
        }
        self.has_records = true;
        limits.max_records = if grant.is_alone { 0 } else { limits.max_records - grant.records };
        limits.hard_max_records -= grant.records;
        limits.max_bytes = limits.max_bytes.saturating_sub(grant.bytes);
        limits.is_first = false;
    }

    fn fail(&mut self, id: TopicIdPartition, code: ErrorCode) {
        self.has_error = true;
        self.response.entry(id).or_default().set_error(code, None);
    }

    /// These errors wait for the deadline, because a client would repeat its request at once.
    fn report_lasting_errors(&mut self) {
        let errors: Vec<_> =
            self.visited.iter().filter_map(|(id, partition)| Some((*id, partition.error()?))).collect();
        for (id, code) in errors {
            self.fail(id, code);
        }
        for id in std::mem::take(&mut self.without_memory) {
            self.session.context.log_refusal(ErrorCode::KafkaStorageError, OUT_OF_MEMORY);
            self.fail(id, ErrorCode::KafkaStorageError);
        }
    }
}
