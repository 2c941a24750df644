//! The steps of a move and of a switch.

use super::promotion_rules::Rules;
use super::{Facts, Opposite, Plan, SourceFacts, Topic, list, names_of};
use crate::Transition;
use ottla_types::TopicPartition;
use ottla_types::mirror::{
    Handover, HandoverReport, HandoverRequest, Intent, MirrorState, SourceTask, Step, StopReason,
};
use std::collections::BTreeSet;

/// Bounds the names of groups, and those of queues, in the metadata.
const MAX_READER_BYTES: usize = 16 << 10;

pub(super) fn check(request: &HandoverRequest, intent: Intent, facts: &Facts<'_>) -> Plan {
    let mut report = HandoverReport::default();
    let topics = without_deleted(facts, &mut report);
    let is_switch = intent == Intent::Switch;
    let fences = request.fence_source || is_switch;
    let source = facts.source.as_ref().ok();
    let mut pending = topics.clone();
    pending.retain(|topic| !is_mirrored_back(topic, source));
    Rules { request, facts, topics: &pending, is_switch, fences, report: &mut report }.apply();

    let open = facts.open_promotions();
    let is_fenced = |name: &String| {
        request.fenced.contains(name)
            || open.iter().any(|old| old.is_fenced && old.step != Step::Unfence && old.topics.contains(name))
    };
    let unfenced = names_of(&pending, |topic| !is_fenced(topic.name));
    let resumed = open.iter().find(|old| old.topics.is_subset(&facts.selected));
    report.handover = Handover {
        id: resumed.map_or(facts.new_id, |old| old.id),
        intent,
        topics: names_of(&topics, |_| true),
        groups: reader_ids(source, false),
        queues: reader_ids(source, true),
        may_be_fenced: open.iter().any(|old| old.may_be_fenced) || !request.fenced.is_empty(),
        is_fenced: unfenced.is_empty(),
        ..Handover::default()
    };
    if report.waiting_for.is_some() {
        return Plan { report, change: None };
    }
    // A fence waits for all leaders anyway.
    let start_obstacle = if fences { None } else { start_obstacle(facts, &pending) };
    let mut transition = None;
    match &facts.source {
        Err(error) if is_switch || fences && !unfenced.is_empty() => {
            report.waiting_for = Some(error.clone());
            return Plan { report, change: None };
        }
        // The creation proves that the source can reach this cluster, so it precedes the fence.
        Ok(SourceFacts { opposite: Opposite::Missing, .. }) if is_switch => {
            let cluster_id = facts.image.cluster_id().to_owned();
            report.source_task =
                Some(SourceTask::CreateMirror { name: facts.status.name.clone(), cluster_id });
            return Plan { report, change: None };
        }
        Ok(source) if fences && !unfenced.is_empty() => fence(source, unfenced, &mut report),
        Ok(source) if is_switch && topics.iter().all(|topic| topic.copy.is_writable()) => {
            transition = reverse(request, facts, source, &pending, &mut report);
        }
        _ if start_obstacle.is_some() => {
            report.handover.step = Step::CatchUp;
            report.waiting_for = start_obstacle;
        }
        _ => {
            report.handover.step = Step::Drain;
            transition = Some(Transition::Promote { quiet_period_ms: request.quiet_period_ms });
        }
    }
    let mut stored = report.handover.clone();
    if !is_switch {
        // Repeating a move must not hide that a switch still lacks its standby.
        stored
            .topics
            .retain(|name| !open.iter().any(|old| old.step == Step::Reverse && old.topics.contains(name)));
        if resumed.is_some_and(|old| old.step == Step::Reverse) {
            stored.id = facts.new_id;
        }
    }
    // Unless the request accepts these topics, they are a blocker.
    let accepted = topics.iter().filter(|topic| {
        topic.copy.record.has_failed_over() && topic.copy.record.stop_reason() != Some(StopReason::Failover)
    });
    let stop_reasons = accepted.map(|topic| (topic.copy.record.id(), StopReason::Kept)).collect();
    let change = facts.change(stored, transition, stop_reasons);
    Plan { report, change }
}

/// A topic that the source has deleted does not hold up the others.
fn without_deleted<'a>(facts: &Facts<'a>, report: &mut HandoverReport) -> Vec<Topic<'a>> {
    let (deleted, others): (Vec<_>, Vec<_>) =
        facts.topics().partition(|topic| topic.status.is_deleted_at_source());
    if others.is_empty() {
        return deleted;
    }
    if let Some(names) = list(deleted.iter().map(|topic| topic.name)) {
        report
            .warnings
            .push(format!("deleted at the source, and so not promoted: {names}; delete or stop them here"));
    }
    others
}

/// Names a partition in which a drain could skip the oldest jobs of a queue, because its copy has an unknown start.
fn start_obstacle(facts: &Facts<'_>, topics: &[Topic<'_>]) -> Option<String> {
    let may_have_queue = |at: &TopicPartition| match &facts.source {
        Ok(source) if source.readers_error.is_none() => {
            source.readers.iter().any(|reader| reader.is_queue && reader.position_in(at).is_some())
        }
        _ => true,
    };
    for topic in topics.iter().filter(|topic| topic.status.state() == MirrorState::Mirroring) {
        for partition in &topic.status.partitions {
            let at = TopicPartition::new(topic.name, partition.partition);
            if facts.unknown_starts.contains(&at) && may_have_queue(&at) {
                let cause = partition.waiting_for.as_deref().unwrap_or("the source");
                return Some(format!(
                    "a queue may need older records than the copy of {at} has; the comparison waits for {cause}"
                ));
            }
        }
    }
    None
}

fn is_mirrored_back(topic: &Topic<'_>, source: Option<&SourceFacts>) -> bool {
    topic.copy.record.has_ended() && source.is_some_and(|source| source.mirrored_back.contains(topic.name))
}

fn reader_ids(source: Option<&SourceFacts>, is_queue: bool) -> Vec<String> {
    let mut ids = Vec::new();
    let mut bytes = 0;
    for reader in
        source.iter().flat_map(|source| &source.readers).filter(|reader| reader.is_queue == is_queue)
    {
        bytes += reader.id.len();
        if bytes > MAX_READER_BYTES {
            break;
        }
        ids.push(reader.id.clone());
    }
    ids
}

/// After a fence, producers can write nowhere until the copy is complete, so it has to be nearly so.
fn fence(source: &SourceFacts, unfenced: BTreeSet<String>, report: &mut HandoverReport) {
    if let Some(delay) = source.delay.as_ref().or(source.positions_obstacle.as_ref()) {
        report.handover.step = Step::CatchUp;
        report.waiting_for = Some(delay.clone());
    } else {
        report.handover.step = Step::Fence;
        report.handover.may_be_fenced = true;
        report.source_task = Some(SourceTask::Fence { topics: unfenced.into_iter().collect() });
    }
}

fn reverse(
    request: &HandoverRequest,
    facts: &Facts<'_>,
    source: &SourceFacts,
    pending: &[Topic<'_>],
    report: &mut HandoverReport,
) -> Option<Transition> {
    let Opposite::Found { name, .. } = &source.opposite else { return None };
    report.handover.step = Step::Reverse;
    if pending.is_empty() && request.has_released_source {
        return Some(Transition::Reversed);
    }
    // The opposite mirror replaces the source's positions, so their last values must have arrived.
    if !pending.is_empty() && source.positions_obstacle.is_some() {
        report.waiting_for.clone_from(&source.positions_obstacle);
        return None;
    }
    // After the last of several partial switches, the former source must also copy new topics.
    let is_last = facts.all_topics().all(|topic| {
        facts.selected.contains(topic.name)
            || is_mirrored_back(&topic, Some(source))
            || topic.status.is_deleted_at_source()
    });
    let new_topics = if is_last { facts.mirror.record.started.clone() } else { Vec::new() };
    report.source_task = Some(SourceTask::Reverse { name: name.clone(), new_topics });
    None
}
