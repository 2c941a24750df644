//! The Cluster reconciler: observe, plan, apply, and write the status.

mod apply;
mod balance;
mod certificates;
mod diagnose;
mod image_check;
mod limits;
mod lost_node;
mod nodes;
mod objects;
mod observe;
mod pools;
mod racks;
mod restart;
mod restore;
mod scheduling;
mod services;
mod stateful_sets;
mod template_check;
mod termination;
mod tiered_storage;
mod tolerance;
mod usage;
mod volumes;

pub use image_check::report_feature_levels;
pub use termination::{cleanup_deleted, shutdown_cleanup};
pub(crate) use termination::{is_namespace_terminating, terminating_namespaces};

use crate::context::{Context, ReconcileError, key};
use crate::dependents;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::Action;
use kube::{Resource, ResourceExt};
use observe::Observation;
use ottla_operator_core::cluster::{Cluster, ClusterStatus};
use ottla_operator_core::observed::Observed;
use ottla_operator_core::plan::{self, OperationKind, Plan, WaitReason};
use ottla_operator_core::status::{self, RefusalReason};
use ottla_operator_core::strimzi::Report;
use ottla_operator_core::{conditions, decoding, events};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The requeue interval while an operation is in progress.
const BUSY_REQUEUE: Duration = Duration::from_secs(1);

/// Reconciles one Cluster and records the duration and the result in the metrics.
///
/// # Errors
/// If a request to the API server fails or the Lease is lost. The controller then retries.
pub async fn reconcile(cluster: Arc<Cluster>, context: Arc<Context>) -> Result<Action, ReconcileError> {
    let started = Instant::now();
    let result = reconcile_inner(&cluster, &context).await;
    context.metrics.reconciled("Cluster", started.elapsed(), result.as_ref().err());
    result
}

async fn reconcile_inner(cached: &Cluster, context: &Context) -> Result<Action, ReconcileError> {
    let (name, namespace) = (cached.name_any(), cached.namespace().unwrap_or_default());
    let key = key(&namespace, &name);
    let Some(mut cluster) = dependents::read_cluster(&context.client, &namespace, &name).await? else {
        context.forget(&key);
        cleanup_deleted(context, &namespace, &name).await?;
        return Ok(Action::await_change());
    };
    // The cleanup precedes the observation, which can wait for many seconds on brokers that have stopped.
    if is_namespace_terminating(context, &namespace).await {
        termination::cleanup_namespace(context, &namespace, &name).await?;
        return Ok(Action::requeue(BUSY_REQUEUE));
    }
    if cluster.metadata.deletion_timestamp.is_some() {
        cleanup_deleted(context, &namespace, &name).await?;
    }
    if let Some(error) = decoding::spec_error(&cluster).map(str::to_owned) {
        report_unreadable(context, &mut cluster, RefusalReason::InvalidSpec, &error).await?;
        return Ok(Action::await_change());
    }
    let observation = match observe::observe(context, &cluster).await {
        Err(error) if error.is_refusal() => {
            report_unreadable(context, &mut cluster, RefusalReason::RequestRefused, &error.to_string())
                .await?;
            return Err(error);
        }
        observation => observation?,
    };
    let (view, admin) = (observation.brokers.as_ref().ok(), observation.admin.clone());
    context.with_cache(&key, |cache| cache.marks.set_brokers(&key, view, admin, &context.leadership));
    let resource = cluster.clone();
    let mut observed = observation.observed(&resource, &context.default_image);
    let mut plan = plan::next(&observed);
    if plan.needs_topic_rules {
        observed.topic_rules = Some(tolerance::read_topic_rules(context, &resource, &observation).await);
        plan = plan::next(&observed);
    }
    observed.template_faults = template_check::find_faults(context, &resource, &observation, &plan).await?;
    if !observed.template_faults.is_empty() {
        plan = plan::next(&observed);
    }
    tracing::debug!(cluster = key, operation = ?plan.operation, steps = plan.steps.len(), disruption = ?plan.disruption, "planned");
    let mut outcome = apply::apply(context, &mut cluster, &observation, &plan).await?;
    if let Some(Err(error)) = &observed.topic_rules {
        outcome.errors.push(format!("cannot read the rules of the topics: {error}"));
    }
    let mut status = status::compute(&observed, &plan, &outcome, Timestamp::now());
    keep_recorded_fields(&mut status, cluster.status.as_ref());
    let strimzi = crate::strimzi::report(context, &resource);
    strimzi.update(&mut status, &resource, Timestamp::now());
    record_metrics(context, &key, &observed, &plan, &status);
    let is_unhealthy = !conditions::is_true(&status.conditions, "Healthy");
    let awaits_bucket =
        resource.awaits_restore() || conditions::find(&status.conditions, "BucketProblem").is_some();
    write_status(context, &mut cluster, status).await?;
    if !plan.is_idle() {
        return Ok(Action::requeue(BUSY_REQUEUE));
    }
    let is_taking_over = resource.spec.strimzi.is_some() && strimzi != Report::Served;
    Ok(Action::requeue(if is_unhealthy || is_taking_over || awaits_bucket {
        BUSY_REQUEUE * 5
    } else {
        resync(context, &cluster)
    }))
}

/// A certificate is renewed in the last third of its lifetime, which must not pass between two
/// reconciliations.
fn resync(context: &Context, cluster: &Cluster) -> Duration {
    let lifetime = cluster.spec.tls.as_ref().map(|tls| tls.certificate_validity_seconds.unsigned_abs());
    lifetime.map_or(context.resync, |seconds| context.resync.min(Duration::from_secs(seconds / 12)))
}

/// Keeps the fields that the plan's steps have written, which are newer than the observed status.
fn keep_recorded_fields(status: &mut ClusterStatus, recorded: Option<&ClusterStatus>) {
    if let Some(recorded) = recorded {
        status.spreading.clone_from(&recorded.spreading);
        status.leaving.clone_from(&recorded.leaving);
        status.restore.clone_from(&recorded.restore);
        status.dynamic_config_keys.clone_from(&recorded.dynamic_config_keys);
    }
}

/// Writes a changed status and publishes its Events. The observed `resourceVersion` is a precondition, so a
/// concurrent update causes a conflict instead of being overwritten.
async fn write_status(
    context: &Context,
    cluster: &mut Cluster,
    status: ClusterStatus,
) -> Result<(), ReconcileError> {
    if cluster.status.as_ref() == Some(&status) {
        return Ok(());
    }
    let events = events::between(&cluster.status.take().unwrap_or_default(), &status);
    cluster.status = Some(status);
    let Some(written) = dependents::write_status(context, cluster).await? else { return Ok(()) };
    *cluster = written;
    for event in events {
        if event.is_warning {
            context.events.warning(cluster, &event.reason, &event.note).await;
        } else {
            context.events.normal(cluster, &event.reason, &event.note).await;
        }
    }
    Ok(())
}

/// Reports that the operator cannot read the cluster's spec or objects. The other conditions keep their last
/// known state.
async fn report_unreadable(
    context: &Context,
    cluster: &mut Cluster,
    reason: RefusalReason,
    message: &str,
) -> Result<(), ReconcileError> {
    let mut status = cluster.status.clone().unwrap_or_default();
    let (reason, generation) = (reason.as_str(), cluster.metadata.generation);
    status.observed_generation = generation;
    conditions::set(&mut status.conditions, "Stalled", true, reason, message, generation);
    status.conditions.retain(|condition| condition.type_ != "Reconciling");
    conditions::stamp(&mut status.conditions, Timestamp::now());
    let labels = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    context.metrics.cluster_problems((&labels.0, &labels.1), &status, cluster.spec.hibernate);
    write_status(context, cluster, status).await
}

fn record_metrics(
    context: &Context,
    key: &str,
    observed: &Observed<'_>,
    plan: &Plan,
    status: &ClusterStatus,
) {
    let Some(cluster) = key.split_once('/') else { return };
    let metrics = &context.metrics;
    let step = status.step.as_ref();
    let waits = |kind: OperationKind| step.filter(|step| step.kind == kind.as_str());
    let wait = waits(OperationKind::Roll).and_then(|step| {
        let reason = step.waiting_for.as_deref()?;
        WaitReason::ALL.into_iter().find(|wait| wait.as_str() == reason)
    });
    metrics.roll(cluster, i32::try_from(plan.restarts.len()).unwrap_or(i32::MAX), wait);
    let drain = waits(OperationKind::ScaleDown);
    let bytes = drain.and_then(|step| step.remaining_bytes).unwrap_or(0);
    metrics.drain(cluster, drain.map_or(0, |step| step.remaining), bytes);
    metrics.operation(cluster, step);
    metrics.cluster_ready(key, conditions::is_true(&status.conditions, "Ready"));
    metrics.cluster_problems(cluster, status, observed.cluster.spec.hibernate);
    let is_unsafe = status.partitions.is_some_and(|counts| counts.under_min_isr + counts.offline > 0);
    let is_done = step.is_none() && conditions::is_true(&status.conditions, "ConfigurationApplied");
    let generation = observed.cluster.meta().generation.unwrap_or(0);
    let (since, elapsed) = context.with_cache(key, |cache| {
        let now = Instant::now();
        if is_unsafe || cache.unsafe_at.is_none() {
            cache.unsafe_at = Some(now);
        }
        let known = cache.changing.filter(|(known, _)| *known == generation);
        let since = known.map_or(now, |(_, since)| since);
        let observed_generation =
            observed.cluster.status.as_ref().and_then(|status| status.observed_generation);
        let is_new = known.is_none() && observed_generation != Some(generation);
        let elapsed = (is_done && (known.is_some() || is_new)).then(|| since.elapsed());
        cache.changing = if is_done { None } else { known.or(is_new.then_some((generation, now))) };
        (cache.unsafe_at.map(|at| at.elapsed()), elapsed)
    });
    metrics.since_unsafe(cluster, since.unwrap_or_default().as_secs_f64());
    if let Some(elapsed) = elapsed {
        metrics.spec_to_applied.with_label_values(&["Cluster"]).observe(elapsed.as_secs_f64());
    }
}

impl Observation {
    fn observed<'a>(&self, cluster: &'a Cluster, default_image: &'a str) -> Observed<'a> {
        Observed {
            cluster,
            default_image,
            sets: self.sets.clone(),
            unlisted_sets: self.unlisted_sets.clone(),
            pods: self.pods.clone(),
            claims: self.claims.clone(),
            brokers: self.brokers.clone(),
            services: self.services.clone(),
            certificates: self.secrets.as_ref().map(|secrets| secrets.view.clone()),
            image_check: self.image_check.clone(),
            template_faults: [].into(),
            scheduling_checks: self.scheduling_checks.clone(),
            topic_rules: None,
            bucket: self.bucket.clone(),
            now: self.now,
        }
    }
}
