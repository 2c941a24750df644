//! Waits for records in the partitions of a session, and acquires them.
//!
//! Permissions and quotas are checked before every attempt, and nothing waits after a successful one. A record is
//! therefore never locked for a response that omits it.

use super::session::Session;
use crate::queues::LedPartition;
use ottla_core::controller::ApiError;
use ottla_core::metadata::Image;
use ottla_core::share::{Grant, Limits};
use ottla_protocol::ErrorFields;
use ottla_protocol::newer_messages::share_fetch_response::{AcquiredRecords, PartitionData};
use ottla_types::acl::Operation;
use ottla_types::{ErrorCode, TopicIdPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A fetch that waits for more than one byte looks again this often.
const MIN_BYTES_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Acquisition<'a> {
    session: &'a Session<'a>,
    /// The room that is left in the response.
    limits: Limits,
    response: &'a mut BTreeMap<TopicIdPartition, PartitionData>,
    /// The share-partitions at which this fetch may be waiting.
    visited: BTreeMap<TopicIdPartition, Arc<LedPartition>>,
    has_error: bool,
}

impl Drop for Acquisition<'_> {
    fn drop(&mut self) {
        self.visited.values().for_each(|partition| partition.leave(&self.session.turn.waiter));
    }
}

impl<'a> Acquisition<'a> {
    pub fn new(
        session: &'a Session<'a>,
        limits: Limits,
        response: &'a mut BTreeMap<TopicIdPartition, PartitionData>,
    ) -> Self {
        Self { session, limits, response, visited: BTreeMap::new(), has_error: false }
    }

    pub async fn run(mut self, min_bytes: u64, deadline: Instant) -> Result<(), ApiError> {
        let Session { context, key, turn, .. } = self.session;
        let (min_bytes, mut seen) = (min_bytes.min(self.limits.max_bytes as u64), self.session.authorized_at);
        while min_bytes > 1
            && Instant::now() < deadline
            && !turn.waiter.is_cancelled()
            && !self.has_bytes(min_bytes)
        {
            tokio::time::sleep_until(deadline.min(Instant::now() + MIN_BYTES_INTERVAL)).await;
        }
        while !turn.waiter.is_cancelled() && context.charge_share_fetch(0) {
            let image = context.image();
            if std::mem::replace(&mut seen, image.offset()) != image.offset() {
                super::check_group(context, Operation::Read, &key.group)?;
            }
            self.attempt(image);
            if !self.limits.is_first || self.has_error {
                break;
            }
            if Instant::now() >= deadline || timeout_at(deadline, turn.waiter.wake.notified()).await.is_err()
            {
                self.report_lasting_errors();
                break;
            }
            // A long scan wakes this fetch after each of its steps.
            tokio::task::yield_now().await;
        }
        Ok(())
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

    fn attempt(&mut self, image: Arc<Image>) {
        let Session { key, turn, .. } = self.session;
        // Any partition may be first, or a busy one would starve the others.
        let first = rand::random_range(0..turn.partitions.len().max(1));
        for &id in turn.partitions.iter().cycle().skip(first).take(turn.partitions.len()) {
            match self.open(&image, id) {
                Err(code) => self.fail(id, code),
                Ok(None) => {}
                Ok(Some(partition)) => match partition.acquire(&key.member, &turn.waiter, self.limits) {
                    Some(grant) => self.add(id, &grant),
                    None => _ = self.visited.insert(id, partition),
                },
            }
            if self.limits.max_records <= 0 {
                return;
            }
        }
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

    fn add(&mut self, id: TopicIdPartition, grant: &Grant) {
        let (context, entry) = (self.session.context, self.response.entry(id).or_default());
        entry.records = grant.encode().into();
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
        self.limits.max_records = if grant.is_alone { 0 } else { self.limits.max_records - grant.records };
        (self.limits.max_bytes, self.limits.is_first) =
            (self.limits.max_bytes.saturating_sub(grant.bytes), false);
    }

    fn fail(&mut self, id: TopicIdPartition, code: ErrorCode) {
        self.has_error = true;
        self.response.entry(id).or_default().set_error(code, None);
    }

    /// These errors wait for the deadline, because a client would repeat its request at once.
    fn report_lasting_errors(&mut self) {
        for &id in self.session.turn.partitions.iter() {
            match self.visited.get(&id).map(|partition| partition.error()) {
                Some(None) => {}
                Some(Some(code)) => self.fail(id, code),
                None => {
                    let code = ErrorCode::KafkaStorageError;
                    self.session
                        .context
                        .log_refusal(code, "share groups have reached their share of the memory limit");
                    self.fail(id, code);
                }
            }
        }
    }
}
