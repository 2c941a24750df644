//! Writes errors into responses, and extracts their codes for the error metrics.

use kafka_protocol::messages::*;
use ottla_core::controller::ApiError;
use ottla_protocol::StrBytes;

/// A response, or an entry of one, with `error_code` and `error_message` fields.
pub trait WithResult {
    /// Sets both fields if `result` is an error.
    fn with_result(self, result: Result<(), ApiError>) -> Self;
}

macro_rules! with_result {
    ($($response:ty,)*) => {
        $(impl WithResult for $response {
            fn with_result(self, result: Result<(), ApiError>) -> Self {
                let Err(ApiError { code, message }) = result else { return self };
                self.with_error_code(code.code()).with_error_message(message.map(StrBytes::from_string))
            }
        })*
    };
}

with_result! {
    AddRaftVoterResponse,
    AlterPartitionReassignmentsResponse,
    DescribeAclsResponse,
    DescribeClientQuotasResponse,
    DescribeUserScramCredentialsResponse,
    ListPartitionReassignmentsResponse,
    RemoveRaftVoterResponse,
    UnregisterBrokerResponse,
    UpdateFeaturesResponse,
    alter_client_quotas_response::EntryData,
    alter_configs_response::AlterConfigsResourceResponse,
    alter_partition_reassignments_response::ReassignablePartitionResponse,
    alter_user_scram_credentials_response::AlterUserScramCredentialsResult,
    create_acls_response::AclCreationResult,
    create_partitions_response::CreatePartitionsTopicResult,
    delete_acls_response::DeleteAclsFilterResult,
    describe_user_scram_credentials_response::DescribeUserScramCredentialsResult,
    elect_leaders_response::PartitionResult,
    incremental_alter_configs_response::AlterConfigsResourceResponse,
}

pub trait ErrorCodes {
    /// Visits every error code in the response, including success.
    fn each_code(&self, visit: &mut dyn FnMut(i16));
}

/// Each row lists where a response has codes: a top-level field, `[list]` or `[list / nested_list]`.
macro_rules! codes {
    ($($response:ident: $($top_level:ident)? $([$list:ident $(/ $inner:ident)?])*;)*) => {
        $(impl ErrorCodes for $response {
            fn each_code(&self, visit: &mut dyn FnMut(i16)) {
                let _ = &visit;
                $(codes!(@top_level self visit $top_level);)?
                $(codes!(@list self visit $list $($inner)?);)*
            }
        })*
    };
    (@top_level $self:ident $visit:ident $top_level:ident) => { $visit($self.$top_level) };
    (@list $self:ident $visit:ident $list:ident) => {
        $self.$list.iter().for_each(|item| $visit(item.error_code))
    };
    (@list $self:ident $visit:ident $list:ident $inner:ident) => {
        $self.$list.iter().flat_map(|item| &item.$inner).for_each(|item| $visit(item.error_code))
    };
}

codes! {
    AddOffsetsToTxnResponse: error_code;
    AddRaftVoterResponse: error_code;
    AlterClientQuotasResponse: [entries];
    AlterConfigsResponse: [responses];
    AlterPartitionReassignmentsResponse: error_code [responses / partitions];
    AlterReplicaLogDirsResponse: [results / partitions];
    AlterUserScramCredentialsResponse: [results];
    ApiVersionsResponse: error_code;
    ConsumerGroupDescribeResponse: [groups];
    ConsumerGroupHeartbeatResponse: error_code;
    CreateAclsResponse: [results];
    CreatePartitionsResponse: [results];
    CreateTopicsResponse: [topics];
    DeleteAclsResponse: [filter_results];
    DeleteGroupsResponse: [results];
    DeleteRecordsResponse: [topics / partitions];
    DeleteTopicsResponse: [responses];
    DescribeAclsResponse: error_code;
    DescribeClientQuotasResponse: error_code;
    DescribeClusterResponse: error_code;
    DescribeConfigsResponse: [results];
    DescribeGroupsResponse: [groups];
    DescribeProducersResponse: [topics / partitions];
    DescribeQuorumResponse: error_code [topics / partitions];
    DescribeTopicPartitionsResponse: [topics] [topics / partitions];
    DescribeTransactionsResponse: [transaction_states];
    DescribeUserScramCredentialsResponse: error_code [results];
    ElectLeadersResponse: error_code [replica_election_results / partition_result];
    EndTxnResponse: error_code;
    FindCoordinatorResponse: error_code [coordinators];
    HeartbeatResponse: error_code;
    IncrementalAlterConfigsResponse: [responses];
    InitProducerIdResponse: error_code;
    JoinGroupResponse: error_code;
    LeaveGroupResponse: error_code [members];
    ListConfigResourcesResponse: error_code;
    ListGroupsResponse: error_code;
    ListOffsetsResponse: [topics / partitions];
    ListPartitionReassignmentsResponse: error_code;
    ListTransactionsResponse: error_code;
    MetadataResponse: error_code [topics] [topics / partitions];
    OffsetCommitResponse: [topics / partitions];
    OffsetDeleteResponse: error_code [topics / partitions];
    OffsetFetchResponse: error_code [topics / partitions] [groups];
    OffsetForLeaderEpochResponse: [topics / partitions];
    ProduceResponse: [responses / partition_responses];
    RemoveRaftVoterResponse: error_code;
    SaslAuthenticateResponse: error_code;
    SaslHandshakeResponse: error_code;
    SyncGroupResponse: error_code;
    TxnOffsetCommitResponse: [topics / partitions];
    UnregisterBrokerResponse: error_code;
    UpdateFeaturesResponse: error_code [results];
}

impl ErrorCodes for AddPartitionsToTxnResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        let batched = self.results_by_transaction.iter().flat_map(|transaction| &transaction.topic_results);
        let topics = batched.chain(&self.results_by_topic_v3_and_below);
        topics
            .flat_map(|topic| &topic.results_by_partition)
            .for_each(|item| visit(item.partition_error_code));
    }
}

impl ErrorCodes for WriteTxnMarkersResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        let topics = self.markers.iter().flat_map(|marker| &marker.topics);
        topics.flat_map(|topic| &topic.partitions).for_each(|item| visit(item.error_code));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    #[test]
    fn codes_are_visited_at_every_depth() {
        let partition = MetadataResponsePartition::default().with_error_code(5);
        let topic = MetadataResponseTopic::default().with_error_code(3).with_partitions(vec![partition]);
        let response = MetadataResponse::default().with_topics(vec![topic]);
        let mut codes = Vec::new();
        response.each_code(&mut |code| codes.push(code));
        assert_eq!(codes, [0, 3, 5]);
    }
}
