//! Applies the objects of a cluster with server-side apply, and never one that belongs to another application.

use super::apply::record;
use super::observe::Seen;
use crate::context::{Context, LookError, Object, if_there, key};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::objects::{ClaimTemplate, SetShape};
use ottla_operator_core::plan::Plan;
use ottla_operator_core::status::{Outcome, Refusal, RefusalReason};
use ottla_operator_core::{conditions, fnv, names, objects};
use serde_json::json;
use std::time::{Duration, Instant};

/// The interval at which the StatefulSet controller is prompted. Its own back-off grows to 16 minutes.
const RETRY_POD_CREATION: Duration = Duration::from_secs(10);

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
pub(super) async fn surroundings(
    context: &Context,
    cluster: &Cluster,
    plan: &Plan,
    outcome: &mut Outcome,
) -> Result<bool, LookError> {
    let key = key(&cluster.namespace().unwrap_or_default(), &cluster.name_any());
    let config = objects::config_map(cluster, &plan.config);
    let hash =
        fnv::hash(json!([config, cluster.spec.services, cluster.spec.network_policy]).to_string().as_bytes());
    // A cluster may be unready because one of these objects was deleted.
    let is_ready =
        cluster.status.as_ref().is_some_and(|status| conditions::is_true(&status.conditions, "Ready"));
    let max_age = if is_ready { context.resync } else { RETRY_POD_CREATION };
    let applied = context.remember(&key, |memory| memory.applied.clone());
    if applied.is_some_and(|(known, at)| known == hash && at.elapsed() < max_age) {
        return Ok(true);
    }
    let [headless, bootstrap] = objects::services(cluster);
    let account = one(context, cluster, objects::service_account(cluster), outcome).await?;
    let config = one(context, cluster, config, outcome).await?;
    let headless = one(context, cluster, headless, outcome).await?;
    outcome.lacks_bootstrap = one(context, cluster, bootstrap, outcome).await? == Applied::Unavailable;
    one(context, cluster, objects::disruption_budget(cluster), outcome).await?;
    if cluster.spec.network_policy.enabled {
        one(context, cluster, objects::network_policy(cluster), outcome).await?;
    } else {
        record(outcome, remove_policy(context, cluster).await)?;
    }
    let is_complete = outcome.errors.is_empty() && outcome.refusals.is_empty();
    context.remember(&key, |memory| memory.applied = is_complete.then(|| (hash, Instant::now())));
    Ok(config == Applied::Current && account != Applied::Unavailable && headless != Applied::Unavailable)
}

async fn one<K: Object>(
    context: &Context,
    cluster: &Cluster,
    object: K,
    outcome: &mut Outcome,
) -> Result<Applied, LookError> {
    let name = object.name_any();
    let existing = context.api::<K>(cluster).get_opt(&name).await;
    let Some(existing) = record(outcome, existing.map_err(Into::into))? else {
        return Ok(Applied::Unavailable);
    };
    if existing.as_ref().is_some_and(|existing| !objects::is_managed(existing.meta(), cluster)) {
        outcome.refusals.push(name_conflict(&K::kind(&()), &name));
        return Ok(Applied::Unavailable);
    }
    let uid = existing.as_ref().and_then(ResourceExt::uid);
    Ok(match (record(outcome, apply(context, object, uid).await)?, existing) {
        (Some(()), _) => Applied::Current,
        (None, Some(_)) => Applied::Outdated,
        (None, None) => Applied::Unavailable,
    })
}

/// With `uid`, the request fails if another object has taken the name since it was read.
async fn apply<K: Object>(context: &Context, mut object: K, uid: Option<String>) -> Result<(), LookError> {
    let params = PatchParams { force: uid.is_some(), ..PatchParams::apply(names::MANAGER) };
    object.meta_mut().uid = uid;
    let api = context.api::<K>(&object);
    context
        .write(&K::kind(&()), api.patch(&object.name_any(), &params, &Patch::Apply(&object)))
        .await
        .map(drop)
}

async fn remove_policy(context: &Context, cluster: &Cluster) -> Result<(), LookError> {
    let api = context.api::<NetworkPolicy>(cluster);
    let name = names::stateful_set(&cluster.name_any());
    if let Some(policy) =
        api.get_opt(&name).await?.filter(|policy| objects::is_managed(&policy.metadata, cluster))
    {
        let params = DeleteParams::default()
            .preconditions(Preconditions { uid: policy.uid(), resource_version: None });
        if_there(context.write("NetworkPolicy", api.delete(&name, &params)).await)?;
    }
    Ok(())
}

/// Finds another application's claim or pod with the name of a broker that is about to be added. A StatefulSet mounts
/// any claim that has the right name.
pub(super) async fn occupied_ordinal(
    context: &Context,
    cluster: &Cluster,
    seen: &Seen,
    replicas: i32,
) -> Result<Option<Refusal>, LookError> {
    let name = cluster.name_any();
    let first = seen.set.as_ref().map_or(0, |set| set.replicas);
    for broker in (first..replicas).filter(|broker| !seen.pods.contains_key(broker)) {
        let (claim, pod) = (names::claim(&name, broker), names::pod(&name, broker));
        let needs_claim = !cluster.spec.storage.ephemeral && !seen.claims.contains_key(&broker);
        if needs_claim && context.api::<PersistentVolumeClaim>(cluster).get_opt(&claim).await?.is_some() {
            let mut refusal = name_conflict("PersistentVolumeClaim", &claim);
            refusal.message += &format!(", or label it {} to use it", names::selector_text(&name));
            return Ok(Some(refusal));
        }
        if context.api::<Pod>(cluster).get_opt(&pod).await?.is_some() {
            return Ok(Some(name_conflict("Pod", &pod)));
        }
    }
    Ok(None)
}

pub(super) async fn stateful_set(
    context: &Context,
    cluster: &Cluster,
    seen: &Seen,
    shape: &SetShape,
) -> Result<(), LookError> {
    apply(context, objects::stateful_set(cluster, shape), seen.set_uid.clone()).await
}

/// Changes only the number of replicas, which works even while Kubernetes refuses the new pod template.
pub(super) async fn scale(
    context: &Context,
    cluster: &Cluster,
    seen: &Seen,
    replicas: i32,
    dry_run: bool,
) -> Result<(), LookError> {
    let params =
        PatchParams { dry_run, field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
    let patch = Patch::Merge(json!({"metadata": {"uid": seen.set_uid}, "spec": {"replicas": replicas}}));
    let (api, name) = (context.api::<StatefulSet>(cluster), names::stateful_set(&cluster.name_any()));
    context.write("StatefulSet", api.patch(&name, &params, &patch)).await.map(drop)
}

/// Deletes the StatefulSet and leaves its pods running. The next reconciliation creates it again.
pub(super) async fn orphan_set(
    context: &Context,
    cluster: &Cluster,
    seen: &Seen,
    shape: &SetShape,
) -> Result<(), LookError> {
    let api = context.api::<StatefulSet>(cluster);
    // Admission runs before the name is checked, so a conflict proves that the new StatefulSet would be accepted.
    let claim = ClaimTemplate::of(&cluster.spec.storage);
    let successor = objects::stateful_set(cluster, &SetShape { claim, ..shape.clone() });
    match api
        .create(&PostParams { dry_run: true, field_manager: None }, &successor)
        .await
        .map_err(LookError::from)
    {
        // A quota on the number of StatefulSets has room again once this one is deleted.
        Err(error) if !error.is_conflict() && !error.to_string().contains("exceeded quota") => {
            return Err(error);
        }
        _ => {}
    }
    let params = DeleteParams::orphan()
        .preconditions(Preconditions { uid: seen.set_uid.clone(), resource_version: None });
    context.write("StatefulSet", api.delete(&successor.name_any(), &params)).await.map(drop)
}

pub(super) async fn retry_pod_creation(context: &Context, cluster: &Cluster) -> Result<(), LookError> {
    let name = cluster.name_any();
    let is_due = context.remember(&key(&cluster.namespace().unwrap_or_default(), &name), |memory| {
        let is_due = memory.retried_at.is_none_or(|at| at.elapsed() > RETRY_POD_CREATION);
        if is_due {
            memory.retried_at = Some(Instant::now());
        }
        is_due
    });
    if !is_due {
        return Ok(());
    }
    let patch = json!({"metadata": {"annotations": {names::RETRIED_AT: Timestamp::now().to_string()}}});
    context.merge(&context.api::<StatefulSet>(cluster), &names::stateful_set(&name), patch).await
}
