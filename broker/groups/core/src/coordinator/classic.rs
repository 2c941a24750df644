//! Validates classic-protocol requests and routes them to their group.

use super::{Group, RequestContext, Shard};
use crate::classic::{
    self, HeartbeatRequest, JoinReply, JoinRequest, LeaveRequest, LeaveResult, SyncReply, SyncRequest,
};
use crate::consumer;
use crate::context::{Completion, CoordinatorResult};
use ottla_types::ErrorCode;
use std::sync::Arc;

/// Clients offer a few protocols, and choosing among them takes quadratic time.
const MAX_PROTOCOLS: usize = 128;

impl Shard {
    /// Handles JoinGroup. If the reply is `None`, it is delivered later as an effect with the request's
    /// token.
    pub fn join(
        &mut self,
        request_ctx: RequestContext<'_>,
        request: &JoinRequest<'_>,
    ) -> CoordinatorResult<Option<JoinReply>> {
        if let Err(error) = self.validate_join(request).and_then(|()| self.reserve_join(request)) {
            return CoordinatorResult::without_records(Some(JoinReply::refused(error, request.member_id)));
        }
        let (mut state, mut ctx) = self.begin(request_ctx);
        let mut replaced = None;
        if let Some(Group::Consumer(group)) = state.groups.get(request.group_id) {
            if !group.members().is_empty() {
                let reply = state.join_consumer(&mut ctx, request);
                return ctx.finish(Some(reply)).checked(self, Some(request.group_id));
            }
            // An empty group may change its protocol at any time.
            if request.member_id.is_empty() {
                ctx.records = group.tombstones();
                replaced = state.groups.remove(request.group_id);
            }
        }
        let known = matches!(state.groups.get(request.group_id), Some(Group::Classic(_)));
        if !known && !request.member_id.is_empty() {
            let refused = JoinReply::refused(ErrorCode::UnknownMemberId, request.member_id);
            return CoordinatorResult::without_records(Some(refused));
        }
        if !known {
            let id: Arc<str> = Arc::from(request.group_id);
            let group = classic::Group::new(Arc::clone(&id), ctx.at.wall_ms);
            state.groups.insert(id, Group::Classic(Box::new(group)));
        }
        let Some(Group::Classic(group)) = state.groups.get_mut(request.group_id) else {
            return ctx.finish(Some(JoinReply::refused(ErrorCode::UnknownMemberId, request.member_id)));
        };
        let reply = group.join(&mut ctx, request);
        if !known {
            // The group's record must precede any other record that refers to the group.
            ctx.records.push(group.to_empty_record());
            if reply.is_none() || replaced.is_some() {
                ctx.on_stored(Completion::ClassicJoin(Arc::from(request.group_id), request.token, replaced));
            }
        }
        ctx.finish(reply).checked(self, Some(request.group_id))
    }

    fn validate_join(&self, request: &JoinRequest<'_>) -> Result<(), ErrorCode> {
        self.check_active()?;
        if request.group_id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        self.groups.get(request.group_id).map_or(Ok(()), Group::validate_classic_join)?;
        if request.protocols.len() > MAX_PROTOCOLS {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let settings = &self.settings.broker;
        let bounds = settings.group_min_session_timeout_ms..=settings.group_max_session_timeout_ms;
        if bounds.contains(&request.session_timeout_ms) {
            Ok(())
        } else {
            Err(ErrorCode::InvalidSessionTimeout)
        }
    }

    /// Handles SyncGroup. If the reply is `None`, it is delivered later as an effect with the request's
    /// token.
    pub fn sync(
        &mut self,
        request_ctx: RequestContext<'_>,
        request: &SyncRequest<'_>,
    ) -> CoordinatorResult<Option<SyncReply>> {
        if let Err(error) = self.validate_group_id(request.group_id).and_then(|()| self.reserve_sync(request))
        {
            return CoordinatorResult::without_records(Some(SyncReply::refused(error)));
        }
        let (state, mut ctx) = self.begin(request_ctx);
        let reply = match state.groups.get_mut(request.group_id) {
            Some(Group::Classic(group)) => group.sync(&mut ctx, request),
            Some(Group::Consumer(group)) => {
                Some(consumer::classic_sync(group, &mut ctx, request).unwrap_or_else(SyncReply::refused))
            }
            Some(Group::Share(_)) | None => Some(SyncReply::refused(ErrorCode::UnknownMemberId)),
        };
        ctx.finish(reply).checked(self, Some(request.group_id))
    }

    pub(super) fn validate_group_id(&self, group_id: &str) -> Result<(), ErrorCode> {
        self.check_active()?;
        if group_id.is_empty() { Err(ErrorCode::InvalidGroupId) } else { Ok(()) }
    }

    /// Handles Heartbeat. Every heartbeat succeeds while the shard is loading.
    ///
    /// # Errors
    /// `REBALANCE_IN_PROGRESS` if the member must rejoin. `UNKNOWN_MEMBER_ID`, `ILLEGAL_GENERATION` or
    /// `FENCED_INSTANCE_ID` if it is not part of the current generation.
    pub fn heartbeat(
        &mut self,
        request_ctx: RequestContext<'_>,
        request: &HeartbeatRequest<'_>,
    ) -> Result<CoordinatorResult<()>, ErrorCode> {
        if !self.active {
            return Ok(CoordinatorResult::without_records(()));
        }
        self.validate_group_id(request.group_id)?;
        let (state, mut ctx) = self.begin(request_ctx);
        match state.groups.get_mut(request.group_id) {
            Some(Group::Classic(group)) => group.heartbeat(&mut ctx, request)?,
            Some(Group::Consumer(group)) => consumer::classic_heartbeat(group, &mut ctx, request)?,
            Some(Group::Share(_)) | None => return Err(ErrorCode::UnknownMemberId),
        }
        Ok(ctx.finish(()).checked(self, Some(request.group_id)))
    }

    /// Handles LeaveGroup, with one result per member.
    ///
    /// # Errors
    /// The whole request fails if the shard is loading or the group id is empty.
    pub fn leave(
        &mut self,
        request_ctx: RequestContext<'_>,
        request: &LeaveRequest<'_>,
    ) -> Result<CoordinatorResult<Vec<LeaveResult>>, ErrorCode> {
        self.validate_group_id(request.group_id)?;
        let (state, mut ctx) = self.begin(request_ctx);
        let reply = match state.groups.get_mut(request.group_id) {
            Some(Group::Classic(group)) => group.leave(&mut ctx, &request.members),
            Some(Group::Consumer(group)) => {
                let mut draft = consumer::Draft::of(group);
                let left = consumer::classic_leave(&mut draft, &mut ctx, &request.members);
                ctx.records = draft.records;
                left
            }
            Some(Group::Share(_)) | None => {
                request.members.iter().map(|leaving| leaving.result(ErrorCode::UnknownMemberId)).collect()
            }
        };
        Ok(ctx.finish(reply).checked(self, Some(request.group_id)))
    }
}
