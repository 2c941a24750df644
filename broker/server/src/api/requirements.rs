//! Declares how each API is authorized. The dispatcher refuses an API that is not declared here.
//!
//! `docs/security/authorization.md` lists the permissions, which are those that Kafka requires.

use super::{Context, denied};
use crate::network::Response;
use ottla_protocol::{ApiKey, RequestBody};
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Requirement {
    /// Every client needs the API in order to connect.
    Nothing,
    /// The whole request needs this operation on the cluster, which is checked before the handler runs.
    Cluster(Operation),
    /// The handler checks each topic, group or transactional id.
    PerResource,
}

fn requirement(key: ApiKey) -> Option<Requirement> {
    use ApiKey::*;
    Some(match key {
        ApiVersions | SaslHandshake | SaslAuthenticate | DescribeCluster => Requirement::Nothing,
        CreateAcls
        | DeleteAcls
        | AlterUserScramCredentials
        | AlterPartitionReassignments
        | AlterReplicaLogDirs
        | ElectLeaders
        | UpdateFeatures
        | UnregisterBroker
        | AddRaftVoter
        | RemoveRaftVoter => Requirement::Cluster(Operation::Alter),
        DescribeAcls
        | DescribeUserScramCredentials
        | ListPartitionReassignments
        | DescribeLogDirs
        | DescribeQuorum => Requirement::Cluster(Operation::Describe),
        AlterClientQuotas => Requirement::Cluster(Operation::AlterConfigs),
        DescribeClientQuotas | ListConfigResources => Requirement::Cluster(Operation::DescribeConfigs),
        Produce
        | Fetch
        | ListOffsets
        | OffsetForLeaderEpoch
        | DeleteRecords
        | DescribeProducers
        | InitProducerId
        | Metadata
        | DescribeTopicPartitions
        | CreateTopics
        | DeleteTopics
        | CreatePartitions
        | DescribeConfigs
        | AlterConfigs
        | IncrementalAlterConfigs
        | FindCoordinator
        | JoinGroup
        | SyncGroup
        | Heartbeat
        | LeaveGroup
        | ConsumerGroupHeartbeat
        | OffsetCommit
        | OffsetFetch
        | OffsetDelete
        | ListGroups
        | DescribeGroups
        | ConsumerGroupDescribe
        | DeleteGroups
        | AddPartitionsToTxn
        | AddOffsetsToTxn
        | EndTxn
        | WriteTxnMarkers
        | TxnOffsetCommit
        | ListTransactions
        | DescribeTransactions => Requirement::PerResource,
        _ => return None,
    })
}

/// Returns the response to a request that must not reach its handler.
pub(super) fn refusal(context: &Context, body: &RequestBody) -> Option<Response> {
    match requirement(context.key) {
        Some(Requirement::Nothing | Requirement::PerResource) => None,
        Some(Requirement::Cluster(operation)) => {
            context.authorize(operation, Resource::CLUSTER).err().map(|_| denied::response(context, body))
        }
        None => Some(context.refuse_by_closing(
            ErrorCode::ClusterAuthorizationFailed,
            "the API declares no authorization requirement",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_served_api_declares_and_documents_its_authorization() {
        let documentation = include_str!("../../../../docs/security/authorization.md");
        let documented: Vec<_> = documentation.split(|c: char| !c.is_ascii_alphabetic()).collect();
        for api in ottla_protocol::api::served() {
            assert!(requirement(api.key).is_some(), "{} declares no requirement", api.name);
            assert!(documented.contains(&api.name), "{} is not in authorization.md", api.name);
        }
    }
}
