//! Session, join and sync timeouts of a classic group.

use super::state::{Group, State};
use crate::context::HandlerContext;
use ottla_metadata::diagnostics::GroupEventKind;
use std::sync::Arc;

impl Group {
    /// Removes a member that missed its heartbeats, or a pending member that did not rejoin.
    pub(crate) fn session_expired(&mut self, ctx: &mut HandlerContext<'_>, member_id: &str) {
        let alive = self.members.get(member_id).is_none_or(super::member::Member::satisfies_heartbeat);
        if alive && !self.pending_join.contains(member_id) {
            return;
        }
        self.report(ctx, member_id, GroupEventKind::SessionExpired);
        self.remove(ctx, member_id);
        match self.state {
            State::Stable | State::CompletingRebalance if !alive => self.rebalance_or_complete_join(ctx),
            State::PreparingRebalance if self.has_all_members_joined() => {
                // Unlike `maybe_complete_join`, this skips the initial delay, as the group may now be empty.
                self.complete_join(ctx);
            }
            _ => {}
        }
    }

    /// Completes the join phase without the members that missed the rebalance timeout.
    pub(crate) fn join_expired(&mut self, ctx: &mut HandlerContext<'_>) {
        if self.state == State::PreparingRebalance {
            self.complete_join(ctx);
        }
    }

    pub(crate) fn initial_delay_expired(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        delay_ms: u64,
        left_ms: u64,
    ) {
        if self.state == State::PreparingRebalance {
            self.initial_delay_passed(ctx, delay_ms, left_ms);
        }
    }

    /// Removes the members that joined but sent no SyncGroup, which may include the leader.
    pub(crate) fn sync_expired(&mut self, ctx: &mut HandlerContext<'_>, generation_id: i32) {
        let waits = matches!(self.state, State::CompletingRebalance | State::Stable);
        if !waits || generation_id != self.generation_id || self.pending_sync.is_empty() {
            return;
        }
        for member_id in self.pending_sync.iter().cloned().collect::<Vec<Arc<str>>>() {
            self.report(ctx, &member_id, GroupEventKind::RebalanceTimedOut);
            ctx.timers.cancel(&self.session_key(&member_id));
            self.remove(ctx, &member_id);
        }
        self.prepare_rebalance(ctx);
    }
}
