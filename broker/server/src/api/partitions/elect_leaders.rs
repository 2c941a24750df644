//! ElectLeaders (key 43, KIP-183, KIP-460): preferred or unclean elections on request.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use ottla_controller::{ElectionType, Reply, Request};
use ottla_protocol::StrBytes;
use ottla_types::{ApiError, ErrorCode, TopicPartition};
use std::collections::BTreeMap;

pub async fn handle(context: &Context, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let kind = match (context.version, request.election_type) {
        (0, _) | (1.., 0) => ElectionType::Preferred,
        (1.., 1) => ElectionType::Unclean,
        _ => return error_response(context, ErrorCode::InvalidRequest),
    };
    let partitions = named_partitions(&request);
    match context.submit(Request::ElectLeaders { kind, partitions }).await {
        Ok(Reply::ElectLeaders(results)) => build_response(results),
        Ok(_) => error_response(context, ErrorCode::UnknownServerError),
        Err(error) => error_response(context, error),
    }
}

/// Fails the request and each partition that it names.
pub fn refuse(context: &Context, request: &ElectLeadersRequest, error: &ApiError) -> ElectLeadersResponse {
    let results =
        named_partitions(request).into_iter().flatten().map(|partition| (partition, Err(error.clone())));
    let results = build_response(results.collect()).replica_election_results;
    error_response(context, error.code).with_replica_election_results(results)
}

/// Returns `None` for all partitions.
fn named_partitions(request: &ElectLeadersRequest) -> Option<Vec<TopicPartition>> {
    let named = request.topic_partitions.as_ref()?.iter().flat_map(|topic| {
        topic.partitions.iter().map(|&partition| TopicPartition::new(topic.topic.to_string(), partition))
    });
    Some(named.collect())
}

fn error_response(context: &Context, error: ErrorCode) -> ElectLeadersResponse {
    let response = ElectLeadersResponse::default();
    if context.version >= 1 { response.with_error_code(error.code()) } else { response }
}

fn build_response(results: Vec<(TopicPartition, Result<(), ApiError>)>) -> ElectLeadersResponse {
    let mut topics: BTreeMap<String, Vec<PartitionResult>> = BTreeMap::new();
    for (partition, result) in results {
        let entry = PartitionResult::default().with_partition_id(partition.partition);
        topics.entry(partition.topic).or_default().push(entry.with_result(result));
    }
    let results = topics.into_iter().map(|(topic, partitions)| {
        ReplicaElectionResult::default()
            .with_topic(TopicName(StrBytes::from_string(topic)))
            .with_partition_result(partitions)
    });
    ElectLeadersResponse::default().with_replica_election_results(results.collect())
}
