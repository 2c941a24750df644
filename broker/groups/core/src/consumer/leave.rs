//! Removes members that leave, whose session expires or that fail to revoke partitions in time.

use super::draft::Draft;
use super::heartbeat::push_removal;
use super::member::Member;
use super::request::{HeartbeatReply, HeartbeatRequest, LEAVE_STATIC_EPOCH};
use super::subscription::prune_regexes;
use super::target::compute_target;
use crate::context::{HandlerContext, Refusal};
use crate::records::{GroupValue, Record};
use ottla_types::ErrorCode;
use std::sync::Arc;

/// Looks up the leaving member, or fails with `UNKNOWN_MEMBER_ID` or `FENCED_INSTANCE_ID`.
pub(crate) fn find_leaving_member(
    draft: &Draft<'_>,
    request: &HeartbeatRequest<'_>,
) -> Result<Arc<Member>, Refusal> {
    let unknown = |id: &str| {
        Refusal::new(
            ErrorCode::UnknownMemberId,
            format!("{id} is not a member of group {}.", request.group_id),
        )
    };
    let group = draft.group();
    let Some(instance_id) = request.instance_id else {
        return group.members.get(request.member_id).cloned().ok_or_else(|| unknown(request.member_id));
    };
    let member = group.static_members.get(instance_id).and_then(|id| group.members.get(id));
    let member = member.ok_or_else(|| unknown(instance_id))?;
    if *member.id != *request.member_id {
        let message = format!("Instance id {instance_id} is owned by member {}.", member.id);
        return Err(Refusal::new(ErrorCode::FencedInstanceId, message));
    }
    Ok(Arc::clone(member))
}

/// Handles the temporary leave of a static member, which keeps its partitions until its session expires.
pub(crate) fn leave_static(draft: &mut Draft<'_>, member: &Member) -> HeartbeatReply {
    let mut departed = member.clone();
    departed.epoch = LEAVE_STATIC_EPOCH;
    departed.pending_revocation.clear();
    // The next incarnation starts at epoch 0 and must be able to commit these partitions immediately.
    departed
        .assigned
        .values_mut()
        .flat_map(|partitions| partitions.values_mut())
        .for_each(|epoch| *epoch = 0);
    let record = departed.current_record(&Arc::clone(&draft.group().id));
    draft.push(record);
    reply(member, LEAVE_STATIC_EPOCH)
}

pub(crate) fn reply(member: &Member, member_epoch: i32) -> HeartbeatReply {
    HeartbeatReply {
        member_id: Arc::clone(&member.id),
        member_epoch,
        heartbeat_interval_ms: 0,
        assignment: None,
    }
}

/// Removes members and bumps the group epoch once. The next target reassigns their partitions.
pub(crate) fn remove_members(draft: &mut Draft<'_>, ctx: &mut HandlerContext<'_>, ids: &[Arc<str>]) {
    let group = Arc::clone(&draft.group().id);
    // The timers keep running in case the append fails. They are ignored once the member is removed.
    ids.iter().for_each(|id| push_removal(draft, id));
    if ids.is_empty() {
        return;
    }
    prune_regexes(draft);
    ctx.counters.consumer_rebalances += 1;
    let metadata_hash = draft.metadata_hash(ctx.topics);
    let value = GroupValue { epoch: draft.group().epoch + 1, metadata_hash };
    draft.push(Record::ConsumerGroup(group, Some(value)));
    if draft.group().members.is_empty() {
        // The timestamp of the empty target records when the retention of the group's offsets began.
        compute_target(draft, ctx);
    }
}
