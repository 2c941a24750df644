//! Online migration of a non-empty group between the classic and consumer protocols (KIP-848).

use super::classic::assignment_of;
use super::draft::Draft;
use super::member::{Member, MemberState, OwnedPartitions};
use super::state::Group;
use super::subscribed::sorted;
use super::subscription::metadata_hash;
use crate::classic;
use crate::consumer_protocol::{Assignment, Subscription, decode_assignment};
use crate::context::{HandlerContext, Refusal};
use crate::records::{ClassicMetadata, GroupValue, MemberValue, Record, TargetValue};
use ottla_types::{ErrorCode, TopicId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Converts a classic group when its first consumer-protocol member joins. The draft's first record is the
/// classic group's tombstone.
///
/// # Errors
/// `GROUP_ID_NOT_FOUND` if the migration policy or size limit forbids the upgrade, or the metadata is
/// malformed. `UNSUPPORTED_VERSION` if a client-side assignor uses user data.
pub(crate) fn upgrade(from: &classic::Group, ctx: &HandlerContext<'_>) -> Result<Draft<'static>, Refusal> {
    let settings = &ctx.settings.broker;
    let allowed = settings.group_consumer_migration_policy.upgrades()
        && from.uses_consumer_protocol()
        && from.members().len() <= settings.group_consumer_max_size;
    let id = from.id();
    if !allowed {
        return Err(Refusal::new(ErrorCode::GroupIdNotFound, format!("Group {id} is not a consumer group.")));
    }
    let mut draft = Draft::of_new(Group::new(Arc::clone(id)));
    draft.push(Record::ClassicGroup(Arc::clone(id), None));
    let epoch = from.generation_id();
    let mut claimed = BTreeSet::new();
    let members = from.members().values().map(|member| convert(from, member, ctx, &mut claimed));
    let mut members = members.collect::<Result<Vec<Member>, Refusal>>()?;
    add_reported_partitions(from, &mut members, ctx, &mut claimed);
    members.iter().for_each(|member| draft.push(member.metadata_record(id)));
    let metadata_hash = metadata_hash(draft.group(), ctx.topics);
    draft.push(Record::ConsumerGroup(Arc::clone(id), Some(GroupValue { epoch, metadata_hash })));
    for member in &members {
        draft.push(member.target_record(id, &super::request::without_epochs(&member.assigned)));
    }
    let target = TargetValue { assignment_epoch: epoch, assignment_timestamp_ms: 0 };
    draft.push(Record::Target(Arc::clone(id), Some(target)));
    members.iter().for_each(|member| draft.push(member.current_record(id)));
    Ok(draft)
}

fn convert(
    from: &classic::Group,
    member: &classic::Member,
    ctx: &HandlerContext<'_>,
    claimed: &mut BTreeSet<(TopicId, i32)>,
) -> Result<Member, Refusal> {
    let malformed = |_| {
        let message = format!(
            "Cannot upgrade the classic group {} to consumer group because the embedded consumer protocol is malformed.",
            from.id()
        );
        Refusal::new(ErrorCode::GroupIdNotFound, message)
    };
    let subscription = Subscription::decode(&from.metadata_of(member)).map_err(malformed)?;
    let (assignment, user_data) = if member.assignment.is_empty() {
        (Assignment::new(), false)
    } else {
        decode_assignment(&member.assignment).map_err(malformed)?
    };
    if user_data {
        let message = format!(
            "Cannot upgrade classic group {} to consumer group because an unsupported custom assignor is in use. \
             Switch to a default assignor before re-attempting the upgrade.",
            from.id()
        );
        return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
    }
    let epoch = from.generation_id();
    let assigned = claim(&assignment, epoch, ctx, claimed);
    let subscribed_topics = sorted(subscription.topics);
    let metadata = MemberValue {
        instance_id: member.instance_id.clone(),
        rack_id: subscription.rack_id,
        client_id: Arc::clone(&member.client_id),
        client_host: Arc::clone(&member.client_host),
        subscribed_topics,
        subscribed_regex: None,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: None,
        classic: Some(ClassicMetadata {
            session_timeout_ms: member.session_timeout_ms,
            protocols: member.protocols.clone(),
        }),
    };
    let id = Arc::clone(&member.id);
    let pending_revocation = OwnedPartitions::new();
    Ok(Member {
        id,
        metadata,
        epoch,
        previous_epoch: epoch,
        state: MemberState::Stable,
        assigned,
        pending_revocation,
    })
}

/// Adds the partitions that cooperative members reported as owned in their last JoinGroup. They own those
/// until they rejoin without them, both before the leader's assignment arrives and while they revoke. If two
/// members claim a partition, the later generation wins.
fn add_reported_partitions(
    from: &classic::Group,
    members: &mut [Member],
    ctx: &HandlerContext<'_>,
    claimed: &mut BTreeSet<(TopicId, i32)>,
) {
    let known = from.members().values().zip(members);
    let mut claims: Vec<_> = known
        .filter_map(|(known, member)| Some((Subscription::decode(&from.metadata_of(known)).ok()?, member)))
        .collect();
    claims.sort_by_key(|(subscription, _)| std::cmp::Reverse(subscription.generation_id));
    for (subscription, member) in claims {
        for (topic, partitions) in claim(&subscription.owned_partitions, member.epoch, ctx, claimed) {
            member.assigned.entry(topic).or_default().extend(partitions);
        }
    }
}

/// Claims the partitions that have no owner yet. A client-side assignor may have assigned one twice.
fn claim(
    partitions: &Assignment,
    epoch: i32,
    ctx: &HandlerContext<'_>,
    claimed: &mut BTreeSet<(TopicId, i32)>,
) -> OwnedPartitions {
    let mut owned = OwnedPartitions::new();
    for (name, partitions) in partitions {
        let Some(topic) = ctx.topics.by_name(name) else { continue };
        for partition in partitions.iter().filter(|partition| claimed.insert((topic.id, **partition))) {
            owned.entry(topic.id).or_default().insert(*partition, epoch);
        }
    }
    owned
}

/// True if the group can be downgraded once member `without` is removed, or `replaced` by a classic member.
pub(crate) fn can_downgrade(group: &Group, ctx: &HandlerContext<'_>, without: &str, replaced: bool) -> bool {
    let mut others = group.members.values().filter(|member| *member.id != *without);
    let count = group.members.len() - usize::from(!replaced);
    let settings = &ctx.settings.broker;
    count > 0
        && others.all(|member| member.is_classic())
        && settings.group_consumer_migration_policy.downgrades()
        && count <= settings.group_max_size
}

/// Converts a consumer group whose members all use the classic protocol.
pub(crate) fn downgrade(group: &Group, ctx: &HandlerContext<'_>) -> classic::Group {
    let mut to = classic::Group::new(Arc::clone(&group.id), ctx.at.wall_ms);
    for member in group.members.values() {
        let Some(metadata) = &member.metadata.classic else { continue };
        // The member may still consume partitions that are pending revocation. Keep them in its assignment,
        // so that an upgrade before its next JoinGroup does not reassign them.
        let mut held = Member::clone(member);
        for (topic, partitions) in &member.pending_revocation {
            held.assigned.entry(*topic).or_default().extend(partitions);
        }
        let assignment = assignment_of(&held, ctx.topics);
        to.add_downgraded(classic::Member::from_consumer(&member.id, &member.metadata, metadata, assignment));
    }
    to.complete_downgrade(group.epoch, ctx.at.wall_ms);
    to
}
