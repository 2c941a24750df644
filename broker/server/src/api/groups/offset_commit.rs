//! OffsetCommit (key 8): stores a group's consumed offsets.

use crate::api::Context;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use ottla_core::group::offsets::{CommitPartition, CommitRequest, CommitTopic, Committer};
use ottla_core::metadata::Image;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, TopicId};
use std::sync::Arc;

const MEMBER_EPOCHS_FROM: i16 = 9;
const TOPIC_IDS_FROM: i16 = 10;
const RETENTION: std::ops::RangeInclusive<i16> = 2..=4;

/// Responds once the offsets are replicated.
pub async fn handle(context: &Context, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let image = context.image();
    let authorized = context.authorize(Operation::Read, Resource::group(&request.group_id));
    let known: Vec<Result<KnownTopic, ErrorCode>> = request
        .topics
        .iter()
        .map(|topic| authorized.and_then(|()| resolve(context, &image, topic)))
        .collect();
    let committed = if known.iter().any(Result::is_ok) {
        commit(context, &image, &request, &known).await
    } else {
        Ok(Vec::new())
    };
    let mut error_codes = match &committed {
        Ok(error_codes) => Ok(error_codes.iter()),
        Err(error) => Err(*error),
    };
    let topics = request.topics.iter().zip(&known).map(|(topic, known)| {
        let requested = topic.partitions.iter().map(|partition| partition.partition_index);
        let error_code: Vec<ErrorCode> = match (known, &mut error_codes) {
            (Err(error), _) => vec![*error; topic.partitions.len()],
            (Ok(known), Err(error)) => requested.map(|index| known.error_code(index, || *error)).collect(),
            (Ok(known), Ok(error_codes)) => {
                let mut of_topic = error_codes.next().into_iter().flatten();
                let mut next = || of_topic.next().copied().unwrap_or(ErrorCode::UnknownServerError);
                requested.map(|index| known.error_code(index, &mut next)).collect()
            }
        };
        entry(context.version, topic, &error_code)
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

/// A requested topic that exists in the metadata.
struct KnownTopic {
    name: Arc<str>,
    id: TopicId,
    partitions: usize,
}

impl KnownTopic {
    fn has(&self, partition: i32) -> bool {
        usize::try_from(partition).is_ok_and(|index| index < self.partitions)
    }

    /// Returns the coordinator's result, except for unknown partitions, which were not sent to it.
    fn error_code(&self, partition: i32, of_group: impl FnOnce() -> ErrorCode) -> ErrorCode {
        if self.has(partition) { of_group() } else { ErrorCode::UnknownTopicOrPartition }
    }
}

fn resolve(
    context: &Context,
    image: &Image,
    topic: &OffsetCommitRequestTopic,
) -> Result<KnownTopic, ErrorCode> {
    let found = if context.version >= TOPIC_IDS_FROM {
        context.authorize_topic_id(image, Operation::Read, TopicId(topic.topic_id))?;
        image.topic(TopicId(topic.topic_id)).ok_or(ErrorCode::UnknownTopicId)
    } else {
        context.authorize_topic_name(image, Operation::Read, &topic.name)?;
        image.topic_by_name(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)
    };
    found.map(|topic| KnownTopic {
        name: topic.name.clone(),
        id: topic.id,
        partitions: topic.partitions.len(),
    })
}

async fn commit(
    context: &Context,
    image: &Image,
    request: &OffsetCommitRequest,
    known: &[Result<KnownTopic, ErrorCode>],
) -> Result<Vec<Vec<ErrorCode>>, ErrorCode> {
    let shard = context.broker.groups.shard_of(image, &request.group_id)?;
    let topics = request.topics.iter().zip(known).filter_map(|(topic, known)| {
        let known = known.as_ref().ok()?;
        let existing = topic.partitions.iter().filter(|requested| known.has(requested.partition_index));
        let partitions = existing.map(|requested| CommitPartition {
            partition: requested.partition_index,
            offset: requested.committed_offset,
            leader_epoch: requested.committed_leader_epoch,
            metadata: requested.committed_metadata.as_deref().unwrap_or_default(),
        });
        Some(CommitTopic { name: &known.name, topic_id: known.id, partitions: partitions.collect() })
    });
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
        topics: topics.collect(),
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
