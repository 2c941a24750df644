//! CreateTopics (key 19): creates topics through the controller.

use crate::api::Context;
use crate::api::configs::message_size;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};
use ottla_controller::{Assignment, CreateTopic, CreatedTopic, Reply, Request};
use ottla_metadata::ConfigResourceKind;
use ottla_protocol::StrBytes;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ApiError, BrokerId, ErrorCode};

const MESSAGES_FROM: i16 = 1;
const DETAILS_FROM: i16 = 5;
const STRICT_QUOTA_FROM: i16 = 6;
const TOPIC_IDS_FROM: i16 = 7;

/// Responds once the topics are in this broker's metadata.
pub async fn handle(context: &Context, mut request: CreateTopicsRequest) -> CreateTopicsResponse {
    let mut denied = if context.has_cluster_permission(Operation::Create) {
        Vec::new()
    } else {
        super::take_unauthorized(context, Operation::Create, &mut request.topics, |topic| &topic.name)
    };
    denied.extend(take_unreceivable(context, &mut request.topics));
    let mut names: Vec<String> = request.topics.iter().map(|topic| topic.name.to_string()).collect();
    let reserved = context.broker.mirrors.reserved_topics(&names).await;
    names.retain(|name| !reserved.contains_key(name));
    request.topics.retain(|topic| !reserved.contains_key(topic.name.as_str()));
    denied.extend(reserved.into_iter().map(|(name, mirror)| {
        let message = format!("The source of mirror {mirror} has this topic, and the mirror will create it.");
        (name, Err(ApiError::new(ErrorCode::PolicyViolation, message)))
    }));
    let topics = request
        .topics
        .iter()
        .map(|topic| context.broker.metadata.topic_defaults.apply(create_topic(topic)))
        .collect();
    let command = Request::CreateTopics { topics, validate_only: request.validate_only };
    let results = match context.submit_mutation(command, context.version >= STRICT_QUOTA_FROM).await {
        Ok(Reply::CreateTopics(results)) => results,
        Ok(_) => failed(names, ErrorCode::UnknownServerError),
        Err(error) => failed(names, error),
    };
    // This bounds the number of settings in the response.
    let mut remaining = 2 * context.broker.config.memory.elements();
    let results = results.into_iter().chain(denied).map(|(name, result)| {
        let mut topic = entry(context, &name, result);
        remaining = remaining.saturating_sub(topic.configs.as_ref().map_or(0, Vec::len));
        if remaining == 0 && topic.error_code == 0 && context.version >= DETAILS_FROM {
            // The topic was still created; only its settings are omitted (KIP-525).
            (topic.configs, topic.topic_config_error_code) = (None, ErrorCode::PolicyViolation.code());
        }
        topic
    });
    CreateTopicsResponse::default().with_topics(results.collect())
}

/// Removes the new topics whose batches this broker could not receive. An existing topic keeps its usual error.
fn take_unreceivable(
    context: &Context,
    topics: &mut Vec<CreatableTopic>,
) -> Vec<(String, Result<CreatedTopic, ApiError>)> {
    let mut refused = Vec::new();
    topics.retain(|topic| {
        let values = topic.configs.iter().map(|config| (&*config.name, config.value.as_deref()));
        match message_size::check(context, ConfigResourceKind::Topic.id(), &topic.name, values) {
            Err(error) if context.image().topic_by_name(&topic.name).is_none() => {
                refused.push((topic.name.to_string(), Err(error)));
                false
            }
            _ => true,
        }
    });
    refused
}

fn failed(names: Vec<String>, error: ErrorCode) -> Vec<(String, Result<CreatedTopic, ApiError>)> {
    names.into_iter().map(|name| (name, Err(error.into()))).collect()
}

fn create_topic(topic: &CreatableTopic) -> CreateTopic {
    CreateTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|assignment| Assignment {
                partition: assignment.partition_index,
                brokers: assignment.broker_ids.iter().map(|id| BrokerId(id.0)).collect(),
            })
            .collect(),
        configs: topic
            .configs
            .iter()
            .map(|config| (config.name.to_string(), config.value.as_ref().map(ToString::to_string)))
            .collect(),
    }
}

fn entry(context: &Context, name: &str, result: Result<CreatedTopic, ApiError>) -> CreatableTopicResult {
    let entry = CreatableTopicResult::default().with_name(TopicName(StrBytes::from_string(name.to_owned())));
    match result {
        Err(error) => {
            let entry = entry.with_error_code(error.code.code());
            let entry = if context.version >= DETAILS_FROM {
                entry.with_num_partitions(-1).with_replication_factor(-1)
            } else {
                entry
            };
            if context.version >= MESSAGES_FROM {
                entry.with_error_message(error.message.map(StrBytes::from_string))
            } else {
                entry
            }
        }
        Ok(created) => {
            let mut entry = entry;
            if context.version >= TOPIC_IDS_FROM {
                entry.topic_id = created.topic_id.0;
            }
            if context.version >= DETAILS_FROM
                && !context.may(Operation::DescribeConfigs, Resource::topic(name))
            {
                entry.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
            } else if context.version >= DETAILS_FROM {
                entry.num_partitions = created.partitions;
                entry.replication_factor = created.replication_factor;
                entry.configs = Some(crate::api::configs::describe_configs::of_created_topic(context, name));
            }
            entry
        }
    }
}
