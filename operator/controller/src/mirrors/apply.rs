//! Applies the plan of one Mirror: its finalizer, at most one change, and its status with Events.

use crate::brokers::Brokers;
use crate::context::{Context, ReconcileError};
use crate::dependents::{set_finalizer, write_status};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use ottla_operator_core::conditions;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::mirror::{Mirror, MirrorStatus};
use ottla_operator_core::mirrors::{self, MirrorPlan};
use std::time::Duration;

/// Bounds the time by which a source that does not respond can delay a failover.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the new status, or `None` if the Mirror no longer exists.
pub(super) async fn apply(
    context: &Context,
    admin: Option<&dyn Brokers>,
    planned: &Mirror,
    mut plan: MirrorPlan,
) -> Result<Option<MirrorStatus>, ReconcileError> {
    // Either write fails if the plan is based on an outdated Mirror.
    let stored = if plan.needs_finalizer && !planned.has_finalizer() {
        set_finalizer(context, planned, true).await?
    } else if plan.action.is_some() {
        write_status(context, planned).await?
    } else {
        Some(planned.clone())
    };
    let Some(mut stored) = stored else { return Ok(None) };
    if let Some(admin) = admin {
        match tokio::time::timeout(CHANGE_TIMEOUT, send(context, admin, planned, &plan)).await {
            Err(_) => {
                plan.refuse(planned, "the request timed out; check the source's address and NetworkPolicies")
            }
            Ok(Err(ReconcileError::Brokers(message))) => plan.refuse(planned, &message),
            Ok(sent) => sent?,
        }
    }
    if !plan.needs_finalizer && stored.has_finalizer() {
        let updated = set_finalizer(context, &stored, false).await?;
        let Some(updated) = updated.filter(|updated| !updated.is_deleted()) else { return Ok(None) };
        stored = updated;
    }
    report(context, stored, plan.status).await.map(Some)
}

async fn send(
    context: &Context,
    admin: &dyn Brokers,
    mirror: &Mirror,
    plan: &MirrorPlan,
) -> Result<(), ReconcileError> {
    let Some(action) = plan.action.clone() else { return Ok(()) };
    if let Some(fence) = &plan.fence {
        context.write("fence source", context.connector.fence(fence.clone())).await?;
        let note = format!("now read-only at the source: {}", fence.topics.join(", "));
        context.events.normal(mirror, "SourceFenced", &note).await;
    }
    let warnings = context.write("alter mirror", admin.alter_mirror(mirror.name_any(), action)).await?;
    if let Some(ready) = conditions::find(&plan.status.conditions, "Ready") {
        context.events.normal(mirror, "MirrorChanged", &ready.message).await;
    }
    if !warnings.is_empty() {
        context.events.warning(mirror, "MirrorWarning", &warnings.join("; ")).await;
    }
    Ok(())
}

async fn report(
    context: &Context,
    mut mirror: Mirror,
    mut status: MirrorStatus,
) -> Result<MirrorStatus, ReconcileError> {
    conditions::stamp_dependent(&mut status.conditions, mirror.conditions(), Timestamp::now());
    let before = mirror.status.replace(status.clone()).unwrap_or_default();
    if before != status {
        write_status(context, &mirror).await?;
    }
    for event in mirrors::events(&before, &status) {
        if event.is_warning {
            context.events.warning(&mirror, &event.reason, &event.note).await;
        } else {
            context.events.normal(&mirror, &event.reason, &event.note).await;
        }
    }
    Ok(status)
}
