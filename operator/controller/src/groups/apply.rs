//! Applies plans in three phases: finalizers and intents, batched admin requests, and statuses with Events.
//!
//! A Group whose write fails is skipped, so that it holds up no other.

use crate::brokers::{Brokers, ConfigChange, Refusals};
use crate::context::ReconcileError;
use crate::dependents::{Failures, Finalizers, concurrently};
use k8s_openapi::jiff::Timestamp;
use ottla_operator_core::conditions;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::group::{Group, GroupStatus};
use ottla_operator_core::groups::{self, GroupPlan};
use std::collections::BTreeMap;

struct Prepared<'a> {
    /// The resource on which the plan is based.
    planned: &'a Group,
    /// The resource as the operator's latest write left it.
    stored: Group,
    plan: GroupPlan,
}

/// Returns the number of Groups that are ready afterwards.
pub(super) async fn apply(
    finalizers: &Finalizers<'_, Group>,
    admin: Option<&dyn Brokers>,
    resources: &[&Group],
    plans: Vec<GroupPlan>,
    failures: &mut Failures,
) -> Result<usize, ReconcileError> {
    let writes = resources.iter().zip(plans).map(|(group, plan)| prepare(finalizers, group, plan)).collect();
    let prepared: Vec<_> =
        concurrently(writes).await.into_iter().filter_map(|it| failures.keep(it)?).collect();
    let mut changes = BTreeMap::new();
    for Prepared { planned, plan, .. } in prepared.iter().filter(|it| it.plan.alters_config()) {
        let change = ConfigChange { set: plan.set.clone(), delete: plan.delete.clone() };
        changes.insert(planned.group_id().to_owned(), change);
    }
    let mut refusals = Refusals::new();
    if let Some(admin) = admin.filter(|_| !changes.is_empty()) {
        refusals = finalizers.context.write("alter groups", admin.alter_groups(changes)).await?;
    }
    let writes = prepared.into_iter().map(|it| finish(finalizers, it, &refusals)).collect();
    Ok(concurrently(writes).await.into_iter().filter_map(|it| failures.keep(it)).map(usize::from).sum())
}

/// Returns `None` if the Group no longer exists.
async fn prepare<'a>(
    finalizers: &Finalizers<'_, Group>,
    planned: &'a Group,
    plan: GroupPlan,
) -> Result<Option<Prepared<'a>>, ReconcileError> {
    let mut stored = Some(planned.clone());
    if plan.needs_finalizer && !planned.has_finalizer() {
        stored = finalizers.set(planned, true).await?;
    }
    // This is written even if it is unchanged, because it fails if the plan is based on an outdated Group.
    if let Some(group) = stored.take_if(|_| plan.alters_config()) {
        stored = finalizers.write_status(&Group { status: Some(plan.intent(planned)), ..group }).await?;
    }
    Ok(stored.map(|stored| Prepared { planned, stored, plan }))
}

/// Stores the outcome, and returns whether the Group is ready.
async fn finish(
    finalizers: &Finalizers<'_, Group>,
    prepared: Prepared<'_>,
    refusals: &Refusals,
) -> Result<bool, ReconcileError> {
    let Prepared { planned, mut stored, plan } = prepared;
    if plan.alters_config() {
        if let Some(message) = refusals.get(planned.group_id()) {
            return report(finalizers, stored, groups::refused(planned, message)).await;
        }
        let set = plan.set.iter().map(|(key, value)| format!("set {key}={value}"));
        let changes: Vec<_> = set.chain(plan.delete.iter().map(|key| format!("deleted {key}"))).collect();
        finalizers.context.events.normal(&stored, "ConfigChanged", &changes.join(", ")).await;
    }
    if !plan.needs_finalizer && planned.has_finalizer() {
        let updated = finalizers.set(&stored, false).await?;
        let Some(updated) = updated.filter(|updated| !updated.is_deleted()) else { return Ok(false) };
        stored = updated;
    }
    report(finalizers, stored, plan.status).await
}

/// Writes a changed status, and warns once of each problem in the spec. The Cluster reports its own problems.
async fn report(
    finalizers: &Finalizers<'_, Group>,
    mut group: Group,
    mut status: GroupStatus,
) -> Result<bool, ReconcileError> {
    const WARNINGS: [&str; 5] = ["Conflict", "Invalid", "InvalidConfig", "NotAllowed", "Refused"];
    conditions::stamp_dependent(&mut status.conditions, group.conditions(), Timestamp::now());
    let before = group.status.replace(status.clone()).unwrap_or_default();
    if before != status {
        finalizers.write_status(&group).await?;
    }
    if let Some(ready) = conditions::find(&status.conditions, "Ready")
        && WARNINGS.contains(&ready.reason.as_str())
        && !before.conditions.contains(ready)
    {
        finalizers.context.events.warning(&group, &ready.reason, &ready.message).await;
    }
    Ok(conditions::is_true(&status.conditions, "Ready"))
}
