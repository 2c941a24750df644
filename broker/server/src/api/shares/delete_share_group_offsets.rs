//! DeleteShareGroupOffsets (key 92): deletes the delivery state that an empty group has for topics.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as TopicEntry;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use ottla_types::acl::Operation;
use ottla_types::{ApiError, ErrorCode};
use std::collections::BTreeSet;

pub async fn handle(
    context: &Context,
    request: &DeleteShareGroupOffsetsRequest,
) -> Result<DeleteShareGroupOffsetsResponse, ApiError> {
    let group = request.group_id.as_str();
    super::check_group(context, Operation::Delete, group)?;
    let ids: Vec<_> =
        request.topics.iter().map(|topic| super::readable_topic(context, &topic.topic_name)).collect();
    let selected: BTreeSet<_> = ids.iter().flatten().copied().collect();
    let audit = context
        .begin_audit_of("delete share group offsets", || format!("{group}: {} topics", selected.len()));
    let before = super::audited(
        audit,
        context.broker.queues.delete_offsets(group, |id| selected.contains(&id)).await,
    )?
    .state;
    let topics = request.topics.iter().zip(ids).map(|(topic, id)| {
        let result = match id {
            Ok(id) if before.initialized.contains_key(&id) || before.uncertain.contains_key(&id) => Ok(()),
            Ok(_) => Err(ApiError::new(
                ErrorCode::UnknownTopicOrPartition,
                "The group has no offsets for this topic.",
            )),
            Err(code) => Err(code.into()),
        };
        TopicEntry::default()
            .with_topic_name(topic.topic_name.clone())
            .with_topic_id(id.unwrap_or_default().0)
            .with_result(result)
    });
    Ok(DeleteShareGroupOffsetsResponse::default().with_responses(topics.collect()))
}
