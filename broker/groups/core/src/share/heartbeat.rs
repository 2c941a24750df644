//! Handles ShareGroupHeartbeat: updates the member, bumps the group epoch and hands out the target.

use super::{Group, Member, assignor};
use crate::classic::Client;
use crate::consumer::{HeartbeatReply, JOIN_EPOCH, LEAVE_EPOCH};
use crate::context::{HandlerContext, Refusal};
use crate::records::{Record, ShareAssignment, ShareMember, ShareRecord, TargetValue};
use crate::timers::{Key, Payload};
use ottla_metadata::diagnostics::{GroupEventKind, MemberName};
use ottla_types::ErrorCode;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The heartbeat interval of a member whose assignment is about to change.
const UNSETTLED_INTERVAL_MS: i32 = 200;

/// A field that is `None` is unchanged since the last heartbeat.
#[derive(Debug, Clone)]
pub struct HeartbeatRequest<'a> {
    pub group_id: &'a str,
    pub member_id: &'a str,
    pub member_epoch: i32,
    pub rack_id: Option<&'a str>,
    pub subscribed_topics: Option<BTreeSet<&'a str>>,
    pub client: Client<'a>,
}

impl HeartbeatRequest<'_> {
    pub(crate) fn validate(&self) -> Result<(), Refusal> {
        let lacks_topics = self.subscribed_topics.as_ref().is_none_or(BTreeSet::is_empty);
        let defects = [
            (self.member_id.trim().is_empty(), "MemberId can't be empty."),
            (self.group_id.trim().is_empty(), "GroupId can't be empty."),
            (self.rack_id.is_some_and(|rack| rack.trim().is_empty()), "RackId can't be empty."),
            (
                self.member_epoch == JOIN_EPOCH && lacks_topics,
                "SubscribedTopicNames must be set in first request.",
            ),
            (self.member_epoch < LEAVE_EPOCH, "MemberEpoch is invalid."),
        ];
        let defect = defects.into_iter().find(|(applies, _)| *applies);
        defect.map_or(Ok(()), |(_, message)| Err(Refusal::new(ErrorCode::InvalidRequest, message)))
    }

    /// The member as it is after this request.
    pub(crate) fn applied_to(&self, before: &Member) -> Member {
        let topics =
            self.subscribed_topics.as_ref().map(|names| names.iter().map(|name| Arc::from(*name)).collect());
        let metadata = ShareMember {
            rack_id: self.rack_id.map(Arc::from).or_else(|| before.metadata.rack_id.clone()),
            client_id: self.client.id.into(),
            client_host: self.client.host.into(),
            subscribed_topics: topics.unwrap_or_else(|| before.metadata.subscribed_topics.clone()),
        };
        Member { metadata, ..before.clone() }
    }
}

/// A group with the records of the current event applied to it.
pub(crate) struct Draft<'a, 'b> {
    pub id: Arc<str>,
    pub group: Cow<'a, Group>,
    pub ctx: &'a mut HandlerContext<'b>,
}

impl Draft<'_, '_> {
    pub(super) fn push(&mut self, record: ShareRecord) {
        self.group.to_mut().apply(&record);
        self.ctx.records.push(Record::Share(self.id.clone(), record));
    }

    pub(super) fn bump_epoch(&mut self) {
        self.push(ShareRecord::Epoch(Some(self.group.epoch.saturating_add(1))));
    }

    /// Also returns whether the member subscribes to partitions that have no state yet.
    pub fn heartbeat(&mut self, request: &HeartbeatRequest<'_>) -> Result<(HeartbeatReply, bool), Refusal> {
        let (member_id, before) = (Arc::from(request.member_id), self.find_member(request)?);
        if request.member_epoch == LEAVE_EPOCH {
            self.remove(&member_id, GroupEventKind::Left);
            return Ok((
                HeartbeatReply {
                    member_id,
                    member_epoch: LEAVE_EPOCH,
                    heartbeat_interval_ms: 0,
                    assignment: None,
                },
                false,
            ));
        }
        let Member { metadata, current, .. } = request.applied_to(&before);
        if metadata.subscribed_topics != before.metadata.subscribed_topics {
            let is_new = !self.group.members.contains_key(&member_id);
            self.report(
                &member_id,
                &metadata,
                if is_new { GroupEventKind::Joined } else { GroupEventKind::Rejoined },
            );
            self.bump_epoch();
        }
        if metadata != before.metadata {
            self.push(ShareRecord::Member(member_id.clone(), Some(metadata.clone())));
        }
        self.subscribe(&metadata.subscribed_topics);
        self.follow_topics(&member_id);
        self.update_target();
        let (member_epoch, assigned) =
            (self.group.assignment_epoch(), self.group.members[&member_id].target.clone());
        if member_epoch != current.member_epoch {
            // The epoch that the member sent stays valid, however many responses are lost.
            let value = ShareAssignment {
                member_epoch,
                previous_member_epoch: request.member_epoch,
                assigned: assigned.clone(),
            };
            self.push(ShareRecord::Current(member_id.clone(), Some(value)));
        }
        set_session_timer(self.ctx, &self.id, &member_id);
        let needs_state =
            self.group.missing_of(metadata.subscribed_topics.iter(), self.ctx.topics).next().is_some();
        let mut heartbeat_interval_ms = self.ctx.settings.share(&self.id).heartbeat_interval_ms;
        if needs_state || member_epoch < self.group.epoch {
            heartbeat_interval_ms = heartbeat_interval_ms.min(UNSETTLED_INTERVAL_MS);
        }
        let assignment =
            (request.subscribed_topics.is_some() || request.member_epoch != member_epoch).then_some(assigned);
        Ok((HeartbeatReply { member_id, member_epoch, heartbeat_interval_ms, assignment }, needs_state))
    }

    fn find_member(&self, request: &HeartbeatRequest<'_>) -> Result<Arc<Member>, Refusal> {
        let (epoch, max) = (request.member_epoch, self.ctx.settings.broker.group_share_max_size);
        let (code, message) = match self.group.members.get(request.member_id) {
            Some(it)
                if epoch <= JOIN_EPOCH
                    || [it.current.member_epoch, it.current.previous_member_epoch].contains(&epoch) =>
            {
                return Ok(it.clone());
            }
            Some(it) => (
                ErrorCode::FencedMemberEpoch,
                format!("The member epoch is {}, not {epoch}.", it.current.member_epoch),
            ),
            None if epoch != JOIN_EPOCH => {
                (ErrorCode::UnknownMemberId, "The member is not in the group.".to_owned())
            }
            None if self.group.members.len() < max => return Ok(Arc::default()),
            None => (
                ErrorCode::GroupMaxSizeReached,
                format!("The share group has {max} members, its group.share.max.size."),
            ),
        };
        Err(Refusal::new(code, message))
    }

    /// The assignment interval does not delay a group in which no member has work.
    fn update_target(&mut self) {
        let (now, interval_ms) =
            (self.ctx.at.wall_ms, self.ctx.settings.share(&self.id).assignment_interval_ms);
        let is_recent = self
            .group
            .target
            .is_some_and(|it| (0..interval_ms.into()).contains(&(now - it.assignment_timestamp_ms)));
        if self.group.assignment_epoch() == self.group.epoch
            || is_recent && self.group.members.values().any(|it| !it.target.is_empty())
        {
            return;
        }
        for ((id, member), target) in
            self.group.members.clone().into_iter().zip(assignor::assign(&self.group, self.ctx.topics))
        {
            if member.target != target {
                self.push(ShareRecord::TargetMember(id, Some(target)));
            }
        }
        self.push(ShareRecord::Target(Some(TargetValue {
            assignment_epoch: self.group.epoch,
            assignment_timestamp_ms: now,
        })));
    }

    /// The session timer keeps running, in case the append fails.
    pub fn remove(&mut self, member_id: &Arc<str>, kind: GroupEventKind) {
        let Some(member) = self.group.members.get(member_id).cloned() else { return };
        self.report(member_id, &member.metadata, kind);
        self.push(ShareRecord::Current(member_id.clone(), None));
        self.push(ShareRecord::TargetMember(member_id.clone(), None));
        self.push(ShareRecord::Member(member_id.clone(), None));
        self.bump_epoch();
    }

    fn report(&mut self, id: &Arc<str>, member: &ShareMember, kind: GroupEventKind) {
        let name = MemberName {
            id: id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
        };
        self.ctx.report(&self.id, kind, name);
    }
}

fn set_session_timer(ctx: &mut HandlerContext<'_>, group: &Arc<str>, member: &Arc<str>) {
    ctx.set_timer(
        Key::ShareSession(group.clone(), member.clone()),
        ctx.settings.share(group).session_timeout_ms,
        Payload::None,
    );
}

impl Group {
    pub(crate) fn loaded(&mut self, ctx: &mut HandlerContext<'_>, id: &Arc<str>) {
        // A log that has lost its first records can have epochs that are out of order. Such members join again.
        let assignment_epoch = self.assignment_epoch();
        self.epoch = self.epoch.max(assignment_epoch);
        for member in self.members.values_mut().filter(|it| it.current.member_epoch > assignment_epoch) {
            Arc::make_mut(member).current.member_epoch = assignment_epoch;
        }
        self.members.keys().for_each(|member| set_session_timer(ctx, id, member));
    }
}
