//! A drill and a failover, which make topics writable at once. Nothing blocks a failover.

use super::{Facts, Plan, SourceFacts, Topic, list, names_of};
use crate::Transition;
use ottla_types::mirror::{
    FailureCause, Handover, HandoverReport, HandoverRequest, Intent, MirrorState, MirrorStatus, Step,
    StopReason,
};
use std::collections::{BTreeMap, BTreeSet};

/// Bounds the names of topics without a copy in the metadata.
const MAX_UNMIRRORED: usize = 2_000;
/// Longer than an idle fetch, and shorter than the wait for a source that does not answer.
const RECENT_RESPONSE_MS: u64 = 2_500;

/// True if the source has just responded about every partition of `topics`.
#[must_use]
pub fn is_source_serving(status: &MirrorStatus, topics: &BTreeSet<String>) -> bool {
    let selected = status.topics.iter().filter(|topic| topics.contains(&topic.name));
    let mut partitions = selected.flat_map(|topic| &topic.partitions);
    partitions.all(|partition| partition.source_age_ms.is_some_and(|age| age < RECENT_RESPONSE_MS))
}

pub(super) fn check(request: &HandoverRequest, facts: &Facts<'_>) -> Plan {
    let topics: Vec<_> = facts.topics().collect();
    let mut report = HandoverReport::default();
    let open = facts.open_promotions();
    // The applications of these topics have left the source, or may find nothing there.
    let in_use_here = names_of(&topics, |topic| {
        let is_fenced = open.iter().any(|old| old.may_be_fenced && old.topics.contains(topic.name));
        is_fenced
            || matches!(
                topic.status.state(),
                MirrorState::Draining | MirrorState::Failed | MirrorState::LogAlignment
            )
    });
    let mut reasons = BTreeMap::new();
    for topic in &topics {
        let reason = new_reason(request, facts, topic, in_use_here.contains(topic.name));
        reasons.extend(reason.map(|reason| (topic.copy.record.id(), reason)));
    }
    let reason_of = |topic: &Topic<'_>| reasons.get(&topic.copy.record.id()).copied();
    let is_drill =
        |topic: &Topic<'_>| reason_of(topic).map_or(topic.copy.record.is_in_drill(), StopReason::is_drill);
    let is_known = |topic: &Topic<'_>| reason_of(topic).or(topic.copy.record.stop_reason()).is_some();
    if request.intent == Some(Intent::Drill)
        && let Some(names) = list(names_of(&topics, |topic| is_known(topic) && !is_drill(topic)))
    {
        report
            .blockers
            .push(format!("a drill needs topics that are copied, and in no other handover, unlike {names}"));
    }
    if let Some(names) = list(names_of(&topics, |topic| topic.copy.record.is_in_drill() && !is_drill(topic)))
    {
        report.warnings.push(format!("the records and the offsets of a drill stay in {names}"));
    }
    if topics.iter().any(|topic| !topic.copy.record.has_ended()) {
        if request.intent.is_none() {
            report.warnings.extend(presumption(facts, reasons.values().any(|reason| reason.is_drill())));
        }
        report.warnings.extend(caveats(facts, &topics));
    }
    let has_drill = request.intent == Some(Intent::Drill) || topics.iter().any(is_drill);
    report.handover = Handover {
        id: facts.new_id,
        intent: if has_drill { Intent::Drill } else { Intent::Failover },
        step: Step::Stop,
        topics: facts.selected.clone(),
        unknown_loss: unknown_loss(facts, &topics),
        ..Handover::default()
    };
    let stored =
        Handover { topics: names_of(&topics, |topic| reason_of(topic).is_some()), ..report.handover.clone() };
    Plan { report, change: facts.change(stored, Some(Transition::Stop), reasons.into_iter().collect()) }
}

/// A drill gives up the later records here, and a failover those at the source. `None` leaves the topic as it is.
fn new_reason(
    request: &HandoverRequest,
    facts: &Facts<'_>,
    topic: &Topic<'_>,
    is_in_use_here: bool,
) -> Option<StopReason> {
    let record = &topic.copy.record;
    let is_source_lost = request.intent.is_none() && facts.source.is_err();
    let is_source_impaired = facts.source.as_ref().is_ok_and(|source| source.unserved.is_some());
    match request.intent {
        Some(Intent::Failover) => {
            Some(StopReason::Failover).filter(|reason| record.stop_reason() != Some(*reason))
        }
        _ if record.has_failed_over() => {
            ((is_source_lost || is_source_impaired) && record.is_in_drill()).then_some(StopReason::Kept)
        }
        _ if record.has_ended() => Some(StopReason::Kept),
        _ if is_source_lost => Some(StopReason::Failover),
        _ if is_in_use_here || is_source_impaired => Some(StopReason::Kept),
        Some(_) => Some(StopReason::Drill),
        None => Some(StopReason::PresumedDrill),
    }
}

/// Says what a request without an intent was taken for.
fn presumption(facts: &Facts<'_>, has_drill: bool) -> Option<String> {
    const DRILL: &str = "the source answers, so this is a drill, whose records `start --truncate` discards; if the \
                         applications stay here, repeat the command with --failover";
    match &facts.source {
        Ok(SourceFacts { unserved: Some(error), .. }) => Some(format!(
            "the source answers only in part ({error}), so neither cluster discards records without a consent; if the \
             applications stay here, repeat the command with --failover"
        )),
        Ok(_) => has_drill.then(|| DRILL.to_owned()),
        Err(error) => Some(format!("the source does not answer, so this is a failover ({error})")),
    }
}

fn caveats(facts: &Facts<'_>, topics: &[Topic<'_>]) -> Vec<String> {
    let mut warnings = facts.status.warnings.clone();
    if facts.unmirrored.is_none() {
        warnings
            .push("no running broker has listed the source's topics, so others may have no copy".to_owned());
    }
    let lacks_oldest =
        |topic: &Topic<'_>| topic.status.partitions.iter().any(|partition| partition.missing_offsets > 0);
    if let Some(names) = list(names_of(topics, lacks_oldest)) {
        warnings.push(format!("only the source has the oldest records of {names}"));
    }
    let uncompared: BTreeSet<&String> = facts.unknown_starts.iter().map(|at| &at.topic).collect();
    if let Some(names) = list(uncompared.into_iter().filter(|name| facts.selected.contains(*name))) {
        warnings
            .push(format!("no running leader has compared the first offsets of {names} with the source's"));
    }
    warnings
}

/// A stop clears the failures, so a repeated request finds them only in the stored handover.
fn unknown_loss(facts: &Facts<'_>, topics: &[Topic<'_>]) -> BTreeMap<String, String> {
    let mut loss = BTreeMap::new();
    let unmirrored = facts.unmirrored.as_deref().unwrap_or_default();
    let mut reason = "the source has partitions that were never copied".to_owned();
    if let unnamed @ 1.. = unmirrored.len().saturating_sub(MAX_UNMIRRORED) {
        reason = format!("{reason}, also in {unnamed} further topics");
    }
    for name in unmirrored.iter().take(MAX_UNMIRRORED) {
        loss.insert(name.clone(), reason.clone());
    }
    for topic in topics {
        loss.extend(doubt_about(topic).map(|why| (topic.name.clone(), why.to_owned())));
    }
    for old in facts.mirror.handovers_of(&facts.selected) {
        let mut earlier = old.unknown_loss.clone();
        earlier.retain(|name, _| {
            facts.selected.contains(name) || facts.unmirrored.is_none() && !old.topics.contains(name)
        });
        loss.extend(earlier);
    }
    loss
}

fn doubt_about(topic: &Topic<'_>) -> Option<&'static str> {
    let partitions = &topic.status.partitions;
    let cause = partitions.iter().find_map(|partition| Some(partition.failure.as_ref()?.cause));
    let is_doubted = topic.copy.partitions.values().any(|partition| partition.doubted_below > 0);
    // The two ends of a partition that is being copied were read at different times.
    let is_ahead = partitions.iter().filter(|partition| !partition.state.is_copying()).any(|partition| {
        partition
            .source_end_offset
            .is_some_and(|end| Some(end) < partition.stop_offset.or(partition.end_offset))
    });
    match cause {
        Some(FailureCause::TopicDeleted) => {
            Some("the source has deleted the topic, and its old records are back")
        }
        Some(FailureCause::TopicRecreated) => {
            Some("the source has recreated the topic, and the copy has only the deleted one's records")
        }
        Some(FailureCause::MissedTombstone) => {
            Some("the copy has failed, and has keys that the source has deleted")
        }
        Some(_) => Some("the copy has failed, and may have other records than the source"),
        None if topic.status.state() == MirrorState::LogAlignment => {
            Some("the log was not compared with the source's")
        }
        None if is_doubted => Some("the copy may have keys that the source has deleted"),
        None => is_ahead.then_some("the source's log was last seen to end before the copy"),
    }
}
