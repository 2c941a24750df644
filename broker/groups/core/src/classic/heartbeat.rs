//! Handles Heartbeat, which extends a member's session and signals when it must rejoin.

use super::request::HeartbeatRequest;
use super::state::{Group, State};
use crate::context::HandlerContext;
use ottla_types::ErrorCode;

impl Group {
    pub(crate) fn heartbeat(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        request: &HeartbeatRequest<'_>,
    ) -> Result<(), ErrorCode> {
        self.validate_member(request.member_id, request.group_instance_id)?;
        if request.generation_id != self.generation_id {
            return Err(ErrorCode::IllegalGeneration);
        }
        match self.state {
            State::Empty => Err(ErrorCode::UnknownMemberId),
            State::PreparingRebalance => {
                self.extend_session(ctx, request.member_id);
                Err(ErrorCode::RebalanceInProgress)
            }
            State::CompletingRebalance | State::Stable => {
                self.extend_session(ctx, request.member_id);
                Ok(())
            }
        }
    }
}
