//! The Cluster reconciler: observe, plan, apply, and write the status.

mod apply;
mod diagnose;
mod going;
mod lost_node;
mod objects;
mod observe;
mod restart;
mod volumes;

pub use going::{farewell, gone};
pub(crate) use going::{going, namespace_is_going};

use crate::context::{Context, LookError, if_there, key};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, PostParams};
use kube::runtime::controller::Action;
use kube::{Resource, ResourceExt};
use observe::Seen;
use ottla_operator_core::cluster::{Cluster, ClusterStatus};
use ottla_operator_core::observed::Observed;
use ottla_operator_core::plan::{self, Plan, Wait, WorkKind};
use ottla_operator_core::status::{self, RefusalReason};
use ottla_operator_core::{conditions, events};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The requeue interval while an operation is in progress.
const BUSY: Duration = Duration::from_secs(1);

/// Reconciles one Cluster and records the duration and the result in the metrics.
///
/// # Errors
/// If a request to the API server fails or the Lease is lost. The controller then retries.
pub async fn reconcile(cluster: Arc<Cluster>, context: Arc<Context>) -> Result<Action, LookError> {
    let begun = Instant::now();
    let result = look(&cluster, &context).await;
    context.metrics.reconcile_seconds.with_label_values(&["Cluster"]).observe(begun.elapsed().as_secs_f64());
    if let Err(error) = &result
        && !error.is_conflict()
    {
        context.metrics.reconcile_errors.with_label_values(&["Cluster", error.reason()]).inc();
    }
    result
}

async fn look(cached: &Cluster, context: &Context) -> Result<Action, LookError> {
    let (name, namespace) = (cached.name_any(), cached.namespace().unwrap_or_default());
    let key = key(&namespace, &name);
    let api: Api<Cluster> = Api::namespaced(context.client.clone(), &namespace);
    let Some(mut cluster) = api.get_opt(&name).await? else {
        context.forget(&key);
        gone(context, &namespace, &name).await?;
        return Ok(Action::await_change());
    };
    let seen = match observe::see(context, &cluster).await {
        Err(error) if error.is_refusal() => {
            report_unreadable(context, &mut cluster, &error).await?;
            return Err(error);
        }
        seen => seen?,
    };
    if cluster.metadata.deletion_timestamp.is_some() {
        gone(context, &namespace, &name).await?;
    } else if seen.pods.values().any(|pod| pod.is_deleting)
        && going::namespace_is_going(context, &namespace).await
    {
        going::with_namespace(context, &namespace, &name).await?;
        return Ok(Action::requeue(BUSY));
    }
    let resource = cluster.clone();
    let observed = seen.observed(&resource, &context.default_image);
    let plan = plan::next(&observed);
    tracing::debug!(cluster = key, work = ?plan.work, steps = plan.steps.len(), disruption = ?plan.disruption, "look");
    let outcome = apply::apply(context, &mut cluster, &seen, &plan).await?;
    let mut status = status::of(&observed, &plan, &outcome, Timestamp::now());
    keep_notes(&mut status, cluster.status.as_ref());
    measure(context, &key, &observed, &plan, &status);
    let is_wrong = !conditions::is_true(&status.conditions, "Healthy");
    write_status(context, &mut cluster, status).await?;
    Ok(match (is_wrong, !plan.is_idle()) {
        (_, true) => Action::requeue(BUSY),
        (true, false) => Action::requeue(BUSY * 5),
        (false, false) => Action::requeue(context.resync),
    })
}

/// Keeps the fields that the plan's steps have written, which are newer than the observed status.
fn keep_notes(status: &mut ClusterStatus, noted: Option<&ClusterStatus>) {
    if let Some(noted) = noted {
        status.spreading.clone_from(&noted.spreading);
        status.leaving.clone_from(&noted.leaving);
        status.dynamic_config_keys.clone_from(&noted.dynamic_config_keys);
    }
}

/// Writes a changed status and publishes its Events. The observed `resourceVersion` is a precondition, so a
/// concurrent update causes a conflict instead of being overwritten.
async fn write_status(
    context: &Context,
    cluster: &mut Cluster,
    status: ClusterStatus,
) -> Result<(), LookError> {
    if cluster.status.as_ref() == Some(&status) {
        return Ok(());
    }
    let events = events::between(&cluster.status.take().unwrap_or_default(), &status);
    cluster.status = Some(status);
    let api = context.api::<Cluster>(cluster);
    let name = cluster.name_any();
    let written =
        context.write("cluster status", api.replace_status(&name, &PostParams::default(), cluster)).await;
    let Some(written) = if_there(written)? else { return Ok(()) };
    *cluster = written;
    for event in events {
        match event.is_warning {
            true => context.events.warning(cluster, &event.reason, &event.note).await,
            false => context.events.normal(cluster, &event.reason, &event.note).await,
        }
    }
    Ok(())
}

/// Reports that the operator may not read the cluster's objects. The other conditions keep their last known state.
async fn report_unreadable(
    context: &Context,
    cluster: &mut Cluster,
    error: &LookError,
) -> Result<(), LookError> {
    let mut status = cluster.status.clone().unwrap_or_default();
    let (reason, generation) = (RefusalReason::RequestRefused.word(), cluster.metadata.generation);
    status.observed_generation = generation;
    conditions::set(&mut status.conditions, "Stalled", true, reason, &error.to_string(), generation);
    conditions::stamp(&mut status.conditions, Timestamp::now());
    write_status(context, cluster, status).await
}

fn measure(context: &Context, key: &str, observed: &Observed<'_>, plan: &Plan, status: &ClusterStatus) {
    let Some(cluster) = key.split_once('/') else { return };
    let metrics = &context.metrics;
    let step = status.step.as_ref();
    let waits = |kind: WorkKind| step.filter(|step| step.kind == kind.word());
    let wait = waits(WorkKind::Roll).and_then(|step| {
        let word = step.waiting_for.as_deref()?;
        Wait::ALL.into_iter().find(|wait| wait.word() == word)
    });
    metrics.roll(cluster, i32::try_from(plan.restarts.len()).unwrap_or(i32::MAX), wait);
    let drain = waits(WorkKind::ScaleDown);
    let bytes = drain.and_then(|step| step.remaining_bytes).unwrap_or(0);
    metrics.drain(cluster, drain.map_or(0, |step| step.remaining), bytes);
    metrics.cluster_ready(key, conditions::is_true(&status.conditions, "Ready"));
    metrics.cluster_problems(cluster, status, observed.cluster.spec.hibernate);
    let is_unsafe = status.partitions.is_some_and(|counts| counts.under_min_isr + counts.offline > 0);
    let is_done = step.is_none() && conditions::is_true(&status.conditions, "ConfigurationApplied");
    let generation = observed.cluster.meta().generation.unwrap_or(0);
    let (since, took) = context.remember(key, |memory| {
        let now = Instant::now();
        if is_unsafe || memory.unsafe_at.is_none() {
            memory.unsafe_at = Some(now);
        }
        let known = memory.changing.filter(|(known, _)| *known == generation);
        let since = known.map_or(now, |(_, since)| since);
        let was_told = observed.cluster.status.as_ref().and_then(|status| status.observed_generation);
        let is_new = known.is_none() && was_told != Some(generation);
        let took = (is_done && (known.is_some() || is_new)).then(|| since.elapsed());
        memory.changing = if is_done { None } else { known.or(is_new.then_some((generation, now))) };
        (memory.unsafe_at.map(|at| at.elapsed()), took)
    });
    metrics.since_unsafe(cluster, since.unwrap_or_default().as_secs_f64());
    if let Some(took) = took {
        metrics.spec_to_applied.with_label_values(&["Cluster"]).observe(took.as_secs_f64());
    }
}

impl Seen {
    fn observed<'a>(&self, cluster: &'a Cluster, default_image: &'a str) -> Observed<'a> {
        Observed {
            cluster,
            default_image,
            set: self.set.clone(),
            pods: self.pods.clone(),
            claims: self.claims.clone(),
            brokers: self.brokers.clone(),
        }
    }
}
