//! The findings about mirrors and their handovers.

use super::{Problem, problem};
use crate::handover::{next_action, progress};
use crate::text::abbreviate;
use ottla_types::mirror::{Handover, MirrorStatus};

/// A caller that is still running takes its step within this time.
const ABANDONED_MS: i64 = 30_000;

pub(super) fn problems(mirror: &MirrorStatus) -> Vec<Problem> {
    let mut problems = Vec::from_iter(stuck_mirror(mirror));
    if !mirror.groups_at_source.is_empty() {
        problems.push(problem(
            format!("mirror {} has left consumers at its source", mirror.name),
            format!("these groups get no further records: {}", abbreviate(&mirror.groups_at_source)),
            "restart their members with this cluster's address",
        ));
    }
    let abandoned = mirror.handovers.iter().filter(|handover| is_abandoned(handover));
    problems.extend(abandoned.filter_map(|handover| unfinished(mirror, handover)));
    problems
}

pub(super) fn notices(mirror: &MirrorStatus) -> Vec<Problem> {
    let running = mirror.handovers.iter().filter(|handover| !is_abandoned(handover));
    let mut notices: Vec<_> = running.filter_map(|handover| unfinished(mirror, handover)).collect();
    let deleted: Vec<_> = mirror
        .topics
        .iter()
        .filter(|topic| topic.is_deleted_at_source())
        .map(|topic| topic.name.clone())
        .collect();
    if !deleted.is_empty() {
        notices.push(problem(
            format!("mirror {} keeps topics that its source has deleted", mirror.name),
            abbreviate(&deleted),
            "delete them here, or make them writable with `ottla mirror stop`",
        ));
    }
    notices
}

fn is_abandoned(handover: &Handover) -> bool {
    handover.step.needs_caller() && crate::time::now_ms() - handover.step_ms > ABANDONED_MS
}

fn unfinished(mirror: &MirrorStatus, handover: &Handover) -> Option<Problem> {
    let next = next_action(&mirror.name, handover)?;
    Some(problem(format!("mirror {} has an unfinished handover", mirror.name), progress(handover), next))
}

fn stuck_mirror(mirror: &MirrorStatus) -> Option<Problem> {
    let name = &mirror.name;
    let failed = mirror.topics.iter().filter(|topic| !topic.is_deleted_at_source()).find_map(|topic| {
        let failure = topic.partitions.iter().find_map(|it| it.failure.as_ref())?;
        let detail = format!("topic {}: {}", topic.name, failure.message);
        Some(problem(
            format!("mirror {name} has failed partitions"),
            detail,
            failure.remedy(name, &topic.name),
        ))
    });
    let error =
        mirror.source_error.as_ref().filter(|_| mirror.topics.iter().any(|it| it.state().is_copying()));
    let next = "check the source; if it is lost, fail over as docs/operate/standby.md describes";
    failed.or(error.map(|error| problem(format!("mirror {name} cannot read its source"), error, next)))
}
