//! OffsetDelete (key 47, KIP-496): deletes a group's offsets for topics it no longer subscribes to.

use crate::api::Context;
use kafka_protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use ottla_groups_core::offsets::{DeleteRequest, FetchTopic};
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};

pub async fn handle(context: &Context, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    match delete(context, &request).await {
        Ok(topics) => OffsetDeleteResponse::default().with_topics(topics),
        Err(error) => OffsetDeleteResponse::default().with_error_code(error.code()),
    }
}

async fn delete(
    context: &Context,
    request: &OffsetDeleteRequest,
) -> Result<Vec<OffsetDeleteResponseTopic>, ErrorCode> {
    context.authorize(Operation::Delete, Resource::group(&request.group_id))?;
    let (allowed, denied): (Vec<_>, Vec<_>) = request
        .topics
        .iter()
        .partition(|topic| context.authorize(Operation::Read, Resource::topic(&topic.name)).is_ok());
    let topics = allowed.iter().map(|topic| FetchTopic {
        name: &topic.name,
        partitions: topic.partitions.iter().map(|partition| partition.partition_index).collect(),
    });
    let requested = DeleteRequest { group_id: &request.group_id, topics: topics.collect() };
    let image = context.image();
    let shard = context.broker.groups.shard_of(&image, &request.group_id)?;
    let error_codes = shard.request(|machine, call| machine.delete_offsets(call, &requested)).await?;
    let deleted = allowed.into_iter().zip(error_codes).map(|(topic, error_codes)| {
        let known = image.topic_by_name(&topic.name);
        let error_codes = topic.partitions.iter().zip(error_codes).map(|(requested, error_code)| {
            let exists = known.is_some_and(|known| known.partition(requested.partition_index).is_some());
            if exists { error_code } else { ErrorCode::UnknownTopicOrPartition }
        });
        entry(topic, error_codes)
    });
    let denied =
        denied.into_iter().map(|topic| entry(topic, std::iter::repeat(ErrorCode::TopicAuthorizationFailed)));
    Ok(deleted.chain(denied).collect())
}

fn entry(
    topic: &OffsetDeleteRequestTopic,
    error_codes: impl Iterator<Item = ErrorCode>,
) -> OffsetDeleteResponseTopic {
    let partitions = topic.partitions.iter().zip(error_codes).map(|(requested, error_code)| {
        OffsetDeleteResponsePartition::default()
            .with_partition_index(requested.partition_index)
            .with_error_code(error_code.code())
    });
    OffsetDeleteResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
}
