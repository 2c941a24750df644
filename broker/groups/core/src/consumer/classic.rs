//! Serves classic-protocol members of a consumer group during an online migration.
//!
//! There is no leader, because the server-side assignor computes the target. JoinGroup reports the
//! subscription and owned partitions and runs one reconciliation step. SyncGroup fetches the result, and
//! Heartbeat requests a rejoin when the next step is ready.

use super::draft::Draft;
use super::heartbeat::{bump_epoch, check_capacity, reconcile, replace_static, set_session_timer};
use super::leave::remove_members;
use super::member::{Member, MemberState};
use super::request::Partitions;
use super::state::Group;
use super::subscribed::sorted;
use crate::classic::{
    HeartbeatRequest, JoinReply, JoinRequest, LeaveResult, LeavingMember, SyncReply, SyncRequest,
};
use crate::consumer_protocol::{PROTOCOL_TYPE, Subscription, encode_assignment};
use crate::context::HandlerContext;
use crate::records::ClassicMetadata;
use crate::timers::{Key, Payload};
use crate::topics::Topics;
use bytes::Bytes;
use ottla_metadata::diagnostics::GroupEventKind;
use ottla_types::{ErrorCode, base64_uuid};
use std::sync::Arc;

/// Handles a JoinGroup request for a non-empty consumer group.
pub(crate) fn join(
    draft: &mut Draft<'_>,
    ctx: &mut HandlerContext<'_>,
    request: &JoinRequest<'_>,
) -> Result<JoinReply, ErrorCode> {
    let unknown = request.member_id.is_empty();
    let member_id: Arc<str> = match request.member_id {
        "" => Arc::from(base64_uuid(request.fresh_id)),
        id => Arc::from(id),
    };
    check_capacity(draft.group(), ctx, &member_id, request.group_instance_id)?;
    if !draft.group().supports_classic(request.protocol_type, &request.protocols) {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    if unknown && request.requires_known_member_id && request.group_instance_id.is_none() {
        return Ok(JoinReply::refused(ErrorCode::MemberIdRequired, member_id));
    }
    let metadata = request.protocols.first().map(|(_, metadata)| metadata.clone()).unwrap_or_default();
    let subscription = Subscription::decode(&metadata).map_err(|_| ErrorCode::InconsistentGroupProtocol)?;
    let (before, is_new) = find_joining(draft, request, &member_id)?;
    if is_new && !subscription.owned_partitions.iter().all(|(_, partitions)| partitions.is_empty()) {
        // This is a former member whose partitions may have been reassigned, so it must reset its state.
        return Err(ErrorCode::UnknownMemberId);
    }
    let metadata = describe(&before, request, &subscription);
    let resubscribed = metadata.subscribed_topics != before.metadata.subscribed_topics
        || metadata.subscribed_regex != before.metadata.subscribed_regex;
    if is_new || metadata != before.metadata {
        let record = Member { metadata, ..before.clone() }.metadata_record(&Arc::clone(&draft.group().id));
        draft.push(record);
    }
    if is_new || resubscribed {
        draft.report(ctx, &before.id, if is_new { GroupEventKind::Joined } else { GroupEventKind::Rejoined });
    }
    bump_epoch(draft, ctx, is_new || resubscribed, None)?;
    let owned = owned_ids(&subscription, ctx.topics);
    let member = reconcile(draft, ctx, before, Some(&owned))?;
    let key = |of: fn(Arc<str>, Arc<str>) -> Key| of(Arc::clone(&draft.group().id), Arc::clone(&member.id));
    ctx.timers.cancel(&key(Key::ConsumerJoin));
    set_session_timer(ctx, &draft.group().id, &member);
    ctx.set_timer(key(Key::ConsumerSync), request.rebalance_timeout_ms(), Payload::None);
    Ok(JoinReply {
        error: ErrorCode::None,
        member_id: Arc::clone(&member.id),
        generation_id: member.epoch,
        protocol_type: Some(Arc::from(PROTOCOL_TYPE)),
        protocol_name: protocol_name(&member),
        leader: Arc::from(""),
        skip_assignment: false,
        members: Vec::new(),
    })
}

fn find_joining(
    draft: &mut Draft<'_>,
    request: &JoinRequest<'_>,
    member_id: &Arc<str>,
) -> Result<(Member, bool), ErrorCode> {
    let known = || draft.group().members.get(member_id).map(|member| Member::clone(member));
    let or_new = |known: Option<Member>| {
        let is_new = known.is_none();
        (known.unwrap_or_else(|| Member::new(Arc::clone(member_id))), is_new)
    };
    let Some(instance_id) = request.group_instance_id else { return Ok(or_new(known())) };
    match (draft.group().static_member(instance_id).cloned(), request.member_id.is_empty()) {
        (None, true) => Ok(or_new(known())),
        (None, false) => Err(ErrorCode::UnknownMemberId),
        (Some(existing), true) => Ok((replace_static(draft, &existing, member_id), false)),
        (Some(existing), false) if existing.id == *member_id => Ok((existing, false)),
        (Some(_), false) => Err(ErrorCode::FencedInstanceId),
    }
}

fn describe(
    before: &Member,
    request: &JoinRequest<'_>,
    subscription: &Subscription,
) -> crate::records::MemberValue {
    let mut metadata = before.metadata.clone();
    let protocols = request.protocols.iter();
    metadata.classic = Some(ClassicMetadata {
        session_timeout_ms: request.session_timeout_ms,
        protocols: protocols.map(|(name, bytes)| (Arc::from(*name), Bytes::copy_from_slice(bytes))).collect(),
    });
    metadata.instance_id = request.group_instance_id.map(Arc::from).or(metadata.instance_id);
    metadata.rack_id = subscription.rack_id.clone().or(metadata.rack_id);
    metadata.rebalance_timeout_ms = request.rebalance_timeout_ms();
    metadata.client_id = Arc::from(request.client.id);
    metadata.client_host = Arc::from(request.client.host);
    metadata.subscribed_regex = None;
    metadata.subscribed_topics = sorted(subscription.topics.clone());
    metadata
}

fn owned_ids(subscription: &Subscription, topics: &dyn Topics) -> Partitions {
    let mut owned = Partitions::new();
    for (name, partitions) in &subscription.owned_partitions {
        if let Some(topic) = topics.by_name(name) {
            owned.entry(topic.id).or_default().extend(partitions);
        }
    }
    owned
}

fn protocol_name(member: &Member) -> Option<Arc<str>> {
    member.metadata.classic.as_ref()?.protocols.first().map(|(name, _)| Arc::clone(name))
}

/// Encodes the member's assignment in the version of its subscription.
pub(super) fn assignment_of(member: &Member, topics: &dyn Topics) -> Bytes {
    let metadata = member.metadata.classic.as_ref().and_then(|classic| classic.protocols.first());
    let version =
        metadata.and_then(|(_, bytes)| Subscription::decode(bytes).ok()).map_or(0, |known| known.version);
    let assigned = member.assigned.iter().filter_map(|(id, partitions)| {
        Some((topics.by_id(*id)?.name, partitions.keys().copied().collect::<Vec<_>>()))
    });
    encode_assignment(version, &assigned.collect::<Vec<_>>())
}

pub(crate) fn sync(
    group: &Group,
    ctx: &mut HandlerContext<'_>,
    request: &SyncRequest<'_>,
) -> Result<SyncReply, ErrorCode> {
    let member = group.classic_member(request.member_id, request.group_instance_id)?;
    if request.generation_id != member.epoch {
        return Err(ErrorCode::IllegalGeneration);
    }
    let name = protocol_name(member);
    let other_type = request.protocol_type.is_some_and(|kind| kind != PROTOCOL_TYPE);
    if other_type || request.protocol_name.is_some_and(|requested| name.as_deref() != Some(requested)) {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    if group.epoch > member.epoch && member.state != MemberState::UnrevokedPartitions {
        group.expect_join(ctx, member);
        return Err(ErrorCode::RebalanceInProgress);
    }
    // The member learns only now what it must give up, so its next heartbeat starts the time to rejoin anew.
    for deadline in [Key::ConsumerSync, Key::ConsumerJoin] {
        ctx.timers.cancel(&deadline(Arc::clone(&group.id), Arc::clone(&member.id)));
    }
    set_session_timer(ctx, &group.id, member);
    Ok(SyncReply {
        error: ErrorCode::None,
        protocol_type: Some(Arc::from(PROTOCOL_TYPE)),
        protocol_name: name,
        assignment: assignment_of(member, ctx.topics),
    })
}

/// Returns `REBALANCE_IN_PROGRESS` when the member must rejoin to continue its reconciliation.
pub(crate) fn heartbeat(
    group: &Group,
    ctx: &mut HandlerContext<'_>,
    request: &HeartbeatRequest<'_>,
) -> Result<(), ErrorCode> {
    let member = group.classic_member(request.member_id, request.group_instance_id)?;
    if request.generation_id != member.epoch {
        return Err(ErrorCode::IllegalGeneration);
    }
    set_session_timer(ctx, &group.id, member);
    let next_step = match member.state {
        MemberState::UnrevokedPartitions => true,
        MemberState::UnreleasedPartitions => !group.has_unreleased_partitions(member),
        MemberState::Stable | MemberState::Unknown => false,
    };
    if member.epoch < group.epoch || next_step {
        group.expect_join(ctx, member);
        return Err(ErrorCode::RebalanceInProgress);
    }
    Ok(())
}

pub(crate) fn leave(
    draft: &mut Draft<'_>,
    ctx: &mut HandlerContext<'_>,
    members: &[LeavingMember<'_>],
) -> Vec<LeaveResult> {
    let mut left = Vec::with_capacity(members.len());
    let mut ids: Vec<Arc<str>> = Vec::new();
    for leaving in members {
        match find_leaving_member(draft.group(), leaving) {
            Ok(id) => {
                left.push(leaving.result(ErrorCode::None));
                if !ids.contains(&id) {
                    ids.push(id);
                }
            }
            Err(error) => left.push(leaving.result(error)),
        }
    }
    ids.iter().for_each(|id| draft.report(ctx, id, GroupEventKind::Left));
    remove_members(draft, ctx, &ids);
    left
}

fn find_leaving_member(group: &Group, leaving: &LeavingMember<'_>) -> Result<Arc<str>, ErrorCode> {
    // Administrators remove members of either protocol with this request.
    let member = match (leaving.group_instance_id, leaving.member_id) {
        (Some(instance_id), "") => group.static_member(instance_id).ok_or(ErrorCode::UnknownMemberId)?,
        (instance_id, member_id) => group.find_member(member_id, instance_id)?,
    };
    Ok(Arc::clone(&member.id))
}

impl Group {
    /// Looks up the sender of a request, which must use the classic protocol.
    fn classic_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<&Member, ErrorCode> {
        Some(self.find_member(member_id, instance_id)?)
            .filter(|member| member.is_classic())
            .ok_or(ErrorCode::UnknownMemberId)
    }

    fn find_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<&Member, ErrorCode> {
        let member = match instance_id {
            None => self.members.get(member_id).map(AsRef::as_ref),
            Some(instance_id) => {
                let member = self.static_member(instance_id);
                if member.is_some_and(|member| *member.id != *member_id) {
                    return Err(ErrorCode::FencedInstanceId);
                }
                member
            }
        };
        member.ok_or(ErrorCode::UnknownMemberId)
    }

    fn expect_join(&self, ctx: &mut HandlerContext<'_>, member: &Member) {
        let key = Key::ConsumerJoin(Arc::clone(&self.id), Arc::clone(&member.id));
        if !ctx.timers.contains(&key) {
            ctx.set_timer(key, member.metadata.rebalance_timeout_ms, Payload::None);
        }
    }

    /// True if another member still owns a partition of this member's target.
    fn has_unreleased_partitions(&self, member: &Member) -> bool {
        let target = self.target(&member.id);
        let mut missing =
            target.iter().flat_map(|(topic, partitions)| partitions.iter().map(|p| (*topic, *p)));
        missing.any(|(topic, partition)| {
            let has = member.assigned.get(&topic).is_some_and(|known| known.contains_key(&partition));
            !has && self.owner(topic, partition).is_some()
        })
    }

    /// True if `protocols` is compatible with the group's classic members.
    fn supports_classic(&self, protocol_type: &str, protocols: &[(&str, Bytes)]) -> bool {
        let classic = || self.members.values().filter_map(|member| member.metadata.classic.as_ref());
        protocol_type == PROTOCOL_TYPE
            && protocols.iter().any(|(name, _)| {
                classic().all(|known| known.protocols.iter().any(|(own, _)| **own == **name))
            })
    }
}
