//! The state transitions of a rebalance, from one generation to the next.

use super::request::SyncReply;
use super::state::{Group, State};
use crate::context::HandlerContext;
use crate::timers::{Key, Payload};
use bytes::Bytes;
use ottla_metadata::diagnostics::{GroupEventKind, MemberName};
use ottla_types::ErrorCode;
use std::sync::Arc;

impl Group {
    pub(super) fn join_key(&self) -> Key {
        Key::ClassicJoin(Arc::clone(&self.id))
    }

    pub(super) fn sync_key(&self) -> Key {
        Key::ClassicSync(Arc::clone(&self.id))
    }

    pub(super) fn session_key(&self, member_id: &Arc<str>) -> Key {
        Key::ClassicSession(Arc::clone(&self.id), Arc::clone(member_id))
    }

    /// Reports a membership event. Pending members are not reported.
    pub(super) fn report(&self, ctx: &mut HandlerContext<'_>, member_id: &str, kind: GroupEventKind) {
        if let Some(member) = self.members.get(member_id) {
            ctx.report(&self.id, kind, member.name());
        }
    }

    /// The members that have not rejoined, or the leader while its assignment is missing.
    pub(crate) fn awaited_members(&self) -> Vec<(MemberName, i32)> {
        let awaited = self.members.values().filter(|member| match self.state {
            State::PreparingRebalance => member.awaiting_join.is_none(),
            State::CompletingRebalance => self.is_leader(&member.id) && member.awaiting_sync.is_none(),
            State::Empty | State::Stable => false,
        });
        awaited.map(|member| (member.name(), self.generation_id)).collect()
    }

    pub(super) fn extend_session(&self, ctx: &mut HandlerContext<'_>, member_id: &str) {
        if let Some(member) = self.members.get(member_id) {
            ctx.set_timer(self.session_key(&member.id), member.session_timeout_ms, Payload::None);
        }
    }

    /// Starts a rebalance, or completes the join phase of the current one if all members have joined.
    pub(super) fn rebalance_or_complete_join(&mut self, ctx: &mut HandlerContext<'_>) {
        match self.state {
            State::PreparingRebalance => self.maybe_complete_join(ctx),
            State::Empty | State::CompletingRebalance | State::Stable => self.prepare_rebalance(ctx),
        }
    }

    /// Starts the join phase. An empty group first waits `group.initial.rebalance.delay.ms` for more members.
    pub(crate) fn prepare_rebalance(&mut self, ctx: &mut HandlerContext<'_>) {
        if self.state == State::CompletingRebalance {
            self.propagate_assignments(ctx, Err(ErrorCode::RebalanceInProgress));
        }
        self.pending_sync.clear();
        ctx.timers.cancel(&self.sync_key());
        let initial = self.state == State::Empty;
        self.transition_to(State::PreparingRebalance, ctx.at.wall_ms);
        if initial {
            let delay_ms = ctx.settings.broker.group_initial_rebalance_delay_ms.max(0);
            let remaining_ms = self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0);
            let payload = Payload::InitialRebalance {
                delay_ms: delay_ms.unsigned_abs().into(),
                remaining_ms: remaining_ms.unsigned_abs().into(),
            };
            ctx.set_timer(self.join_key(), delay_ms, payload);
        } else if self.has_all_members_joined() {
            self.complete_join(ctx);
        } else {
            ctx.set_timer(self.join_key(), self.rebalance_timeout_ms(), Payload::None);
        }
    }

    /// Completes the join phase if all members have joined, except during the initial delay.
    pub(super) fn maybe_complete_join(&mut self, ctx: &mut HandlerContext<'_>) {
        let initial = self.previous_state == State::Empty;
        if self.state == State::PreparingRebalance && !initial && self.has_all_members_joined() {
            self.complete_join(ctx);
        }
    }

    /// Extends the initial delay while new members keep joining, up to the rebalance timeout in total
    /// (KIP-134).
    pub(super) fn initial_delay_passed(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        delay_ms: u64,
        remaining_ms: u64,
    ) {
        if !self.new_member_added || remaining_ms == 0 {
            return self.complete_join(ctx);
        }
        self.new_member_added = false;
        let step_ms = ctx.settings.broker.group_initial_rebalance_delay_ms.max(0).unsigned_abs();
        let step_ms = u64::from(step_ms).min(remaining_ms);
        let payload = Payload::InitialRebalance {
            delay_ms: step_ms,
            remaining_ms: remaining_ms.saturating_sub(delay_ms),
        };
        ctx.timers.set(self.join_key(), ctx.at.now_ms.saturating_add(step_ms), payload);
    }

    /// Starts the next generation. Dynamic members that did not rejoin are removed; static members remain
    /// until their session expires.
    pub(super) fn complete_join(&mut self, ctx: &mut HandlerContext<'_>) {
        ctx.timers.cancel(&self.join_key());
        let late = self.members.values().filter(|member| member.awaiting_join.is_none());
        let late: Vec<_> =
            late.filter(|member| member.instance_id.is_none()).map(|m| Arc::clone(&m.id)).collect();
        for member_id in late {
            self.report(ctx, &member_id, GroupEventKind::RebalanceTimedOut);
            ctx.timers.cancel(&self.session_key(&member_id));
            self.remove(ctx, &member_id);
        }
        if self.members.is_empty() {
            self.become_empty(ctx);
        } else if self.elect_joined_leader() {
            self.begin_generation(ctx);
        } else {
            // Only absent static members remain. Wait until one rejoins or their sessions expire.
            ctx.set_timer(self.join_key(), self.rebalance_timeout_ms(), Payload::None);
        }
    }

    fn become_empty(&mut self, ctx: &mut HandlerContext<'_>) {
        self.generation_id = self.generation_id.wrapping_add(1).max(0);
        self.protocol_name = None;
        self.leader = None;
        self.pending_sync.clear();
        self.transition_to(State::Empty, ctx.at.wall_ms);
        self.read_subscriptions();
        ctx.records.push(self.to_record(|_| Bytes::new()));
    }

    fn begin_generation(&mut self, ctx: &mut HandlerContext<'_>) {
        self.generation_id = self.generation_id.wrapping_add(1).max(0);
        self.protocol_name = self.select_protocol();
        self.transition_to(State::CompletingRebalance, ctx.at.wall_ms);
        self.read_subscriptions();
        self.pending_sync = self.members.keys().cloned().collect();
        for member_id in self.members.keys().cloned().collect::<Vec<_>>() {
            if let Some(token) = self.take_join(&member_id) {
                let reply = self.join_reply(&member_id, self.is_leader(&member_id));
                ctx.join_reply(token, reply);
            }
            self.extend_session(ctx, &member_id);
            if let Some(member) = self.members.get_mut(&member_id) {
                member.is_new = false;
            }
        }
        let payload = Payload::AtEpoch(self.generation_id);
        ctx.set_timer(self.sync_key(), self.rebalance_timeout_ms(), payload);
    }

    /// Ensures that the leader is a member that has rejoined. Returns false if there is no such member.
    fn elect_joined_leader(&mut self) -> bool {
        let joined =
            |id: &Arc<str>| self.members.get(id).is_some_and(|member| member.awaiting_join.is_some());
        if self.leader.as_ref().is_some_and(joined) {
            return true;
        }
        let first = self.members.values().find(|member| member.awaiting_join.is_some());
        match first.map(|member| Arc::clone(&member.id)) {
            Some(member_id) => {
                self.leader = Some(member_id);
                true
            }
            None => false,
        }
    }

    /// Answers all deferred SyncGroup requests. An error also clears every member's assignment.
    pub(super) fn propagate_assignments(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        result: Result<(), ErrorCode>,
    ) {
        for member_id in self.members.keys().cloned().collect::<Vec<_>>() {
            let Some(member) = self.members.get_mut(&member_id) else { continue };
            if result.is_err() {
                member.assignment = Bytes::new();
            }
            let Some(token) = member.awaiting_sync.take() else { continue };
            let reply = match result {
                Ok(()) => self.sync_reply(&member_id),
                Err(error) => SyncReply::refused(error),
            };
            ctx.sync_reply(token, reply);
            self.extend_session(ctx, &member_id);
        }
    }

    pub(super) fn sync_reply(&self, member_id: &str) -> SyncReply {
        SyncReply {
            error: ErrorCode::None,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            assignment: self.members.get(member_id).map(|m| m.assignment.clone()).unwrap_or_default(),
        }
    }
}
