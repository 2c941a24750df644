//! Plans the restore of a new cluster from its bucket. Its only state is `status.restore`.
//!
//! Invariant: a restored cluster asks for the bucket only when its mode changes from `Drill` to `TakeOver`. That
//! request is recorded first and never repeated, because a repetition could depose a later owner.

mod outcome;

use super::{Operation, OperationKind, Plan, Step, WaitReason};
use crate::cluster::{Cluster, Restore, RestoreMode, RestorePhase, RestoreStatus};
use crate::observed::Observed;
use crate::status::RefusalReason;
use ottla_types::settings::CLEANUP_PAUSED;
use ottla_types::tier;

const RETRY_SECONDS: i64 = 30;

/// Each step stores its status before it sends a request.
#[derive(Debug, Clone, PartialEq)]
pub enum RestoreStep {
    Record(Option<RestoreStatus>),
    /// Starts a preview or a restore, or asks for its result.
    Run(RestoreStatus, tier::Restore),
    TakeOver(RestoreStatus),
}

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let step = match (observed.cluster.spec.restore(), recorded(observed.cluster)) {
        (None, status) => status.map(|_| RestoreStep::Record(None)),
        (Some(_), _) if observed.cluster.spec.hibernate => None,
        (Some(request), Some(status))
            if status.phase == RestorePhase::NotNeeded && request.mode == status.mode =>
        {
            None
        }
        (Some(request), Some(status)) if status.is_restored() => follow_up(observed, request, status, plan),
        (Some(request), status) => attempt(observed, request, status.cloned().unwrap_or_default(), plan),
    };
    plan.steps.extend(step.map(|step| Step::Restore(Box::new(step))));
}

/// True if the present pause of retention stems from the restore.
pub(crate) fn has_paused_cleanup(cluster: &Cluster) -> bool {
    recorded(cluster).is_some_and(|status| status.is_restored() && !status.cleanup_resumed)
}

fn recorded(cluster: &Cluster) -> Option<&RestoreStatus> {
    cluster.status.as_ref()?.restore.as_ref()
}

fn attempt(
    observed: &Observed<'_>,
    request: &Restore,
    mut status: RestoreStatus,
    plan: &mut Plan,
) -> Option<RestoreStep> {
    let generation = observed.cluster.metadata.generation;
    if status.generation == generation {
        plan.refusals.extend(status.error.iter().map(|error| RefusalReason::RestoreFailed.with(error)));
        let is_recent = status
            .ended_at
            .as_ref()
            .is_some_and(|time| observed.now.duration_since(time.0).as_secs() < RETRY_SECONDS);
        match status.phase {
            RestorePhase::Planned => {
                let message = "check status.restore.plan, and then set spec.tieredStorage.restore.mode to Drill or TakeOver";
                plan.refusals.push(RefusalReason::RestorePlanned.with(message));
                return None;
            }
            // A repetition would succeed as soon as the original restarts.
            RestorePhase::Refused => return None,
            RestorePhase::Failed if is_recent => return None,
            _ => {}
        }
    } else {
        status.error = None;
    }
    if !await_brokers(observed, plan) {
        return None;
    }
    // A drill may have finished unnoticed, and the brokers would then ignore the new mode. It takes over afterwards.
    if (status.mode, request.mode) != (RestoreMode::Drill, RestoreMode::TakeOver) {
        status.mode = request.mode;
    }
    let (mode, message) = match status.mode {
        RestoreMode::Preview => (tier::RestoreMode::Preview, "reading the plan from the bucket"),
        RestoreMode::Drill => (tier::RestoreMode::Drill, "restoring the cluster for a drill"),
        RestoreMode::TakeOver => (tier::RestoreMode::TakeOver, "restoring the cluster"),
        RestoreMode::Automatic => {
            (tier::RestoreMode::TakeOver, "restoring the cluster if its bucket has a backup")
        }
    };
    plan.report(Operation::new(OperationKind::Restore, None, None, message.to_owned(), 0));
    let status =
        RestoreStatus { phase: RestorePhase::Running, generation, source: None, plan: None, ..status };
    let if_needed = status.mode == RestoreMode::Automatic;
    let restore = tier::Restore {
        latest: request.latest,
        if_needed,
        ..tier::Restore::new(request.source.clone(), mode)
    };
    Some(RestoreStep::Run(status, restore))
}

fn follow_up(
    observed: &Observed<'_>,
    request: &Restore,
    before: &RestoreStatus,
    plan: &mut Plan,
) -> Option<RestoreStep> {
    if let Some((wanted, source)) = request.source.as_ref().zip(before.source.as_ref())
        && wanted != source
    {
        let message =
            format!("the cluster is restored from {source}; revert spec.tieredStorage.restore.source");
        plan.refusals.push(RefusalReason::RestoreFailed.with(message));
        return None;
    }
    let mut status = before.clone();
    status.cleanup_resumed |=
        observed.brokers.as_ref().is_ok_and(|view| !view.dynamic.contains_key(CLEANUP_PAUSED));
    match (status.mode, request.mode) {
        (RestoreMode::Drill, RestoreMode::TakeOver) => {
            status.mode = RestoreMode::TakeOver;
            status.phase = RestorePhase::TakeOverUnconfirmed;
            return await_brokers(observed, plan).then_some(RestoreStep::TakeOver(status));
        }
        (_, RestoreMode::Drill) if status.phase == RestorePhase::TakeOverUnconfirmed => {
            status = RestoreStatus {
                mode: RestoreMode::Drill,
                phase: RestorePhase::Restored,
                error: None,
                ..status
            };
        }
        _ if status.phase == RestorePhase::TakeOverUnconfirmed => {
            let cause = status.error.as_deref().unwrap_or("the operator was interrupted");
            let remedy = "to try again, set spec.tieredStorage.restore.mode to Drill, and then to TakeOver";
            plan.refusals.push(
                RefusalReason::RestoreFailed
                    .with(format!("the takeover is not confirmed; {remedy} ({cause})")),
            );
        }
        (RestoreMode::TakeOver, RestoreMode::Automatic) | (RestoreMode::Automatic, RestoreMode::TakeOver) => {
        }
        (done, wanted) if done != wanted => {
            let message =
                format!("a restore cannot be undone; set spec.tieredStorage.restore.mode to {done:?}");
            plan.refusals.push(RefusalReason::RestoreFailed.with(message));
        }
        _ => {}
    }
    (status != *before).then_some(RestoreStep::Record(Some(status)))
}

/// Returns true if all brokers are active with the bucket of the spec, so that each gets its share of the replicas.
/// They need not be ready, since the partitions of an unfinished restore can prevent that.
fn await_brokers(observed: &Observed<'_>, plan: &mut Plan) -> bool {
    let absent = observed.members().wanted().find(|member| {
        let is_active = member.registration.is_some_and(|broker| broker.is_active);
        let hash = member.pod.filter(|pod| !pod.is_terminating).and_then(|pod| pod.hash.as_ref());
        !is_active || hash != plan.shape_of(member.id).map(|shape| &shape.hash)
    });
    let Some(member) = absent else { return plan.disruption.is_none() };
    let message = format!("the restore waits for broker {}", member.id);
    plan.report(Operation::new(
        OperationKind::Restore,
        Some(member.id),
        Some(WaitReason::BrokerNotBack),
        message,
        0,
    ));
    false
}
