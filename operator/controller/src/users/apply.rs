//! Applies a batch of plans in three phases: Kubernetes objects, batched admin requests, and statuses.
//!
//! A User whose write fails is skipped, so that it holds up no other.

use crate::brokers::{Brokers, Refusals};
use crate::context::{Context, ReconcileError};
use crate::dependents::{concurrently, set_finalizer, write_status};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::PostParams;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::user::{User, UserStatus};
use ottla_operator_core::users::{self, UserPlan};
use ottla_operator_core::{conditions, names};

#[derive(Debug, Default)]
pub(super) struct Summary {
    pub ready: usize,
    /// A change was accepted, or a write met a newer version of its object.
    pub must_repeat: bool,
}

/// A User as the operator's latest write left it.
struct Prepared {
    user: User,
    plan: UserPlan,
    /// The API server's reason for refusing a write.
    refusal: Option<String>,
}

pub(super) async fn apply(
    context: &Context,
    admin: Option<&dyn Brokers>,
    batch: Vec<(&User, UserPlan)>,
    summary: &mut Summary,
) -> Result<(), ReconcileError> {
    let mut writes = Vec::new();
    for (user, plan) in batch {
        writes.push(prepare(context, user.clone(), plan));
    }
    let prepared: Vec<Prepared> =
        without_conflicts(concurrently(writes).await, summary)?.into_iter().flatten().collect();
    let accepted = prepared.iter().filter(|it| it.refusal.is_none() && !it.plan.changes.is_empty());
    let changes: Vec<_> = accepted.map(|it| it.plan.changes.clone()).collect();
    let mut refused = Refusals::new();
    if let Some(admin) = admin.filter(|_| !changes.is_empty()) {
        let sent = changes.len();
        refused = context.write("alter users", admin.alter_access(changes)).await?;
        summary.must_repeat |= refused.len() < sent;
    }
    let mut writes = Vec::new();
    for Prepared { user, plan, refusal } in prepared {
        let by_brokers = refused.get(&plan.changes.user).filter(|_| !plan.changes.is_empty());
        writes.push(finish(context, user, plan, refusal.or_else(|| by_brokers.cloned())));
    }
    summary.ready +=
        without_conflicts(concurrently(writes).await, summary)?.into_iter().filter(|ready| *ready).count();
    Ok(())
}

fn without_conflicts<T>(
    mut results: Vec<Result<T, ReconcileError>>,
    summary: &mut Summary,
) -> Result<Vec<T>, ReconcileError> {
    let is_conflict =
        |result: &mut Result<T, ReconcileError>| result.as_ref().is_err_and(ReconcileError::is_conflict);
    summary.must_repeat |= results.extract_if(.., is_conflict).count() > 0;
    results.into_iter().collect()
}

/// Returns `None` if the User no longer exists.
async fn prepare(
    context: &Context,
    mut user: User,
    mut plan: UserPlan,
) -> Result<Option<Prepared>, ReconcileError> {
    let refusal = match store_intent(context, &mut user, &mut plan).await {
        Ok(true) => None,
        Ok(false) => return Ok(None),
        Err(error) if error.is_refusal() => Some(error.to_string()),
        Err(error) => return Err(error),
    };
    Ok(Some(Prepared { user, plan, refusal }))
}

/// Stores everything that must survive a crash before the brokers are changed. Returns whether the User exists.
async fn store_intent(
    context: &Context,
    user: &mut User,
    plan: &mut UserPlan,
) -> Result<bool, ReconcileError> {
    if plan.add_finalizer {
        let Some(updated) = set_finalizer(context, user, true).await? else { return Ok(false) };
        *user = updated;
    }
    if let Some(secret) = plan.secret.take() {
        write_secret(context, &secret).await?;
    }
    // This is written even if it is unchanged, because it fails if the plan is based on an outdated User.
    if let Some(intent) = plan.intent.take() {
        let Some(updated) = write_status(context, &with_status(user, intent)).await? else {
            return Ok(false);
        };
        *user = updated;
    }
    Ok(true)
}

/// Neither request can overwrite a Secret that has appeared or changed since it was read.
async fn write_secret(context: &Context, secret: &Secret) -> Result<(), ReconcileError> {
    let api = context.api::<Secret>(secret);
    let params = PostParams { field_manager: Some(names::MANAGER.to_owned()), ..PostParams::default() };
    match secret.metadata.resource_version {
        Some(_) => context.write("user secret", api.replace(&secret.name_any(), &params, secret)).await?,
        None => context.write("user secret", api.create(&params, secret)).await?,
    };
    Ok(())
}

/// Stores the outcome, and returns whether the User is ready.
async fn finish(
    context: &Context,
    mut user: User,
    plan: UserPlan,
    refusal: Option<String>,
) -> Result<bool, ReconcileError> {
    if plan.remove_finalizer && refusal.is_none() {
        let updated = set_finalizer(context, &user, false).await?;
        let Some(updated) = updated.filter(|updated| !updated.is_deleted()) else { return Ok(false) };
        user = updated;
    }
    let status = refusal.map_or(plan.status, |message| users::refused(&user, &message));
    let is_ready = conditions::is_true(&status.conditions, "Ready");
    let updated = with_status(&user, status);
    if updated.status != user.status {
        write_status(context, &updated).await?;
    }
    Ok(is_ready)
}

fn with_status(user: &User, mut status: UserStatus) -> User {
    conditions::stamp(&mut status.conditions, Timestamp::now());
    User { metadata: user.metadata.clone(), spec: user.spec.clone(), status: Some(status) }
}
