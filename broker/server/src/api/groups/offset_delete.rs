//! OffsetDelete (key 47, KIP-496): deletes a group's offsets for topics it no longer subscribes to.

use crate::api::Context;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use ottla_core::group::offsets::{DeleteRequest, FetchTopic};
use ottla_types::ErrorCode;

pub async fn handle(context: &Context, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    let image = context.image();
    let exists = |topic: &str, partition: i32| {
        image.topic_by_name(topic).is_some_and(|topic| topic.partition(partition).is_some())
    };
    let topics = request.topics.iter().map(|topic| FetchTopic {
        name: &topic.name,
        partitions: topic.partitions.iter().map(|partition| partition.partition_index).collect(),
    });
    let requested = DeleteRequest { group_id: &request.group_id, topics: topics.collect() };
    let error_codes = match context.broker.groups.shard_of(&image, &request.group_id) {
        Ok(shard) => shard.request(|machine, call| machine.delete_offsets(call, &requested)).await,
        Err(error) => Err(error),
    };
    let error_codes = match error_codes {
        Ok(error_codes) => error_codes,
        Err(error) => return OffsetDeleteResponse::default().with_error_code(error.code()),
    };
    let topics = request.topics.iter().zip(error_codes).map(|(topic, error_codes)| {
        let partitions = topic.partitions.iter().zip(error_codes).map(|(requested, error_code)| {
            let error_code = if exists(&topic.name, requested.partition_index) {
                error_code
            } else {
                ErrorCode::UnknownTopicOrPartition
            };
            OffsetDeleteResponsePartition::default()
                .with_partition_index(requested.partition_index)
                .with_error_code(error_code.code())
        });
        OffsetDeleteResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}
