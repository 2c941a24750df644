//! DescribeGroups (key 15): classic groups with their members.

use crate::api::{Context, listing};
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse, GroupId};
use ottla_groups_core::classic::GroupDescription;
use ottla_protocol::StrBytes;
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};

const MESSAGES_FROM: i16 = 6;

pub async fn handle(context: &Context, request: &DescribeGroupsRequest) -> DescribeGroupsResponse {
    let describe = |group| entry_of(context, group, request.include_authorized_operations);
    let refuse =
        |group: &GroupId, code| DescribedGroup::default().with_group_id(group.clone()).with_error_code(code);
    let groups = listing::each_group(context, &request.groups, describe, refuse).await;
    DescribeGroupsResponse::default().with_groups(groups)
}

async fn entry_of(context: &Context, group: &GroupId, with_operations: bool) -> DescribedGroup {
    let operations = || context.authorized_operations(with_operations, Resource::group(group));
    let entry = DescribedGroup::default().with_group_id(group.clone());
    match describe(context, group).await {
        Ok(described) => fill(entry.with_authorized_operations(operations()), described),
        // An unknown group is an error from version 6 on (KIP-1043), and `Dead` before that.
        Err(ErrorCode::GroupIdNotFound) if context.version >= MESSAGES_FROM => entry
            .with_group_state(StrBytes::from_static_str("Dead"))
            .with_error_code(ErrorCode::GroupIdNotFound.code())
            .with_error_message(Some(StrBytes::from_string(format!("Group {} not found.", group.as_str())))),
        Err(ErrorCode::GroupIdNotFound) => {
            fill(entry.with_authorized_operations(operations()), GroupDescription::dead())
        }
        Err(error) => entry.with_error_code(error.code()),
    }
}

async fn describe(context: &Context, group: &str) -> Result<GroupDescription, ErrorCode> {
    context.authorize(Operation::Describe, Resource::group(group))?;
    let shard = context.broker.groups.shard_of(&context.image(), group)?;
    shard.read(|machine| machine.describe_group(group)).await?.map_err(|error| error.code())
}

fn fill(entry: DescribedGroup, described: GroupDescription) -> DescribedGroup {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let members = described.members.into_iter().map(|member| {
        DescribedGroupMember::default()
            .with_member_id(text(&member.member_id))
            .with_group_instance_id(member.group_instance_id.as_deref().map(text))
            .with_client_id(text(&member.client_id))
            .with_client_host(text(&member.client_host))
            .with_member_metadata(member.metadata)
            .with_member_assignment(member.assignment)
    });
    entry
        .with_group_state(StrBytes::from_static_str(described.state))
        .with_protocol_type(text(&described.protocol_type))
        .with_protocol_data(text(&described.protocol))
        .with_members(members.collect())
}
