//! Stores each step of a handover in the same entry as the change of its topics.

use super::transitions;
use crate::draft::Draft;
use ottla_metadata::MirrorImage;
use ottla_metadata::record::{MirrorHandover, MirrorPhase, MirrorTopic};
use ottla_mirror_core::HandoverChange;
use ottla_mirror_core::handover::current_step;
use ottla_types::mirror::{Handover, Intent, Step, StopReason};
use ottla_types::{ApiError, ErrorCode, TimestampMs, TopicId};
use std::collections::BTreeSet;

pub(super) fn apply(
    draft: &mut Draft,
    mirror: &MirrorImage,
    change: HandoverChange,
    promotion: u64,
    at: TimestampMs,
) -> Result<Vec<String>, ApiError> {
    let name = &mirror.record.name;
    let before = draft.image.clone();
    let current = mirror.handovers_of(&change.handover.topics);
    let is_unchanged = current.iter().map(|handover| (handover.id, handover.step)).eq(change.replaces);
    if !is_unchanged || change.topics.iter().any(|id| before.mirror_topic(*id).is_none()) {
        // Clients repeat their request after this code. A request that nobody waits for any more ends here.
        return Err(ApiError::new(ErrorCode::NotController, "the handover has changed meanwhile; try again"));
    }
    let mut warnings = Vec::new();
    if let Some(transition) = &change.transition {
        warnings = transitions::apply(draft, name, &change.topics, transition, promotion, at)?;
    }
    for (id, reason) in change.stop_reasons {
        // Records that were written outside a drill must never be discarded as those of one.
        let was_writable = before.mirror_topic(id).is_some_and(|copy| copy.record.has_ended());
        set_stop_reason(draft, id, if was_writable && reason.is_drill() { StopReason::Kept } else { reason });
    }
    let mut handover = change.handover;
    handover.step = current_step(&handover, &draft.image);
    let stored = mirror.handovers.get(&handover.id).map(AsRef::as_ref);
    handover.step_ms =
        stored.filter(|stored| stored.step == handover.step).map_or(at, |stored| stored.step_ms);
    if stored != Some(&handover) {
        draft.push(MirrorHandover::new(name, handover));
    }
    Ok(warnings)
}

fn set_stop_reason(draft: &mut Draft, id: TopicId, reason: StopReason) {
    let Some(copy) = draft.image.mirror_topic(id).filter(|copy| copy.record.has_failed_over()) else {
        return;
    };
    let record = MirrorTopic::clone(&copy.record);
    draft.push(MirrorTopic {
        stop_reason_code: reason as i32,
        is_compaction_held: reason.is_drill(),
        ..record
    });
}

/// Without their mirror, the topics of a drill are ordinary ones.
pub(super) fn keep_drills(draft: &mut Draft, mirror: &str) {
    for (topic, copy) in draft.image.clone().topics_of_mirror(mirror) {
        if copy.record.is_in_drill() {
            set_stop_reason(draft, topic.id, StopReason::Kept);
        }
    }
}

pub(super) fn begin_failback(
    draft: &mut Draft,
    mirror: &str,
    id: u32,
    topics: BTreeSet<String>,
    at: TimestampMs,
) {
    let handover = Handover {
        id,
        intent: Intent::Failback,
        step: Step::Align,
        step_ms: at,
        topics,
        ..Handover::default()
    };
    draft.push(MirrorHandover::new(mirror, handover));
}

/// A topic that the source deletes during a drain must not hold up the others, whose producers may be fenced.
pub(super) fn leave_drain(draft: &mut Draft, name: &str, record: &MirrorTopic) {
    draft.push(MirrorTopic { phase: MirrorPhase::Mirroring as i32, promotion: None, ..record.clone() });
    let Some(mirror) = draft.image.mirrors().get(&record.mirror).cloned() else { return };
    for handover in mirror.handovers_of(&[name.to_owned()].into()) {
        let mut handover = handover.clone();
        handover.topics.remove(name);
        draft.push(MirrorHandover::new(&record.mirror, handover));
    }
}

/// Takes the steps that follow from the states of the topics.
pub(super) fn advance(draft: &mut Draft, mirror: &str, at: TimestampMs) {
    let Some(handovers) = draft.image.mirrors().get(mirror).map(|mirror| mirror.handovers.clone()) else {
        return;
    };
    for handover in handovers.values() {
        let step = current_step(handover, &draft.image);
        if step != handover.step {
            draft.push(MirrorHandover::new(
                mirror,
                Handover { step, step_ms: at, ..Handover::clone(handover) },
            ));
        }
    }
}
