//! The ListOffsets requests of followers whose fetch offset is out of range.

use super::FetcherContext;
use super::effects::EffectTarget;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    BrokerId as WireBrokerId, ListOffsetsRequest, ListOffsetsResponse, TopicName,
};
use kafka_protocol::protocol::Decodable;
use ottla_client::Connection;
use ottla_node::rpc::versions::LIST_OFFSETS_VERSION;
use ottla_protocol::{RequestBody, StrBytes};
use ottla_replication_core::LeaderOffsets;
use ottla_types::{BrokerId, ErrorCode, Offset};
use std::collections::BTreeMap;

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

/// Looks up the leader's log start and log end offsets. The results are in the order of `targets`.
pub(super) async fn leader_offsets(
    context: &FetcherContext,
    connection: &Connection,
    targets: &[EffectTarget],
) -> Vec<Result<LeaderOffsets, ErrorCode>> {
    // A request may name a partition only once. The leader handles the two in order, so no start exceeds its end.
    let (starts, ends) = tokio::join!(
        biased;
        list_offsets(context, connection, targets, EARLIEST),
        list_offsets(context, connection, targets, LATEST),
    );
    let both = |(start, end): (Result<Offset, ErrorCode>, Result<Offset, ErrorCode>)| {
        Ok(LeaderOffsets { log_start_offset: start?, log_end_offset: end? })
    };
    starts.into_iter().zip(ends).map(both).collect()
}

async fn list_offsets(
    context: &FetcherContext,
    connection: &Connection,
    targets: &[EffectTarget],
    timestamp: i64,
) -> Vec<Result<Offset, ErrorCode>> {
    let body = RequestBody::ListOffsets(list_offsets_request(context.me, targets, timestamp));
    let response = connection.exchange(&body, LIST_OFFSETS_VERSION, context.socket_timeout).await.ok();
    let response =
        response.and_then(|mut body| ListOffsetsResponse::decode(&mut body, LIST_OFFSETS_VERSION).ok());
    let mut results = BTreeMap::new();
    for topic in response.iter().flat_map(|response| &response.topics) {
        for partition in &topic.partitions {
            let result = match ErrorCode::from_code(partition.error_code) {
                ErrorCode::None => Ok(partition.offset),
                error => Err(error),
            };
            results.insert((topic.name.as_str(), partition.partition_index), result);
        }
    }
    let result_of = |target: &EffectTarget| {
        let key = (&*target.replica.topic, target.replica.id.partition);
        results.get(&key).copied().unwrap_or(Err(ErrorCode::NetworkException))
    };
    targets.iter().map(result_of).collect()
}

fn list_offsets_request(me: BrokerId, targets: &[EffectTarget], timestamp: i64) -> ListOffsetsRequest {
    let mut by_topic: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for target in targets {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(target.replica.id.partition)
            .with_current_leader_epoch(target.leader_epoch.0)
            .with_timestamp(timestamp);
        by_topic.entry(&target.replica.topic).or_default().push(partition);
    }
    let topics = by_topic.into_iter().map(|(name, partitions)| {
        ListOffsetsTopic::default()
            .with_name(TopicName(StrBytes::from_string(name.to_owned())))
            .with_partitions(partitions)
    });
    ListOffsetsRequest::default().with_replica_id(WireBrokerId(me.0)).with_topics(topics.collect())
}
