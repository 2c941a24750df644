//! Reads the pods that ask the scheduler whether a broker would get a node again.

use super::diagnose;
use crate::context::{Context, ReconcileError};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::ListParams;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::observed::SchedulingCheckView;
use ottla_operator_core::{names, objects};
use std::collections::BTreeMap;

pub(super) async fn read_checks(
    context: &Context,
    cluster: &Cluster,
) -> Result<BTreeMap<String, SchedulingCheckView>, ReconcileError> {
    let pods = list_checks(context, cluster).await?;
    let mut checks: BTreeMap<String, SchedulingCheckView> =
        pods.into_iter().filter_map(|pod| Some((pod.name_any(), view(pod)?))).collect();
    if let Some(check) =
        checks.values_mut().find(|check| check.is_scheduled && !check.has_started && check.problem.is_none())
    {
        check.problem = diagnose::start_failure(context, cluster, &check.uid).await?;
    }
    Ok(checks)
}

pub(super) async fn list_checks(context: &Context, cluster: &Cluster) -> Result<Vec<Pod>, ReconcileError> {
    let ours = ListParams::default().labels(&format!("{}={}", names::SCHEDULING_CHECK, cluster.name_any()));
    let pods = context.api::<Pod>(cluster).list(&ours).await?;
    Ok(pods.into_iter().filter(|pod| objects::is_managed(&pod.metadata, cluster)).collect())
}

fn view(mut pod: Pod) -> Option<SchedulingCheckView> {
    let containers = pod.status.get_or_insert_default().container_statuses.get_or_insert_default();
    let has_started = !containers.is_empty() && containers.iter().all(objects::has_reached_command);
    // The stand-in for a sidecar fails on purpose.
    containers.retain(|container| !objects::has_reached_command(container));
    Some(SchedulingCheckView {
        uid: pod.uid().unwrap_or_default(),
        hash: pod.annotations().get(names::SCHEDULING_CHECK)?.clone(),
        created_at: pod.creation_timestamp().map(|time| time.0).unwrap_or_default(),
        is_scheduled: pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some()),
        has_started,
        problem: diagnose::pod_problem(&pod),
    })
}
