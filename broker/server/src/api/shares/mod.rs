//! Handlers for share groups (KIP-932).

mod acquisition;
pub mod alter_share_group_offsets;
pub mod delete_share_group_offsets;
pub mod describe_share_group_offsets;
mod session;
pub mod share_acknowledge;
pub mod share_fetch;
pub mod share_group_describe;
pub mod share_group_heartbeat;

use super::Context;
use super::authorize::PendingChanges;
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ApiError, ErrorCode, TopicId};

/// Checks the permission on the group and its id.
fn check_group(context: &Context, operation: Operation, group: &str) -> Result<(), ApiError> {
    context.authorize(operation, Resource::group(group))?;
    if group.is_empty() { Err(ErrorCode::InvalidGroupId.into()) } else { Ok(()) }
}

fn readable_topic(context: &Context, name: &str) -> Result<TopicId, ErrorCode> {
    context.authorize(Operation::Read, Resource::topic(name))?;
    context.image().topic_id(name).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Any failure but a refusal may have changed some partitions, and is audited as unconfirmed.
fn audited<T>(audit: PendingChanges<'_>, result: Result<T, ApiError>) -> Result<T, ApiError> {
    if let Ok(_) | Err(ApiError { code: ErrorCode::NonEmptyGroup | ErrorCode::GroupIdNotFound, .. }) = result
    {
        audit.conclude(result.is_ok());
    }
    result
}
