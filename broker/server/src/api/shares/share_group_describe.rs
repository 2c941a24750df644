//! ShareGroupDescribe (key 77): the members of share groups with their assignments.

use crate::api::errors::or_error;
use crate::api::{Context, listing};
use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use ottla_groups_core::share;
use ottla_metadata::Image;
use ottla_protocol::StrBytes;
use ottla_types::ApiError;
use ottla_types::acl::{Operation, Resource};
use std::collections::BTreeSet;

pub async fn handle(context: &Context, request: &ShareGroupDescribeRequest) -> ShareGroupDescribeResponse {
    let describe = |id| entry_of(context, id, request.include_authorized_operations);
    let refuse =
        |id: &GroupId, code| DescribedGroup::default().with_group_id(id.clone()).with_error_code(code);
    let groups = listing::each_group(context, &request.group_ids, describe, refuse).await;
    ShareGroupDescribeResponse::default().with_groups(groups)
}

async fn entry_of(context: &Context, id: &GroupId, with_operations: bool) -> DescribedGroup {
    or_error(describe(context, id, with_operations).await).with_group_id(id.clone())
}

async fn describe(context: &Context, id: &str, with_operations: bool) -> Result<DescribedGroup, ApiError> {
    super::check_group(context, Operation::Describe, id)?;
    let (group, image) = (context.broker.queues.group(id).await?, context.image());
    let assigned: BTreeSet<_> =
        group.members.values().flat_map(|member| member.current.assigned.keys()).collect();
    for topic in assigned.into_iter().filter_map(|id| image.topic(*id)) {
        let hidden = |code| ApiError::new(code, "The group has topics that the client may not describe.");
        context.authorize(Operation::Describe, Resource::topic(&topic.name)).map_err(hidden)?;
    }
    Ok(DescribedGroup::default()
        .with_group_state(group.state_name().into())
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.assignment_epoch())
        .with_assignor_name(share::ASSIGNOR.into())
        .with_members(group.members.iter().map(|(id, it)| member(&image, id, it)).collect())
        .with_authorized_operations(context.authorized_operations(with_operations, Resource::group(id))))
}

fn member(image: &Image, id: &str, member: &share::Member) -> Member {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let topics = member.current.assigned.iter().filter_map(|(id, indexes)| {
        let named = TopicPartitions::default().with_topic_name(text(&image.topic(*id)?.name).into());
        Some(named.with_topic_id(id.0).with_partitions(indexes.iter().copied().collect()))
    });
    Member::default()
        .with_member_id(text(id))
        .with_rack_id(member.metadata.rack_id.as_deref().map(text))
        .with_member_epoch(member.current.member_epoch)
        .with_client_id(text(&member.metadata.client_id))
        .with_client_host(text(&member.metadata.client_host))
        .with_subscribed_topic_names(
            member.metadata.subscribed_topics.iter().map(|name| text(name).into()).collect(),
        )
        .with_assignment(Assignment::default().with_topic_partitions(topics.collect()))
}
