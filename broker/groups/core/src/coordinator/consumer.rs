//! Routes requests and timeouts to consumer groups, creating or migrating a group where needed.

use super::{Group, RequestContext, Shard, ShardState};
use crate::classic::{JoinReply, JoinRequest};
use crate::consumer::{
    self, Draft, HeartbeatReply, HeartbeatRequest, JOIN_EPOCH, LEAVE_STATIC_EPOCH, classic_join,
    compute_target,
};
use crate::context::{Completion, CoordinatorResult, HandlerContext, Refusal};
use crate::timers::{Key, Payload};
use ottla_metadata::diagnostics::GroupEventKind;
use ottla_types::ErrorCode;
use std::sync::Arc;

impl Shard {
    /// Handles ConsumerGroupHeartbeat, which members also use to join and leave.
    pub fn consumer_heartbeat(
        &mut self,
        request_ctx: RequestContext<'_>,
        request: &HeartbeatRequest<'_>,
    ) -> Result<CoordinatorResult<HeartbeatReply>, Refusal> {
        self.check_active().map_err(|code| Refusal::new(code, "The coordinator is loading its groups."))?;
        consumer::validate(request, &self.settings.broker.group_consumer_assignors)?;
        if request.member_epoch >= JOIN_EPOCH {
            self.reserve_heartbeat(request).map_err(|code| {
                Refusal::new(
                    code,
                    "The groups of this coordinator have reached their share of its memory limit.",
                )
            })?;
        }
        let (mut state, mut ctx) = self.begin(request_ctx);
        let reply = if request.member_epoch < JOIN_EPOCH {
            state.leave_consumer(&mut ctx, request)?
        } else {
            state.heartbeat_consumer(&mut ctx, request)?
        };
        Ok(ctx.finish(reply).checked(self, Some(request.group_id)))
    }
}

fn not_found(group_id: &str) -> Refusal {
    Refusal::new(ErrorCode::GroupIdNotFound, format!("Consumer group {group_id} not found."))
}

impl ShardState<'_> {
    fn heartbeat_consumer(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        request: &HeartbeatRequest<'_>,
    ) -> Result<HeartbeatReply, Refusal> {
        let joins = request.member_epoch == JOIN_EPOCH;
        let mut upgraded = false;
        let mut draft = match self.groups.get(request.group_id) {
            Some(Group::Consumer(group)) => Draft::of(group),
            None if joins => Draft::of_new(consumer::Group::new(Arc::from(request.group_id))),
            Some(Group::Classic(group)) if joins && group.members().is_empty() => {
                let mut draft = Draft::of_new(consumer::Group::new(Arc::clone(group.id())));
                draft.push(crate::records::Record::ClassicGroup(Arc::clone(group.id()), None));
                draft
            }
            Some(Group::Classic(group)) if joins => {
                upgraded = true;
                consumer::upgrade(group, ctx)?
            }
            Some(Group::Share(_)) => {
                return Err(Refusal::new(
                    ErrorCode::GroupIdNotFound,
                    format!("Group {} is not a consumer group.", request.group_id),
                ));
            }
            Some(Group::Classic(_)) | None => return Err(not_found(request.group_id)),
        };
        let (reply, current) = consumer::heartbeat(&mut draft, ctx, request)?;
        if upgraded {
            draft.group().loaded(ctx);
        }
        ctx.records = draft.records;
        match self.groups.get_mut(request.group_id) {
            Some(Group::Classic(group)) if upgraded => {
                // The classic timers keep running in case the append fails. A consumer group ignores them.
                group.fail_all_deferred(ctx, ErrorCode::RebalanceInProgress);
            }
            Some(Group::Consumer(group)) if current => {
                group.topics_checked(ctx.topics.version(), ctx.at.wall_ms);
            }
            _ => {}
        }
        Ok(reply)
    }

    fn leave_consumer(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        request: &HeartbeatRequest<'_>,
    ) -> Result<HeartbeatReply, Refusal> {
        let Some(Group::Consumer(group)) = self.groups.get(request.group_id) else {
            return Err(not_found(request.group_id));
        };
        let mut draft = Draft::of(group);
        let member = consumer::find_leaving_member(&draft, request)?;
        if request.member_epoch == LEAVE_STATIC_EPOCH {
            let reply = consumer::leave_static(&mut draft, &member);
            ctx.records = draft.records;
            return Ok(reply);
        }
        ctx.report(&Arc::from(request.group_id), GroupEventKind::Left, member.name());
        self.remove_consumer(ctx, request.group_id, &member.id, None);
        Ok(consumer::leave_reply(&member, request.member_epoch))
    }

    /// Removes a member, and downgrades the group if only classic members remain.
    fn remove_consumer(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        group_id: &str,
        member_id: &Arc<str>,
        retry: Option<(Key, Payload)>,
    ) {
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else { return };
        let mut draft = Draft::of(group);
        consumer::remove_members(&mut draft, ctx, std::slice::from_ref(member_id));
        if !consumer::can_downgrade(group, ctx, member_id, false) {
            ctx.records = draft.records;
            return;
        }
        // The tombstones of the group cover the member.
        let mut classic = consumer::downgrade(draft.group(), ctx);
        ctx.records = group.tombstones();
        ctx.records.push(classic.to_record(|member| member.assignment.clone()));
        classic.loaded(ctx);
        classic.prepare_rebalance(ctx);
        self.stage_downgrade(ctx, classic, retry);
    }

    fn stage_downgrade(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        classic: crate::classic::Group,
        retry: Option<(Key, Payload)>,
    ) {
        let id = Arc::clone(classic.id());
        self.downgrades.insert(Arc::clone(&id), classic);
        ctx.on_stored(Completion::Downgrade(id, retry));
    }

    /// Removes a member whose session, revocation, join or sync timer has expired.
    pub(super) fn member_expired(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        group_id: &Arc<str>,
        member_id: &Arc<str>,
        timer: (Key, Payload),
    ) {
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else { return };
        let Some(member) = group.members().get(member_id) else { return };
        if matches!(timer.1, Payload::AtEpoch(epoch) if epoch != member.epoch) {
            return;
        }
        let kind = match timer.0 {
            Key::ConsumerSession(..) => GroupEventKind::SessionExpired,
            _ => GroupEventKind::RebalanceTimedOut,
        };
        ctx.report(group_id, kind, member.name());
        self.remove_consumer(ctx, group_id, member_id, Some(timer));
    }

    /// Computes a target that was delayed by the assignment interval.
    pub(super) fn assign(&mut self, ctx: &mut HandlerContext<'_>, group_id: &Arc<str>) {
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else { return };
        if group.needs_target() {
            let mut draft = Draft::of(group);
            compute_target(&mut draft, ctx);
            ctx.records = draft.records;
        }
    }

    /// Handles a JoinGroup request for a non-empty consumer group.
    pub(super) fn join_consumer(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        request: &JoinRequest<'_>,
    ) -> JoinReply {
        let Some(Group::Consumer(group)) = self.groups.get(request.group_id) else {
            return JoinReply::refused(ErrorCode::UnknownMemberId, request.member_id);
        };
        let mut draft = Draft::of(group);
        let (id, member_id) = (Arc::from(request.group_id), Arc::from(request.member_id));
        let before =
            [Key::ConsumerJoin(Arc::clone(&id), Arc::clone(&member_id)), Key::ConsumerSync(id, member_id)];
        let before = before.map(|key| (ctx.timers.get(&key), key));
        let reply = match classic_join(&mut draft, ctx, request) {
            Ok(reply) => reply,
            Err(error) => return JoinReply::refused(error, request.member_id),
        };
        // A static member may have replaced the last consumer-protocol member.
        let replaces =
            request.group_instance_id.is_some() && draft.group().members().len() == group.members().len();
        let was_mixed = group.members().values().any(|member| !member.is_classic());
        if replaces && was_mixed && consumer::can_downgrade(draft.group(), ctx, "", true) {
            let mut classic = consumer::downgrade(draft.group(), ctx);
            ctx.records = group.tombstones();
            ctx.records.push(classic.to_record(|member| member.assignment.clone()));
            classic.loaded(ctx);
            self.stage_downgrade(ctx, classic, None);
        } else {
            ctx.records = draft.records;
            if !ctx.records.is_empty() {
                ctx.on_stored(Completion::ConsumerJoin(before));
            }
        }
        reply
    }
}
