//! Creates, describes and deletes topics.

use super::mutation_quota::Attempt;
use super::{Admin, PartitionGrowth, check_error, missing, text};
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, DeleteTopicsRequest, TopicName};
use ottla_types::TopicId;

const TIMEOUT_MS: i32 = 30_000;

/// The specification of a topic to create.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NewTopic {
    pub name: String,
    /// `None` uses the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// `None` uses the broker's `default.replication.factor`.
    pub replication_factor: Option<i16>,
    /// Explicit replicas of each partition, preferred leader first. Replaces the two counts above.
    pub assignments: Vec<Vec<i32>>,
    pub configs: Vec<(String, String)>,
}

/// A newly created topic. The counts are -1 if the broker does not report them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    pub id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDescription {
    pub name: String,
    /// Zero if the broker does not report topic ids.
    pub id: TopicId,
    pub is_internal: bool,
    /// Sorted by partition index.
    pub partitions: Vec<PartitionDescription>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDescription {
    pub index: i32,
    /// The leader's broker id, or -1 if there is none.
    pub leader: i32,
    pub leader_epoch: i32,
    /// All replicas, preferred leader first.
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub offline: Vec<i32>,
}

impl Admin {
    /// Creates topics, or only checks the request if `validate_only` is set.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Vec<(String, Result<CreatedTopic, ApiError>)>, ClientError> {
        self.within_quota(
            topics.to_vec(),
            |topic| &topic.name,
            |topics| self.create_once(topics, validate_only),
        )
        .await
    }

    async fn create_once(
        &self,
        topics: Vec<NewTopic>,
        validate_only: bool,
    ) -> Result<Attempt<CreatedTopic>, ClientError> {
        let request = CreateTopicsRequest::default()
            .with_topics(topics.iter().map(creatable).collect())
            .with_timeout_ms(TIMEOUT_MS)
            .with_validate_only(validate_only);
        let response = self
            .send_to_controller(request, |response| {
                response.topics.first().map_or(0, |topic| topic.error_code)
            })
            .await?;
        let each = response.topics.iter().map(|topic| {
            let created = CreatedTopic {
                id: TopicId(topic.topic_id),
                partitions: topic.num_partitions,
                replication_factor: topic.replication_factor,
            };
            let name = topic.name.as_str().to_owned();
            (name, check_error(topic.error_code, topic.error_message.as_ref()).map(|()| created))
        });
        Ok(Attempt { results: each.collect(), throttle_time_ms: response.throttle_time_ms })
    }

    /// Deletes topics and returns a result for each.
    pub async fn delete_topics(
        &self,
        names: &[String],
    ) -> Result<Vec<(String, Result<(), ApiError>)>, ClientError> {
        self.within_quota(names.to_vec(), String::as_str, |names| self.delete_once(names)).await
    }

    async fn delete_once(&self, names: Vec<String>) -> Result<Attempt<()>, ClientError> {
        let connection = self.client.controller().await?;
        let (_, offered) = connection.offered(ottla_protocol::ApiKey::DeleteTopics).unwrap_or((0, 0));
        let mut request = DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS);
        if offered >= 6 {
            let named = |name: &String| DeleteTopicState::default().with_name(Some(TopicName(text(name))));
            request = request.with_topics(names.iter().map(named).collect());
        } else {
            request = request.with_topic_names(names.iter().map(|name| TopicName(text(name))).collect());
        }
        let response = self
            .send_to_controller(request, |response| {
                response.responses.first().map_or(0, |topic| topic.error_code)
            })
            .await?;
        let each = response.responses.iter().map(|topic| {
            let name = topic.name.as_ref().map(|name| name.as_str().to_owned()).unwrap_or_default();
            (name, check_error(topic.error_code, topic.error_message.as_ref()))
        });
        for name in &names {
            self.client.invalidate(name).await;
        }
        Ok(Attempt { results: each.collect(), throttle_time_ms: response.throttle_time_ms })
    }

    /// Increases a topic's partition count to `count`. `assignments` lists the replicas of each new
    /// partition.
    pub async fn create_partitions(
        &self,
        topic: &str,
        count: i32,
        assignments: Option<&[Vec<i32>]>,
    ) -> Result<(), ClientError> {
        let growth =
            PartitionGrowth { topic: topic.to_owned(), count, assignments: assignments.map(<[_]>::to_vec) };
        let what = format!("adding partitions to topic {topic:?}");
        let (_, result) = self.create_partitions_of(&[growth]).await?.pop().ok_or_else(|| missing(&what))?;
        result.map_err(|error| ClientError::refused(what, error))
    }

    /// Describes all topics, sorted by name.
    pub async fn list_topics(&self) -> Result<Vec<TopicDescription>, ClientError> {
        let response = self.client.refresh(None).await?;
        let mut topics: Vec<_> =
            response.topics.iter().filter(|topic| topic.error_code == 0).map(description).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// Describes the named topics, in the order given.
    pub async fn describe_topics(
        &self,
        names: &[String],
    ) -> Result<Vec<(String, Result<TopicDescription, ApiError>)>, ClientError> {
        let response = self.client.refresh(Some(names)).await?;
        let describe = |name: &String| {
            let named = |topic: &&MetadataResponseTopic| {
                topic.name.as_ref().is_some_and(|known| known.as_str() == name)
            };
            let found = response.topics.iter().find(named).ok_or_else(|| missing(name))?;
            let described = ApiError::check_code(found.error_code).map(|()| description(found));
            Ok((name.clone(), described))
        };
        names.iter().map(describe).collect()
    }
}

fn creatable(topic: &NewTopic) -> CreatableTopic {
    let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    let assignments = topic.assignments.iter().enumerate().map(|(index, ids)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(i32::try_from(index).unwrap_or(i32::MAX))
            .with_broker_ids(brokers(ids))
    });
    let configs = topic.configs.iter().map(|(key, value)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    });
    CreatableTopic::default()
        .with_name(TopicName(text(&topic.name)))
        .with_num_partitions(topic.partitions.unwrap_or(-1))
        .with_replication_factor(topic.replication_factor.unwrap_or(-1))
        .with_assignments(assignments.collect())
        .with_configs(configs.collect())
}

fn description(topic: &MetadataResponseTopic) -> TopicDescription {
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| **id).collect::<Vec<i32>>();
    let mut partitions: Vec<_> = topic
        .partitions
        .iter()
        .map(|partition| PartitionDescription {
            index: partition.partition_index,
            leader: *partition.leader_id,
            leader_epoch: partition.leader_epoch,
            replicas: ids(&partition.replica_nodes),
            isr: ids(&partition.isr_nodes),
            offline: ids(&partition.offline_replicas),
        })
        .collect();
    partitions.sort_by_key(|partition| partition.index);
    TopicDescription {
        name: topic.name.as_ref().map(|name| name.as_str().to_owned()).unwrap_or_default(),
        id: TopicId(topic.topic_id),
        is_internal: topic.is_internal,
        partitions,
    }
}
