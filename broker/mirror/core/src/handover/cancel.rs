//! Ends a move or a switch before its topics are writable, or gives up its remaining steps afterwards.

use super::{Facts, Plan, Topic, list, names_of};
use crate::Transition;
use ottla_types::mirror::{Handover, HandoverReport, HandoverRequest, SourceTask, Step};
use std::collections::BTreeSet;

pub(super) fn check(request: &HandoverRequest, facts: &Facts<'_>) -> Plan {
    let open = facts.open_promotions();
    let topics = affected(facts, &open);
    // A topic that has stopped keeps its fence, or both clusters would accept writes.
    let copies = names_of(&topics, |topic| !topic.copy.record.has_ended());
    let promoted = names_of(&topics, |topic| topic.copy.record.has_ended());
    let too_late = list(&promoted)
        .map(|names| format!("already promoted: {names}; `ottla mirror copy-back` returns to the source"));
    let mut report = HandoverReport::default();
    let mut handover =
        open.first().map_or(Handover { id: facts.new_id, ..Handover::default() }, |old| (*old).clone());
    if copies.is_empty() {
        if handover.step.needs_caller() {
            report.warnings.extend(too_late);
            report.warnings.push("the source is left as it is, and does not copy these topics".to_owned());
        } else {
            report.blockers.extend(too_late);
        }
        handover.step = Step::Done;
        report.handover = handover.clone();
        return Plan { report, change: facts.change(handover, None, Vec::new()) };
    }
    report.warnings.extend(too_late);
    handover.is_fenced = false;
    handover.may_be_fenced =
        !request.has_released_source && (request.fence_source || open.iter().any(|old| old.may_be_fenced));
    handover.step = if handover.may_be_fenced { Step::Unfence } else { Step::Cancelled };
    if handover.may_be_fenced && request.fence_source {
        report.source_task = Some(SourceTask::Unfence { topics: copies.iter().cloned().collect() });
    } else if handover.may_be_fenced {
        report.warnings.push("the source stays fenced; repeat the command with --fence-source".to_owned());
    }
    handover.topics = copies;
    report.handover = handover.clone();
    Plan { report, change: facts.change(handover, Some(Transition::CancelPromotion), Vec::new()) }
}

/// The topics of a promotion may share transactions, so none continues without the others.
fn affected<'a>(facts: &Facts<'a>, open: &[&Handover]) -> Vec<Topic<'a>> {
    let drain_of = |topic: &Topic<'_>| topic.copy.record.promotion.filter(|_| !topic.copy.record.has_ended());
    let drains: BTreeSet<u64> = facts.topics().filter_map(|topic| drain_of(&topic)).collect();
    let is_affected = |topic: &Topic<'_>| {
        facts.selected.contains(topic.name)
            || drain_of(topic).is_some_and(|drain| drains.contains(&drain))
            || open.iter().any(|old| old.topics.contains(topic.name))
    };
    facts.all_topics().filter(is_affected).collect()
}
