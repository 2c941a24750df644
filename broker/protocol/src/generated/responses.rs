// This file is written by broker/protocol/generate.py.

use crate::response::{ResponseBody, error_fields};
use kafka_protocol::messages as m;

impl ResponseBody for m::produce_response::ProduceResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.responses {
            for it in &it.partition_responses {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::produce_response::PartitionProduceResponse);

impl ResponseBody for m::fetch_response::FetchResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.responses {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::list_offsets_response::ListOffsetsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.topics {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::metadata_response::MetadataResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.topics {
            visit(it.error_code);
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::offset_commit_response::OffsetCommitResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.topics {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::offset_fetch_response::OffsetFetchResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.topics {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
        visit(self.error_code);
        for it in &self.groups {
            for it in &it.topics {
                for it in &it.partitions {
                    visit(it.error_code);
                }
            }
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::find_coordinator_response::FindCoordinatorResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.coordinators {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::find_coordinator_response::FindCoordinatorResponse);
error_fields!(m::find_coordinator_response::Coordinator);

impl ResponseBody for m::join_group_response::JoinGroupResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::heartbeat_response::HeartbeatResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::leave_group_response::LeaveGroupResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.members {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::sync_group_response::SyncGroupResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::describe_groups_response::DescribeGroupsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.groups {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::describe_groups_response::DescribedGroup);

impl ResponseBody for m::list_groups_response::ListGroupsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::sasl_handshake_response::SaslHandshakeResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
}

impl ResponseBody for m::api_versions_response::ApiVersionsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::create_topics_response::CreateTopicsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.topics {
            visit(it.error_code);
            visit(it.topic_config_error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::create_topics_response::CreatableTopicResult);

impl ResponseBody for m::delete_topics_response::DeleteTopicsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.responses {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::delete_topics_response::DeletableTopicResult);

impl ResponseBody for m::delete_records_response::DeleteRecordsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.topics {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::init_producer_id_response::InitProducerIdResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::offset_for_leader_epoch_response::OffsetForLeaderEpochResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.topics {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::add_partitions_to_txn_response::AddPartitionsToTxnResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.results_by_transaction {
            for it in &it.topic_results {
                for it in &it.results_by_partition {
                    visit(it.partition_error_code);
                }
            }
        }
        for it in &self.results_by_topic_v3_and_below {
            for it in &it.results_by_partition {
                visit(it.partition_error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::add_offsets_to_txn_response::AddOffsetsToTxnResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::end_txn_response::EndTxnResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::write_txn_markers_response::WriteTxnMarkersResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.markers {
            for it in &it.topics {
                for it in &it.partitions {
                    visit(it.error_code);
                }
            }
        }
    }
}

impl ResponseBody for m::txn_offset_commit_response::TxnOffsetCommitResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.topics {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::describe_acls_response::DescribeAclsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::describe_acls_response::DescribeAclsResponse);

impl ResponseBody for m::create_acls_response::CreateAclsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.results {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::create_acls_response::AclCreationResult);

impl ResponseBody for m::delete_acls_response::DeleteAclsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.filter_results {
            visit(it.error_code);
            for it in &it.matching_acls {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::delete_acls_response::DeleteAclsFilterResult);
error_fields!(m::delete_acls_response::DeleteAclsMatchingAcl);

impl ResponseBody for m::describe_configs_response::DescribeConfigsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.results {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::describe_configs_response::DescribeConfigsResult);

impl ResponseBody for m::alter_configs_response::AlterConfigsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.responses {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::alter_configs_response::AlterConfigsResourceResponse);

impl ResponseBody for m::alter_replica_log_dirs_response::AlterReplicaLogDirsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.results {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for crate::newer_messages::describe_log_dirs_response::DescribeLogDirsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.results {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::sasl_authenticate_response::SaslAuthenticateResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
}
error_fields!(m::sasl_authenticate_response::SaslAuthenticateResponse);

impl ResponseBody for m::create_partitions_response::CreatePartitionsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.results {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::create_partitions_response::CreatePartitionsTopicResult);

impl ResponseBody for m::delete_groups_response::DeleteGroupsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.results {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::elect_leaders_response::ElectLeadersResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.replica_election_results {
            for it in &it.partition_result {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::elect_leaders_response::PartitionResult);

impl ResponseBody for m::incremental_alter_configs_response::IncrementalAlterConfigsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.responses {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::incremental_alter_configs_response::AlterConfigsResourceResponse);

impl ResponseBody for m::alter_partition_reassignments_response::AlterPartitionReassignmentsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.responses {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::alter_partition_reassignments_response::AlterPartitionReassignmentsResponse);
error_fields!(m::alter_partition_reassignments_response::ReassignablePartitionResponse);

impl ResponseBody for m::list_partition_reassignments_response::ListPartitionReassignmentsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::list_partition_reassignments_response::ListPartitionReassignmentsResponse);

impl ResponseBody for m::offset_delete_response::OffsetDeleteResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.topics {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::describe_client_quotas_response::DescribeClientQuotasResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::describe_client_quotas_response::DescribeClientQuotasResponse);

impl ResponseBody for m::alter_client_quotas_response::AlterClientQuotasResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.entries {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::alter_client_quotas_response::EntryData);

impl ResponseBody for m::describe_user_scram_credentials_response::DescribeUserScramCredentialsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.results {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::describe_user_scram_credentials_response::DescribeUserScramCredentialsResponse);
error_fields!(m::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult);

impl ResponseBody for m::alter_user_scram_credentials_response::AlterUserScramCredentialsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.results {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::alter_user_scram_credentials_response::AlterUserScramCredentialsResult);

impl ResponseBody for m::describe_quorum_response::DescribeQuorumResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.topics {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
}
error_fields!(m::describe_quorum_response::DescribeQuorumResponse);
error_fields!(m::describe_quorum_response::PartitionData);

impl ResponseBody for m::update_features_response::UpdateFeaturesResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.results {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::update_features_response::UpdateFeaturesResponse);
error_fields!(m::update_features_response::UpdatableFeatureResult);

impl ResponseBody for m::describe_cluster_response::DescribeClusterResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::describe_cluster_response::DescribeClusterResponse);

impl ResponseBody for m::describe_producers_response::DescribeProducersResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.topics {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::describe_producers_response::PartitionResponse);

impl ResponseBody for m::unregister_broker_response::UnregisterBrokerResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::unregister_broker_response::UnregisterBrokerResponse);

impl ResponseBody for m::describe_transactions_response::DescribeTransactionsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.transaction_states {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::list_transactions_response::ListTransactionsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse);

impl ResponseBody for m::consumer_group_describe_response::ConsumerGroupDescribeResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.groups {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::consumer_group_describe_response::DescribedGroup);

impl ResponseBody for m::list_config_resources_response::ListConfigResourcesResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::describe_topic_partitions_response::DescribeTopicPartitionsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.topics {
            visit(it.error_code);
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}

impl ResponseBody for m::share_group_heartbeat_response::ShareGroupHeartbeatResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::share_group_heartbeat_response::ShareGroupHeartbeatResponse);

impl ResponseBody for m::share_group_describe_response::ShareGroupDescribeResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.groups {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::share_group_describe_response::DescribedGroup);

impl ResponseBody for crate::newer_messages::share_fetch_response::ShareFetchResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.responses {
            for it in &it.partitions {
                visit(it.error_code);
                visit(it.acknowledge_error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(crate::newer_messages::share_fetch_response::ShareFetchResponse);
error_fields!(crate::newer_messages::share_fetch_response::PartitionData);

impl ResponseBody for crate::newer_messages::share_acknowledge_response::ShareAcknowledgeResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.responses {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(crate::newer_messages::share_acknowledge_response::ShareAcknowledgeResponse);
error_fields!(crate::newer_messages::share_acknowledge_response::PartitionData);

impl ResponseBody for m::add_raft_voter_response::AddRaftVoterResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::add_raft_voter_response::AddRaftVoterResponse);

impl ResponseBody for m::remove_raft_voter_response::RemoveRaftVoterResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::remove_raft_voter_response::RemoveRaftVoterResponse);

impl ResponseBody for crate::newer_messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        for it in &self.groups {
            for it in &it.topics {
                for it in &it.partitions {
                    visit(it.error_code);
                }
            }
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(crate::newer_messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup);
error_fields!(crate::newer_messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition);

impl ResponseBody for m::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.responses {
            for it in &it.partitions {
                visit(it.error_code);
            }
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse);
error_fields!(m::alter_share_group_offsets_response::AlterShareGroupOffsetsResponsePartition);

impl ResponseBody for m::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponse {
    fn each_code(&self, visit: &mut dyn FnMut(i16)) {
        visit(self.error_code);
        for it in &self.responses {
            visit(it.error_code);
        }
    }
    fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }
}
error_fields!(m::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponse);
error_fields!(m::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic);
