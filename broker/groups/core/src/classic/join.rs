//! Handles JoinGroup: admits the member, assigns its id and starts a rebalance if needed.

use super::member::Member;
use super::request::{JoinReply, JoinRequest};
use super::state::{Group, State, copy_protocols};
use crate::context::{Completion, HandlerContext, Token};
use crate::timers::Payload;
use bytes::Bytes;
use ottla_metadata::diagnostics::GroupEventKind;
use ottla_types::ErrorCode;
use std::sync::Arc;

/// The maximum time that a new member waits for its first generation.
const NEW_MEMBER_JOIN_TIMEOUT_MS: i32 = 5 * 60 * 1_000;
/// Limits member ids that were issued but not yet used, independently of `group.max.size`.
const MAX_PENDING_MEMBERS: usize = 10_000;

/// The state needed to roll back the replacement of a static member if its record cannot be written.
#[derive(Debug)]
pub struct PendingReplacement {
    pub(super) group: Arc<str>,
    old_id: Arc<str>,
    new_id: Arc<str>,
    before: Member,
    leader_before: Option<Arc<str>>,
    supports_skipping_assignment: bool,
}

impl PendingReplacement {
    pub(crate) const fn group(&self) -> &Arc<str> {
        &self.group
    }
}

impl Group {
    /// Handles a JoinGroup request. Returns `None` if the reply is deferred.
    pub(crate) fn join(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        request: &JoinRequest<'_>,
    ) -> Option<JoinReply> {
        if !self.has_capacity_for(ctx, request.member_id) {
            ctx.timers.cancel(&self.session_key(&Arc::from(request.member_id)));
            self.remove(ctx, request.member_id);
            return Some(JoinReply::refused(ErrorCode::GroupMaxSizeReached, ""));
        }
        if !self.supports(request.protocol_type, &request.protocols) {
            return Some(JoinReply::refused(ErrorCode::InconsistentGroupProtocol, request.member_id));
        }
        match (request.member_id.is_empty(), request.group_instance_id) {
            (true, Some(instance_id)) => self.join_new_static(ctx, request, instance_id),
            (true, None) => self.join_new_dynamic(ctx, request),
            (false, _) => self.join_known(ctx, request),
        }
    }

    /// Enforces `group.max.size`. As in Kafka, only members that have rejoined count during a rebalance, so
    /// an oversized group keeps those that rejoin first.
    fn has_capacity_for(&self, ctx: &HandlerContext<'_>, member_id: &str) -> bool {
        let max = ctx.settings.broker.group_max_size;
        match self.state {
            State::Empty => true,
            State::PreparingRebalance => {
                let waits = self.members.get(member_id).is_some_and(|member| member.awaiting_join.is_some());
                waits || self.joining < max
            }
            State::CompletingRebalance | State::Stable => {
                self.members.contains_key(member_id) || self.members.len() < max
            }
        }
    }

    fn join_new_dynamic(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        request: &JoinRequest<'_>,
    ) -> Option<JoinReply> {
        let member_id: Arc<str> = new_member_id(request.client.id, request);
        if !request.requires_known_member_id {
            self.add_joining(ctx, request, member_id);
            return None;
        }
        if self.pending_join.len() >= MAX_PENDING_MEMBERS {
            return Some(JoinReply::refused(ErrorCode::GroupMaxSizeReached, ""));
        }
        ctx.set_timer(self.session_key(&member_id), request.session_timeout_ms, Payload::None);
        self.pending_join.insert(Arc::clone(&member_id));
        Some(JoinReply::refused(ErrorCode::MemberIdRequired, member_id))
    }

    fn join_new_static(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        request: &JoinRequest<'_>,
        instance_id: &str,
    ) -> Option<JoinReply> {
        let member_id: Arc<str> = new_member_id(instance_id, request);
        match self.static_member_id(instance_id) {
            Some(old_id) => self.join_replacing(ctx, request, old_id, member_id),
            None => self.add_joining(ctx, request, member_id),
        }
        None
    }

    fn join_known(&mut self, ctx: &mut HandlerContext<'_>, request: &JoinRequest<'_>) -> Option<JoinReply> {
        if self.pending_join.contains(request.member_id) {
            if request.group_instance_id.is_some() {
                // Static members are never given a pending id.
                return Some(JoinReply::refused(ErrorCode::UnknownMemberId, request.member_id));
            }
            self.add_joining(ctx, request, Arc::from(request.member_id));
            return None;
        }
        if let Err(error) = self.validate_member(request.member_id, request.group_instance_id) {
            return Some(JoinReply::refused(error, request.member_id));
        }
        let member = self.members.get(request.member_id)?;
        let member_id = Arc::clone(&member.id);
        let unchanged = member.matches(&request.protocols);
        let is_leader = self.is_leader(&member_id);
        match self.state {
            // The member lost its JoinGroup response, so resend it.
            State::CompletingRebalance if unchanged => Some(self.join_reply(&member_id, is_leader)),
            // An unchanged follower gets the current generation. A rejoining leader triggers a rebalance.
            State::Stable if unchanged && !is_leader => Some(self.join_reply(&member_id, false)),
            State::Empty => Some(JoinReply::refused(ErrorCode::UnknownMemberId, member_id)),
            _ => {
                if self.state != State::PreparingRebalance {
                    self.report(ctx, &member_id, GroupEventKind::Rejoined);
                }
                self.update_member(ctx, &member_id, request);
                self.rebalance_or_complete_join(ctx);
                None
            }
        }
    }

    fn add_joining(&mut self, ctx: &mut HandlerContext<'_>, request: &JoinRequest<'_>, member_id: Arc<str>) {
        let member = Member {
            id: Arc::clone(&member_id),
            instance_id: request.group_instance_id.map(Arc::from),
            client_id: Arc::from(request.client.id),
            client_host: Arc::from(request.client.host),
            rebalance_timeout_ms: request.rebalance_timeout_ms(),
            session_timeout_ms: request.session_timeout_ms,
            protocols: copy_protocols(&request.protocols),
            assignment: Bytes::new(),
            awaiting_join: Some(request.token),
            awaiting_sync: None,
            is_new: true,
        };
        if self.state == State::PreparingRebalance && self.previous_state == State::Empty {
            self.new_member_added = true;
        }
        self.add(member, request.protocol_type);
        self.report(ctx, &member_id, GroupEventKind::Joined);
        ctx.set_timer(self.session_key(&member_id), NEW_MEMBER_JOIN_TIMEOUT_MS, Payload::None);
        self.rebalance_or_complete_join(ctx);
    }

    /// Replaces a static member that restarted (KIP-345). A stable group only rebalances if its selected
    /// protocol changes.
    fn join_replacing(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        request: &JoinRequest<'_>,
        old_id: Arc<str>,
        new_id: Arc<str>,
    ) {
        let Some(before) = self.members.get(&old_id).cloned() else { return };
        let leader_before = self.leader.clone();
        ctx.timers.cancel(&self.session_key(&old_id));
        self.replace_static(ctx, &old_id, &new_id);
        self.update_member(ctx, &new_id, request);
        self.extend_session(ctx, &new_id);
        match self.state {
            State::Stable if self.select_protocol() == self.protocol_name => {
                ctx.records.push(self.to_record(|member| member.assignment.clone()));
                ctx.on_stored(Completion::ClassicStaticJoin(Box::new(PendingReplacement {
                    group: Arc::clone(&self.id),
                    old_id,
                    new_id,
                    before,
                    leader_before,
                    supports_skipping_assignment: request.supports_skipping_assignment,
                })));
            }
            State::Stable | State::CompletingRebalance => self.prepare_rebalance(ctx),
            State::PreparingRebalance | State::Empty => self.maybe_complete_join(ctx),
        }
    }

    /// Fails the first JoinGroup of a new group whose record could not be written.
    pub(crate) fn join_not_stored(&mut self, ctx: &mut HandlerContext<'_>, token: Token, error: ErrorCode) {
        let waits = self.members.values().find(|member| member.awaiting_join == Some(token));
        let Some(member_id) = waits.map(|member| Arc::clone(&member.id)) else { return };
        if let Some(token) = self.take_join(&member_id) {
            ctx.join_reply(token, JoinReply::refused(error, ""));
        }
        ctx.timers.cancel(&self.session_key(&member_id));
        self.remove(ctx, &member_id);
    }

    /// Completes or rolls back the replacement of a static member once the append has finished.
    pub(crate) fn replacement_stored(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        replacement: PendingReplacement,
        stored: Result<(), ErrorCode>,
    ) {
        let PendingReplacement { old_id, new_id, mut before, leader_before, .. } = replacement;
        match stored {
            // In the meantime a rebalance may have answered the request or removed the member.
            Ok(()) if self.state == State::Stable => {
                let Some(token) = self.take_join(&new_id) else { return };
                let is_leader = self.is_leader(&new_id);
                let mut reply =
                    self.join_reply(&new_id, is_leader && replacement.supports_skipping_assignment);
                if replacement.supports_skipping_assignment {
                    reply.skip_assignment = is_leader;
                } else {
                    // Report the old leader id, or a client without KIP-814 would compute a new assignment.
                    reply.leader = leader_before.unwrap_or_default();
                }
                ctx.join_reply(token, reply);
            }
            Ok(()) => {}
            Err(error) => {
                if let Some(token) = self.take_join(&new_id) {
                    ctx.join_reply(token, JoinReply::refused(error, ""));
                }
                if !self.members.contains_key(&new_id) {
                    return;
                }
                ctx.timers.cancel(&self.session_key(&new_id));
                let is_leader = self.is_leader(&new_id);
                self.remove(ctx, &new_id);
                (before.awaiting_join, before.awaiting_sync) = (None, None);
                let protocol_type = self.protocol_type.clone().unwrap_or_default();
                self.add(before, &protocol_type);
                if is_leader {
                    self.leader = Some(Arc::clone(&old_id));
                }
                self.extend_session(ctx, &old_id);
            }
        }
    }
}

/// Truncates the prefix, which may already have the maximum length of a protocol string.
fn new_member_id(prefix: &str, request: &JoinRequest<'_>) -> Arc<str> {
    Arc::from(format!("{prefix:.1024}-{}", request.fresh_id))
}
