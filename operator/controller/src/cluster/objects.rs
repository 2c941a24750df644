//! Applies the objects of a cluster with server-side apply, and never one that belongs to another
//! application.

use super::apply::record;
use crate::context::{Context, Object, ReconcileError, ignore_not_found, key};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use ottla_operator_core::cluster::{Cluster, WebPort};
use ottla_operator_core::objects::Certificate;
use ottla_operator_core::plan::Plan;
use ottla_operator_core::status::{PlanOutcome, Refusal, RefusalReason};
use ottla_operator_core::{conditions, names, objects};
use serde_json::json;
use std::time::{Duration, Instant};

/// The interval at which the StatefulSet controller is prompted. Its own back-off grows to 16 minutes.
pub(super) const RETRY_POD_CREATION: Duration = Duration::from_secs(10);

/// The state of an object after an attempt to apply it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Applied {
    Current,
    /// The update failed, and the previous version is still in place.
    Outdated,
    /// The object does not exist or belongs to another application.
    Unavailable,
}

pub(super) fn name_conflict(kind: &str, name: &str) -> Refusal {
    RefusalReason::NameConflict.with(format!(
        "{kind} {name} already exists and was not created for this Cluster: remove it or rename the Cluster"
    ))
}

/// Applies everything but the StatefulSet. Returns true if a pod that starts now finds what it needs.
pub(super) async fn apply_supporting(
    context: &Context,
    cluster: &Cluster,
    plan: &Plan,
    outcome: &mut PlanOutcome,
) -> Result<bool, ReconcileError> {
    let key = key(&cluster.namespace().unwrap_or_default(), &cluster.name_any());
    let config = objects::config_map(cluster, &plan.config);
    let spec = &cluster.spec;
    let listeners = json!([spec.listeners, plan.external, plan.certificate, plan.ca_bundle, plan.holds_pods]);
    let budgets = objects::disruption_budgets(cluster);
    let account = objects::service_account(cluster);
    let web = json!([spec.console, spec.sqs]);
    let hash = objects::stable_hash(
        json!([account, config, web, spec.services, spec.network_policy, budgets, listeners])
            .to_string()
            .as_bytes(),
    );
    // A cluster may be unready because one of these objects was deleted.
    let is_ready =
        cluster.status.as_ref().is_some_and(|status| conditions::is_true(&status.conditions, "Ready"));
    let max_age = if is_ready { context.resync } else { RETRY_POD_CREATION };
    let applied = context.with_cache(&key, |cache| cache.applied.clone());
    if applied.is_some_and(|(known, at)| known == hash && at.elapsed() < max_age) {
        return Ok(!plan.holds_pods);
    }
    let [headless, bootstrap] = objects::services(cluster);
    let account = apply_if_managed(context, cluster, account, outcome).await?;
    let config = if plan.holds_pods {
        Applied::Outdated
    } else {
        apply_if_managed(context, cluster, config, outcome).await?
    };
    let headless = apply_if_managed(context, cluster, headless, outcome).await?;
    outcome.lacks_bootstrap =
        apply_if_managed(context, cluster, bootstrap, outcome).await? == Applied::Unavailable;
    apply_budgets(context, cluster, &budgets, outcome).await?;
    if cluster.spec.network_policy.enabled {
        // In a pod, the client's default namespace is that of the pod.
        let policy = objects::network_policy(cluster, context.client.default_namespace());
        apply_if_managed(context, cluster, policy, outcome).await?;
    } else {
        record(
            outcome,
            remove::<NetworkPolicy>(context, cluster, &names::stateful_set(&cluster.name_any())).await,
        )?;
    }
    apply_listeners(context, cluster, plan, outcome).await?;
    let is_complete = outcome.errors.is_empty() && outcome.refusals.is_empty();
    context.with_cache(&key, |cache| cache.applied = is_complete.then(|| (hash, Instant::now())));
    // A pod keeps the workload identity that its ServiceAccount had when the pod was created.
    let has_account =
        account == Applied::Current || account == Applied::Outdated && spec.tiered_storage.is_none();
    Ok(config == Applied::Current && has_account && headless != Applied::Unavailable)
}

/// After a failure, a pod may have two budgets, which forbids its eviction. It never loses its last one.
async fn apply_budgets(
    context: &Context,
    cluster: &Cluster,
    wanted: &[PodDisruptionBudget],
    outcome: &mut PlanOutcome,
) -> Result<(), ReconcileError> {
    for budget in wanted {
        if apply_if_managed(context, cluster, budget.clone(), outcome).await? == Applied::Current {
            continue;
        }
        let of_all_pods = objects::budget_of_all_pods(cluster);
        if of_all_pods.name_any() != budget.name_any() {
            apply_if_managed(context, cluster, of_all_pods, outcome).await?;
        }
        return Ok(());
    }
    for name in names::disruption_budgets(&cluster.name_any()) {
        if wanted.iter().all(|budget| budget.name_any() != name) {
            record(outcome, remove::<PodDisruptionBudget>(context, cluster, &name).await)?;
        }
    }
    Ok(())
}

async fn apply_listeners(
    context: &Context,
    cluster: &Cluster,
    plan: &Plan,
    outcome: &mut PlanOutcome,
) -> Result<(), ReconcileError> {
    for name in WebPort::NAMES {
        if let Some(port) = cluster.spec.web_ports().find(|port| port.name == name) {
            apply_if_managed(context, cluster, objects::web_service(cluster, port), outcome).await?;
        } else {
            let service = names::web_service(&cluster.name_any(), name);
            record(outcome, remove::<Service>(context, cluster, &service).await)?;
        }
    }
    for service in &plan.external.services {
        apply_if_managed(context, cluster, service.clone(), outcome).await?;
    }
    for ingress in &plan.external.ingresses {
        apply_if_managed(context, cluster, ingress.clone(), outcome).await?;
    }
    for route in &plan.external.tls_routes {
        apply_if_managed(context, cluster, route.clone(), outcome).await?;
    }
    for route in &plan.external.routes {
        apply_if_managed(context, cluster, route.clone(), outcome).await?;
    }
    let Some(bundle) = &plan.ca_bundle else { return Ok(()) };
    apply_if_managed(context, cluster, objects::ca_bundle(cluster, bundle), outcome).await?;
    // The API of cert-manager is called only for a cluster that uses it, or did until now.
    if let Some(certificate) = &plan.certificate {
        apply_if_managed(context, cluster, certificate.clone(), outcome).await?;
    } else if cluster.status.as_ref().and_then(|status| status.tls.as_ref()?.issuer.as_ref()).is_some() {
        record(
            outcome,
            remove::<Certificate>(context, cluster, &names::listener_tls(&cluster.name_any())).await,
        )?;
    }
    Ok(())
}

async fn apply_if_managed<K: Object>(
    context: &Context,
    cluster: &Cluster,
    object: K,
    outcome: &mut PlanOutcome,
) -> Result<Applied, ReconcileError> {
    let name = object.name_any();
    let existing = find::<K>(context, cluster, &name).await;
    let Some(existing) = record(outcome, existing)? else {
        return Ok(Applied::Unavailable);
    };
    if existing.as_ref().is_some_and(|existing| !objects::is_managed(existing.meta(), cluster)) {
        outcome.refusals.push(name_conflict(&K::kind(&()), &name));
        return Ok(Applied::Unavailable);
    }
    let uid = existing.as_ref().and_then(ResourceExt::uid);
    let applied = apply(context, object, uid).await;
    if applied.as_ref().is_err_and(ReconcileError::is_not_found) {
        let (kind, version) = (K::kind(&()), K::api_version(&()));
        let refusal = RefusalReason::MissingApi.with(format!("install the CRD of {kind} ({version})"));
        if !outcome.refusals.contains(&refusal) {
            outcome.refusals.push(refusal);
        }
        return Ok(Applied::Unavailable);
    }
    Ok(match (record(outcome, applied)?, existing) {
        (Some(()), _) => Applied::Current,
        (None, Some(_)) => Applied::Outdated,
        (None, None) => Applied::Unavailable,
    })
}

/// Unlike `Api::get_opt`, this also returns `None` if the kind's CRD is not installed.
pub(super) async fn find<K: Object>(
    context: &Context,
    cluster: &Cluster,
    name: &str,
) -> Result<Option<K>, ReconcileError> {
    ignore_not_found(context.api::<K>(cluster).get(name).await.map_err(Into::into))
}

/// With `uid`, the request fails if another object has taken the name since it was read.
pub(super) async fn apply<K: Object>(
    context: &Context,
    mut object: K,
    uid: Option<String>,
) -> Result<(), ReconcileError> {
    let params = PatchParams { force: uid.is_some(), ..PatchParams::apply(names::MANAGER) };
    object.meta_mut().uid = uid;
    let api = context.api::<K>(&object);
    context
        .write(&K::kind(&()), api.patch(&object.name_any(), &params, &Patch::Apply(&object)))
        .await
        .map(drop)
}

async fn remove<K: Object>(context: &Context, cluster: &Cluster, name: &str) -> Result<(), ReconcileError> {
    let api = context.api::<K>(cluster);
    if let Some(object) =
        find::<K>(context, cluster, name).await?.filter(|object| objects::is_managed(object.meta(), cluster))
    {
        let params = DeleteParams::default()
            .preconditions(Preconditions { uid: object.uid(), resource_version: None });
        ignore_not_found(context.write(&K::kind(&()), api.delete(name, &params)).await)?;
    }
    Ok(())
}
