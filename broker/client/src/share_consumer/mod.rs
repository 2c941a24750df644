//! A member of a share group (KIP-932), with explicit acknowledgements.
//!
//! The consumer never prefetches, and asks one leader at a time, so it locks no more records than its caller
//! requested. Only a leader that answers late can add to them, because the others are asked meanwhile. Fetches and
//! heartbeats are retried across changes of leader and coordinator. An acknowledgement is not retried, because its
//! lock ends with the session.

mod acquired;
mod leaders;
mod membership;
mod poll;
mod session;
mod sessions;

use crate::client::Client;
use crate::consumer::FetchedRecord;
use crate::error::{ApiError, ClientError};
use leaders::Leader;
use membership::Membership;
use ottla_types::{ErrorCode, TopicIdPartition};
use session::Acknowledgements;
use sessions::Sessions;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// The records of a late answer wait at most this long for the work on others to end.
const HAND_BACK_INTERVAL: Duration = Duration::from_secs(1);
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

impl AcquiredRecord {
    #[must_use]
    pub const fn lock_duration(&self) -> Duration {
        self.lock_duration
    }
}

/// What a worker says about a record that it releases or rejects. Only Ottla's brokers keep it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Failure {
    pub reason: String,
    /// Replaces the group's backoff.
    pub retry_after_ms: Option<i64>,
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
    refreshed_at: Instant,
    sessions: Sessions,
}

impl ShareConsumer {
    /// Joins `group`, which is created if it does not exist.
    pub async fn join(client: Client, group: &str, topics: &[String]) -> Result<Self, ClientError> {
        let membership = Membership::join(&client, group, topics).await?;
        Ok(Self {
            sessions: Sessions::new(client.clone(), membership.member.clone()),
            membership,
            client,
            topics: topics.to_vec(),
            leaders: VecDeque::new(),
            needs_metadata: true,
            refreshed_at: Instant::now(),
        })
    }

    /// Waits for up to ten seconds while the member has no partitions, as in a new group. Cancel safe.
    pub async fn until_assigned(&self) {
        self.membership.until_assigned().await;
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
        self.acknowledge_with(records, kind, &Failure::default()).await
    }

    /// Like [`Self::acknowledge`], for records that have failed.
    pub async fn acknowledge_with(
        &mut self,
        records: &[AcquiredRecord],
        kind: AcknowledgeType,
        failure: &Failure,
    ) -> Result<(), ClientError> {
        let mut sorted: Vec<_> = records.iter().map(|it| (it.broker, it.id, it.record.offset)).collect();
        sorted.sort_unstable();
        let mut by_broker: BTreeMap<i32, Acknowledgements> = BTreeMap::new();
        for (broker, id, offset) in sorted {
            by_broker.entry(broker).or_default().push(id, offset..=offset, kind as i8);
        }
        let mut result = Ok(());
        for (broker, mut acknowledgements) in by_broker {
            acknowledgements.explain(failure);
            let acknowledged = match self.sessions.idle(broker) {
                // The caller works on during a renewal, and the lock may well outlast the silence.
                Some(session) if kind == AcknowledgeType::Renew => {
                    session.acknowledge(acknowledgements).await
                }
                Some(session) => {
                    let address = session.address().to_owned();
                    self.client.unless_silent(&address, session.acknowledge(acknowledgements)).await
                }
                None => Err(no_session()),
            };
            result = result.and(acknowledged);
        }
        result
    }

    /// Renews the locks of `records` until that fails. Cancel it when the work on them is done.
    pub async fn keep_locked(&mut self, records: &[AcquiredRecord]) -> ClientError {
        let duration = records.iter().map(|record| record.lock_duration).min().unwrap_or_default();
        loop {
            let renewal = Instant::now() + MIN_RENEWAL_INTERVAL.max(duration / 3);
            while Instant::now() < renewal {
                sleep_until(renewal.min(Instant::now() + HAND_BACK_INTERVAL)).await;
                while let Some(late) = self.sessions.next_answer(Instant::now()).await {
                    self.sessions.hand_back(&late);
                }
            }
            if let Err(error) = self.acknowledge(records, AcknowledgeType::Renew).await {
                return error;
            }
        }
    }

    /// Makes the unacknowledged records available and leaves the group, within a few seconds. A broker that
    /// cannot be reached does the same after its own timeouts.
    pub async fn close(self) {
        self.sessions.close().await;
        let _ = timeout(CLOSE_TIMEOUT, self.membership.leave()).await;
    }
}

fn no_session() -> ClientError {
    let message = Some("the session that acquired the records has ended".to_owned());
    ClientError::refused("acknowledging records", ApiError { code: ErrorCode::ShareSessionNotFound, message })
}
