//! Handles LeaveGroup: removes the listed members and triggers a single rebalance.

use super::request::{LeaveResult, LeavingMember};
use super::state::{Group, State};
use crate::context::HandlerContext;
use ottla_metadata::diagnostics::GroupEventKind;
use ottla_types::ErrorCode;
use std::sync::Arc;

impl Group {
    pub(crate) fn leave(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        members: &[LeavingMember<'_>],
    ) -> Vec<LeaveResult> {
        let mut replies = Vec::with_capacity(members.len());
        for leaving in members {
            let result = self.find_leaving_member(leaving);
            if let Ok(member_id) = &result {
                self.report(ctx, member_id, GroupEventKind::Left);
                ctx.timers.cancel(&self.session_key(member_id));
                self.remove(ctx, member_id);
            }
            replies.push(leaving.result(result.err().unwrap_or(ErrorCode::None)));
        }
        if replies.iter().any(|left| left.error == ErrorCode::None) {
            match self.state {
                State::Stable | State::CompletingRebalance => self.rebalance_or_complete_join(ctx),
                State::PreparingRebalance => self.maybe_complete_join(ctx),
                State::Empty => {}
            }
        }
        replies
    }

    /// Resolves an entry of the request to the id of a member or pending member.
    fn find_leaving_member(&self, leaving: &LeavingMember<'_>) -> Result<Arc<str>, ErrorCode> {
        if leaving.member_id.is_empty() {
            let named = leaving.group_instance_id.and_then(|name| self.static_member_id(name));
            return named.ok_or(ErrorCode::UnknownMemberId);
        }
        if !self.pending_join.contains(leaving.member_id) {
            self.validate_member(leaving.member_id, leaving.group_instance_id)?;
        }
        Ok(Arc::from(leaving.member_id))
    }
}
