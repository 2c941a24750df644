//! JoinGroup (key 11): a member joins or rejoins a classic group.

use crate::api::Context;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use ottla_groups::{RebalanceReply, Shard};
use ottla_groups_core::classic::{Client, JoinReply, JoinRequest};
use ottla_protocol::StrBytes;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ErrorCode, random_uuid};
use std::sync::Arc;

const KNOWN_IDS_FROM: i16 = 4;
const PROTOCOL_TYPE_FROM: i16 = 7;
const SKIPPING_FROM: i16 = 9;

/// Responds when the rebalance's join phase completes.
pub async fn handle(context: &Context, request: JoinGroupRequest) -> JoinGroupResponse {
    let member_id = request.member_id.to_string();
    let begun = begin(context, &request).await;
    // The wait can take minutes, and the request pins its frame buffer.
    drop(request);
    context.retained.set(context.client_id.len());
    let reply = match begun {
        Ok((shard, begun)) => shard.finish(begun).await,
        Err(error) => Err(error),
    };
    build_response(
        context.version,
        reply.unwrap_or_else(|error| JoinReply::refused(error, member_id.as_str())),
    )
}

async fn begin(
    context: &Context,
    request: &JoinGroupRequest,
) -> Result<(Arc<Shard>, RebalanceReply<JoinReply>), ErrorCode> {
    context.authorize(Operation::Read, Resource::group(&request.group_id))?;
    let shard = context.broker.groups.shard_of(&context.image(), &request.group_id)?;
    context.broker.mirrors.admit_member(&request.group_id).await?;
    let host = context.client_host();
    let begun = shard
        .join(&request.group_id, |machine, call, token| {
            let command = JoinRequest {
                token,
                group_id: &request.group_id,
                member_id: &request.member_id,
                group_instance_id: request.group_instance_id.as_deref(),
                client: Client { id: &context.client_id, host: &host },
                protocol_type: &request.protocol_type,
                protocols: request.protocols.iter().map(|p| (p.name.as_str(), p.metadata.clone())).collect(),
                session_timeout_ms: request.session_timeout_ms,
                rebalance_timeout_ms: request.rebalance_timeout_ms,
                requires_known_member_id: context.version >= KNOWN_IDS_FROM,
                supports_skipping_assignment: context.version >= SKIPPING_FROM,
                fresh_id: random_uuid(),
            };
            machine.join(call, &command)
        })
        .await?;
    Ok((shard, begun))
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn build_response(version: i16, reply: JoinReply) -> JoinGroupResponse {
    let optional = |value: Option<Arc<str>>| value.as_deref().map(text);
    let member = |member: ottla_groups_core::classic::JoinedMember| {
        JoinGroupResponseMember::default()
            .with_member_id(text(&member.member_id))
            .with_group_instance_id(optional(member.group_instance_id))
            .with_metadata(member.metadata)
    };
    let response = JoinGroupResponse::default()
        .with_error_code(reply.error.code())
        .with_generation_id(reply.generation_id)
        .with_leader(text(&reply.leader))
        .with_skip_assignment(version >= SKIPPING_FROM && reply.skip_assignment)
        .with_member_id(text(&reply.member_id))
        .with_members(reply.members.into_iter().map(member).collect());
    if version >= PROTOCOL_TYPE_FROM {
        response
            .with_protocol_type(optional(reply.protocol_type))
            .with_protocol_name(optional(reply.protocol_name))
    } else {
        // The protocol name is not nullable before version 7.
        response.with_protocol_name(Some(text(reply.protocol_name.as_deref().unwrap_or_default())))
    }
}
