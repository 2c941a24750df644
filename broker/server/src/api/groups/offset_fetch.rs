//! OffsetFetch (key 9): returns committed offsets, for several groups from version 8 on.

use crate::api::{Context, listing};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse, TopicName};
use ottla_groups_core::offsets::{FetchGroup, FetchTopic, FetchedPartition, FetchedTopic};
use ottla_metadata::Image;
use ottla_protocol::StrBytes;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, TopicId, Uuid};
use std::sync::Arc;

const GROUP_ERROR_FROM: i16 = 2;
const STABLE_FROM: i16 = 7;
const LEADER_EPOCH_FROM: i16 = 5;
const GROUPS_FROM: i16 = 8;
const TOPIC_IDS_FROM: i16 = 10;

pub async fn handle(context: &Context, request: OffsetFetchRequest) -> OffsetFetchResponse {
    if context.version < GROUPS_FROM {
        return single(context, &request).await;
    }
    let describe = |group| fetch_group(context, group, request.require_stable);
    let refuse = |group: &OffsetFetchRequestGroup, code| {
        OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone()).with_error_code(code)
    };
    let groups = listing::each_group(context, &request.groups, describe, refuse).await;
    OffsetFetchResponse::default().with_groups(groups)
}

/// Omits the topics that the client may not describe, or fails them if the request names them.
async fn fetch(
    context: &Context,
    image: &Image,
    command: FetchGroup<'_>,
) -> Result<Vec<FetchedTopic>, ErrorCode> {
    context.authorize(Operation::Describe, Resource::group(command.group_id))?;
    let shard = context.broker.groups.shard_of(image, command.group_id)?;
    if let Some(topics) = &command.topics {
        context.broker.mirrors.refresh_idle_group(command.group_id, topics).await?;
    }
    // The read waits for pending writes, so that it never returns an offset that a failover could lose.
    let mut topics = shard.read(|machine| machine.fetch_offsets(&*context.image(), &command)).await??;
    if command.topics.is_none() {
        topics.retain(|topic| context.may_describe_topic(&topic.name));
        return Ok(topics);
    }
    for topic in &mut topics {
        if let Err(error) = context.authorize(Operation::Describe, Resource::topic(&topic.name)) {
            for found in &mut topic.partitions {
                *found = FetchedPartition::without_offset(found.partition, error);
            }
        }
    }
    // As in Kafka, the topics that never reach the coordinator are listed last.
    topics.sort_by_key(|topic| {
        topic.partitions.first().is_some_and(|it| it.error == ErrorCode::TopicAuthorizationFailed)
    });
    Ok(topics)
}

async fn single(context: &Context, request: &OffsetFetchRequest) -> OffsetFetchResponse {
    let topics = request.topics.as_ref().map(|topics| {
        let topics = topics.iter();
        topics
            .map(|topic| FetchTopic { name: &topic.name, partitions: topic.partition_indexes.clone() })
            .collect()
    });
    let command = FetchGroup {
        group_id: &request.group_id,
        member_id: None,
        member_epoch: -1,
        topics,
        require_stable: context.version >= STABLE_FROM && request.require_stable,
    };
    let response = OffsetFetchResponse::default();
    match fetch(context, &context.image(), command).await {
        Ok(topics) => {
            let topics = topics.into_iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|found| partition(context.version, found));
                OffsetFetchResponseTopic::default()
                    .with_name(TopicName(StrBytes::from_string(topic.name.to_string())))
                    .with_partitions(partitions.collect())
            });
            response.with_topics(topics.collect())
        }
        // Versions 0 and 1 have no group-level error field.
        Err(error) if context.version < GROUP_ERROR_FROM => {
            let topics = request.topics.iter().flatten().map(|topic| {
                let failed = topic.partition_indexes.iter().map(|&index| {
                    OffsetFetchResponsePartition::default()
                        .with_partition_index(index)
                        .with_committed_offset(-1)
                        .with_metadata(Some(StrBytes::default()))
                        .with_error_code(error.code())
                });
                OffsetFetchResponseTopic::default()
                    .with_name(topic.name.clone())
                    .with_partitions(failed.collect())
            });
            response.with_topics(topics.collect())
        }
        Err(error) => response.with_error_code(error.code()),
    }
}

fn partition(version: i16, found: &FetchedPartition) -> OffsetFetchResponsePartition {
    let entry = OffsetFetchResponsePartition::default()
        .with_partition_index(found.partition)
        .with_committed_offset(found.offset)
        .with_metadata(Some(metadata(found)))
        .with_error_code(found.error.code());
    if version >= LEADER_EPOCH_FROM { entry.with_committed_leader_epoch(found.leader_epoch) } else { entry }
}

fn metadata(found: &FetchedPartition) -> StrBytes {
    StrBytes::from_string(found.metadata.as_deref().unwrap_or_default().to_owned())
}

async fn fetch_group(
    context: &Context,
    group: &OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let image = context.image();
    let by_id = context.version >= TOPIC_IDS_FROM;
    let mut entry = OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone());
    let mut names: Vec<(Arc<str>, &[i32])> = Vec::new();
    let mut unknown = Vec::new();
    for topic in group.topics.iter().flatten() {
        let name = if by_id {
            image.topic(TopicId(topic.topic_id)).map(|topic| topic.name.clone())
        } else {
            Some(Arc::from(topic.name.as_str()))
        };
        match name {
            Some(name) => names.push((name, &topic.partition_indexes)),
            None => unknown.push(unknown_id(topic.topic_id, &topic.partition_indexes)),
        }
    }
    let topics = names.iter().map(|(name, partitions)| FetchTopic { name, partitions: partitions.to_vec() });
    let command = FetchGroup {
        group_id: &group.group_id,
        member_id: group.member_id.as_deref(),
        member_epoch: group.member_epoch,
        topics: group.topics.is_some().then(|| topics.collect()),
        require_stable,
    };
    match fetch(context, &image, command).await {
        Err(error) => entry.with_error_code(error.code()),
        Ok(found) => {
            entry.topics.extend(found.into_iter().filter_map(|topic| topic_response(&image, by_id, topic)));
            entry.topics.extend(unknown);
            entry
        }
    }
}

fn unknown_id(topic_id: Uuid, partitions: &[i32]) -> OffsetFetchResponseTopics {
    let failed = partitions.iter().map(|&index| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(index)
            .with_committed_offset(-1)
            .with_metadata(Some(StrBytes::default()))
            .with_error_code(ErrorCode::UnknownTopicId.code())
    });
    OffsetFetchResponseTopics::default().with_topic_id(topic_id).with_partitions(failed.collect())
}

/// Omits a deleted topic if the response identifies topics by id.
fn topic_response(image: &Image, by_id: bool, topic: FetchedTopic) -> Option<OffsetFetchResponseTopics> {
    let partitions = topic.partitions.iter().map(|found| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(found.partition)
            .with_committed_offset(found.offset)
            .with_committed_leader_epoch(found.leader_epoch)
            .with_metadata(Some(metadata(found)))
            .with_error_code(found.error.code())
    });
    let entry = OffsetFetchResponseTopics::default().with_partitions(partitions.collect());
    if by_id {
        image.topic_id(&topic.name).map(|id| entry.with_topic_id(id.0))
    } else {
        Some(entry.with_name(TopicName(StrBytes::from_string(topic.name.to_string()))))
    }
}
