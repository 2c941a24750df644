//! AlterShareGroupOffsets (key 91): sets the start offsets of an empty group, and forgets its delivery state.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as PartitionEntry,
    AlterShareGroupOffsetsResponseTopic as TopicEntry,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use ottla_types::acl::Operation;
use ottla_types::share::UNRESOLVED;
use ottla_types::{ApiError, ErrorCode, TopicIdPartition};
use std::collections::BTreeMap;

pub async fn handle(
    context: &Context,
    request: &AlterShareGroupOffsetsRequest,
) -> Result<AlterShareGroupOffsetsResponse, ApiError> {
    let group = request.group_id.as_str();
    super::check_group(context, Operation::Read, group)?;
    let (mut response, mut offsets) = (AlterShareGroupOffsetsResponse::default(), BTreeMap::new());
    for topic in &request.topics {
        let (topic_id, image) = (super::readable_topic(context, &topic.topic_name), context.image());
        let mut add = |partition, offset| {
            let id = TopicIdPartition { topic_id: topic_id?, partition };
            image.partition(id).ok_or(ErrorCode::UnknownTopicOrPartition)?;
            if offset < UNRESOLVED {
                return Err(ApiError::new(ErrorCode::InvalidRequest, "The start offset is negative."));
            }
            offsets.insert(id, offset);
            Ok(())
        };
        let partitions = topic.partitions.iter().map(|it| {
            PartitionEntry::default()
                .with_partition_index(it.partition_index)
                .with_result(add(it.partition_index, it.start_offset))
        });
        let entry = TopicEntry::default()
            .with_topic_name(topic.topic_name.clone())
            .with_partitions(partitions.collect());
        response.responses.push(entry.with_topic_id(topic_id.unwrap_or_default().0));
    }
    if !offsets.is_empty() {
        let audit = context
            .begin_audit_of("reset share group offsets", || format!("{group}: {} partitions", offsets.len()));
        super::audited(audit, context.broker.queues.reset_offsets(group, offsets).await)?;
    }
    Ok(response)
}
