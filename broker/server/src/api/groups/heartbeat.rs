//! Heartbeat (key 12): keeps a classic group member's session alive.

use crate::api::Context;
use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};
use ottla_groups_core::classic::HeartbeatRequest as Heartbeat;
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};

pub async fn handle(context: &Context, request: HeartbeatRequest) -> HeartbeatResponse {
    let error = heartbeat(context, &request).await.err().unwrap_or(ErrorCode::None);
    HeartbeatResponse::default().with_error_code(error.code())
}

async fn heartbeat(context: &Context, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
    context.authorize(Operation::Read, Resource::group(&request.group_id))?;
    let shard = context.broker.groups.shard_of(&context.image(), &request.group_id)?;
    let command = Heartbeat {
        group_id: &request.group_id,
        member_id: &request.member_id,
        group_instance_id: request.group_instance_id.as_deref(),
        generation_id: request.generation_id,
    };
    shard.heartbeat(None, |machine, call| machine.heartbeat(call, &command), |()| true).await
}
