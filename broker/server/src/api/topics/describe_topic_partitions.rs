//! DescribeTopicPartitions (key 75, KIP-966): paginated topic metadata, including eligible leader replicas.

use super::metadata::{describe_partition, wire_ids};
use crate::api::Context;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName};
use ottla_controller::is_valid_topic_name;
use ottla_metadata::{Image, PartitionImage};
use ottla_protocol::StrBytes;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, is_internal_topic, limits};
use std::collections::BTreeSet;

/// Returns topics in name order, from the cursor up to the partition limit.
pub fn handle(
    context: &Context,
    request: &DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let image = context.image();
    let mut response = DescribeTopicPartitionsResponse::default();
    let mut names = visible_names(context, &image, request, &mut response.topics);
    if request.cursor.as_ref().is_some_and(|cursor| cursor.partition_index < 0) {
        let refused = names.into_iter().map(|name| failed(name, ErrorCode::InvalidRequest));
        response.topics.extend(refused);
        return response;
    }
    let mut first_partition = 0;
    if let Some(cursor) = &request.cursor {
        names = names.split_off(cursor.topic_name.as_str());
        if names.first() == Some(&cursor.topic_name.as_str()) {
            first_partition = usize::try_from(cursor.partition_index).unwrap_or(0);
        }
    }
    let limit = usize::try_from(request.response_partition_limit).unwrap_or(0);
    let mut remaining = limit.clamp(1, limits::DESCRIBED_PARTITIONS);
    for name in names {
        if remaining == 0 {
            return response.with_next_cursor(Some(cursor_at(name, 0)));
        }
        let operations = context.authorized_operations(true, Resource::topic(name));
        let Some(topic) = image.topic_by_name(name) else {
            response.topics.push(unknown(name).with_topic_authorized_operations(operations));
            continue;
        };
        let count = topic.partitions.len();
        let end = count.min(first_partition.saturating_add(remaining));
        let partitions: Vec<_> = (first_partition..end)
            .filter_map(|index| Some(describe(&image, index, topic.partitions.get(index)?)))
            .collect();
        remaining -= partitions.len();
        first_partition = 0;
        response.topics.push(
            DescribeTopicPartitionsResponseTopic::default()
                .with_name(Some(TopicName(StrBytes::from_string(name.to_owned()))))
                .with_topic_id(topic.id.0)
                .with_is_internal(is_internal_topic(name))
                .with_partitions(partitions)
                .with_topic_authorized_operations(operations),
        );
        if end < count {
            return response.with_next_cursor(Some(cursor_at(name, end)));
        }
    }
    response
}

/// The topics that the client may describe. Those that it named but may not describe are added to `denied`.
fn visible_names<'a>(
    context: &Context,
    image: &'a Image,
    request: &'a DescribeTopicPartitionsRequest,
    denied: &mut Vec<DescribeTopicPartitionsResponseTopic>,
) -> BTreeSet<&'a str> {
    if request.topics.is_empty() {
        return image
            .topic_ids()
            .keys()
            .map(|name| &**name)
            .filter(|name| context.may_describe_topic(name))
            .collect();
    }
    let first = request.cursor.as_ref().map_or("", |cursor| cursor.topic_name.as_str());
    let mut names: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name.as_str()).collect();
    names.retain(|name| match context.authorize(Operation::Describe, Resource::topic(name)) {
        Ok(()) => true,
        Err(error) => {
            denied.extend((*name >= first).then(|| failed(name, error)));
            false
        }
    });
    names
}

fn cursor_at(topic: &str, partition: usize) -> Cursor {
    Cursor::default()
        .with_topic_name(TopicName(StrBytes::from_string(topic.to_owned())))
        .with_partition_index(i32::try_from(partition).unwrap_or(i32::MAX))
}

fn unknown(name: &str) -> DescribeTopicPartitionsResponseTopic {
    let error = if is_valid_topic_name(name) {
        ErrorCode::UnknownTopicOrPartition
    } else {
        ErrorCode::InvalidTopicException
    };
    failed(name, error).with_is_internal(is_internal_topic(name))
}

fn failed(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(error.code())
        .with_name(Some(TopicName(StrBytes::from_string(name.to_owned()))))
}

fn describe(
    image: &Image,
    index: usize,
    partition: &PartitionImage,
) -> DescribeTopicPartitionsResponsePartition {
    let common = describe_partition(image, index, partition);
    DescribeTopicPartitionsResponsePartition::default()
        .with_error_code(common.error_code)
        .with_partition_index(common.partition_index)
        .with_leader_id(common.leader_id)
        .with_leader_epoch(common.leader_epoch)
        .with_replica_nodes(common.replica_nodes)
        .with_isr_nodes(common.isr_nodes)
        .with_eligible_leader_replicas(Some(wire_ids(&partition.elr)))
        .with_last_known_elr(Some(wire_ids(&partition.last_known_elr)))
        .with_offline_replicas(common.offline_replicas)
}
