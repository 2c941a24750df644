//! Reads the producer state of partitions and writes abort markers to them (KIP-664).

use super::{Admin, check_error, missing, text};
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, TopicName};
use ottla_protocol::write_txn_markers::{WritableMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use ottla_types::{Offset, ProducerIdAndEpoch, TimestampMs, TopicPartition, TransactionVersion};
use std::collections::{BTreeMap, BTreeSet};

/// Limits the partitions in one DescribeProducers request.
const MAX_PARTITIONS: usize = 500;

/// The state that one partition keeps about an idempotent or transactional producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerState {
    pub partition: TopicPartition,
    pub producer: ProducerIdAndEpoch,
    /// Set to -1 if the producer has written no batch in its epoch.
    pub last_sequence: i32,
    pub last_timestamp_ms: TimestampMs,
    /// The coordinator epoch of the producer's last marker, or -1 if there is none.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction.
    pub transaction_start_offset: Option<Offset>,
}

impl Admin {
    /// Asks the leaders for the producers of `partitions`, sorted by partition and producer id.
    pub async fn describe_producers(
        &self,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<Vec<ProducerState>, ClientError> {
        self.with_leader_retries(async |is_retry| {
            let mut producers = Vec::new();
            for (leader, led) in self.by_leader(partitions, is_retry).await? {
                for chunk in led.chunks(MAX_PARTITIONS) {
                    let response = self.client.broker(leader).await?.send(describe_request(chunk)).await?;
                    producers.extend(producers_of(&response)?);
                }
            }
            producers.sort_by(|a, b| (&a.partition, a.producer).cmp(&(&b.partition, b.producer)));
            Ok(producers)
        })
        .await
    }

    async fn by_leader<'a>(
        &self,
        partitions: &'a BTreeSet<TopicPartition>,
        is_retry: bool,
    ) -> Result<BTreeMap<i32, Vec<&'a TopicPartition>>, ClientError> {
        if is_retry {
            let topics: BTreeSet<String> = partitions.iter().map(|at| at.topic.clone()).collect();
            self.client.refresh(Some(&Vec::from_iter(topics))).await?;
        }
        let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for at in partitions {
            let leader = self.known_leader(&at.topic, at.partition, false).await?;
            by_leader.entry(leader.broker).or_default().push(at);
        }
        Ok(by_leader)
    }

    /// Ends a producer's open transaction in one partition, without its coordinator. This breaks the atomicity
    /// of any transaction that [`Admin::check_open_transactions`] does not find hanging.
    pub async fn abort_transaction(&self, open: &ProducerState) -> Result<(), ClientError> {
        let at = &open.partition;
        let what = || format!("aborting the transaction of producer {} in {at}", open.producer.id.0);
        let topic = WritableTxnMarkerTopic::default()
            .with_name(TopicName(text(&at.topic)))
            .with_partition_indexes(vec![at.partition]);
        let marker = WritableMarker {
            producer: open.producer,
            is_commit: false,
            // A higher epoch would fence the producer's real coordinator.
            coordinator_epoch: open.coordinator_epoch.max(0),
            version: TransactionVersion::V0,
            topics: vec![topic],
        };
        // The marker is sent only once, because a repetition could end the producer's next transaction.
        let (connection, _) = self.leader_of(&at.topic, at.partition, false).await?;
        let response = connection
            .write_txn_markers(WriteTxnMarkersRequest { markers: vec![marker], receipts: None })
            .await?;
        let topics = response.markers.iter().flat_map(|marker| &marker.topics);
        let result = topics.flat_map(|topic| &topic.partitions).next().ok_or_else(|| missing(&what()))?;
        ApiError::check_code(result.error_code).map_err(|error| ClientError::refused(what(), error))
    }
}

fn describe_request(partitions: &[&TopicPartition]) -> DescribeProducersRequest {
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|of_topic| {
        TopicRequest::default()
            .with_name(TopicName(text(&of_topic[0].topic)))
            .with_partition_indexes(of_topic.iter().map(|at| at.partition).collect())
    });
    DescribeProducersRequest::default().with_topics(topics.collect())
}

fn producers_of(response: &DescribeProducersResponse) -> Result<Vec<ProducerState>, ClientError> {
    let mut producers = Vec::new();
    for topic in &response.topics {
        for found in &topic.partitions {
            let at = TopicPartition::new(topic.name.as_str(), found.partition_index);
            check_error(found.error_code, found.error_message.as_ref())
                .map_err(|error| ClientError::refused(format!("producers of {at}"), error))?;
            producers.extend(found.active_producers.iter().map(|state| ProducerState {
                partition: at.clone(),
                producer: ProducerIdAndEpoch::new(
                    *state.producer_id,
                    state.producer_epoch.try_into().unwrap_or(-1),
                ),
                last_sequence: state.last_sequence,
                last_timestamp_ms: state.last_timestamp,
                coordinator_epoch: state.coordinator_epoch,
                transaction_start_offset: Some(state.current_txn_start_offset).filter(|offset| *offset >= 0),
            }));
        }
    }
    Ok(producers)
}
