//! Handles SyncGroup: persists the leader's assignment and then distributes it to the members.

use super::request::{SyncReply, SyncRequest};
use super::state::{Group, State};
use crate::context::{Completion, HandlerContext};
use bytes::Bytes;
use ottla_metadata::diagnostics::GroupEventKind;
use ottla_types::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An assignment whose record is not committed yet.
#[derive(Debug)]
pub struct PendingAssignment {
    group: Arc<str>,
    generation_id: i32,
    assignments: BTreeMap<Arc<str>, Bytes>,
}

impl PendingAssignment {
    pub(crate) const fn group(&self) -> &Arc<str> {
        &self.group
    }
}

impl Group {
    /// Handles a SyncGroup request. Returns `None` if the reply is deferred.
    pub(crate) fn sync(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        request: &SyncRequest<'_>,
    ) -> Option<SyncReply> {
        if let Err(error) = self.validate_sync(request) {
            return Some(SyncReply::refused(error));
        }
        match self.state {
            State::Empty => Some(SyncReply::refused(ErrorCode::UnknownMemberId)),
            State::PreparingRebalance => Some(SyncReply::refused(ErrorCode::RebalanceInProgress)),
            State::CompletingRebalance => {
                self.await_assignment(ctx, request);
                None
            }
            State::Stable => {
                self.synced(ctx, request.member_id);
                Some(self.sync_reply(request.member_id))
            }
        }
    }

    fn validate_sync(&self, request: &SyncRequest<'_>) -> Result<(), ErrorCode> {
        self.validate_member(request.member_id, request.group_instance_id)?;
        if request.generation_id != self.generation_id {
            return Err(ErrorCode::IllegalGeneration);
        }
        let differs = |requested: Option<&str>, own: &Option<Arc<str>>| matches!((requested, own), (Some(requested), Some(own)) if *requested != **own);
        let differs = differs(request.protocol_type, &self.protocol_type)
            || differs(request.protocol_name, &self.protocol_name);
        if differs { Err(ErrorCode::InconsistentGroupProtocol) } else { Ok(()) }
    }

    fn synced(&mut self, ctx: &mut HandlerContext<'_>, member_id: &str) {
        self.pending_sync.remove(member_id);
        if self.pending_sync.is_empty() {
            ctx.timers.cancel(&self.sync_key());
        }
    }

    fn await_assignment(&mut self, ctx: &mut HandlerContext<'_>, request: &SyncRequest<'_>) {
        if let Some(member) = self.members.get_mut(request.member_id)
            && let Some(earlier) = member.awaiting_sync.replace(request.token)
        {
            // The client retried. Answer the superseded request so that it does not hang.
            ctx.sync_reply(earlier, SyncReply::refused(ErrorCode::RebalanceInProgress));
        }
        self.synced(ctx, request.member_id);
        if !self.is_leader(request.member_id) {
            return;
        }
        // Omitted members get an empty assignment, and assignments for unknown members are dropped.
        let mut assignments: BTreeMap<Arc<str>, Bytes> =
            self.members.keys().map(|id| (Arc::clone(id), Bytes::new())).collect();
        for (member_id, assignment) in &request.assignments {
            if let Some(known) = assignments.get_mut(*member_id) {
                *known = Bytes::copy_from_slice(assignment);
            }
        }
        ctx.records.push(self.to_record(|member| assignments.get(&member.id).cloned().unwrap_or_default()));
        ctx.on_stored(Completion::ClassicSync(PendingAssignment {
            group: Arc::clone(&self.id),
            generation_id: self.generation_id,
            assignments,
        }));
    }

    /// Distributes a committed assignment, or rebalances if the append failed. Does nothing if another
    /// rebalance has started in the meantime.
    pub(crate) fn assignment_stored(
        &mut self,
        ctx: &mut HandlerContext<'_>,
        mut assignment: PendingAssignment,
        stored: Result<(), ErrorCode>,
    ) {
        if self.state != State::CompletingRebalance || assignment.generation_id != self.generation_id {
            return;
        }
        match stored {
            Ok(()) => {
                for member in self.members.values_mut() {
                    member.assignment = assignment.assignments.remove(&member.id).unwrap_or_default();
                }
                self.propagate_assignments(ctx, Ok(()));
                self.transition_to(State::Stable, ctx.at.wall_ms);
                ctx.counters.classic_rebalances += 1;
                self.report(ctx, self.leader.as_deref().unwrap_or_default(), GroupEventKind::Stabilized);
            }
            Err(error) => {
                self.propagate_assignments(ctx, Err(error));
                self.rebalance_or_complete_join(ctx);
            }
        }
    }
}
