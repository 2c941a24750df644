//! Runs and reads the pod that asks a changed image for its feature levels.

use super::diagnose;
use super::objects::name_conflict;
use super::observe::Observation;
use crate::context::{Context, ReconcileError, ignore_not_found};
use anyhow::Context as _;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{DeleteParams, PostParams, Preconditions};
use ottla_metadata::feature;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::observed::ImageCheckView;
use ottla_operator_core::{names, objects};
use std::collections::BTreeMap;

/// Writes the highest level of each feature of this build as the container's termination message. Operators
/// of other releases read it, so its format must not change.
///
/// # Errors
/// If the message cannot be written.
pub fn report_feature_levels() -> anyhow::Result<()> {
    const TERMINATION_LOG: &str = "/dev/termination-log";
    let levels: BTreeMap<_, _> = feature::supported().into_iter().map(|it| (it.name, it.max)).collect();
    std::fs::write(TERMINATION_LOG, serde_json::to_vec(&levels)?).context(TERMINATION_LOG)
}

pub(super) async fn observe(
    context: &Context,
    cluster: &Cluster,
    observation: &mut Observation,
) -> Result<(), ReconcileError> {
    let name = names::image_check(&cluster.name_any());
    match context.api::<Pod>(cluster).get_opt(&name).await? {
        Some(pod) if objects::is_managed(&pod.metadata, cluster) => {
            observation.image_check = Some(view(&pod))
        }
        Some(_) => observation.refusals.push(name_conflict("Pod", &name)),
        None => {}
    }
    Ok(())
}

fn view(pod: &Pod) -> ImageCheckView {
    let status = pod.status.clone().unwrap_or_default();
    let problem = match status.phase.as_deref() {
        Some("Running") => None,
        Some("Succeeded") => Some("it reported no feature levels".to_owned()),
        _ => status.message.or_else(|| diagnose::pod_problem(pod)),
    };
    ImageCheckView {
        uid: pod.uid().unwrap_or_default(),
        hash: pod.annotations().get(names::RESTART_HASH).cloned().unwrap_or_default(),
        created_at: pod.creation_timestamp().map(|time| time.0).unwrap_or_default(),
        levels: objects::checked_levels(pod),
        problem,
    }
}

pub(super) async fn create(context: &Context, cluster: &Cluster, mut pod: Pod) -> Result<(), ReconcileError> {
    context.pull_secrets.add_to(cluster, pod.spec.get_or_insert_default());
    match context.write("Pod", context.api::<Pod>(cluster).create(&PostParams::default(), &pod)).await {
        // The observation reports a pod of another application with this name.
        Err(error) if error.is_conflict() => Ok(()),
        result => result.map(drop),
    }
}

pub(super) async fn delete(context: &Context, cluster: &Cluster, uid: &str) -> Result<(), ReconcileError> {
    let (api, name) = (context.api::<Pod>(cluster), names::image_check(&cluster.name_any()));
    let params = DeleteParams::default()
        .preconditions(Preconditions { uid: Some(uid.to_owned()), resource_version: None });
    ignore_not_found(context.write("Pod", api.delete(&name, &params)).await).map(drop)
}
