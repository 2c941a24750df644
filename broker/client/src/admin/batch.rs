//! Batched operations, for callers such as the operator that manage many topics.

use super::configs::{entries, op_code};
use super::mutation_quota::Attempt;
use super::{Admin, AlterOp, ConfigEntry, ConfigResource, check_error, text};
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest, TopicName,
};
use std::collections::BTreeMap;

/// A request to increase the partition count of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionGrowth {
    pub topic: String,
    /// The new total, including existing partitions.
    pub count: i32,
    /// Replicas of each new partition, preferred leader first. `None` leaves placement to the controller.
    pub assignments: Option<Vec<Vec<i32>>>,
}

impl Admin {
    /// Increases the partition count of several topics and returns a result for each.
    pub async fn create_partitions_of(
        &self,
        topics: &[PartitionGrowth],
    ) -> Result<Vec<(String, Result<(), ApiError>)>, ClientError> {
        self.within_quota(topics.to_vec(), |growth| &growth.topic, |topics| self.grow_once(topics)).await
    }

    async fn grow_once(&self, topics: Vec<PartitionGrowth>) -> Result<Attempt<()>, ClientError> {
        let assignment = |ids: &Vec<i32>| {
            let brokers = ids.iter().copied().map(BrokerId).collect();
            CreatePartitionsAssignment::default().with_broker_ids(brokers)
        };
        let each = topics.iter().map(|growth| {
            let assignments = growth.assignments.as_ref().map(|each| each.iter().map(assignment).collect());
            CreatePartitionsTopic::default()
                .with_name(TopicName(text(&growth.topic)))
                .with_count(growth.count)
                .with_assignments(assignments)
        });
        let request = CreatePartitionsRequest::default().with_topics(each.collect()).with_timeout_ms(30_000);
        let response = self
            .send_to_controller(request, |response| {
                response.results.first().map_or(0, |topic| topic.error_code)
            })
            .await?;
        for growth in topics {
            self.client.invalidate(&growth.topic).await;
        }
        let results = response.results.iter();
        let each = results.map(|result| {
            (result.name.as_str().to_owned(), check_error(result.error_code, result.error_message.as_ref()))
        });
        Ok(Attempt { results: each.collect(), throttle_time_ms: response.throttle_time_ms })
    }

    /// Describes the configuration of several resources and returns a result for each.
    pub async fn describe_configs_of(
        &self,
        resources: &[ConfigResource],
    ) -> Result<Vec<(ConfigResource, Result<Vec<ConfigEntry>, ApiError>)>, ClientError> {
        let response = self.client.any().await?.send(describe_request(resources)).await?;
        let mut known: BTreeMap<(i8, &str), &ConfigResource> = BTreeMap::new();
        known.extend(
            resources.iter().map(|resource| ((resource.kind.code(), resource.name.as_str()), resource)),
        );
        let results = response.results.iter().filter_map(|result| {
            let resource = known.get(&(result.resource_type, result.resource_name.as_str()))?;
            let answer = check_error(result.error_code, result.error_message.as_ref());
            Some(((*resource).clone(), answer.map(|()| entries(result))))
        });
        Ok(results.collect())
    }

    /// Alters the configuration of several resources. The changes to one resource succeed or fail together.
    pub async fn alter_configs_of(
        &self,
        changes: &[(ConfigResource, Vec<(String, AlterOp)>)],
    ) -> Result<Vec<(ConfigResource, Result<(), ApiError>)>, ClientError> {
        let each = changes.iter().map(|(resource, changes)| {
            let configs = changes.iter().map(|(key, op)| {
                let (code, value) = op_code(op);
                AlterableConfig::default().with_name(text(key)).with_config_operation(code).with_value(value)
            });
            AlterConfigsResource::default()
                .with_resource_type(resource.kind.code())
                .with_resource_name(text(&resource.name))
                .with_configs(configs.collect())
        });
        let request = IncrementalAlterConfigsRequest::default().with_resources(each.collect());
        let response = self
            .send_to_controller(request, |response| {
                response.responses.first().map_or(0, |result| result.error_code)
            })
            .await?;
        let mut known: BTreeMap<(i8, &str), &ConfigResource> = BTreeMap::new();
        known.extend(
            changes.iter().map(|(resource, _)| ((resource.kind.code(), resource.name.as_str()), resource)),
        );
        let results = response.responses.iter().filter_map(|result| {
            let resource = known.get(&(result.resource_type, result.resource_name.as_str()))?;
            Some(((*resource).clone(), check_error(result.error_code, result.error_message.as_ref())))
        });
        Ok(results.collect())
    }
}

/// Requests all keys with a null list; an empty list would select none.
fn describe_request(resources: &[ConfigResource]) -> DescribeConfigsRequest {
    let each = resources.iter().map(|resource| {
        DescribeConfigsResource::default()
            .with_resource_type(resource.kind.code())
            .with_resource_name(text(&resource.name))
            .with_configuration_keys(None)
    });
    DescribeConfigsRequest::default().with_resources(each.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batched_describe_requests_all_keys() {
        let request = describe_request(&[ConfigResource::topic("a"), ConfigResource::topic("b")]);
        let keys = request.resources.iter().map(|resource| resource.configuration_keys.clone());
        assert_eq!(keys.collect::<Vec<_>>(), [None, None]);
    }
}
