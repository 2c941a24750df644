//! OffsetCommit (key 8): stores a group's consumed offsets.

use super::commit_topics::CommitTopics;
use crate::api::Context;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use ottla_groups_core::offsets::{CommitPartition, CommitReply, CommitRequest, CommitTopic, Committer};
use ottla_metadata::{Image, TopicImage};
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, TopicId};

const MEMBER_EPOCHS_FROM: i16 = 9;
const TOPIC_IDS_FROM: i16 = 10;
const RETENTION: std::ops::RangeInclusive<i16> = 2..=4;

/// Responds once the offsets are replicated.
pub async fn handle(context: &Context, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let image = context.image();
    let authorized = context.authorize(Operation::Read, Resource::group(&request.group_id));
    let mut topics = CommitTopics::default();
    for topic in &request.topics {
        let partitions = topic.partitions.iter().map(|requested| CommitPartition {
            partition: requested.partition_index,
            offset: requested.committed_offset,
            leader_epoch: requested.committed_leader_epoch,
            metadata: requested.committed_metadata.as_deref().unwrap_or_default(),
        });
        topics.push(authorized.and_then(|()| resolve(context, &image, topic)), partitions);
    }
    let codes = topics.commit(|topics| commit(context, &image, &request, topics)).await;
    let topics = request.topics.iter().zip(codes).map(|(topic, codes)| entry(context.version, topic, &codes));
    OffsetCommitResponse::default().with_topics(topics.collect())
}

fn resolve<'a>(
    context: &Context,
    image: &'a Image,
    topic: &OffsetCommitRequestTopic,
) -> Result<&'a TopicImage, ErrorCode> {
    if context.version >= TOPIC_IDS_FROM {
        context.authorize_topic_id(image, Operation::Read, TopicId(topic.topic_id))?;
        Ok(image.topic(TopicId(topic.topic_id)).ok_or(ErrorCode::UnknownTopicId)?)
    } else {
        context.authorize_topic_name(image, Operation::Read, &topic.name)?;
        Ok(image.topic_by_name(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)?)
    }
}

async fn commit(
    context: &Context,
    image: &Image,
    request: &OffsetCommitRequest,
    topics: Vec<CommitTopic<'_>>,
) -> Result<CommitReply, ErrorCode> {
    let shard = context.broker.groups.shard_of(image, &request.group_id)?;
    let retention_ms = RETENTION.contains(&context.version).then_some(request.retention_time_ms);
    let requested = CommitRequest {
        group_id: &request.group_id,
        from: Committer {
            member_id: &request.member_id,
            group_instance_id: request.group_instance_id.as_deref(),
            generation_id_or_member_epoch: request.generation_id_or_member_epoch,
            transactional: false,
            knows_member_epochs: context.version >= MEMBER_EPOCHS_FROM,
        },
        retention_ms: retention_ms.filter(|ms| *ms >= 0),
        topics,
    };
    shard.request(|machine, call| machine.commit_offsets(call, &requested)).await
}

fn entry(
    version: i16,
    topic: &OffsetCommitRequestTopic,
    error_code: &[ErrorCode],
) -> OffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().zip(error_code).map(|(requested, error)| {
        OffsetCommitResponsePartition::default()
            .with_partition_index(requested.partition_index)
            .with_error_code(error.code())
    });
    let entry = OffsetCommitResponseTopic::default().with_partitions(partitions.collect());
    if version >= TOPIC_IDS_FROM {
        entry.with_topic_id(topic.topic_id)
    } else {
        entry.with_name(topic.name.clone())
    }
}
