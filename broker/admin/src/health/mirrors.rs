//! The findings about mirrors and their handovers.

use super::{Problem, Subject, all_about, found};
use crate::handover::{next_action, progress};
use crate::text::abbreviate;
use ottla_client::Admin;
use ottla_types::mirror::{Handover, MirrorStatus};

/// A caller that is still running takes its step within this time.
const ABANDONED_MS: i64 = 30_000;

pub(super) async fn check(admin: &Admin) -> Vec<Problem> {
    let about = |mirror: &MirrorStatus| all_about(findings(mirror), Subject::Mirror(mirror.name.clone()));
    match admin.mirrors().await {
        Ok(mirrors) => mirrors.iter().flat_map(about).collect(),
        Err(error) => vec![found::mirrors_unchecked().detail(error)],
    }
}

fn findings(mirror: &MirrorStatus) -> Vec<Problem> {
    let mut all = Vec::from_iter(stuck_mirror(mirror));
    if !mirror.groups_at_source.is_empty() {
        let detail = format!("these groups get no further records: {}", abbreviate(&mirror.groups_at_source));
        all.push(found::mirror_left_consumers(&mirror.name).detail(detail));
    }
    if !mirror.split_groups.is_empty() {
        let detail =
            format!("these groups process the same records twice: {}", abbreviate(&mirror.split_groups));
        all.push(found::mirror_splits_groups(&mirror.name).detail(detail));
    }
    all.extend(mirror.handovers.iter().filter_map(|handover| unfinished(mirror, handover)));
    let deleted: Vec<_> = mirror
        .topics
        .iter()
        .filter(|topic| topic.is_deleted_at_source())
        .map(|topic| topic.name.clone())
        .collect();
    if !deleted.is_empty() {
        all.push(found::mirror_keeps_deleted_topics(&mirror.name).detail(abbreviate(&deleted)));
    }
    all
}

fn is_abandoned(handover: &Handover) -> bool {
    handover.step.needs_caller() && crate::time::now_ms() - handover.step_ms > ABANDONED_MS
}

fn unfinished(mirror: &MirrorStatus, handover: &Handover) -> Option<Problem> {
    let next = next_action(&mirror.name, handover)?;
    Some(
        found::handover_unfinished(&mirror.name, next)
            .detail(progress(handover))
            .failing_if(is_abandoned(handover)),
    )
}

fn stuck_mirror(mirror: &MirrorStatus) -> Option<Problem> {
    let name = &mirror.name;
    let failed = mirror.topics.iter().filter(|topic| !topic.is_deleted_at_source()).find_map(|topic| {
        let failure = topic.partitions.iter().find_map(|it| it.failure.as_ref())?;
        let detail = format!("topic {}: {}", topic.name, failure.message);
        Some(found::mirror_failed(name, failure.remedy(name, &topic.name)).detail(detail))
    });
    let error =
        mirror.source_error.as_ref().filter(|_| mirror.topics.iter().any(|it| it.state().is_copying()));
    failed.or(error.map(|error| found::mirror_source_down(name).detail(error)))
}
