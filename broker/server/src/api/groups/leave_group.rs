//! LeaveGroup (key 13): members leave a classic group (KIP-345: several at once).

use crate::api::Context;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};
use ottla_groups_core::classic::{LeaveRequest, LeaveResult, LeavingMember};
use ottla_protocol::StrBytes;
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};

const BATCHED_FROM: i16 = 3;

pub async fn handle(context: &Context, request: LeaveGroupRequest) -> LeaveGroupResponse {
    match leave(context, &request).await {
        Err(error) => LeaveGroupResponse::default().with_error_code(error.code()),
        Ok(left) if context.version < BATCHED_FROM => {
            let error = left.first().map_or(ErrorCode::None, |one| one.error);
            LeaveGroupResponse::default().with_error_code(error.code())
        }
        Ok(left) => {
            let text = |text: &str| StrBytes::from_string(text.to_owned());
            let one = |one: LeaveResult| {
                MemberResponse::default()
                    .with_member_id(text(&one.member_id))
                    .with_group_instance_id(one.group_instance_id.as_deref().map(text))
                    .with_error_code(one.error.code())
            };
            LeaveGroupResponse::default().with_members(left.into_iter().map(one).collect())
        }
    }
}

async fn leave(context: &Context, request: &LeaveGroupRequest) -> Result<Vec<LeaveResult>, ErrorCode> {
    context.authorize(Operation::Read, Resource::group(&request.group_id))?;
    let shard = context.broker.groups.shard_of(&context.image(), &request.group_id)?;
    let members = if context.version < BATCHED_FROM {
        vec![LeavingMember { member_id: &request.member_id, group_instance_id: None }]
    } else {
        let members = request.members.iter();
        members
            .map(|member| LeavingMember {
                member_id: &member.member_id,
                group_instance_id: member.group_instance_id.as_deref(),
            })
            .collect()
    };
    let command = LeaveRequest { group_id: &request.group_id, members };
    shard.request(|machine, call| machine.leave(call, &command)).await
}
