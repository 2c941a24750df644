//! Schedules and computes the target assignment.

use super::assignor::{MemberSpec, TopicSpec, TopicSpecs, assign};
use super::draft::Draft;
use crate::context::HandlerContext;
use crate::records::{Record, TargetValue};
use crate::timers::{Key, Payload};
use ottla_types::{TimestampMs, TopicId};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// Recomputes an outdated target, at most once per assignment interval (KIP-1263). Returns false and sets a
/// timer if the computation is delayed.
pub(super) fn update_target(draft: &mut Draft<'_>, ctx: &mut HandlerContext<'_>) -> bool {
    let group = draft.group();
    if group.epoch <= group.assignment_epoch {
        return true;
    }
    let interval_ms = ctx.settings.consumer_assignment_interval_ms(&group.id);
    let last = group.assignment_timestamp_ms;
    let left_ms = last.saturating_add(TimestampMs::from(interval_ms)).saturating_sub(ctx.at.wall_ms);
    // If the wall clock jumped backwards, compute now rather than wait longer than the interval.
    if last > 0 && left_ms > 0 && last <= ctx.at.wall_ms && !group.targets.is_empty() {
        let left_ms = i32::try_from(left_ms).unwrap_or(interval_ms);
        ctx.set_timer(Key::ConsumerAssign(Arc::clone(&group.id)), left_ms, Payload::None);
        return false;
    }
    compute_target(draft, ctx);
    true
}

/// Runs the assignor and writes records for the members whose target changed.
pub(crate) fn compute_target(draft: &mut Draft<'_>, ctx: &HandlerContext<'_>) {
    let group = draft.group();
    let (topics, ids) = topic_specs(draft, ctx);
    // Equal subscriptions are one allocation, so its address identifies them.
    let mut resolved: HashMap<_, Arc<BTreeSet<TopicId>>> = HashMap::new();
    let members: Vec<MemberSpec> = group
        .members
        .values()
        .map(|member| {
            let subscribed = group.topics_of(&member.metadata).filter_map(|name| ids.get(name).copied());
            let key = (
                member.metadata.subscribed_topics.first().map(std::ptr::from_ref),
                &member.metadata.subscribed_regex,
            );
            MemberSpec {
                id: Arc::clone(&member.id),
                instance_id: member.metadata.instance_id.clone(),
                rack_id: member.metadata.rack_id.clone(),
                topics: Arc::clone(resolved.entry(key).or_insert_with(|| Arc::new(subscribed.collect()))),
                current: group.target(&member.id),
            }
        })
        .collect();
    let assignor = group.preferred_assignor(&ctx.settings.broker.group_consumer_assignors);
    let targets = assign(assignor, &members, &topics);
    let id = Arc::clone(&group.id);
    let epoch = group.epoch;
    let mut records = Vec::new();
    for (member, target) in group.members.values().zip(targets) {
        if group.targets.get(&member.id).is_none_or(|known| **known != target) {
            records.push(member.target_record(&id, &target));
        }
    }
    records.into_iter().for_each(|record| draft.push(record));
    let value = TargetValue { assignment_epoch: epoch, assignment_timestamp_ms: ctx.at.wall_ms };
    draft.push(Record::Target(id, Some(value)));
}

fn topic_specs(draft: &Draft<'_>, ctx: &HandlerContext<'_>) -> (TopicSpecs, HashMap<Arc<str>, TopicId>) {
    let mut specs = TopicSpecs::new();
    let mut ids = HashMap::new();
    for topic in draft.group().subscribed_topics().into_iter().filter_map(|name| ctx.topics.by_name(name)) {
        ids.insert(topic.name, topic.id);
        specs.insert(topic.id, TopicSpec { partitions: topic.partitions, racks: topic.racks });
    }
    (specs, ids)
}

/// The topics in a member's current or target assignment that it still subscribes to.
pub(super) fn subscribed_ids(
    draft: &Draft<'_>,
    ctx: &HandlerContext<'_>,
    member_id: &str,
) -> BTreeSet<TopicId> {
    let group = draft.group();
    let Some(member) = group.members.get(member_id) else { return BTreeSet::new() };
    let subscribed: BTreeSet<&Arc<str>> = group.topics_of(&member.metadata).collect();
    let is_subscribed = |id: &TopicId| ctx.topics.name_of(*id).is_some_and(|name| subscribed.contains(&name));
    member.assigned.keys().chain(group.target(member_id).keys()).copied().filter(is_subscribed).collect()
}
