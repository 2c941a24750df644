//! Applies the plan of one Mirror: its finalizer, its requests, and its status with Events.

use crate::brokers::Brokers;
use crate::context::{Context, ReconcileError};
use crate::dependents::{set_finalizer, write_status};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use ottla_operator_core::conditions;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::mirror::{Mirror, MirrorStatus};
use ottla_operator_core::mirrors::{self, Fence, HandoverPlan, MirrorPlan};
use ottla_types::mirror::{HandoverReport, SourceTask};
use std::time::Duration;

const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// The brokers ask for another fence if the source has created a topic meanwhile.
const MAX_FENCES: usize = 3;

/// True once the spec of any Mirror of the cluster has changed, which may be a request for a failover.
pub(super) type IsOutdated<'a> = &'a (dyn Fn() -> bool + Sync);

enum RequestError {
    TimedOut,
    Failed(ReconcileError),
}

impl From<RequestError> for ReconcileError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::TimedOut => Self::Brokers(
                "the request timed out; check the source's address and NetworkPolicies".to_owned(),
            ),
            RequestError::Failed(error) => error,
        }
    }
}

/// Returns the new status, or `None` if the Mirror no longer exists.
pub(super) async fn apply(
    context: &Context,
    admin: Option<&dyn Brokers>,
    planned: &Mirror,
    mut plan: MirrorPlan,
    is_outdated: IsOutdated<'_>,
) -> Result<Option<MirrorStatus>, ReconcileError> {
    // Either write fails if the plan is based on an outdated Mirror.
    let stored = if plan.needs_finalizer && !planned.has_finalizer() {
        set_finalizer(context, planned, true).await?
    } else if plan.action.is_some() || !plan.handovers.is_empty() {
        write_status(context, planned).await?
    } else {
        Some(planned.clone())
    };
    let Some(mut stored) = stored else { return Ok(None) };
    if let Some(admin) = admin {
        match send(context, admin, planned, &mut plan, is_outdated).await {
            Err(ReconcileError::Brokers(message)) => plan.refuse(planned, &message),
            sent => sent?,
        }
    }
    if !plan.needs_finalizer && stored.has_finalizer() {
        let updated = set_finalizer(context, &stored, false).await?;
        let Some(updated) = updated.filter(|updated| !updated.is_deleted()) else { return Ok(None) };
        stored = updated;
    }
    report(context, stored, plan.status).await.map(Some)
}

/// Each request has its own time, so that a fence is followed by its drain.
async fn in_time<T>(request: impl Future<Output = Result<T, ReconcileError>>) -> Result<T, RequestError> {
    let response = tokio::time::timeout(CHANGE_TIMEOUT, request).await.map_err(|_| RequestError::TimedOut)?;
    response.map_err(RequestError::Failed)
}

async fn send(
    context: &Context,
    admin: &dyn Brokers,
    mirror: &Mirror,
    plan: &mut MirrorPlan,
    is_outdated: IsOutdated<'_>,
) -> Result<(), ReconcileError> {
    let mut refusal = None;
    for handover in std::mem::take(&mut plan.handovers) {
        match hand_over(context, admin, mirror, &handover).await {
            Ok(report) => {
                if let Some(note) = plan.record(mirror, &handover, &report) {
                    let losses =
                        report.handover.unknown_loss.iter().map(|(topic, why)| format!("{topic}: {why}"));
                    announce(context, mirror, &note, losses.chain(report.warnings).collect()).await;
                }
            }
            // A refused entry does not hold up the others.
            Err(RequestError::Failed(ReconcileError::Brokers(message))) => _ = refusal.get_or_insert(message),
            Err(error) => return Err(error.into()),
        }
        // A failover thus waits for one entry at most. The edit starts the next pass.
        if is_outdated() {
            break;
        }
    }
    if let Some(message) = refusal {
        return Err(ReconcileError::Brokers(message));
    }
    let Some(action) = plan.action.clone() else { return Ok(()) };
    let warnings =
        in_time(context.write("alter mirror", admin.alter_mirror(mirror.name_any(), action))).await?;
    let note = conditions::find(&plan.status.conditions, "Ready").map_or("", |ready| &ready.message);
    announce(context, mirror, note, warnings).await;
    Ok(())
}

async fn announce(context: &Context, mirror: &Mirror, note: &str, warnings: Vec<String>) {
    context.events.normal(mirror, "MirrorChanged", note).await;
    if !warnings.is_empty() {
        context.events.warning(mirror, "MirrorWarning", &warnings.join("; ")).await;
    }
}

/// Fences what the brokers ask for, until they need nothing more.
async fn hand_over(
    context: &Context,
    admin: &dyn Brokers,
    mirror: &Mirror,
    handover: &HandoverPlan,
) -> Result<HandoverReport, RequestError> {
    let mut request = handover.request.clone();
    let mut fences = 0;
    loop {
        let report =
            in_time(context.write("alter mirror", admin.hand_over(mirror.name_any(), request.clone())))
                .await?;
        let (Some(SourceTask::Fence { topics }), Some(access)) = (&report.source_task, &handover.fence)
        else {
            return Ok(report);
        };
        if fences == MAX_FENCES {
            let message =
                format!("the source keeps creating topics that need a fence: {}", topics.join(", "));
            return Err(RequestError::Failed(message.into()));
        }
        fences += 1;
        let fence = Fence { topics: topics.clone(), ..access.clone() };
        in_time(context.write("fence source", context.connector.fence(fence))).await?;
        let note = format!("now read-only at the source: {}", topics.join(", "));
        context.events.normal(mirror, "SourceFenced", &note).await;
        request.fenced.extend(topics.iter().cloned());
    }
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
