//! Declares each served API in one row. After a change, `tests/run generate` advertises and decodes it.
//!
//! A row has, in this order:
//! - how long the request can wait, see [`Wait`];
//! - its permission: `Nothing`, `PerResource` if the handler checks each topic, group or transactional id, or an
//!   operation on the `Cluster` with the response that the request `else` gets;
//! - for a read that can name a resource twice, the step that `first` removes the duplicates;
//! - the handler.

use super::denied::{self, failed};
use super::duplicates::{self, merge, unique};
use super::errors::or_error;
use super::row::{IntoResponse, Wait, apis};
use super::{Context, api_versions, boxed, listing};
use super::{
    acls::*, cluster::*, configs::*, groups::*, partitions::*, quotas::*, records::*, shares::*, topics::*,
    transactions::*, users::*,
};
use kafka_protocol::messages as m;
use ottla_node::network::Response;
use ottla_protocol::{ApiKey, RequestBody};
use ottla_types::acl::{Operation, Resource};

apis! { |context, request|
    Produce: Replication, PerResource => produce::handle(context, request).await;
    Fetch: LongPoll, PerResource
        => fetch::handle(context, &mut fetch::FetchRequest::from_message(request, context.version)).await;
    ListOffsets: Brief, PerResource => list_offsets::handle(context, &request).await;
    Metadata: Brief, PerResource,
        first duplicates::metadata(&mut request)
        => metadata::handle_unless_outdated(context, request).await;
    OffsetCommit: Brief, PerResource => offset_commit::handle(context, request).await;
    OffsetFetch: Brief, PerResource,
        first duplicates::offset_fetch(&mut request)
        => offset_fetch::handle(context, request).await;
    FindCoordinator: Brief, PerResource,
        first unique(&mut request.coordinator_keys)
        => find_coordinator::handle(context, &request).await;
    JoinGroup: LongPoll, PerResource => join_group::handle(context, request).await;
    Heartbeat: Brief, PerResource => heartbeat::handle(context, request).await;
    LeaveGroup: Brief, PerResource => leave_group::handle(context, request).await;
    SyncGroup: LongPoll, PerResource => sync_group::handle(context, request).await;
    DescribeGroups: Brief, PerResource,
        first unique(&mut request.groups)
        => describe_groups::handle(context, &request).await;
    ListGroups: Brief, PerResource,
        first (unique(&mut request.states_filter), unique(&mut request.types_filter))
        => listing::whole(context, list_groups::handle(context, &request)).await;
    SaslHandshake: Brief, Nothing => sasl::handshake();
    ApiVersions: Brief, Nothing => api_versions::handle(context, &request);
    CreateTopics: Brief, PerResource => create_topics::handle(context, request).await;
    DeleteTopics: Brief, PerResource => delete_topics::handle(context, request).await;
    DeleteRecords: Brief, PerResource => delete_records::handle(context, request).await;
    InitProducerId: Brief, PerResource => init_producer_id::handle(context, &request).await;
    OffsetForLeaderEpoch: Brief, PerResource => offset_for_leader_epoch::handle(context, &request);
    AddPartitionsToTxn: Brief, PerResource => add_partitions_to_txn::handle(context, &request).await;
    AddOffsetsToTxn: Brief, PerResource => add_offsets_to_txn::handle(context, &request).await;
    EndTxn: Brief, PerResource => end_txn::handle(context, &request).await;
    WriteTxnMarkers: Brief, PerResource => write_txn_markers::handle(context, &request).await;
    TxnOffsetCommit: Brief, PerResource => txn_offset_commit::handle(context, request).await;
    DescribeAcls: Brief, Cluster(Describe),
        else describe_acls::refuse(denied::error())
        => listing::whole(context, async { describe_acls::handle(context, &request) }).await;
    CreateAcls: Brief, Cluster(Alter),
        else create_acls::refuse(&request, denied::error())
        => create_acls::handle(context, request).await;
    DeleteAcls: Brief, Cluster(Alter),
        else delete_acls::refuse(&request, denied::error())
        => delete_acls::handle(context, request).await;
    DescribeConfigs: Brief, PerResource,
        first duplicates::describe_configs(&mut request)
        => describe_configs::handle(context, &request).await;
    AlterConfigs: Brief, PerResource => alter_configs::handle(context, request).await;
    AlterReplicaLogDirs: Brief, Cluster(Alter),
        else alter_replica_log_dirs::respond(&request, |_, _| denied::ERROR)
        => alter_replica_log_dirs::handle(context, &request);
    DescribeLogDirs: Brief, Cluster(Describe),
        else describe_log_dirs::refuse(denied::ERROR)
        => listing::whole(context, async { describe_log_dirs::handle(context, &request) }).await;
    SaslAuthenticate: Brief, Nothing => sasl::authenticate();
    CreatePartitions: Brief, PerResource => create_partitions::handle(context, request).await;
    DeleteGroups: Brief, PerResource => delete_groups::handle(context, request).await;
    ElectLeaders: Brief, Cluster(Alter),
        else elect_leaders::refuse(context, &request, &denied::error())
        => elect_leaders::handle(context, request).await;
    IncrementalAlterConfigs: Brief, PerResource => incremental_alter_configs::handle(context, request).await;
    AlterPartitionReassignments: Brief, Cluster(Alter),
        else denied::reassign(&request)
        => alter_partition_reassignments::handle(context, request).await;
    ListPartitionReassignments: Brief, Cluster(Describe),
        else failed::<m::ListPartitionReassignmentsResponse>(),
        first merge(request.topics.as_mut(), |it| it.name.clone(), |it| &mut it.partition_indexes)
        => listing::whole(context, async { list_partition_reassignments::handle(context, &request) }).await;
    OffsetDelete: Brief, PerResource => offset_delete::handle(context, request).await;
    DescribeClientQuotas: Brief, Cluster(DescribeConfigs),
        else failed::<m::DescribeClientQuotasResponse>().with_entries(None)
        => listing::whole(context, async { describe_client_quotas::handle(context, &request) }).await;
    AlterClientQuotas: Brief, Cluster(AlterConfigs),
        else alter_client_quotas::refuse(&request, &denied::error())
        => alter_client_quotas::handle(context, request).await;
    DescribeUserScramCredentials: Brief, Cluster(Describe),
        else denied::describe_credentials(&request)
        => listing::whole(context, async { describe_user_scram_credentials::handle(context, &request) }).await;
    AlterUserScramCredentials: Brief, Cluster(Alter),
        else alter_user_scram_credentials::refuse(&request, &denied::error())
        => alter_user_scram_credentials::handle(context, &request).await;
    DescribeQuorum: Brief, Cluster(Describe),
        else m::DescribeQuorumResponse::default().with_error_code(denied::ERROR.code())
        => describe_quorum::handle(context, &request).await;
    UpdateFeatures: Brief, Cluster(Alter),
        else failed::<m::UpdateFeaturesResponse>()
        => update_features::handle(context, request).await;
    DescribeCluster: Brief, Nothing => describe_cluster::handle(context, &request);
    DescribeProducers: Brief, PerResource,
        first merge(Some(&mut request.topics), |it| it.name.clone(), |it| &mut it.partition_indexes)
        => listing::whole(context, async { describe_producers::handle(context, &request) }).await;
    UnregisterBroker: Brief, Cluster(Alter),
        else failed::<m::UnregisterBrokerResponse>()
        => unregister_broker::handle(context, &request).await;
    DescribeTransactions: Brief, PerResource,
        first unique(&mut request.transactional_ids)
        => describe_transactions::handle(context, request);
    ListTransactions: Brief, PerResource
        => listing::whole(context, list_transactions::handle(context, &request)).await;
    ConsumerGroupHeartbeat: Brief, PerResource => consumer_group_heartbeat::handle(context, request).await;
    ConsumerGroupDescribe: Brief, PerResource,
        first unique(&mut request.group_ids)
        => consumer_group_describe::handle(context, &request).await;
    ListConfigResources: Brief, Cluster(DescribeConfigs),
        else m::ListConfigResourcesResponse::default().with_error_code(denied::ERROR.code()),
        first unique(&mut request.resource_types)
        => listing::whole(context, async { list_config_resources::handle(context, &request) }).await;
    DescribeTopicPartitions: Brief, PerResource => describe_topic_partitions::handle(context, &request);
    ShareGroupHeartbeat: Brief, PerResource => or_error(share_group_heartbeat::handle(context, &request).await);
    ShareGroupDescribe: Brief, PerResource,
        first unique(&mut request.group_ids)
        => share_group_describe::handle(context, &request).await;
    ShareFetch: LongPoll, PerResource => or_error(share_fetch::handle(context, &request).await);
    ShareAcknowledge: Replication, PerResource => or_error(share_acknowledge::handle(context, &request).await);
    AddRaftVoter: Brief, Cluster(Alter),
        else failed::<m::AddRaftVoterResponse>()
        => add_raft_voter::handle(context, request).await;
    RemoveRaftVoter: Brief, Cluster(Alter),
        else failed::<m::RemoveRaftVoterResponse>()
        => remove_raft_voter::handle(context, request).await;
    DescribeShareGroupOffsets: Brief, PerResource,
        first duplicates::describe_share_group_offsets(&mut request)
        => describe_share_group_offsets::handle(context, &request).await;
    AlterShareGroupOffsets: Brief, PerResource
        => or_error(alter_share_group_offsets::handle(context, &request).await);
    DeleteShareGroupOffsets: Brief, PerResource
        => or_error(delete_share_group_offsets::handle(context, &request).await);
}
