//! Looks up partition offsets.

use super::{Admin, missing, text};
use crate::client::{Backoff, Leader};
use crate::consumer::Isolation;
use crate::error::{ApiError, ClientError};
use crate::mirror::list_offsets;
use futures::future::join_all;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};
use ottla_types::{ErrorCode, LeaderEpoch, TopicPartition};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Instant;

type LeaderLookup = Result<(i32, LeaderEpoch), ErrorCode>;

/// The offset to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The offset after the last readable record.
    Latest,
    /// The record with the highest timestamp (KIP-734).
    MaxTimestamp,
    /// The first record at or after this time, in Unix milliseconds.
    Timestamp(i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResolvedOffset {
    /// The offset, or -1 if no record matches.
    pub offset: i64,
    /// The record's timestamp, or -1 unless the lookup was by timestamp.
    pub timestamp: i64,
    /// The leader epoch, or -1 if unknown.
    pub leader_epoch: i32,
}

impl OffsetSpec {
    pub(crate) fn code(self) -> i64 {
        match self {
            OffsetSpec::Earliest => -2,
            OffsetSpec::Latest => -1,
            OffsetSpec::MaxTimestamp => -3,
            OffsetSpec::Timestamp(timestamp) => timestamp.max(0),
        }
    }
}

impl Admin {
    /// Looks up an offset on the partition's leader. Fails if the partition does not exist or stays
    /// leaderless for the retry timeout.
    pub async fn offset(
        &self,
        topic: &str,
        partition: i32,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> Result<ResolvedOffset, ClientError> {
        let what = || format!("offsets of {topic}-{partition}");
        let call = async |is_retry: bool| {
            let (connection, epoch) = self.leader_of(topic, partition, is_retry).await?;
            let requested = ListOffsetsPartition::default()
                .with_partition_index(partition)
                .with_current_leader_epoch(epoch)
                .with_timestamp(spec.code());
            let topics = vec![
                ListOffsetsTopic::default()
                    .with_name(TopicName(text(topic)))
                    .with_partitions(vec![requested]),
            ];
            let request = ListOffsetsRequest::default()
                .with_replica_id(BrokerId(-1))
                .with_isolation_level(i8::from(isolation == Isolation::ReadCommitted))
                .with_topics(topics);
            let response = connection.send(request).await?;
            let result = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let result = result.ok_or_else(|| missing(&what()))?;
            ApiError::check_code(result.error_code).map_err(|error| ClientError::refused(what(), error))?;
            Ok(ResolvedOffset {
                offset: result.offset,
                timestamp: result.timestamp,
                leader_epoch: result.leader_epoch,
            })
        };
        self.with_leader_retries(call).await
    }

    /// Like [`Admin::offset`], with one request to each leader and without retries. Each partition has a result.
    pub async fn offsets_of(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> BTreeMap<TopicPartition, Result<i64, ErrorCode>> {
        self.offsets_at_leaders(self.leaders_of(partitions).await, spec, isolation).await
    }

    /// Like [`Admin::offset`], with one request to each leader. Fails if the lookup of any partition does.
    pub async fn offsets(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
        let mut offsets = BTreeMap::new();
        let mut pending = Vec::from_iter(BTreeSet::from_iter(partitions.iter().cloned()));
        while !pending.is_empty() {
            let mut failed = VecDeque::new();
            for (at, result) in self.offsets_of(&pending, spec, isolation).await {
                match result {
                    Ok(offset) => _ = offsets.insert(at, offset),
                    Err(_) => failed.push_back(at),
                }
            }
            // Failures usually share their cause, so one partition waits for its end or reports it.
            if let Some(first) = failed.pop_front() {
                let found = self.offset(&first.topic, first.partition, spec, isolation).await?;
                offsets.insert(first, found.offset);
            }
            for at in &failed {
                self.client.invalidate(&at.topic).await;
            }
            pending = failed.into();
        }
        Ok(offsets)
    }

    /// Looks up the leaders with at most one Metadata request, unless a partition does not exist.
    async fn leaders_of<'a>(
        &self,
        partitions: &'a [TopicPartition],
    ) -> Vec<(&'a TopicPartition, LeaderLookup)> {
        let code_of = |error: ClientError| error.code().unwrap_or(ErrorCode::NetworkException);
        let topics = partitions.iter().map(|at| at.topic.as_str()).collect();
        let failed_topics = self.client.load_topics(topics).await.map_err(code_of);
        let mut leaders = Vec::new();
        for at in partitions {
            let leader = match failed_topics.as_ref().map(|failed| failed.get(&at.topic)) {
                Err(code) | Ok(Some(code)) => Err(*code),
                Ok(None) => self.known_leader(&at.topic, at.partition, false).await.map_err(code_of),
            };
            leaders.push((at, leader.map(|leader| (leader.broker, LeaderEpoch(leader.epoch)))));
        }
        leaders
    }

    /// An unreachable leader fails only its own partitions.
    pub(crate) async fn offsets_at_leaders(
        &self,
        leaders: Vec<(&TopicPartition, LeaderLookup)>,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> BTreeMap<TopicPartition, Result<i64, ErrorCode>> {
        let (mut offsets, mut by_leader) = (BTreeMap::new(), BTreeMap::<i32, Vec<_>>::new());
        for (at, leader) in leaders {
            offsets.insert(at.clone(), leader.and(Err(ErrorCode::NetworkException)));
            if let Ok((broker, epoch)) = leader {
                by_leader.entry(broker).or_default().push((at.clone(), epoch));
            }
        }
        let requests = by_leader.into_iter().map(|(broker, partitions)| async move {
            match self.client.broker(broker).await {
                Err(ClientError::Unsupported { .. }) => Ok(partitions
                    .into_iter()
                    .map(|(at, _)| (at, Err(ErrorCode::UnsupportedVersion)))
                    .collect()),
                connection => list_offsets(&connection?, &partitions, spec, isolation).await,
            }
        });
        for (at, result) in join_all(requests).await.into_iter().flatten().flatten() {
            // A partition that was not requested is ignored.
            offsets.entry(at).and_modify(|known| *known = result);
        }
        offsets
    }

    /// The offsets that a consumer with this isolation level can read.
    pub async fn log_range(
        &self,
        at: &TopicPartition,
        isolation: Isolation,
    ) -> Result<Range<i64>, ClientError> {
        let find = |spec| self.offset(&at.topic, at.partition, spec, isolation);
        Ok(find(OffsetSpec::Earliest).await?.offset..find(OffsetSpec::Latest).await?.offset)
    }

    /// Like [`Admin::log_range`], with two requests to each leader.
    pub async fn log_ranges(
        &self,
        partitions: &[TopicPartition],
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, Range<i64>>, ClientError> {
        let starts = self.offsets(partitions, OffsetSpec::Earliest, isolation).await?;
        let ends = self.offsets(partitions, OffsetSpec::Latest, isolation).await?;
        Ok(starts.into_iter().zip(ends.into_values()).map(|((at, start), end)| (at, start..end)).collect())
    }

    pub(crate) async fn leader_of(
        &self,
        topic: &str,
        partition: i32,
        is_retry: bool,
    ) -> Result<(crate::Connection, i32), ClientError> {
        let leader = self.known_leader(topic, partition, is_retry).await?;
        Ok((self.client.broker(leader.broker).await?, leader.epoch))
    }

    pub(super) async fn known_leader(
        &self,
        topic: &str,
        partition: i32,
        is_retry: bool,
    ) -> Result<Leader, ClientError> {
        self.client.leader(topic, partition, is_retry).await?.ok_or_else(|| {
            let error = ApiError { code: ErrorCode::LeaderNotAvailable, message: None };
            ClientError::refused(format!("partition {topic}-{partition}"), error)
        })
    }

    /// Retries `call` on retriable errors, passing `true` so that it refreshes the metadata first.
    pub(crate) async fn with_leader_retries<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        call: impl Fn(bool) -> F,
    ) -> Result<T, ClientError> {
        let deadline = Instant::now() + self.client.options().retry_timeout;
        let mut backoff = Backoff::default();
        let mut is_retry = false;
        loop {
            let error = match call(is_retry).await {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            let unknown = error.code() == Some(ErrorCode::UnknownTopicOrPartition);
            if !error.is_retriable() || unknown && is_retry || Instant::now() >= deadline {
                return Err(error);
            }
            is_retry = true;
            backoff.wait(&self.client, error).await;
        }
    }
}
