//! Requests that create, scale and delete the StatefulSets of the pools.

use super::objects::{RETRY_POD_CREATION, apply, name_conflict};
use super::observe::Observation;
use crate::context::{Context, ReconcileError, ignore_not_found, key};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions};
use ottla_operator_core::cluster::{Cluster, PoolId};
use ottla_operator_core::objects::{ClaimTemplate, StatefulSetShape};
use ottla_operator_core::status::Refusal;
use ottla_operator_core::{names, objects};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Instant;

/// Finds another application's claim or pod with the name of a broker that is about to be added. A
/// StatefulSet mounts any claim that has the right name.
pub(super) async fn occupied_ordinal(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    shape: &StatefulSetShape,
) -> Result<Option<Refusal>, ReconcileError> {
    let name = cluster.name_any();
    let present = observation.sets.get(&shape.pool).map_or(0, |set| set.replicas);
    let added = shape.pool.ids(present).end..shape.pool.ids(shape.replicas).end;
    for broker in added.filter(|broker| !observation.pods.contains_key(broker)) {
        let claim = cluster.claim_name(broker);
        let pod = cluster.pod_name(broker);
        let needs_claim = !cluster.spec.storage.ephemeral && !observation.claims.contains_key(&broker);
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

pub(super) async fn update(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    shape: &StatefulSetShape,
) -> Result<(), ReconcileError> {
    let mut set = objects::stateful_set(cluster, shape);
    if let Some(pod) = set.spec.as_mut().and_then(|spec| spec.template.spec.as_mut()) {
        context.pull_secrets.add_to(cluster, pod);
    }
    apply(context, set, set_uid(observation, shape)).await
}

/// Changes only the number of replicas, which works even while Kubernetes refuses the new pod template.
pub(super) async fn scale(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    shape: &StatefulSetShape,
    dry_run: bool,
) -> Result<(), ReconcileError> {
    let params =
        PatchParams { dry_run, field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
    let mut metadata = json!({"uid": set_uid(observation, shape)});
    if let Some(annotations) = shape.annotations(cluster) {
        metadata["annotations"] = json!(annotations);
    }
    let patch = Patch::Merge(json!({"metadata": metadata, "spec": {"replicas": shape.replicas}}));
    let api = context.api::<StatefulSet>(cluster);
    let name = cluster.set_name(shape.pool);
    context.write("StatefulSet", api.patch(&name, &params, &patch)).await.map(drop)
}

/// Deletes the StatefulSet and leaves its pods running. The next reconciliation creates it again.
pub(super) async fn orphan_set(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    shape: &StatefulSetShape,
) -> Result<(), ReconcileError> {
    let api = context.api::<StatefulSet>(cluster);
    // Admission runs before the name is checked, so a conflict proves that the new StatefulSet would be
    // accepted.
    let claim = ClaimTemplate::of(&cluster.spec.for_pool(shape.pool).storage);
    let successor = objects::stateful_set(cluster, &StatefulSetShape { claim, ..shape.clone() });
    match api
        .create(&PostParams { dry_run: true, field_manager: None }, &successor)
        .await
        .map_err(ReconcileError::from)
    {
        // A quota on the number of StatefulSets has room again once this one is deleted.
        Err(error) if !error.is_conflict() && !error.to_string().contains("exceeded quota") => {
            return Err(error);
        }
        _ => {}
    }
    let params = DeleteParams::orphan()
        .preconditions(Preconditions { uid: set_uid(observation, shape), resource_version: None });
    context.write("StatefulSet", api.delete(&successor.name_any(), &params)).await.map(drop)
}

pub(super) async fn delete_set(
    context: &Context,
    cluster: &Cluster,
    name: &str,
    uid: &str,
) -> Result<(), ReconcileError> {
    let api = context.api::<StatefulSet>(cluster);
    let params = DeleteParams::default()
        .preconditions(Preconditions { uid: Some(uid.to_owned()), resource_version: None });
    ignore_not_found(context.write("StatefulSet", api.delete(name, &params)).await).map(drop)
}

fn set_uid(observation: &Observation, shape: &StatefulSetShape) -> Option<String> {
    observation.sets.get(&shape.pool).map(|set| set.uid.clone())
}

pub(super) async fn retry_pod_creation(
    context: &Context,
    cluster: &Cluster,
    pools: &BTreeSet<PoolId>,
) -> Result<(), ReconcileError> {
    let name = cluster.name_any();
    let is_due = context.with_cache(&key(&cluster.namespace().unwrap_or_default(), &name), |cache| {
        let is_due = cache.retried_at.is_none_or(|at| at.elapsed() > RETRY_POD_CREATION);
        if is_due {
            cache.retried_at = Some(Instant::now());
        }
        is_due
    });
    if !is_due {
        return Ok(());
    }
    let patch = json!({"metadata": {"annotations": {names::RETRIED_AT: Timestamp::now().to_string()}}});
    for pool in pools {
        context.merge(&context.api::<StatefulSet>(cluster), &cluster.set_name(*pool), patch.clone()).await?;
    }
    Ok(())
}
