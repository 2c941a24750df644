//! SyncGroup (key 14): distributes the group leader's assignment to the members.

use crate::api::Context;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use ottla_groups::{RebalanceReply, Shard};
use ottla_groups_core::classic::{SyncReply, SyncRequest};
use ottla_protocol::StrBytes;
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};
use std::sync::Arc;

const PROTOCOL_TYPE_FROM: i16 = 5;

/// Responds once the group leader has sent the assignment.
pub async fn handle(context: &Context, request: SyncGroupRequest) -> SyncGroupResponse {
    let begun = begin(context, &request).await;
    // The wait can take minutes, and the request pins its frame buffer.
    drop(request);
    context.retained.set(context.client_id.len());
    let reply = match begun {
        Ok((shard, begun)) => shard.finish(begun).await,
        Err(error) => Err(error),
    };
    let reply = reply.unwrap_or_else(SyncReply::refused);
    let optional = |value: Option<Arc<str>>| value.map(|value| StrBytes::from_string(value.to_string()));
    let response =
        SyncGroupResponse::default().with_error_code(reply.error.code()).with_assignment(reply.assignment);
    if context.version >= PROTOCOL_TYPE_FROM {
        response
            .with_protocol_type(optional(reply.protocol_type))
            .with_protocol_name(optional(reply.protocol_name))
    } else {
        response
    }
}

async fn begin(
    context: &Context,
    request: &SyncGroupRequest,
) -> Result<(Arc<Shard>, RebalanceReply<SyncReply>), ErrorCode> {
    // Both fields are required from version 5 on (KIP-559).
    let is_unnamed = request.protocol_type.is_none() || request.protocol_name.is_none();
    if context.version >= PROTOCOL_TYPE_FROM && is_unnamed {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    context.authorize(Operation::Read, Resource::group(&request.group_id))?;
    let shard = context.broker.groups.shard_of(&context.image(), &request.group_id)?;
    let begun = shard
        .sync(&request.group_id, |machine, call, token| {
            let assignments = request.assignments.iter();
            let command = SyncRequest {
                token,
                group_id: &request.group_id,
                member_id: &request.member_id,
                group_instance_id: request.group_instance_id.as_deref(),
                generation_id: request.generation_id,
                protocol_type: request.protocol_type.as_deref(),
                protocol_name: request.protocol_name.as_deref(),
                assignments: assignments.map(|a| (a.member_id.as_str(), a.assignment.clone())).collect(),
            };
            machine.sync(call, &command)
        })
        .await?;
    Ok((shard, begun))
}
