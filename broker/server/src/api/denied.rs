//! The responses to requests that lack a permission on the cluster. Like Kafka's `getErrorResponse`, they
//! repeat the error for each item where clients look for it there.

use super::errors::WithResult;
use kafka_protocol::messages::*;
use ottla_types::{ApiError, ErrorCode};

pub(super) const ERROR: ErrorCode = ErrorCode::ClusterAuthorizationFailed;

pub(super) fn error() -> ApiError {
    ApiError::new(ERROR, "Cluster authorization failed.")
}

/// A response or an entry of one, with the error and its message.
pub(super) fn failed<T: WithResult + Default>() -> T {
    T::default().with_result(Err(error()))
}

pub(super) fn describe_credentials(
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    use describe_user_scram_credentials_response::DescribeUserScramCredentialsResult as Entry;
    let results = request.users.iter().flatten().map(|user| failed::<Entry>().with_user(user.name.clone()));
    failed::<DescribeUserScramCredentialsResponse>().with_results(results.collect())
}

pub(super) fn reassign(request: &AlterPartitionReassignmentsRequest) -> AlterPartitionReassignmentsResponse {
    use alter_partition_reassignments_response::{ReassignablePartitionResponse, ReassignableTopicResponse};
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            failed::<ReassignablePartitionResponse>().with_partition_index(partition.partition_index)
        });
        ReassignableTopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    failed::<AlterPartitionReassignmentsResponse>().with_responses(topics.collect())
}
