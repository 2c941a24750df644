//! The conditions of a Mirror, and the Events that their changes cause.

use crate::conditions;
use crate::events::Event;
use crate::mirror::{Mirror, MirrorStatus};

pub(super) const CAUGHT_UP: &str = "CaughtUp";
pub(super) const PROMOTED: &str = "Promoted";

/// The reasons of a Mirror's Ready condition, which `docs/kubernetes/mirrors.md` explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    Mirroring,
    Stopped,
    Changing,
    Deleting,
    Paused,
    ClusterMissing,
    ClusterUnreachable,
    Invalid,
    Missing,
    NotAllowed,
    PartitionsFailed,
    Refused,
    SecretUnavailable,
    SourceUnreachable,
}

/// The reason and the message of the condition Ready.
pub(super) struct Verdict(Reason, String);

impl Reason {
    /// True if only an administrator can end the state.
    const fn is_stalled(self) -> bool {
        matches!(self, Self::Invalid | Self::Missing | Self::NotAllowed | Self::PartitionsFailed)
    }

    pub(super) fn because(self, message: impl Into<String>) -> Verdict {
        Verdict(self, message.into())
    }
}

/// The stored status without its measurements and conditions, which must never be shown when they are stale.
pub(super) fn carried_over(mirror: &Mirror) -> MirrorStatus {
    let MirrorStatus { source_cluster_id, secret_version, started, promotions, .. } =
        mirror.status.clone().unwrap_or_default();
    let observed_generation = mirror.metadata.generation;
    MirrorStatus {
        observed_generation,
        source_cluster_id,
        secret_version,
        started,
        promotions,
        ..MirrorStatus::default()
    }
}

pub(super) fn set(status: &mut MirrorStatus, kind: &str, is_true: bool, reason: &str, message: &str) {
    conditions::set(&mut status.conditions, kind, is_true, reason, message, status.observed_generation);
}

/// Sets Ready and the conditions that were not observed, and restores the times of those that are unchanged.
pub(super) fn conclude(status: &mut MirrorStatus, mirror: &Mirror, Verdict(reason, message): &Verdict) {
    let name = format!("{reason:?}");
    set(status, "Ready", matches!(reason, Reason::Mirroring | Reason::Stopped), &name, message);
    if status.started.as_ref() != Some(&mirror.spec.topics) {
        set(status, CAUGHT_UP, false, "NotStarted", "spec.topics is not in effect yet");
    } else if conditions::find(&status.conditions, CAUGHT_UP).is_none() {
        set(status, CAUGHT_UP, false, "LagUnknown", message);
    }
    let entries = &mirror.spec.promote;
    if !entries.is_empty() && conditions::find(&status.conditions, PROMOTED).is_none() {
        let is_done =
            entries.iter().all(|entry| status.promotions.iter().any(|it| it.done && it.entry == *entry));
        set(status, PROMOTED, is_done, if is_done { PROMOTED } else { "Waiting" }, "");
    }
    status.conditions.sort_by_key(|it| (it.type_ != "Ready", it.type_ == PROMOTED));
    let generation = status.observed_generation;
    let all = &mut status.conditions;
    let is_promoting = !entries.is_empty() && !conditions::is_true(all, PROMOTED) && !reason.is_stalled();
    conditions::set_or_remove(
        all,
        "Reconciling",
        is_promoting,
        "Promoting",
        "spec.promote is not done",
        generation,
    );
    conditions::set_or_remove(all, "Stalled", reason.is_stalled(), &name, message, generation);
    restore_times(status, mirror);
}

pub(super) fn restore_times(status: &mut MirrorStatus, mirror: &Mirror) {
    for before in mirror.status.iter().flat_map(|status| &status.conditions) {
        if let Some(same) =
            status.conditions.iter_mut().find(|it| it.type_ == before.type_ && it.status == before.status)
        {
            same.last_transition_time.clone_from(&before.last_transition_time);
        }
    }
}

/// The Events between two consecutive statuses. The Cluster reports its own problems.
#[must_use]
pub fn events(before: &MirrorStatus, after: &MirrorStatus) -> Vec<Event> {
    const ROUTINE: [&str; 5] = ["Changing", "ClusterMissing", "ClusterUnreachable", "Deleting", "Paused"];
    let event = |is_warning, reason: &str, note| Event { is_warning, reason: reason.to_owned(), note };
    let mut events = Vec::new();
    if let Some(ready) = conditions::find(&after.conditions, "Ready")
        && ready.status == "False"
        && !ROUTINE.contains(&ready.reason.as_str())
        && conditions::find(&before.conditions, "Ready").is_none_or(|known| known.reason != ready.reason)
    {
        events.push(event(true, &ready.reason, ready.message.clone()));
    }
    for promotion in after.promotions.iter().filter(|it| it.done && !before.promotions.contains(it)) {
        events.push(event(false, PROMOTED, format!("now writable: {}", promotion.entry.topics.join(", "))));
    }
    for (topic, count) in after.late_records.iter().filter(|(it, _)| !before.late_records.contains_key(*it)) {
        let note =
            format!("the source has {count} offsets of {topic} beyond its promotion, which are not copied");
        events.push(event(true, "LateRecords", note));
    }
    events
}
