//! ConsumerGroupDescribe (key 69, KIP-848): members with their current and target assignments.

use crate::api::{Context, listing};
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId, TopicName,
};
use ottla_groups_core::consumer::{DescribedMember, GroupDescription, Partitions};
use ottla_metadata::Image;
use ottla_protocol::StrBytes;
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};
use std::collections::BTreeSet;

const MEMBER_TYPE_FROM: i16 = 1;
const CLASSIC: i8 = 0;
const CONSUMER: i8 = 1;

pub async fn handle(
    context: &Context,
    request: &ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let describe = |group| entry_of(context, group, request.include_authorized_operations);
    let refuse =
        |group: &GroupId, code| DescribedGroup::default().with_group_id(group.clone()).with_error_code(code);
    let groups = listing::each_group(context, &request.group_ids, describe, refuse).await;
    ConsumerGroupDescribeResponse::default().with_groups(groups)
}

async fn entry_of(context: &Context, group: &GroupId, with_operations: bool) -> DescribedGroup {
    let entry = DescribedGroup::default().with_group_id(group.clone());
    match describe(context, group).await {
        Ok(described) if has_hidden_topics(context, &described) => entry
            .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
            .with_error_message(Some(text("The group has topics that the client may not describe."))),
        Ok(described) => {
            let operations = context.authorized_operations(with_operations, Resource::group(group));
            fill(context, entry.with_authorized_operations(operations), described)
        }
        Err(ErrorCode::GroupIdNotFound) => {
            let message = format!("Group {} is not a consumer group.", group.as_str());
            entry
                .with_error_code(ErrorCode::GroupIdNotFound.code())
                .with_error_message(Some(StrBytes::from_string(message)))
        }
        Err(error) => entry.with_error_code(error.code()),
    }
}

async fn describe(context: &Context, group: &str) -> Result<GroupDescription, ErrorCode> {
    context.broker.groups.check_consumer_protocol()?;
    context.authorize(Operation::Describe, Resource::group(group))?;
    let shard = context.broker.groups.shard_of(&context.image(), group)?;
    shard.read(|machine| machine.describe_consumer_group(group)).await?.map_err(|error| error.code())
}

fn has_hidden_topics(context: &Context, group: &GroupDescription) -> bool {
    if !context.has_authorizer() {
        return false;
    }
    let image = context.image();
    let ids = group.members.iter().flat_map(|member| member.assignment.keys().chain(member.target.keys()));
    let mut topics = ids.collect::<BTreeSet<_>>().into_iter().filter_map(|id| image.topic(*id));
    topics.any(|topic| context.authorize(Operation::Describe, Resource::topic(&topic.name)).is_err())
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn fill(context: &Context, entry: DescribedGroup, described: GroupDescription) -> DescribedGroup {
    let image = context.image();
    let members = described.members.iter().map(|one| member(context, &image, one));
    entry
        .with_group_state(text(described.state))
        .with_group_epoch(described.group_epoch)
        .with_assignment_epoch(described.assignment_epoch)
        .with_assignor_name(text(described.assignor))
        .with_members(members.collect())
}

fn member(context: &Context, image: &Image, one: &DescribedMember) -> Member {
    let topics = one.subscribed_topics.iter().map(|name| TopicName(text(name)));
    let member = Member::default()
        .with_member_id(text(&one.member_id))
        .with_instance_id(one.instance_id.as_deref().map(text))
        .with_rack_id(one.rack_id.as_deref().map(text))
        .with_member_epoch(one.member_epoch)
        .with_client_id(text(&one.client_id))
        .with_client_host(text(&one.client_host))
        .with_subscribed_topic_names(topics.collect())
        .with_subscribed_topic_regex(one.subscribed_regex.as_deref().map(text))
        .with_assignment(assignment(image, &one.assignment))
        .with_target_assignment(assignment(image, &one.target));
    if context.version >= MEMBER_TYPE_FROM {
        member.with_member_type(if one.is_classic { CLASSIC } else { CONSUMER })
    } else {
        member
    }
}

/// Omits deleted topics, whose names are no longer known.
fn assignment(image: &Image, partitions: &Partitions) -> Assignment {
    let topics = partitions.iter().filter_map(|(id, partitions)| {
        let name = &image.topic(*id)?.name;
        Some(
            TopicPartitions::default()
                .with_topic_id(id.0)
                .with_topic_name(TopicName(text(name)))
                .with_partitions(partitions.iter().copied().collect()),
        )
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
