//! Routes requests, timeouts and records to share groups.

use super::{Group, Groups, RequestContext, Shard};
use crate::consumer::{HeartbeatReply, JOIN_EPOCH};
use crate::context::{CoordinatorResult, HandlerContext, Refusal};
use crate::records::ShareRecord;
use crate::share::{self, Draft, HeartbeatRequest, StateChange};
use crate::timers::Key;
use ottla_types::{ErrorCode, TopicIdPartition};
use std::borrow::Cow;
use std::sync::Arc;

/// Fails for a group of another kind, and for a missing one unless the caller `creates` it.
pub(super) fn draft<'a, 'b>(
    groups: &'a Groups,
    ctx: &'a mut HandlerContext<'b>,
    id: &str,
    creates: bool,
) -> Result<Draft<'a, 'b>, Refusal> {
    let group = match find(groups, id) {
        Err(_) if creates && !groups.contains_key(id) => Cow::Owned(share::Group::default()),
        found => Cow::Borrowed(found?),
    };
    Ok(Draft { id: id.into(), group, ctx })
}

fn find<'a>(groups: &'a Groups, id: &str) -> Result<&'a share::Group, Refusal> {
    let message = match groups.get(id) {
        Some(Group::Share(group)) => return Ok(group),
        Some(Group::Classic(_) | Group::Consumer(_)) => format!("Group {id} is not a share group."),
        None => format!("Group {id} not found."),
    };
    Err(Refusal::new(ErrorCode::GroupIdNotFound, message))
}

fn loading(code: ErrorCode) -> Refusal {
    Refusal::new(code, "The coordinator is loading its groups.")
}

impl Shard {
    pub fn share_group(&self, id: &str) -> Result<&share::Group, Refusal> {
        self.check_active().map_err(loading)?;
        find(&self.groups, id)
    }

    /// Yields nothing while the shard is loading.
    pub fn share_groups(&self) -> impl Iterator<Item = (&Arc<str>, &share::Group)> {
        self.groups.iter().filter(|_| self.active).filter_map(|(id, group)| match group {
            Group::Share(group) => Some((id, &**group)),
            Group::Classic(_) | Group::Consumer(_) => None,
        })
    }

    /// Handles ShareGroupHeartbeat. The flag asks the driver to initialize [`share::Group::missing`].
    pub fn share_heartbeat(
        &mut self,
        request_ctx: RequestContext<'_>,
        request: &HeartbeatRequest<'_>,
    ) -> Result<CoordinatorResult<(HeartbeatReply, bool)>, Refusal> {
        self.check_active().map_err(loading)?;
        request.validate()?;
        if request.member_epoch >= JOIN_EPOCH {
            let before = find(&self.groups, request.group_id)
                .ok()
                .and_then(|it| it.members.get(request.member_id).cloned());
            let bytes = request.applied_to(&before.unwrap_or_default()).memory_bytes(request.member_id);
            self.reserve_member(request.group_id, request.member_id, bytes).map_err(|code| {
                Refusal::new(
                    code,
                    "The groups of this coordinator have reached their share of its memory limit.",
                )
            })?;
        }
        let (state, mut ctx) = self.begin(request_ctx);
        let reply = draft(state.groups, &mut ctx, request.group_id, request.member_epoch == JOIN_EPOCH)?
            .heartbeat(request)?;
        Ok(ctx.finish(reply).checked(self, Some(request.group_id)))
    }

    /// Subscribes a group to the topics that its settings declare, and creates it if it is missing.
    pub fn declare_queue(
        &mut self,
        request_ctx: RequestContext<'_>,
        id: &str,
        topics: &[Arc<str>],
    ) -> Result<CoordinatorResult<()>, ErrorCode> {
        self.validate_group_id(id)?;
        if !self.groups.contains_key(id) {
            self.reserve_member(id, "", size_of::<share::Group>())?;
        }
        let (state, mut ctx) = self.begin(request_ctx);
        draft(state.groups, &mut ctx, id, true)?.subscribe(topics);
        Ok(ctx.finish(()).checked(self, Some(id)))
    }

    /// False once a member has left, or has missed two heartbeats.
    pub fn is_share_member_alive(
        &self,
        id: &Arc<str>,
        member: &Arc<str>,
        now_ms: u64,
    ) -> Result<bool, ErrorCode> {
        self.check_active()?;
        let Some((due_ms, _)) = self.timers.get(&Key::ShareSession(id.clone(), member.clone())) else {
            return Ok(false);
        };
        let settings = self.settings.share(id);
        let silence_ms = i64::from(settings.session_timeout_ms) - due_ms.saturating_sub(now_ms) as i64;
        Ok(silence_ms < 3 * i64::from(settings.heartbeat_interval_ms))
    }

    /// A reset creates a missing group.
    pub fn begin_share_change(
        &mut self,
        request_ctx: RequestContext<'_>,
        id: &str,
        change: StateChange,
        partitions: &[TopicIdPartition],
    ) -> Result<CoordinatorResult<()>, ErrorCode> {
        self.validate_group_id(id)?;
        if !self.groups.contains_key(id) {
            self.reserve_member(id, "", size_of::<share::Group>())?;
        }
        let (state, mut ctx) = self.begin(request_ctx);
        draft(state.groups, &mut ctx, id, change == StateChange::Reset)?.begin(change, partitions)?;
        Ok(ctx.finish(()).checked(self, Some(id)))
    }

    pub fn finish_share_change(
        &mut self,
        request_ctx: RequestContext<'_>,
        id: &str,
        change: StateChange,
        partitions: &[TopicIdPartition],
    ) -> Result<CoordinatorResult<()>, ErrorCode> {
        let (state, mut ctx) = self.begin(request_ctx);
        draft(state.groups, &mut ctx, id, false)?.finish(change, partitions);
        Ok(ctx.finish(()).checked(self, Some(id)))
    }

    pub(super) fn replay_share(&mut self, id: &Arc<str>, record: &ShareRecord) {
        if let ShareRecord::Member(member, None) = record {
            self.timers.cancel(&Key::ShareSession(id.clone(), member.clone()));
        }
        match self.groups.get_mut(id) {
            Some(Group::Share(_)) if *record == ShareRecord::Epoch(None) => _ = self.groups.remove(id),
            Some(Group::Share(group)) => group.apply(record),
            _ if record.is_tombstone() => {}
            Some(Group::Classic(_) | Group::Consumer(_)) | None => {
                self.groups.insert(id.clone(), Group::Share(Box::default()));
                self.replay_share(id, record);
            }
        }
    }
}
