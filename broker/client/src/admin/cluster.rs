//! The cluster, its metadata quorum and its log directories.

use super::{Admin, check_error, missing, text};
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_quorum_request::{
    PartitionData as QuorumPartition, TopicData as QuorumTopic,
};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, DescribeClusterRequest, DescribeLogDirsRequest, DescribeQuorumRequest,
    TopicName,
};
use ottla_types::{DirectoryId, ErrorCode, TopicPartition};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterDescription {
    pub cluster_id: String,
    /// The broker to send admin requests to, or -1 if unknown.
    pub controller: i32,
    /// Live brokers, sorted by id.
    pub brokers: Vec<NodeDescription>,
}

/// A broker and its advertised address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeDescription {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
}

/// A log directory of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDir {
    pub path: String,
    pub error: ErrorCode,
    /// Size of the volume, or -1 if unknown.
    pub total_bytes: i64,
    /// Free space on the volume, or -1 if unknown.
    pub usable_bytes: i64,
    pub replicas: Vec<ReplicaSize>,
}

/// Disk usage of one replica in a log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaSize {
    pub topic: String,
    pub partition: i32,
    pub bytes: i64,
    /// Offsets by which the log trails the high watermark or, for a future replica, the current log.
    pub lag: i64,
    /// Whether this is the destination of a move between directories (KIP-113).
    pub is_future: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumDescription {
    /// The leader's broker id, or -1 if unknown.
    pub leader: i32,
    pub leader_epoch: i32,
    pub high_watermark: i64,
    pub voters: Vec<QuorumReplica>,
    pub observers: Vec<QuorumReplica>,
}

/// Replication state of one broker's metadata log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumReplica {
    pub broker: i32,
    /// The directory that holds the log, or zero if unknown.
    pub directory: DirectoryId,
    /// The log end offset, or -1 if unknown.
    pub log_end_offset: i64,
    /// When the replica was last caught up, in Unix milliseconds, or -1 if unknown.
    pub last_caught_up: i64,
}

pub(super) fn with_fenced_brokers() -> DescribeClusterRequest {
    DescribeClusterRequest::default().with_include_fenced_brokers(true)
}

impl Admin {
    /// Describes the metadata quorum as its leader sees it.
    pub async fn describe_quorum(&self) -> Result<QuorumDescription, ClientError> {
        let partition = QuorumPartition::default().with_partition_index(0);
        let topic = QuorumTopic::default()
            .with_topic_name(TopicName(text("__cluster_metadata")))
            .with_partitions(vec![partition]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = self.send_to_controller(request, |response| response.error_code).await?;
        let what = "the metadata quorum";
        check_error(response.error_code, response.error_message.as_ref())
            .map_err(|error| ClientError::refused(what, error))?;
        let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        let found = found.ok_or_else(|| missing(what))?;
        check_error(found.error_code, found.error_message.as_ref())
            .map_err(|error| ClientError::refused(what, error))?;
        let replicas = |states: &[ReplicaState]| {
            let replica = |state: &ReplicaState| QuorumReplica {
                broker: *state.replica_id,
                directory: DirectoryId(state.replica_directory_id),
                log_end_offset: state.log_end_offset,
                last_caught_up: state.last_caught_up_timestamp,
            };
            states.iter().map(replica).collect()
        };
        Ok(QuorumDescription {
            leader: *found.leader_id,
            leader_epoch: found.leader_epoch,
            high_watermark: found.high_watermark,
            voters: replicas(&found.current_voters),
            observers: replicas(&found.observers),
        })
    }

    /// Returns the cluster id and the live brokers.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, ClientError> {
        self.describe_cluster_with(DescribeClusterRequest::default()).await
    }

    /// Lists the brokers, including the fenced ones. It needs no controller.
    pub async fn registered_brokers(&self) -> Result<Vec<NodeDescription>, ClientError> {
        Ok(self.describe_cluster_with(with_fenced_brokers()).await?.brokers)
    }

    async fn describe_cluster_with(
        &self,
        request: DescribeClusterRequest,
    ) -> Result<ClusterDescription, ClientError> {
        let response = self.client.any().await?.send(request).await?;
        let message = response.error_message.as_ref().map(|text| text.as_str());
        ApiError::check(response.error_code, message)
            .map_err(|error| ClientError::refused("the cluster's description", error))?;
        let mut brokers: Vec<_> = response
            .brokers
            .iter()
            .map(|broker| NodeDescription {
                id: *broker.broker_id,
                host: broker.host.as_str().to_owned(),
                port: broker.port,
                rack: broker.rack.as_ref().map(|rack| rack.as_str().to_owned()),
            })
            .collect();
        brokers.sort_by_key(|broker| broker.id);
        Ok(ClusterDescription {
            cluster_id: response.cluster_id.as_str().to_owned(),
            controller: *response.controller_id,
            brokers,
        })
    }

    /// Describes a broker's log directories, listing the replicas of `topics` (`None` for all).
    pub async fn describe_log_dirs(
        &self,
        broker: i32,
        topics: Option<&[(String, Vec<i32>)]>,
    ) -> Result<Vec<LogDir>, ClientError> {
        let topics = topics.map(|topics| {
            let named = |(topic, partitions): &(String, Vec<i32>)| {
                DescribableLogDirTopic::default()
                    .with_topic(TopicName(text(topic)))
                    .with_partitions(partitions.clone())
            };
            topics.iter().map(named).collect()
        });
        let connection = self.client.broker(broker).await?;
        let response = connection.send(DescribeLogDirsRequest::default().with_topics(topics)).await?;
        ApiError::check_code(response.error_code)
            .map_err(|error| ClientError::refused(format!("directories of broker {broker}"), error))?;
        let dirs = response.results.into_iter().map(|dir| {
            let mut replicas = Vec::new();
            for topic in &dir.topics {
                for partition in &topic.partitions {
                    replicas.push(ReplicaSize {
                        topic: topic.name.as_str().to_owned(),
                        partition: partition.partition_index,
                        bytes: partition.partition_size,
                        lag: partition.offset_lag,
                        is_future: partition.is_future_key,
                    });
                }
            }
            LogDir {
                path: dir.log_dir.as_str().to_owned(),
                error: ErrorCode::from_code(dir.error_code),
                total_bytes: dir.total_bytes,
                usable_bytes: dir.usable_bytes,
                replicas,
            }
        });
        Ok(dirs.collect())
    }

    /// Starts moving each of a broker's replicas to the log directory with the given path. If this fails, the
    /// other replicas may still move.
    pub async fn move_to_log_dirs(
        &self,
        broker: i32,
        moves: &[(TopicPartition, String)],
    ) -> Result<(), ClientError> {
        let dirs = moves.iter().map(|(at, path)| {
            let topic = AlterReplicaLogDirTopic::default()
                .with_name(TopicName(text(&at.topic)))
                .with_partitions(vec![at.partition]);
            AlterReplicaLogDir::default().with_path(text(path)).with_topics(vec![topic])
        });
        let request = AlterReplicaLogDirsRequest::default().with_dirs(dirs.collect());
        for topic in self.client.broker(broker).await?.send(request).await?.results {
            for partition in &topic.partitions {
                ApiError::check_code(partition.error_code).map_err(|error| {
                    let (name, index) = (topic.topic_name.as_str(), partition.partition_index);
                    ClientError::refused(format!("moving {name}-{index} on broker {broker}"), error)
                })?;
            }
        }
        Ok(())
    }
}
