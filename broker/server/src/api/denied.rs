//! The responses to requests that lack a permission on the cluster. Like Kafka's `getErrorResponse`, they
//! repeat the error for each item where clients look for it there.

use super::Context;
use super::acls::{create_acls, delete_acls, describe_acls};
use super::errors::WithResult;
use super::partitions::{alter_replica_log_dirs, describe_log_dirs, elect_leaders};
use super::quotas::alter_client_quotas;
use super::users::alter_user_scram_credentials;
use crate::network::Response;
use kafka_protocol::messages::*;
use ottla_core::controller::ApiError;
use ottla_protocol::RequestBody;
use ottla_types::ErrorCode;

const ERROR: ErrorCode = ErrorCode::ClusterAuthorizationFailed;
const CODE: i16 = ERROR.code();

fn error() -> ApiError {
    ApiError::new(ERROR, "Cluster authorization failed.")
}

/// A response or an entry of one, with the error and its message.
fn failed<T: WithResult + Default>() -> T {
    T::default().with_result(Err(error()))
}

pub(super) fn response(context: &Context, body: &RequestBody) -> Response {
    match body {
        RequestBody::CreateAcls(request) => context.reply(&create_acls::refuse(request, error())),
        RequestBody::DeleteAcls(request) => context.reply(&delete_acls::refuse(request, error())),
        RequestBody::DescribeAcls(_) => context.reply(&describe_acls::refuse(error())),
        RequestBody::AlterUserScramCredentials(request) => {
            context.reply(&alter_user_scram_credentials::refuse(request, &error()))
        }
        RequestBody::DescribeUserScramCredentials(request) => context.reply(&describe_credentials(request)),
        RequestBody::AlterClientQuotas(request) => {
            context.reply(&alter_client_quotas::refuse(request, &error()))
        }
        RequestBody::DescribeClientQuotas(_) => {
            context.reply(&failed::<DescribeClientQuotasResponse>().with_entries(None))
        }
        RequestBody::AlterPartitionReassignments(request) => context.reply(&reassign(request)),
        RequestBody::ListPartitionReassignments(_) => {
            context.reply(&failed::<ListPartitionReassignmentsResponse>())
        }
        RequestBody::AlterReplicaLogDirs(request) => {
            context.reply(&alter_replica_log_dirs::respond(request, |_, _| ERROR))
        }
        RequestBody::DescribeLogDirs(_) => describe_log_dirs::refuse(context, ERROR),
        RequestBody::ElectLeaders(request) => {
            context.reply(&elect_leaders::refuse(context, request, &error()))
        }
        RequestBody::UpdateFeatures(_) => context.reply(&failed::<UpdateFeaturesResponse>()),
        RequestBody::UnregisterBroker(_) => context.reply(&failed::<UnregisterBrokerResponse>()),
        RequestBody::AddRaftVoter(_) => context.reply(&failed::<AddRaftVoterResponse>()),
        RequestBody::RemoveRaftVoter(_) => context.reply(&failed::<RemoveRaftVoterResponse>()),
        RequestBody::DescribeQuorum(_) => {
            context.reply(&DescribeQuorumResponse::default().with_error_code(CODE))
        }
        RequestBody::ListConfigResources(_) => {
            context.reply(&ListConfigResourcesResponse::default().with_error_code(CODE))
        }
        _ => context.refuse_by_closing(ERROR, "the request is not authorized"),
    }
}

fn describe_credentials(
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    use describe_user_scram_credentials_response::DescribeUserScramCredentialsResult as Entry;
    let results = request.users.iter().flatten().map(|user| failed::<Entry>().with_user(user.name.clone()));
    failed::<DescribeUserScramCredentialsResponse>().with_results(results.collect())
}

fn reassign(request: &AlterPartitionReassignmentsRequest) -> AlterPartitionReassignmentsResponse {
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
