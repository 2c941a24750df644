//! Applies a batch of plans in three phases: Kubernetes objects, batched admin requests, and statuses.
//!
//! A User whose write fails is skipped, so that it holds up no other.

use super::records::RecordStore;
use crate::brokers::{Brokers, Refusals};
use crate::context::{Context, ReconcileError};
use crate::dependents::{Failures, concurrently, set_finalizer, write_status};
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
    /// A change was accepted.
    pub must_repeat: bool,
    pub failures: Failures,
}

/// A User as the operator's latest write left it.
struct Prepared {
    user: User,
    plan: UserPlan,
    /// The API server's reason for refusing a write.
    refusal: Option<String>,
}

pub(super) async fn apply(
    store: RecordStore<'_>,
    admin: Option<&dyn Brokers>,
    batch: Vec<(&User, UserPlan)>,
    summary: &mut Summary,
) -> Result<(), ReconcileError> {
    let mut writes = Vec::new();
    for (user, plan) in batch {
        writes.push(prepare(store, Prepared { user: user.clone(), plan, refusal: None }));
    }
    let prepared = concurrently(writes).await.into_iter();
    let prepared: Vec<Prepared> = prepared.filter_map(|result| summary.failures.keep(result)?).collect();
    let changes: Vec<_> =
        prepared.iter().map(|it| it.plan.changes.clone()).filter(|it| !it.is_empty()).collect();
    let mut refused = Refusals::new();
    if let Some(admin) = admin.filter(|_| !changes.is_empty()) {
        refused = store.context.write("alter users", admin.alter_access(changes)).await?;
    }
    let mut writes = Vec::new();
    for Prepared { user, plan, refusal } in prepared {
        let by_brokers = refused.get(&plan.changes.user).filter(|_| !plan.changes.is_empty());
        let refusal = refusal.or_else(|| by_brokers.cloned());
        summary.must_repeat |= refusal.is_none() && !plan.changes.is_empty();
        writes.push(finish(store, user, plan, refusal));
    }
    for result in concurrently(writes).await {
        summary.ready += usize::from(summary.failures.keep(result) == Some(true));
    }
    Ok(())
}

/// Returns `None` if the User no longer exists.
async fn prepare(store: RecordStore<'_>, mut prepared: Prepared) -> Result<Option<Prepared>, ReconcileError> {
    match store_intent(store, &mut prepared).await {
        Ok(exists) => Ok(exists.then_some(prepared)),
        Err(error) if error.is_refusal() => {
            Ok(Some(Prepared { plan: UserPlan::default(), refusal: Some(error.to_string()), ..prepared }))
        }
        Err(error) => Err(error),
    }
}

/// Stores everything that must survive a crash before the brokers are changed. Returns whether the User exists.
async fn store_intent(store: RecordStore<'_>, prepared: &mut Prepared) -> Result<bool, ReconcileError> {
    let (context, Prepared { user, plan, refusal }) = (store.context, prepared);
    if plan.add_finalizer {
        let Some(updated) = set_finalizer(context, user, true).await? else { return Ok(false) };
        *user = updated;
    }
    if let Some(secret) = plan.secret.take() {
        match write_secret(context, &secret).await {
            // Access can be taken away even so.
            Err(error) if error.is_refusal() => {
                plan.changes.keep_restrictions();
                plan.intended_record = None;
                *refusal = Some(error.to_string());
            }
            written => written?,
        }
    }
    // This is written even if it is unchanged, because it fails if the plan is based on an outdated User.
    if let Some(intent) = plan.intent.take().filter(|_| !plan.changes.is_empty()) {
        let Some(updated) = write_status(context, &with_status(user, intent)).await? else {
            return Ok(false);
        };
        *user = updated;
    }
    if let Some(record) = plan.intended_record.take() {
        match store.write(record).await {
            // A quota on ConfigMaps must not keep access from being taken away.
            Err(error) if error.is_refusal() => {
                plan.changes.keep_restrictions();
                *refusal = Some(error.to_string());
            }
            written => written?,
        }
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
    store: RecordStore<'_>,
    mut user: User,
    plan: UserPlan,
    refusal: Option<String>,
) -> Result<bool, ReconcileError> {
    let context = store.context;
    if let Some(record) = plan.record.filter(|_| refusal.is_none()) {
        store.write(record).await?;
    }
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
    conditions::stamp_dependent(&mut status.conditions, user.conditions(), Timestamp::now());
    User { metadata: user.metadata.clone(), spec: user.spec.clone(), status: Some(status) }
}
