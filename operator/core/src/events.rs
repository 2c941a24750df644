//! The Events that a change of a Cluster's status causes.
//!
//! They are derived from two stored statuses, so each is published once, also across restarts of the
//! operator.

use crate::cluster::{ClusterStatus, RecoveryPhase, RecoveryPlan, StepStatus};
use crate::conditions::{find, is_true};
use crate::plan::{OperationKind, WaitReason};

/// Waits that are not part of every rolling restart.
const NOTABLE_WAITS: [WaitReason; 5] = [
    WaitReason::Paused,
    WaitReason::Quorum,
    WaitReason::NotEnoughInSync,
    WaitReason::SingleReplica,
    WaitReason::ReplicationFactor,
];

/// An Event on a Cluster or a Mirror.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The type is `Warning` instead of `Normal`.
    pub is_warning: bool,
    /// One word in upper camel case.
    pub reason: String,
    /// The message that `kubectl events` shows.
    pub note: String,
}

fn normal(reason: impl Into<String>, note: impl Into<String>) -> Event {
    Event { is_warning: false, reason: reason.into(), note: note.into() }
}

fn warning(reason: impl Into<String>, note: impl Into<String>) -> Event {
    Event { is_warning: true, ..normal(reason, note) }
}

/// The Events between two consecutive statuses. Work that proceeds normally causes no warning.
#[must_use]
pub fn between(before: &ClusterStatus, after: &ClusterStatus) -> Vec<Event> {
    let mut events = Vec::from_iter(progress(before, after));
    if let Some(plan) = executing(after).filter(|plan| executing(before) != Some(plan)) {
        events.push(warning("RecoveryAccepted", format!("executing {}: {}", plan.id, plan.summary)));
    }
    events.extend(rebalance(before, after));
    let flipped = |kind| {
        find(&after.conditions, kind)
            .filter(|_| is_true(&before.conditions, kind) != is_true(&after.conditions, kind))
    };
    let stalled = find(&after.conditions, "Stalled");
    if let Some(stalled) = stalled
        && find(&before.conditions, "Stalled").is_none_or(|known| {
            known.reason != stalled.reason
                || known.observed_generation != stalled.observed_generation
                    && known.message != stalled.message
        })
    {
        events.push(warning(&stalled.reason, &stalled.message));
    }
    // The Event of a stall already has this message.
    if let Some(risk) = flipped("VolumesAtRisk").filter(|_| stalled.is_none()) {
        events.push(warning(&risk.reason, &risk.message));
    }
    if let Some(problem) = flipped("BucketProblem").filter(|problem| problem.status == "True") {
        events.push(warning(&problem.reason, &problem.message));
    }
    if let Some(found) = flipped("BackupFound").filter(|found| found.status == "True") {
        events.push(warning("BackupFound", &found.message));
    }
    if let Some(loss) = flipped("ToleranceAtRisk").filter(|loss| loss.status == "True") {
        events.push(warning("ToleranceAtRisk", &loss.message));
    }
    if let Some(limit) = find(&after.conditions, "LimitNear").filter(|limit| limit.status == "True")
        && find(&before.conditions, "LimitNear").is_none_or(|known| known.reason != limit.reason)
    {
        events.push(warning(&limit.reason, &limit.message));
    }
    for broker in &after.brokers {
        if let Some(problem) = &broker.problem
            && !before.brokers.iter().any(|known| known.id == broker.id && known.problem.is_some())
        {
            events.push(warning("BrokerProblem", format!("{}: {problem}", broker.pod)));
        }
    }
    let is_unexplained = stalled.is_none() && before.step.is_none() && after.step.is_none();
    match (flipped("Ready"), flipped("Healthy").filter(|_| is_unexplained)) {
        (Some(ready), _) if ready.status == "True" => events.push(normal("Ready", &ready.message)),
        (Some(ready), _) if ready.reason == "Hibernating" => {}
        (None, Some(healthy)) if healthy.status == "True" => {
            events.push(normal("Healthy", "all brokers are ready and all replicas are in sync"))
        }
        (Some(failed), _) | (None, Some(failed)) => events.push(warning(&failed.reason, &failed.message)),
        (None, None) => {}
    }
    events
}

fn rebalance(before: &ClusterStatus, after: &ClusterStatus) -> Option<Event> {
    let now = after.rebalance.as_ref()?;
    let is_known = before.rebalance.as_ref().is_some_and(|it| it.id == now.id && it.phase == now.phase);
    let note = format!("{}: {} of {} partitions are moved", now.id, now.done, now.total);
    (!is_known).then(|| normal(format!("Rebalance{:?}", now.phase), note))
}

fn executing(status: &ClusterStatus) -> Option<&RecoveryPlan> {
    status.recovery.as_ref().filter(|recovery| recovery.phase == RecoveryPhase::Executing)?.plan.as_ref()
}

fn progress(before: &ClusterStatus, after: &ClusterStatus) -> Option<Event> {
    let wait = |step: &StepStatus| {
        NOTABLE_WAITS.into_iter().find(|wait| step.waiting_for.as_deref() == Some(wait.as_str()))
    };
    match (&before.step, &after.step) {
        (known, Some(step)) if wait(step).is_some() && known.as_ref().and_then(wait) != wait(step) => {
            Some(normal(format!("{}Waiting", step.kind), &step.message))
        }
        (Some(step), None)
            if step.kind != OperationKind::Rebalance.as_str()
                && before.observed_generation == after.observed_generation
                && is_true(&after.conditions, "ConfigurationApplied") =>
        {
            Some(normal(
                format!("{}Completed", step.kind),
                format!("{} brokers are ready", after.ready_brokers),
            ))
        }
        _ => None,
    }
}
