//! Runs the planned steps of redrives, one at a time, and stores their outcomes.

use super::apply::Applied;
use crate::brokers::Brokers;
use crate::context::ReconcileError;
use crate::dependents::{Failures, Finalizers};
use ottla_operator_core::group::{Group, RedrivePhase, RedriveStatus};
use ottla_operator_core::groups::{RedriveOutcome, RedriveStep};
use std::time::Duration;
use tokio::time::Instant;

/// After this time, the remaining steps wait for the next reconciliation.
const BUDGET: Duration = Duration::from_secs(3);

pub(super) async fn advance_all(
    finalizers: &Finalizers<'_, Group>,
    admin: &dyn Brokers,
    applied: &mut [Applied],
    failures: &mut Failures,
) {
    // A step that keeps timing out must not use up the time of the others.
    applied.sort_by_key(|one| is_postponed(&one.group));
    let started = Instant::now();
    for Applied { group, redrive } in applied {
        if let Some(step) = redrive
            && started.elapsed() < BUDGET
        {
            failures.keep(advance(finalizers, admin, group, step).await);
        }
    }
}

pub(super) fn is_postponed(group: &Group) -> bool {
    progress(group).is_some_and(|progress| progress.message.is_some())
}

fn progress(group: &Group) -> Option<&RedriveStatus> {
    group.status.as_ref()?.redrive.as_ref()
}

async fn advance(
    finalizers: &Finalizers<'_, Group>,
    admin: &dyn Brokers,
    group: &mut Group,
    step: &RedriveStep,
) -> Result<(), ReconcileError> {
    let context = finalizers.context;
    // This write changes nothing, but fails if the step is based on an outdated Group.
    let Some(stored) = finalizers.write_status(group).await? else { return Ok(()) };
    *group = stored;
    let outcome = match context.write("redrive", admin.redrive(step.clone())).await {
        Err(ReconcileError::Brokers(message)) => RedriveOutcome::Postponed(message),
        outcome => outcome?,
    };
    if let Some(progress) = group.status.as_mut().and_then(|status| status.redrive.as_mut()) {
        progress.record(step, outcome);
    }
    finalizers.write_status(group).await?;
    match progress(group) {
        Some(RedriveStatus { phase: RedrivePhase::Completed, token, redriven, skipped, .. }) => {
            let note = format!("{token}: {redriven} jobs were redriven and {skipped} skipped");
            context.events.normal(&*group, "RedriveCompleted", &note).await;
        }
        Some(RedriveStatus { phase: RedrivePhase::Failed, message: Some(message), .. }) => {
            context.events.warning(&*group, "RedriveFailed", message).await;
        }
        _ => {}
    }
    Ok(())
}
