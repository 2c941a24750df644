//! AlterPartitionReassignments (key 45, KIP-455): starts or cancels reassignments.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, TopicName,
};
use ottla_controller::{Reply, Request};
use ottla_protocol::StrBytes;
use ottla_types::{ApiError, BrokerId, ErrorCode, TopicPartition};

/// Responds once the reassignments have started, without waiting for replication.
pub async fn handle(
    context: &Context,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let moves = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let replicas =
                partition.replicas.as_ref().map(|ids| ids.iter().map(|id| BrokerId(id.0)).collect());
            (TopicPartition::new(topic.name.to_string(), partition.partition_index), replicas)
        })
    });
    let moves = moves.collect();
    // Version 0 lacks the flag and always allows the change.
    let allow_replication_factor_change = context.version < 1 || request.allow_replication_factor_change;
    let command = Request::Reassign { moves, allow_replication_factor_change };
    let response = AlterPartitionReassignmentsResponse::default();
    let response = if context.version >= 1 {
        response.with_allow_replication_factor_change(allow_replication_factor_change)
    } else {
        response
    };
    match context.submit(command).await {
        Ok(Reply::Reassign(results)) => response.with_responses(topics(results)),
        Ok(_) => response.with_error_code(ErrorCode::UnknownServerError.code()),
        Err(error) => response.with_error_code(error.code()),
    }
}

fn topics(results: Vec<(TopicPartition, Result<(), ApiError>)>) -> Vec<ReassignableTopicResponse> {
    let mut topics: Vec<ReassignableTopicResponse> = Vec::new();
    for (partition, result) in results {
        let entry = ReassignablePartitionResponse::default().with_partition_index(partition.partition);
        let entry = entry.with_result(result);
        match topics.last_mut().filter(|topic| *topic.name.as_str() == *partition.topic) {
            Some(topic) => topic.partitions.push(entry),
            None => topics.push(
                ReassignableTopicResponse::default()
                    .with_name(TopicName(StrBytes::from_string(partition.topic)))
                    .with_partitions(vec![entry]),
            ),
        }
    }
    topics
}
