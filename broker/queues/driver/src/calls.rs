//! The calls that brokers make to each other for share groups, in place of Kafka's API keys 83 to 87.
//!
//! A PeerShare request has a list of calls as JSON. A call to this broker itself is made directly.

use super::copies::CopyRequest;
use super::dead_jobs::DeadCounts;
use super::describe::Progress;
use super::jobs::ReturnCall;
use super::leases::{Lease, LeaseRequest, Leasing};
use super::retention::StartOffsets;
use super::{Dependencies, Queues, sends};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures::future::join_all;
use ottla_coordinator::StateTopic;
use ottla_coordinator::batcher::{Batcher, Exchange};
use ottla_coordinator_core::Presence;
use ottla_groups_core::Topics;
use ottla_node::metadata::Metadata;
use ottla_node::rpc::Peers;
use ottla_node::rpc::plane::Lane;
use ottla_protocol::ApiKey;
use ottla_queues_core::dispatch::{Demand, Members, Notice};
use ottla_queues_core::repeats::Placed;
use ottla_queues_core::{LeaseAction, LeaseOutcome, Operation, Response, ShareKey, Snapshot, Vacancy};
use ottla_types::jobs::{JobsPage, JobsRequest};
use ottla_types::{ApiError, BrokerId, ErrorCode, Offset, TopicId, TopicIdPartition, TopicPartition};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// A write with more entries than this is a request of its own, so that it stays below the frame limit.
const MAX_BATCHED_ENTRIES: usize = 4_096;
/// The states in one response have at most this many entries, unless it has only one.
const MAX_REPLIED_ENTRIES: usize = 100_000;

#[derive(Debug, Serialize, Deserialize)]
pub enum Call {
    /// To the share coordinator of the key.
    State(ShareKey, Operation),
    /// To the leader of the key's partition.
    Describe(ShareKey),
    /// To the leader of a dead-letter partition, with a batch in Base64.
    DeadLetters(TopicIdPartition, String),
    /// To the leader of the key's partition.
    StartOfSubscription(ShareKey),
    /// To all brokers, with the group and the sender.
    Notice(Arc<str>, BrokerId, Notice),
    /// To the coordinator of the group, with the sender.
    Permits(Arc<str>, BrokerId, Demand),
    /// To the coordinator of the group, with a member.
    IsAlive(Arc<str>, Arc<str>),
    /// To all share coordinators, and the followers of queues' topics.
    StartOffsets(BTreeSet<TopicId>),
    /// To the leader of the partition. This and the further calls need `share.version` 4.
    Jobs(TopicIdPartition, Box<JobsRequest>),
    /// To the leader of the key's partition.
    Return(ShareKey, ReturnCall),
    /// To the leader of the key's dead-letter partition.
    CountDead(ShareKey),
    /// To the leader of a dead-letter partition.
    Copies(CopyRequest),
    /// To the coordinator of the consumer group in which 0.5.0 stored a share group's redrives.
    RedrivenEnd(Arc<str>, TopicPartition),
    /// These three go to the leader of the partitions.
    Send(sends::Send),
    Lease(LeaseRequest),
    ChangeLeases(ShareKey, Vec<(Lease, LeaseAction)>),
    /// To a broker at which SQS workers wait for the group.
    JobsDue(Arc<str>),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Reply {
    /// The call has no result, or the state does not exist.
    Nothing,
    State(Snapshot),
    Progress(Progress),
    Offset(Offset),
    Busy(Members),
    Permits(i64),
    IsAlive(bool),
    StartOffsets(StartOffsets),
    Jobs(Box<Result<JobsPage, ApiError>>),
    Vacancy(Vacancy),
    IsTaken(bool),
    DeadCounts(DeadCounts),
    /// Each batch is in Base64.
    Copies(Vec<Option<String>>),
    Sent(Result<Vec<Placed>, ApiError>),
    Leased(Result<Leasing, ApiError>),
    LeasesChanged(Result<Vec<LeaseOutcome>, ApiError>),
}

type Outcome = Result<Reply, ErrorCode>;

#[derive(Debug, Serialize, Deserialize)]
pub struct Request<C = Call> {
    pub cluster_id: String,
    pub calls: Vec<C>,
}

/// One connection to each other broker. Each kind of call has its own, since one kind waits for another.
#[derive(Debug)]
pub(super) struct Remote {
    metadata: Arc<Metadata>,
    peers: Arc<Peers>,
    lane: Lane,
    timeout: Duration,
}

impl Remote {
    pub fn new(broker: &Dependencies, lane: Lane, write_timeout: Duration) -> Self {
        Self {
            metadata: broker.metadata.clone(),
            peers: broker.peers.clone(),
            lane,
            timeout: 2 * write_timeout,
        }
    }

    async fn exchange(&self, to: BrokerId, calls: Vec<&Call>) -> Option<Vec<Outcome>> {
        let (peers, request) =
            (&self.peers, Request { cluster_id: self.peers.cluster_id()?.to_owned(), calls });
        tokio::select! {
            biased;
            () = self.metadata.wait_until(|image| image.broker(to).is_none_or(|broker| broker.fenced)) => None,
            replies = peers.exchange((&peers.data, self.lane), to, ApiKey::PeerShare, &request, self.timeout) => replies.ok(),
        }
    }
}

impl Exchange for Remote {
    type Item = (Call, oneshot::Sender<Outcome>);
    type Output = Outcome;

    fn partition_count(_: &Self::Item) -> usize {
        1
    }

    /// The batches of one request have about a megabyte.
    fn weight((call, _): &Self::Item) -> usize {
        if let Call::Send(send) = call { 1 + send.batch.0.len() / 1024 } else { 1 }
    }

    fn is_withdrawn((_, sender): &Self::Item) -> bool {
        sender.is_closed()
    }

    async fn send(&self, to: BrokerId, items: &[Self::Item]) -> Option<Vec<Outcome>> {
        self.exchange(to, items.iter().map(|(call, _)| call).collect()).await
    }

    fn complete((_, sender): Self::Item, results: Option<&[Outcome]>) {
        if let Some([outcome]) = results {
            let _ = sender.send(outcome.clone());
        }
    }
}

pub(super) async fn batched(batcher: &Arc<Batcher<Remote>>, to: BrokerId, call: Call) -> Option<Outcome> {
    let (sender, receiver) = oneshot::channel();
    batcher.submit(to, (call, sender));
    receiver.await.ok()
}

impl Queues {
    /// Handles the calls of another broker concurrently.
    pub async fn serve(self: &Arc<Self>, calls: Vec<Call>) -> Vec<Outcome> {
        let mut outcomes = join_all(calls.into_iter().map(|call| self.serve_one(call))).await;
        let mut entries = 0;
        for outcome in &mut outcomes {
            let Ok(Reply::State(Snapshot { state, .. })) = outcome else { continue };
            if entries > 0 && entries + state.entries() > MAX_REPLIED_ENTRIES {
                *outcome = Err(ErrorCode::CoordinatorNotAvailable);
            } else {
                entries += state.entries();
            }
        }
        outcomes
    }

    async fn serve_one(self: &Arc<Self>, call: Call) -> Outcome {
        Ok(match call {
            Call::State(key, operation) => {
                self.coordinate(&key, operation).await?.map_or(Reply::Nothing, Reply::State)
            }
            Call::Describe(key) => self.describe_led(&key).await?.map_or(Reply::Nothing, Reply::Progress),
            Call::DeadLetters(id, text) => {
                let batch = BASE64_STANDARD.decode(text).map_err(|_| ErrorCode::InvalidRequest)?;
                self.append_dead_letters(id, batch.into()).await.map(|()| Reply::Nothing)?
            }
            Call::Jobs(id, request) => Reply::Jobs(Box::new(Box::pin(self.manage_led(id, *request)).await)),
            Call::Return(key, call) => Box::pin(self.answer_return(&key, call)).await?,
            Call::CountDead(key) => Reply::DeadCounts(Box::pin(self.count_dead_led(key)).await?),
            Call::Copies(request) => Box::pin(self.read_copies(request)).await?,
            Call::Send(send) => Reply::Sent(Box::pin(self.send_led(send)).await),
            Call::Lease(request) => Reply::Leased(self.lease_led(&request)),
            Call::ChangeLeases(key, changes) => {
                Reply::LeasesChanged(self.change_leases_led(&key, &changes).await)
            }
            other => self.answer(other).await?,
        })
    }

    async fn answer(self: &Arc<Self>, call: Call) -> Outcome {
        match call {
            Call::StartOfSubscription(key) => self.start_of_subscription(&key).map(Reply::Offset),
            Call::Notice(group, from, notice) => Ok(Reply::Busy(self.handle_notice(&group, from, notice))),
            Call::Permits(group, from, demand) => {
                self.grant_permits(&group, from, demand).map(Reply::Permits)
            }
            Call::IsAlive(group, member) => self.is_alive(&group, &member).await.map(Reply::IsAlive),
            Call::StartOffsets(topics) => self.start_offsets(&topics).map(Reply::StartOffsets),
            Call::RedrivenEnd(group, at) => self.redriven_end(&group, &at).await.map(Reply::Offset),
            Call::JobsDue(group) => {
                self.wake_line(&group);
                Ok(Reply::Nothing)
            }
            _ => Err(ErrorCode::InvalidRequest),
        }
    }

    /// Makes one of the calls that are answered from memory.
    pub(super) async fn ask(self: &Arc<Self>, to: BrokerId, call: Call) -> Outcome {
        if to == self.broker.config.node_id {
            return self.answer(call).await;
        }
        self.ask_other(to, call).await
    }

    pub(super) async fn ask_other(&self, to: BrokerId, call: Call) -> Outcome {
        batched(&self.to_brokers, to, call).await.ok_or(ErrorCode::NetworkException)?
    }

    /// Makes a large or slow call in a request of its own.
    pub(super) async fn call_alone(&self, lane: Lane, to: BrokerId, call: &Call) -> Outcome {
        let replies = Remote::new(&self.broker, lane, self.write_timeout).exchange(to, vec![call]).await;
        replies.and_then(|mut replies| replies.pop()).ok_or(ErrorCode::NetworkException)?
    }

    /// Reads the stored state, at least without its ranges.
    pub(super) async fn peek(&self, key: &ShareKey) -> Response {
        self.call_coordinator(key, if self.manages_jobs() { Operation::Peek } else { Operation::Read }).await
    }

    pub(super) fn is_deleted(&self, id: TopicIdPartition) -> bool {
        self.broker.metadata.image().presence(id) == Presence::Deleted
    }

    pub(super) async fn ask_for_dead_counts(
        self: &Arc<Self>,
        key: &ShareKey,
    ) -> Result<DeadCounts, ErrorCode> {
        let Some(to) = self.other_leader(key.id)? else { return self.count_dead_led(key.clone()).await };
        match batched(&self.to_leaders, to, Call::CountDead(key.clone()))
            .await
            .ok_or(ErrorCode::LeaderNotAvailable)??
        {
            Reply::DeadCounts(counts) => Ok(counts),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// Returns `None` if the partition's leader cannot tell now.
    pub(super) async fn ask_for_start(self: &Arc<Self>, key: ShareKey) -> Option<Offset> {
        let leader = self.other_leader(key.id).ok()?;
        match self.ask(leader.unwrap_or(self.broker.config.node_id), Call::StartOfSubscription(key)).await {
            Ok(Reply::Offset(offset)) => Some(offset),
            _ => None,
        }
    }

    pub(super) async fn call_coordinator(&self, key: &ShareKey, operation: Operation) -> Response {
        let to = StateTopic::SHARES.coordinator_of(&self.broker.metadata.image(), &key.to_string())?;
        if to == self.broker.config.node_id {
            return self.coordinate(key, operation).await;
        }
        let is_large =
            matches!(&operation, Operation::Write(_, update) if update.entries() > MAX_BATCHED_ENTRIES);
        let call = Call::State(key.clone(), operation);
        let outcome = if is_large {
            Some(Box::pin(self.call_alone(Lane::ShareState, to, &call)).await)
        } else {
            batched(&self.to_coordinators, to, call).await
        };
        Ok(if let Reply::State(snapshot) = outcome.ok_or(ErrorCode::CoordinatorNotAvailable)?? {
            Some(snapshot)
        } else {
            None
        })
    }

    /// Returns `None` if this broker leads the partition.
    pub(super) fn other_leader(&self, id: TopicIdPartition) -> Result<Option<BrokerId>, ErrorCode> {
        match self.broker.metadata.peek().partition(id).ok_or(ErrorCode::UnknownTopicOrPartition)?.leader {
            BrokerId::NONE => Err(ErrorCode::LeaderNotAvailable),
            leader => Ok((leader != self.broker.config.node_id).then_some(leader)),
        }
    }

    /// Asks the partition's leader. Returns `None` if the share-partition has no state.
    pub async fn describe(self: &Arc<Self>, key: &ShareKey) -> Result<Option<Progress>, ErrorCode> {
        let Some(to) = self.other_leader(key.id)? else { return self.describe_led(key).await };
        let outcome = batched(&self.to_leaders, to, Call::Describe(key.clone())).await;
        Ok(if let Reply::Progress(progress) = outcome.ok_or(ErrorCode::LeaderNotAvailable)?? {
            Some(progress)
        } else {
            None
        })
    }

    pub(super) async fn send_dead_letters(
        &self,
        id: TopicIdPartition,
        batch: Bytes,
    ) -> Result<(), ErrorCode> {
        let Some(to) = self.other_leader(id)? else { return self.append_dead_letters(id, batch).await };
        let call = Call::DeadLetters(id, BASE64_STANDARD.encode(batch));
        self.call_alone(Lane::DeadLetters, to, &call).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_node::rpc::stored_messages::assert_round_trip;

    #[test]
    fn the_calls_of_released_builds_keep_their_encoding() {
        assert_round_trip::<Request>("share.request");
        assert_round_trip::<Vec<Outcome>>("share.outcomes");
    }
}
