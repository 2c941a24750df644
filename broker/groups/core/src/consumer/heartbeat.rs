//! Handles ConsumerGroupHeartbeat: updates the member, bumps the group epoch and reconciles the assignment.

use super::draft::Draft;
use super::member::{Member, MemberState};
use super::reconcile::Reconciliation;
use super::request::{
    HeartbeatReply, HeartbeatRequest, JOIN_EPOCH, LEAVE_STATIC_EPOCH, Partitions, without_epochs,
};
use super::state::Group;
use super::subscribed::sorted;
use super::subscription::{Requester, prune_regexes, refresh_regexes};
use super::target::{subscribed_ids, update_target};
use crate::context::{HandlerContext, Refusal};
use crate::records::{GroupValue, Record};
use crate::settings::AssignorName;
use crate::timers::{Key, Payload};
use ottla_metadata::diagnostics::GroupEventKind::{Joined, Rejoined};
use ottla_types::{ErrorCode, base64_uuid};
use std::sync::Arc;

/// Rejects a malformed request with `INVALID_REQUEST` or `UNSUPPORTED_ASSIGNOR`.
pub(crate) fn validate(request: &HeartbeatRequest<'_>, known: &[AssignorName]) -> Result<(), Refusal> {
    let invalid = |message: &'static str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let empty = |text: Option<&str>| text.is_some_and(|text| text.trim().is_empty());
    if request.group_id.trim().is_empty() {
        return invalid("GroupId can't be empty.");
    }
    if empty(request.instance_id) {
        return invalid("InstanceId can't be empty.");
    }
    if empty(request.rack_id) {
        return invalid("RackId can't be empty.");
    }
    match request.member_epoch {
        JOIN_EPOCH => {
            if request.rebalance_timeout_ms < 0 {
                return invalid("RebalanceTimeoutMs must be provided in first request.");
            }
            if request.owned.as_ref().is_none_or(|owned| !owned.is_empty()) {
                return invalid("TopicPartitions must be empty when (re-)joining.");
            }
            if request.subscribed_topics.is_none() && request.subscribed_regex.is_none() {
                return invalid(
                    "Either SubscribedTopicNames or SubscribedTopicRegex must be set in first request.",
                );
            }
        }
        LEAVE_STATIC_EPOCH if request.instance_id.is_none() => return invalid("InstanceId can't be null."),
        _ if request.member_id.is_empty() => return invalid("MemberId can't be empty."),
        epoch if epoch < LEAVE_STATIC_EPOCH => return invalid("MemberEpoch is invalid."),
        _ => {}
    }
    match request.server_assignor.map(AssignorName::from_name) {
        Some(assignor) if !assignor.is_some_and(|assignor| known.contains(&assignor)) => {
            let names: Vec<_> = known.iter().map(|assignor| assignor.name()).collect();
            let requested = request.server_assignor.unwrap_or_default();
            let message = format!(
                "ServerAssignor {requested} is not supported. Supported assignors: {}.",
                names.join(", ")
            );
            Err(Refusal::new(ErrorCode::UnsupportedAssignor, message))
        }
        _ => Ok(()),
    }
}

/// Handles a joining or regular heartbeat. Also returns whether the group is up to date with the topic
/// metadata.
///
/// # Errors
/// `UNKNOWN_MEMBER_ID`, `FENCED_MEMBER_EPOCH`, `FENCED_INSTANCE_ID`, `UNRELEASED_INSTANCE_ID`,
/// `GROUP_MAX_SIZE_REACHED` or `INVALID_REGULAR_EXPRESSION`.
pub(crate) fn heartbeat(
    draft: &mut Draft<'_>,
    ctx: &mut HandlerContext<'_>,
    request: &HeartbeatRequest<'_>,
) -> Result<(HeartbeatReply, bool), Refusal> {
    let member_id: Arc<str> = match request.member_id {
        "" => Arc::from(base64_uuid(request.fresh_id)),
        id => Arc::from(id),
    };
    check_capacity(draft.group(), ctx, &member_id, request.instance_id)?;
    let (before, is_new) = find_member(draft, request, &member_id)?;
    let mut metadata = before.metadata.clone();
    update_metadata(&mut metadata, request);
    let resubscribed = metadata.subscribed_topics != before.metadata.subscribed_topics
        || metadata.subscribed_regex != before.metadata.subscribed_regex;
    let regex = metadata.subscribed_regex.clone();
    if is_new || metadata != before.metadata {
        draft.push(Member { metadata, ..before.clone() }.metadata_record(&Arc::clone(&draft.group().id)));
    }
    let requester = Requester { regex: regex.as_deref(), visible: request.visible_topics };
    let current = bump_epoch(draft, ctx, is_new || resubscribed, Some(requester))?;
    if is_new || resubscribed {
        draft.report(ctx, &before.id, if is_new { Joined } else { Rejoined });
    }
    let member = reconcile(draft, ctx, before.clone(), request.owned.as_ref())?;
    set_session_timer(ctx, &draft.group().id, &member);
    let assignment = without_epochs(&member.assigned);
    let send_assignment = request.is_full() || assignment != without_epochs(&before.assigned);
    let reply = HeartbeatReply {
        member_id: Arc::clone(&member.id),
        member_epoch: member.epoch,
        heartbeat_interval_ms: ctx.settings.consumer_heartbeat_interval_ms(request.group_id),
        assignment: send_assignment.then_some(assignment),
    };
    Ok((reply, current))
}

/// Enforces `group.consumer.max.size` for new members.
pub(super) fn check_capacity(
    group: &Group,
    ctx: &HandlerContext<'_>,
    member_id: &str,
    instance_id: Option<&str>,
) -> Result<(), Refusal> {
    let max = ctx.settings.broker.group_consumer_max_size;
    let known = group.members.contains_key(member_id)
        || instance_id.is_some_and(|instance_id| group.static_members.contains_key(instance_id));
    if !known && group.members.len() >= max {
        let message = format!("The consumer group has reached its maximum capacity of {max} members.");
        return Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message));
    }
    Ok(())
}

fn unknown(what: &str) -> Refusal {
    Refusal::new(ErrorCode::UnknownMemberId, format!("{what} is not a member of the group."))
}

/// Returns the member's state before this request, and whether it is new. A restarted static member replaces
/// its previous incarnation in the draft.
fn find_member(
    draft: &mut Draft<'_>,
    request: &HeartbeatRequest<'_>,
    member_id: &Arc<str>,
) -> Result<(Member, bool), Refusal> {
    let joins = request.member_epoch == JOIN_EPOCH;
    let Some(instance_id) = request.instance_id else {
        return match draft.group().members.get(member_id) {
            Some(member) => {
                check_epoch(member, request)?;
                Ok((Member::clone(member), false))
            }
            None if joins => Ok((Member::new(Arc::clone(member_id)), true)),
            None => Err(unknown(member_id)),
        };
    };
    let existing = draft.group().static_member(instance_id).cloned();
    match existing {
        Some(existing) if existing.id == *member_id => {
            check_epoch(&existing, request)?;
            Ok((existing, false))
        }
        Some(existing) if joins => {
            if !existing.is_classic() && existing.epoch != LEAVE_STATIC_EPOCH {
                let message = format!(
                    "Static member {member_id} with instance id {instance_id} cannot join the group because the \
                     instance id is owned by {} member.",
                    existing.id
                );
                return Err(Refusal::new(ErrorCode::UnreleasedInstanceId, message));
            }
            Ok((replace_static(draft, &existing, member_id), false))
        }
        Some(existing) => {
            let message = format!(
                "Static member {member_id} with instance id {instance_id} was fenced by member {}.",
                existing.id
            );
            Err(Refusal::new(ErrorCode::FencedInstanceId, message))
        }
        None if joins => match draft.group().members.get(member_id) {
            Some(member) => Ok((Member::clone(member), false)),
            None => Ok((Member::new(Arc::clone(member_id)), true)),
        },
        None => Err(unknown(instance_id)),
    }
}

/// Accepts the current epoch, the join epoch, and the previous epoch of a member that lost a response.
fn check_epoch(member: &Member, request: &HeartbeatRequest<'_>) -> Result<(), Refusal> {
    let received = request.member_epoch;
    if received == JOIN_EPOCH || received == member.epoch {
        return Ok(());
    }
    let subset = |owned: &Partitions| {
        owned.iter().all(|(topic, partitions)| {
            let assigned = member.assigned.get(topic);
            partitions.iter().all(|partition| assigned.is_some_and(|known| known.contains_key(partition)))
        })
    };
    if received == member.previous_epoch
        && received < member.epoch
        && request.owned.as_ref().is_some_and(subset)
    {
        return Ok(());
    }
    let relation = if received > member.epoch { "greater" } else { "smaller" };
    let message = format!(
        "The consumer group member has a {relation} member epoch ({received}) than the one known by the group \
         coordinator ({}). The member must abandon all its partitions and rejoin.",
        member.epoch
    );
    Err(Refusal::new(ErrorCode::FencedMemberEpoch, message))
}

/// Transfers a static member's assignment to its new id, starting at epoch 0.
pub(super) fn replace_static(draft: &mut Draft<'_>, old: &Member, new_id: &Arc<str>) -> Member {
    let group = Arc::clone(&draft.group().id);
    let target = draft.group().target(&old.id);
    push_removal(draft, &old.id);
    let new = Member { id: Arc::clone(new_id), epoch: 0, previous_epoch: 0, ..old.clone() };
    draft.push(new.metadata_record(&group));
    draft.push(new.target_record(&group, &target));
    draft.push(new.current_record(&group));
    new
}

/// Adds a member's tombstones without bumping the group epoch.
pub(super) fn push_removal(draft: &mut Draft<'_>, member_id: &Arc<str>) {
    let key = draft.group().member_key(member_id);
    draft.push(Record::Current(key.clone(), None));
    draft.push(Record::TargetMember(key.clone(), None));
    draft.push(Record::Member(key, None));
}

fn update_metadata(metadata: &mut crate::records::MemberValue, request: &HeartbeatRequest<'_>) {
    let set = |field: &mut Option<Arc<str>>, value: Option<&str>| {
        if let Some(value) = value {
            *field = Some(Arc::from(value)).filter(|text: &Arc<str>| !text.is_empty());
        }
    };
    set(&mut metadata.instance_id, request.instance_id);
    set(&mut metadata.rack_id, request.rack_id);
    set(&mut metadata.server_assignor, request.server_assignor);
    set(&mut metadata.subscribed_regex, request.subscribed_regex);
    if request.rebalance_timeout_ms >= 0 {
        metadata.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topics) = &request.subscribed_topics {
        metadata.subscribed_topics = sorted(topics.iter().map(|topic| Arc::from(*topic)).collect());
    }
    if *metadata.client_id != *request.client.id {
        metadata.client_id = Arc::from(request.client.id);
    }
    if *metadata.client_host != *request.client.host {
        metadata.client_host = Arc::from(request.client.host);
    }
    metadata.classic = None;
}

/// Refreshes the regular expressions and the metadata hash, and bumps the group epoch on any change. Returns
/// true if no further refresh is needed until the topic metadata changes. Without `requester`, the expressions
/// keep their matches until the next ConsumerGroupHeartbeat.
pub(super) fn bump_epoch(
    draft: &mut Draft<'_>,
    ctx: &mut HandlerContext<'_>,
    mut bump: bool,
    requester: Option<Requester<'_>>,
) -> Result<bool, Refusal> {
    if !bump && draft.group().checked_version == Some(ctx.topics.version()) {
        return Ok(true);
    }
    let current = match requester {
        Some(requester) => refresh_regexes(draft, ctx, requester)?,
        None => prune_regexes(draft).is_empty(),
    };
    let metadata_hash = draft.metadata_hash(ctx.topics);
    bump |= metadata_hash != draft.group().metadata_hash;
    if bump {
        ctx.counters.consumer_rebalances += 1;
        // As in Kafka, epoch 1 of a new group has no topics, so its first assignment has epoch 2.
        let is_first_assignment = draft.group().epoch == 0 && !draft.group().subscribed_topics().is_empty();
        let epoch = draft.group().epoch + 1 + i32::from(is_first_assignment);
        let value = GroupValue { epoch, metadata_hash };
        draft.push(Record::ConsumerGroup(Arc::clone(&draft.group().id), Some(value)));
    }
    Ok(current && !bump)
}

/// Updates the target assignment and moves the member one step towards it.
pub(super) fn reconcile(
    draft: &mut Draft<'_>,
    ctx: &mut HandlerContext<'_>,
    before: Member,
    owned: Option<&Partitions>,
) -> Result<Member, Refusal> {
    let up_to_date = update_target(draft, ctx);
    let subscribed = (!up_to_date).then(|| subscribed_ids(draft, ctx, &before.id));
    let group = draft.group();
    let mut member = before.clone();
    if let Some(known) = group.members.get(&before.id) {
        member.metadata.clone_from(&known.metadata);
    }
    if subscribed.is_none() && member.is_reconciled_to(group.assignment_epoch) {
        return Ok(member);
    }
    let unchanged = |member: &Member| {
        member.is_reconciled_to(group.assignment_epoch)
            && subscribed
                .as_ref()
                .is_none_or(|topics| member.assigned.keys().all(|topic| topics.contains(topic)))
    };
    if unchanged(&member) {
        return Ok(member);
    }
    let target = group.target(&before.id);
    let step = Reconciliation {
        target_epoch: group.assignment_epoch,
        target: &target,
        subscribed: subscribed.as_ref(),
        owned,
        is_held: &|topic, partition| group.owner(topic, partition).is_some_and(|owner| *owner != before.id),
    };
    step.step(&mut member)?;
    if cfg!(debug_assertions) {
        group.check_reconciliation(&before, &member);
    }
    let moved = (member.epoch, member.state) != (before.epoch, before.state)
        || member.assigned != before.assigned
        || member.pending_revocation != before.pending_revocation;
    if moved {
        let record = member.current_record(&group.id);
        set_rebalance_timer(ctx, &group.id, &member);
        draft.push(record);
    }
    Ok(member)
}

fn set_rebalance_timer(ctx: &mut HandlerContext<'_>, group: &Arc<str>, member: &Member) {
    let key = Key::ConsumerRebalance(Arc::clone(group), Arc::clone(&member.id));
    if member.state == MemberState::UnrevokedPartitions && !member.is_classic() {
        ctx.set_timer(key, member.metadata.rebalance_timeout_ms, Payload::AtEpoch(member.epoch));
    } else {
        ctx.timers.cancel(&key);
    }
}

pub(super) fn set_session_timer(ctx: &mut HandlerContext<'_>, group: &Arc<str>, member: &Member) {
    let timeout_ms = member.classic_session_timeout_ms();
    let timeout_ms = timeout_ms.unwrap_or_else(|| ctx.settings.consumer_session_timeout_ms(group));
    let key = Key::ConsumerSession(Arc::clone(group), Arc::clone(&member.id));
    ctx.set_timer(key, timeout_ms, Payload::None);
}

impl Group {
    /// Starts the session and revocation timers, after a load or an upgrade from a classic group.
    pub(crate) fn loaded(&self, ctx: &mut HandlerContext<'_>) {
        for member in self.members.values() {
            // These timers may be left over from before an earlier downgrade.
            for of in [Key::ConsumerJoin, Key::ConsumerSync] {
                ctx.timers.cancel(&of(Arc::clone(&self.id), Arc::clone(&member.id)));
            }
            set_session_timer(ctx, &self.id, member);
            set_rebalance_timer(ctx, &self.id, member);
        }
    }
}
