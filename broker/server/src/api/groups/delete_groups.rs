//! DeleteGroups (key 42, KIP-229): deletes empty groups and their offsets.

use crate::api::Context;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use ottla_types::ErrorCode;
use ottla_types::acl::{Operation, Resource};

pub async fn handle(context: &Context, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let mut response = DeleteGroupsResponse::default();
    for group in &request.groups_names {
        let error = delete(context, group).await.err().unwrap_or(ErrorCode::None);
        let result =
            DeletableGroupResult::default().with_group_id(group.clone()).with_error_code(error.code());
        response.results.push(result);
    }
    response
}

async fn delete(context: &Context, group: &str) -> Result<(), ErrorCode> {
    context.authorize(Operation::Delete, Resource::group(group))?;
    let shard = context.broker.groups.shard_of(&context.image(), group)?;
    let audit = context.begin_audit_of("delete group", || group.to_owned());
    let is_idle_queue =
        shard.inspect(|machine| machine.share_group(group).is_ok_and(|it| it.members.is_empty())).await?;
    if is_idle_queue {
        context.broker.queues.delete_offsets(group, |_| true).await.map_err(|error| error.code)?;
    }
    let error_codes = shard.request(|machine, call| Ok(machine.delete_groups(call, &[group]))).await?;
    // A share group can expire as soon as its offsets are deleted.
    let is_deleted = |code| code == ErrorCode::None || is_idle_queue && code == ErrorCode::GroupIdNotFound;
    let error = error_codes.into_iter().find(|code| !is_deleted(*code));
    audit.conclude(error.is_none());
    error.map_or(Ok(()), Err)
}
