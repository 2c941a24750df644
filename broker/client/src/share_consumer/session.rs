//! The share session with one leader. A session ends with its connection, so each has a connection of its own.

use super::leaders::Leader;
use super::membership::Member;
use super::{AcknowledgeType, Failure, no_session};
use crate::admin::check_error;
use crate::client::Client;
use crate::connection::Connection;
use crate::error::ClientError;
use ottla_protocol::newer_messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use ottla_protocol::newer_messages::share_fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_protocol::newer_messages::{ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse};
use ottla_protocol::{ApiKey, StrBytes};
use ottla_types::jobs::{REASON_TAG, RETRY_AFTER_TAG};
use ottla_types::{TopicId, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;
/// The first version with renewals and an exact record limit.
const VERSION: i16 = 2;
const RECORD_LIMIT: i8 = 1;
const MAX_BYTES: i32 = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Acknowledgements(BTreeMap<TopicIdPartition, Vec<AcknowledgementBatch>>);

impl Acknowledgements {
    /// The offsets of a partition must ascend. An empty range is ignored.
    pub(super) fn push(&mut self, id: TopicIdPartition, offsets: RangeInclusive<i64>, kind: i8) {
        if offsets.is_empty() {
            return;
        }
        let ((first_offset, last_offset), batches) = (offsets.into_inner(), self.0.entry(id).or_default());
        match batches.last_mut() {
            Some(last)
                if last.last_offset >= first_offset.saturating_sub(1) && last.acknowledge_types == [kind] =>
            {
                last.last_offset = last_offset;
            }
            _ => batches.push(AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![kind],
                ..Default::default()
            }),
        }
    }

    pub(super) fn explain(&mut self, failure: &Failure) {
        let reason = (!failure.reason.is_empty()).then(|| (REASON_TAG, failure.reason.clone().into()));
        let delay = failure.retry_after_ms.map(|ms| (RETRY_AFTER_TAG, ms.to_be_bytes().to_vec().into()));
        for batch in self.0.values_mut().flatten() {
            batch.unknown_tagged_fields.extend(reason.iter().chain(&delay).cloned());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[derive(Debug)]
pub(super) struct Session {
    connection: Connection,
    member: Member,
    /// Advances before a request is sent, so that the wait for its response can be cancelled.
    next_epoch: i32,
    partitions: BTreeSet<TopicIdPartition>,
}

impl Session {
    pub(super) async fn connect(
        client: &Client,
        leader: &Leader,
        member: Member,
    ) -> Result<Self, ClientError> {
        let (connection, key) = (client.dial(leader.broker, &leader.address).await?, ApiKey::ShareFetch);
        if connection.version(key, VERSION)? < VERSION {
            let offered = "only version 1".to_owned();
            return Err(ClientError::Unsupported { address: leader.address.clone(), key, offered });
        }
        Ok(Self { connection, member, next_epoch: OPEN_EPOCH, partitions: BTreeSet::new() })
    }

    pub(super) fn address(&self) -> &str {
        self.connection.address()
    }

    pub(super) fn is_disconnected(&self) -> bool {
        self.connection.is_closed()
    }

    pub(super) async fn fetch(
        &mut self,
        partitions: BTreeSet<TopicIdPartition>,
        max_records: u32,
        wait: Duration,
    ) -> Result<ShareFetchResponse, ClientError> {
        let added = partitions
            .difference(&self.partitions)
            .map(|id| (*id, FetchPartition { partition_index: id.partition, ..Default::default() }));
        let topics =
            by_topic(added, |id, partitions| FetchTopic { topic_id: id.0, partitions, ..Default::default() });
        let forgotten = self.partitions.difference(&partitions).map(|id| (*id, id.partition));
        let forgotten_topics_data = by_topic(forgotten, |id, partitions| ForgottenTopic {
            topic_id: id.0,
            partitions,
            ..Default::default()
        });
        let max_records = i32::try_from(max_records).unwrap_or(i32::MAX);
        let request = ShareFetchRequest {
            group_id: Some(self.member.group.clone()),
            member_id: Some(self.member.id.clone()),
            share_session_epoch: self.advance(),
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: MAX_BYTES,
            max_records,
            batch_size: max_records,
            share_acquire_mode: RECORD_LIMIT,
            topics,
            forgotten_topics_data,
            ..Default::default()
        };
        self.partitions = partitions;
        let response = self.connection.send_with(request, VERSION, wait).await?;
        self.check(response.error_code, response.error_message.as_ref())?;
        Ok(response)
    }

    pub(super) async fn acknowledge(&mut self, all: Acknowledgements) -> Result<(), ClientError> {
        if self.next_epoch == OPEN_EPOCH {
            return Err(no_session());
        }
        let is_renew_ack =
            all.0.values().flatten().any(|batch| batch.acknowledge_types == [AcknowledgeType::Renew as i8]);
        let partitions = all.0.into_iter().map(|(id, acknowledgement_batches)| {
            (
                id,
                AcknowledgePartition {
                    partition_index: id.partition,
                    acknowledgement_batches,
                    ..Default::default()
                },
            )
        });
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.member.group.clone()),
            member_id: Some(self.member.id.clone()),
            share_session_epoch: self.advance(),
            is_renew_ack,
            topics: by_topic(partitions, |id, partitions| AcknowledgeTopic {
                topic_id: id.0,
                partitions,
                ..Default::default()
            }),
            ..Default::default()
        };
        let response = self.connection.send(request).await?;
        self.check(response.error_code, response.error_message.as_ref())?;
        let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
        results
            .try_for_each(|result| check_error(result.error_code, result.error_message.as_ref()))
            .map_err(|error| ClientError::refused("acknowledging records", error))
    }

    pub(super) async fn close(mut self) {
        self.next_epoch = CLOSE_EPOCH;
        // If this fails, the end of the connection releases the records.
        let _ = self.acknowledge(Acknowledgements::default()).await;
    }

    fn advance(&mut self) -> i32 {
        let epoch = self.next_epoch;
        self.next_epoch = epoch.checked_add(1).unwrap_or(1);
        epoch
    }

    /// After an error of a whole request, the next fetch opens a new session.
    fn check(&mut self, code: i16, message: Option<&StrBytes>) -> Result<(), ClientError> {
        check_error(code, message).map_err(|error| {
            self.next_epoch = OPEN_EPOCH;
            self.partitions.clear();
            self.member.refused(error)
        })
    }
}

fn by_topic<P, T>(
    partitions: impl Iterator<Item = (TopicIdPartition, P)>,
    topic: impl Fn(TopicId, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: BTreeMap<TopicId, Vec<P>> = BTreeMap::new();
    for (id, partition) in partitions {
        topics.entry(id.topic_id).or_default().push(partition);
    }
    topics.into_iter().map(|(id, partitions)| topic(id, partitions)).collect()
}
