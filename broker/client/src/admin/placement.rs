//! Partition reassignment and leader election.

use super::{Admin, check_error, text};
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ElectLeadersRequest, ListPartitionReassignmentsRequest,
    TopicName,
};
use ottla_types::TopicPartition;
use std::collections::BTreeMap;

/// Wire values of Kafka's `ElectionType`.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// A partition reassignment in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    pub partition: TopicPartition,
    /// The current replicas, including those being added and removed.
    pub replicas: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

impl Admin {
    /// Starts reassigning partitions to the given replicas, preferred leader first. `None` cancels a
    /// reassignment.
    pub async fn reassign(
        &self,
        moves: &[(TopicPartition, Option<Vec<i32>>)],
    ) -> Result<Vec<(TopicPartition, Result<(), ApiError>)>, ClientError> {
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for (at, replicas) in moves {
            let replicas = replicas.as_ref().map(|ids| ids.iter().copied().map(BrokerId).collect());
            let partition =
                ReassignablePartition::default().with_partition_index(at.partition).with_replicas(replicas);
            topics.entry(&at.topic).or_default().push(partition);
        }
        let topics = topics.into_iter().map(|(topic, partitions)| {
            ReassignableTopic::default().with_name(TopicName(text(topic))).with_partitions(partitions)
        });
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(30_000)
            .with_topics(topics.collect());
        let response = self.send_to_controller(request, |response| response.error_code).await?;
        check_error(response.error_code, response.error_message.as_ref())
            .map_err(|error| ClientError::refused("reassigning partitions", error))?;
        let mut outcomes = Vec::new();
        for topic in &response.responses {
            for partition in &topic.partitions {
                let at = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                outcomes.push((at, check_error(partition.error_code, partition.error_message.as_ref())));
            }
        }
        Ok(outcomes)
    }

    /// Lists the reassignments in progress, sorted by partition.
    pub async fn reassignments(&self) -> Result<Vec<Reassignment>, ClientError> {
        let request = ListPartitionReassignmentsRequest::default().with_timeout_ms(30_000).with_topics(None);
        let response = self.send_to_controller(request, |response| response.error_code).await?;
        check_error(response.error_code, response.error_message.as_ref())
            .map_err(|error| ClientError::refused("listing reassignments", error))?;
        let ids = |ids: &[BrokerId]| ids.iter().map(|id| **id).collect();
        let mut moving = Vec::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                moving.push(Reassignment {
                    partition: TopicPartition::new(topic.name.as_str(), partition.partition_index),
                    replicas: ids(&partition.replicas),
                    adding: ids(&partition.adding_replicas),
                    removing: ids(&partition.removing_replicas),
                });
            }
        }
        moving.sort_by(|a, b| a.partition.cmp(&b.partition));
        Ok(moving)
    }

    /// Elects the preferred leader of `partitions` (`None` for all). With `unclean`, elects any live replica
    /// for leaderless partitions, which can lose records.
    ///
    /// A partition that already has the right leader is reported with `ELECTION_NOT_NEEDED`.
    pub async fn elect_leaders(
        &self,
        partitions: Option<&[TopicPartition]>,
        unclean: bool,
    ) -> Result<Vec<(TopicPartition, Result<(), ApiError>)>, ClientError> {
        let topics = partitions.map(|partitions| {
            let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
            for at in partitions {
                topics.entry(&at.topic).or_default().push(at.partition);
            }
            let named = topics.into_iter().map(|(topic, partitions)| {
                TopicPartitions::default().with_topic(TopicName(text(topic))).with_partitions(partitions)
            });
            named.collect()
        });
        let request = ElectLeadersRequest::default()
            .with_election_type(if unclean { UNCLEAN } else { PREFERRED })
            .with_topic_partitions(topics)
            .with_timeout_ms(30_000);
        let response = self.send_to_controller(request, |response| response.error_code).await?;
        ApiError::check_code(response.error_code)
            .map_err(|error| ClientError::refused("electing leaders", error))?;
        let mut outcomes = Vec::new();
        for topic in &response.replica_election_results {
            for partition in &topic.partition_result {
                let at = TopicPartition::new(topic.topic.as_str(), partition.partition_id);
                outcomes.push((at, check_error(partition.error_code, partition.error_message.as_ref())));
            }
        }
        Ok(outcomes)
    }
}
