//! Requests that change claims, and the pods that hold them.

use super::observe::Observation;
use crate::context::{Context, ReconcileError, ignore_not_found};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use kube::api::{Api, DeleteParams, Patch, PatchParams, Preconditions};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::names::VOLUME_FINALIZER;
use ottla_operator_core::objects::{ManagedMetadata, owner};
use ottla_operator_core::observed::ClaimView;
use serde_json::json;

pub(super) async fn set_owner(
    context: &Context,
    cluster: &Cluster,
    name: &str,
    owned: bool,
) -> Result<(), ReconcileError> {
    let api = context.api::<PersistentVolumeClaim>(cluster);
    let Some(claim) = api.get_opt(name).await? else { return Ok(()) };
    let ours = OwnerReference { controller: None, block_owner_deletion: None, ..owner(cluster) };
    let others = claim.owner_references().iter().filter(|owner| owner.uid != ours.uid);
    let owners: Vec<_> = others.chain(owned.then_some(&ours)).collect();
    let patch = json!({"metadata": {"ownerReferences": owners, "resourceVersion": claim.resource_version()}});
    context.merge(&api, name, patch).await
}

pub(super) async fn set_metadata(
    context: &Context,
    cluster: &Cluster,
    claim: &ClaimView,
    metadata: &ManagedMetadata,
) -> Result<(), ReconcileError> {
    context
        .merge(&context.api::<PersistentVolumeClaim>(cluster), &claim.name, metadata.patch(&claim.metadata))
        .await
}

/// The uid keeps the annotation from a new claim of the same name.
pub(super) async fn annotate(
    context: &Context,
    cluster: &Cluster,
    claim: &ClaimView,
    key: &str,
    value: Option<&str>,
) -> Result<(), ReconcileError> {
    let patch = json!({"metadata": {"uid": claim.uid, "annotations": {key: value}}});
    context.merge(&context.api::<PersistentVolumeClaim>(cluster), &claim.name, patch).await
}

pub(super) async fn resize(
    context: &Context,
    cluster: &Cluster,
    name: &str,
    size: &str,
) -> Result<(), ReconcileError> {
    let patch = json!({"spec": {"resources": {"requests": {"storage": size}}}});
    context.merge(&context.api::<PersistentVolumeClaim>(cluster), name, patch).await?;
    context.events.normal(cluster, "VolumeExpanding", &format!("{name} is being expanded to {size}")).await;
    Ok(())
}

pub(super) async fn delete(
    context: &Context,
    cluster: &Cluster,
    claim: &ClaimView,
    reason: &str,
) -> Result<(), ReconcileError> {
    let preconditions = Preconditions {
        uid: Some(claim.uid.clone()),
        resource_version: Some(claim.resource_version.clone()),
    };
    let (api, params) =
        (context.api::<PersistentVolumeClaim>(cluster), DeleteParams::default().preconditions(preconditions));
    if ignore_not_found(context.write("claim", api.delete(&claim.name, &params)).await)?.is_some() {
        context.events.normal(cluster, "VolumeDeleted", &format!("deleted {}: {reason}", claim.name)).await;
    }
    Ok(())
}

/// Checks that the claim could be deleted, so that no broker is stopped for a replacement that admission
/// refuses.
pub(super) async fn check_deletable(
    context: &Context,
    cluster: &Cluster,
    name: &str,
) -> Result<(), ReconcileError> {
    context.api::<PersistentVolumeClaim>(cluster).delete(name, &DeleteParams::default().dry_run()).await?;
    Ok(())
}

/// Checks that the claim of `broker` was not deleted after the observation, on which the plan to stop its pod
/// rests.
pub(super) async fn check_kept(
    context: &Context,
    cluster: &Cluster,
    observation: &Observation,
    broker: i32,
) -> Result<(), ReconcileError> {
    let Some(observed) = observation.claims.get(&broker).filter(|claim| !claim.is_terminating) else {
        return Ok(());
    };
    let current = context.api::<PersistentVolumeClaim>(cluster).get_opt(&observed.name).await?;
    if current.is_some_and(|claim| claim.metadata.deletion_timestamp.is_some()) {
        return Err(
            format!("claim {} was deleted after it was observed, so its pod is kept", observed.name).into()
        );
    }
    Ok(())
}

pub(super) async fn force_delete_pod(
    context: &Context,
    cluster: &Cluster,
    pod: &str,
    uid: &str,
) -> Result<(), ReconcileError> {
    let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
    let params = DeleteParams::default().preconditions(preconditions).grace_period(0);
    ignore_not_found(context.write("Pod", context.api::<Pod>(cluster).delete(pod, &params)).await).map(drop)
}

/// Returns the pod with the finalizer.
pub(super) async fn add_finalizer(context: &Context, pod: &Pod) -> Result<Pod, ReconcileError> {
    let patch = Patch::Strategic(json!({"metadata": {"uid": pod.uid(), "finalizers": [VOLUME_FINALIZER]}}));
    context
        .write("Pod", context.api::<Pod>(pod).patch(&pod.name_any(), &PatchParams::default(), &patch))
        .await
}

pub(super) async fn remove_finalizer(
    context: &Context,
    pods: &Api<Pod>,
    name: &str,
) -> Result<(), ReconcileError> {
    let patch =
        Patch::Strategic(json!({"metadata": {"$deleteFromPrimitiveList/finalizers": [VOLUME_FINALIZER]}}));
    ignore_not_found(context.write("Pod", pods.patch(name, &PatchParams::default(), &patch)).await).map(drop)
}
