//! The identity, brokers and topics of a source.

use crate::admin::text;
use crate::{ClientError, Connection};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use ottla_protocol::ApiKey;
use ottla_types::{ErrorCode, LeaderEpoch, TopicId};
use std::collections::BTreeMap;

/// Older brokers report stale leader epochs after a reassignment (KAFKA-9212).
const RELIABLE_EPOCHS_FROM: i16 = 9;

#[derive(Debug, Clone, Default)]
pub struct SourceMetadata {
    pub cluster_id: String,
    /// The address of each live broker. A starting broker may know neither brokers nor topics.
    pub brokers: BTreeMap<i32, String>,
    pub topics: BTreeMap<String, Result<SourceTopic, ErrorCode>>,
}

#[derive(Debug, Clone)]
pub struct SourceTopic {
    /// Zero before Kafka 2.8.
    pub id: TopicId,
    pub replication_factor: usize,
    /// One entry for each partition, in order.
    pub leaders: Vec<SourceLeader>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceLeader {
    /// -1 if the partition has no leader.
    pub broker: i32,
    pub epoch: LeaderEpoch,
}

impl SourceMetadata {
    /// Asks one particular broker.
    pub async fn read(connection: &Connection, topics: &[String]) -> Result<Self, ClientError> {
        let named = |name: &String| MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
        let request = MetadataRequest::default()
            .with_topics(Some(topics.iter().map(named).collect()))
            .with_allow_auto_topic_creation(false);
        Ok(Self::new(connection, connection.send(request).await?))
    }

    pub(super) fn new(connection: &Connection, response: MetadataResponse) -> Self {
        let has_epochs =
            connection.offered(ApiKey::Metadata).is_some_and(|(_, max)| max >= RELIABLE_EPOCHS_FROM);
        let brokers =
            response.brokers.iter().map(|it| (*it.node_id, crate::client::address(&it.host, it.port)));
        let topics = response.topics.into_iter();
        Self {
            cluster_id: response.cluster_id.unwrap_or_default().to_string(),
            brokers: brokers.collect(),
            topics: topics
                .filter_map(|it| Some((it.name.as_ref()?.to_string(), topic(it, has_epochs))))
                .collect(),
        }
    }

    pub fn topic(&self, name: &str) -> Result<&SourceTopic, ErrorCode> {
        self.topics.get(name).ok_or(ErrorCode::UnknownTopicOrPartition)?.as_ref().map_err(|code| *code)
    }

    pub fn leader(&self, topic: &str, partition: i32) -> Result<SourceLeader, ErrorCode> {
        let leader =
            self.topic(topic)?.leaders.get(partition as usize).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if self.brokers.contains_key(&leader.broker) {
            Ok(*leader)
        } else {
            Err(ErrorCode::LeaderNotAvailable)
        }
    }
}

fn topic(mut topic: MetadataResponseTopic, has_epochs: bool) -> Result<SourceTopic, ErrorCode> {
    if topic.error_code != 0 {
        return Err(ErrorCode::from_code(topic.error_code));
    }
    topic.partitions.sort_by_key(|partition| partition.partition_index);
    if topic.partitions.is_empty()
        || topic.partitions.iter().zip(0..).any(|(it, index)| it.partition_index != index)
    {
        return Err(ErrorCode::LeaderNotAvailable);
    }
    let leaders = topic.partitions.iter().map(|partition| SourceLeader {
        broker: *partition.leader_id,
        epoch: if has_epochs { LeaderEpoch(partition.leader_epoch) } else { LeaderEpoch::NONE },
    });
    Ok(SourceTopic {
        id: TopicId(topic.topic_id),
        replication_factor: topic.partitions[0].replica_nodes.len(),
        leaders: leaders.collect(),
    })
}
