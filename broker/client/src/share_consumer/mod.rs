//! A member of a share group (KIP-932), with explicit acknowledgements.
//!
//! The consumer never prefetches, and asks one leader at a time, so it locks no more records than its caller
//! requested. Fetches and heartbeats are retried across changes of leader and coordinator. An acknowledgement
//! is not retried, because its lock ends with the session.

mod acquired;
mod leaders;
mod membership;
mod session;

use crate::client::{Backoff, Client};
use crate::consumer::FetchedRecord;
use crate::error::{ApiError, ClientError};
use leaders::Leader;
use membership::Membership;
use ottla_types::{ErrorCode, TopicIdPartition};
use session::{Acknowledgements, Session};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The time in which an idle consumer asks all of its leaders.
const ROUND: Duration = Duration::from_millis(500);
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_millis(100);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The outcome of a delivery, with its value on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum AcknowledgeType {
    Accept = 1,
    /// The record is retried, or given up at the delivery limit.
    Release = 2,
    /// The record is given up.
    Reject = 3,
    /// The record stays locked for another period.
    Renew = 4,
}

/// A record that is locked for this consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcquiredRecord {
    pub topic: String,
    pub partition: i32,
    pub record: FetchedRecord,
    /// The first delivery has the count 1.
    pub delivery_count: i16,
    id: TopicIdPartition,
    broker: i32,
    lock_duration: Duration,
}

/// Reads topics as a queue. Dropping it without [`ShareConsumer::close`] counts as a failed delivery of the
/// records that it holds.
#[derive(Debug)]
pub struct ShareConsumer {
    client: Client,
    topics: Vec<String>,
    membership: Membership,
    /// The leaders of the assigned partitions, in the order of their next turns.
    leaders: VecDeque<Leader>,
    needs_metadata: bool,
    sessions: BTreeMap<i32, Session>,
}

impl ShareConsumer {
    /// Joins `group`, which is created if it does not exist.
    pub async fn join(client: Client, group: &str, topics: &[String]) -> Result<Self, ClientError> {
        Ok(Self {
            membership: Membership::join(&client, group, topics).await?,
            client,
            topics: topics.to_vec(),
            leaders: VecDeque::new(),
            needs_metadata: true,
            sessions: BTreeMap::new(),
        })
    }

    /// Waits for up to ten seconds while the member has no partitions, as in a new group. Cancel safe.
    pub async fn until_assigned(&self) {
        self.membership.until_assigned().await;
    }

    /// Acquires up to `max_records`, or none if `wait` passes first. Acknowledge them before the next poll.
    ///
    /// A cancelled poll may have acquired records, which [`ShareConsumer::close`] makes available again.
    ///
    /// # Errors
    /// Returns non-retriable errors, such as a deleted topic, a missing permission or a corrupt batch.
    pub async fn poll(
        &mut self,
        max_records: u32,
        wait: Duration,
    ) -> Result<Vec<AcquiredRecord>, ClientError> {
        let (started, mut backoff) = (Instant::now(), Backoff::default());
        // The first round does not wait, so that an idle leader does not delay a busy one.
        let mut round = Duration::ZERO;
        loop {
            match self.fetch_round(max_records, round).await {
                Ok(records) if records.is_empty() => backoff = Backoff::default(),
                Err(error) if is_transient(&error) => backoff.wait(&self.client, error).await,
                done => return done,
            }
            round = ROUND.min(wait.saturating_sub(started.elapsed()));
            if round.is_zero() {
                return Ok(Vec::new());
            }
        }
    }

    /// Asks the leaders in turn until one has records. A leader that fails does not end the round.
    async fn fetch_round(
        &mut self,
        max_records: u32,
        wait: Duration,
    ) -> Result<Vec<AcquiredRecord>, ClientError> {
        self.update_leaders().await?;
        let Some(wait) = wait.checked_div(self.leaders.len() as u32) else {
            sleep(wait).await;
            return Ok(Vec::new());
        };
        let mut result = Ok(Vec::new());
        for leader in self.leaders.clone() {
            self.leaders.rotate_left(1);
            let fetched = self.fetch(&leader, max_records, wait).await;
            self.needs_metadata |= fetched.is_err();
            match fetched {
                Ok(records) if records.is_empty() => {}
                Err(error) if is_transient(&error) => result = Err(error),
                done => return done,
            }
        }
        result
    }

    async fn update_leaders(&mut self) -> Result<(), ClientError> {
        self.needs_metadata |= self.membership.has_changed();
        if !self.needs_metadata {
            return Ok(());
        }
        let assigned = self.membership.assignment()?;
        let mut found = leaders::find(&self.client, &self.topics, &assigned).await?;
        found.sort_by_key(|leader| self.leaders.iter().position(|known| known.broker == leader.broker));
        self.needs_metadata =
            found.iter().map(|leader| leader.partitions.len()).sum::<usize>() < assigned.len();
        self.leaders = found.into();
        let is_unused =
            |broker: &i32, _: &mut Session| self.leaders.iter().all(|leader| leader.broker != *broker);
        for (_, session) in self.sessions.extract_if(.., is_unused) {
            // A former leader may be unreachable.
            tokio::spawn(timeout(CLOSE_TIMEOUT, session.close()));
        }
        Ok(())
    }

    async fn fetch(
        &mut self,
        leader: &Leader,
        max_records: u32,
        wait: Duration,
    ) -> Result<Vec<AcquiredRecord>, ClientError> {
        if self.sessions.get(&leader.broker).is_none_or(Session::is_disconnected) {
            let session = Session::connect(&self.client, leader, self.membership.member.clone()).await?;
            self.sessions.insert(leader.broker, session);
        }
        let session = self.sessions.get_mut(&leader.broker).ok_or_else(no_session)?;
        let response = session.fetch(leader.partitions.keys().copied().collect(), max_records, wait).await?;
        let acquired = acquired::decode(leader, response);
        if !acquired.undeliverable.is_empty() {
            // After a failure these offsets are acquired again.
            let _ = session.acknowledge(acquired.undeliverable).await;
        }
        self.needs_metadata |= acquired.error.is_some();
        acquired.error.filter(|_| acquired.records.is_empty()).map_or(Ok(acquired.records), Err)
    }

    /// Acknowledges records and waits until that is stored.
    ///
    /// # Errors
    /// After an error, any of the records may be delivered again. The consumer remains usable.
    /// `INVALID_RECORD_STATE` means that a lock has expired or was lost in a change of leader.
    pub async fn acknowledge(
        &mut self,
        records: &[AcquiredRecord],
        kind: AcknowledgeType,
    ) -> Result<(), ClientError> {
        let mut sorted: Vec<_> = records.iter().map(|it| (it.broker, it.id, it.record.offset)).collect();
        sorted.sort_unstable();
        let mut by_broker: BTreeMap<i32, Acknowledgements> = BTreeMap::new();
        for (broker, id, offset) in sorted {
            by_broker.entry(broker).or_default().push(id, offset..=offset, kind as i8);
        }
        let mut result = Ok(());
        for (broker, acknowledgements) in by_broker {
            result = result.and(match self.sessions.get_mut(&broker) {
                Some(session) => session.acknowledge(acknowledgements).await,
                None => Err(no_session()),
            });
        }
        result
    }

    /// Renews the locks of `records` until that fails. Cancel it when the work on them is done.
    pub async fn keep_locked(&mut self, records: &[AcquiredRecord]) -> ClientError {
        let duration = records.iter().map(|record| record.lock_duration).min().unwrap_or_default();
        loop {
            sleep(MIN_RENEWAL_INTERVAL.max(duration / 3)).await;
            if let Err(error) = self.acknowledge(records, AcknowledgeType::Renew).await {
                return error;
            }
        }
    }

    /// Makes the unacknowledged records available and leaves the group, within a few seconds. A broker that
    /// cannot be reached does the same after its own timeouts.
    pub async fn close(self) {
        let closing = self.sessions.into_values().map(|session| timeout(CLOSE_TIMEOUT, session.close()));
        closing.collect::<tokio::task::JoinSet<_>>().join_all().await;
        let _ = timeout(CLOSE_TIMEOUT, self.membership.leave()).await;
    }
}

fn is_transient(error: &ClientError) -> bool {
    match error.code() {
        Some(ErrorCode::UnknownTopicOrPartition) => false,
        Some(ErrorCode::FencedStateEpoch) => true,
        _ => error.is_retriable(),
    }
}

fn no_session() -> ClientError {
    let message = Some("the session that acquired the records has ended".to_owned());
    ClientError::refused("acknowledging records", ApiError { code: ErrorCode::ShareSessionNotFound, message })
}
