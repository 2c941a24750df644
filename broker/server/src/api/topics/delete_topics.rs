//! DeleteTopics (key 20): deletes topics by name or id.

use crate::api::Context;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use ottla_controller::{Reply, Request, TopicRef};
use ottla_protocol::StrBytes;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, TopicId};

const TOPICS_FROM: i16 = 6;
const MESSAGES_FROM: i16 = 5;
const STRICT_QUOTA_FROM: i16 = 5;

/// Responds once the topics are removed from this broker's metadata.
pub async fn handle(context: &Context, mut request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let ambiguous: Vec<_> =
        request.topics.extract_if(.., |topic| topic.name.is_some() && !topic.topic_id.is_nil()).collect();
    let mut response = delete(context, request).await;
    response.responses.extend(ambiguous.into_iter().map(|topic| {
        let message = "You may not specify both topic name and topic id.".to_owned();
        result(context, &TopicRef::Id(TopicId(topic.topic_id)), ErrorCode::InvalidRequest, Some(message))
            .with_name(topic.name)
    }));
    response
}

async fn delete(context: &Context, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let mut topics: Vec<TopicRef> = if context.version >= TOPICS_FROM {
        let topics = request.topics.iter();
        topics
            .map(|topic| match &topic.name {
                Some(name) => TopicRef::Name(name.to_string()),
                None => TopicRef::Id(TopicId(topic.topic_id)),
            })
            .collect()
    } else {
        request.topic_names.iter().map(|name| TopicRef::Name(name.to_string())).collect()
    };
    if !context.broker.config.delete_topics {
        let refused =
            topics.iter().map(|topic| result(context, topic, ErrorCode::TopicDeletionDisabled, None));
        return DeleteTopicsResponse::default().with_responses(refused.collect());
    }
    let mut denied = take_unauthorized(context, &mut topics);
    denied.extend(take_unsaved(context, &mut topics).await);
    let command = Request::DeleteTopics { topics: topics.clone() };
    let mut responses: Vec<_> =
        match context.submit_mutation(command, context.version >= STRICT_QUOTA_FROM).await {
            Ok(Reply::DeleteTopics(results)) => results
                .into_iter()
                .map(|(topic, outcome)| match outcome {
                    Ok((id, name)) => {
                        let mut deleted = result(context, &TopicRef::Name(name), ErrorCode::None, None);
                        if context.version >= TOPICS_FROM {
                            deleted.topic_id = id.0;
                        }
                        deleted
                    }
                    Err(error) => result(context, &topic, error.code, error.message),
                })
                .collect(),
            Ok(_) => topics
                .iter()
                .map(|topic| result(context, topic, ErrorCode::UnknownServerError, None))
                .collect(),
            Err(error) => topics.iter().map(|topic| result(context, topic, error, None)).collect(),
        };
    responses.extend(denied);
    DeleteTopicsResponse::default().with_responses(responses)
}

/// Removes the topics that the client may not delete, and returns their results.
fn take_unauthorized(context: &Context, topics: &mut Vec<TopicRef>) -> Vec<DeletableTopicResult> {
    let mut denied = Vec::new();
    if !context.has_cluster_permission(Operation::Delete) {
        topics.retain(|topic| refusal(context, topic).map(|entry| denied.push(entry)).is_none());
    }
    denied
}

/// Removes the topics whose last records the backup cannot get, and returns their results.
async fn take_unsaved(context: &Context, topics: &mut Vec<TopicRef>) -> Vec<DeletableTopicResult> {
    let Some(tier) = &context.broker.tier else { return Vec::new() };
    let id_of = |topic: &TopicRef| match topic {
        TopicRef::Name(name) => context.image().topic_id(name),
        TopicRef::Id(id) => Some(*id),
    };
    let ids = topics.iter().filter_map(id_of).collect();
    let unsaved = Box::pin(context.connection.in_order(tier.upload_before_deletion(ids))).await;
    let refusal = |topic: &TopicRef| {
        let message = format!(
            "The topic is not deleted, because the backup lacks the last records of partition {}. That partition \
             needs a leader, no open transaction and a working bucket. Stop its transactional producers and try \
             again, or give up the backup of the topic by setting its ottla.backup.enable to false.",
            unsaved.get(&id_of(topic)?)?
        );
        Some(result(context, topic, ErrorCode::PolicyViolation, Some(message)))
    };
    let mut refused = Vec::new();
    topics.retain(|topic| refusal(topic).map(|entry| refused.push(entry)).is_none());
    refused
}

/// Reveals a topic's name or absence only to a client that may describe it.
fn refusal(context: &Context, topic: &TopicRef) -> Option<DeletableTopicResult> {
    let image = context.image();
    let refused = |error| result(context, topic, error, None);
    match topic {
        TopicRef::Name(name) => {
            let authorize = |operation| context.authorize(operation, Resource::topic(name));
            let error = match authorize(Operation::Describe).map(|()| authorize(Operation::Delete)) {
                Ok(Err(_)) if image.topic_id(name).is_none() => ErrorCode::UnknownTopicOrPartition,
                checked => checked.flatten().err()?,
            };
            Some(refused(error))
        }
        // The controller rejects this id as malformed.
        TopicRef::Id(TopicId::ZERO) => None,
        TopicRef::Id(id) => {
            let Some(known) = image.topic(*id) else { return Some(refused(ErrorCode::UnknownTopicId)) };
            let error = context.authorize(Operation::Delete, Resource::topic(&known.name)).err()?;
            let name = context.may_describe_topic(&known.name).then(|| known.name.to_string());
            Some(refused(error).with_name(name.map(|name| TopicName(StrBytes::from_string(name)))))
        }
    }
}

fn result(
    context: &Context,
    topic: &TopicRef,
    error: ErrorCode,
    message: Option<String>,
) -> DeletableTopicResult {
    let mut entry = DeletableTopicResult::default().with_error_code(error.code());
    match topic {
        TopicRef::Name(name) => entry.name = Some(TopicName(StrBytes::from_string(name.clone()))),
        TopicRef::Id(id) => {
            entry.name = None;
            entry.topic_id = id.0;
        }
    }
    if context.version >= MESSAGES_FROM {
        entry.error_message = message.map(StrBytes::from_string);
    }
    entry
}
