//! Reads what decides whether a broker would get a node again: the nodes, and the pods that ask the scheduler.

use super::diagnose;
use super::observe::Observation;
use crate::context::{Context, ReconcileError};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;
use kube::api::{Api, ListParams};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::observed::SchedulingCheckView;
use ottla_operator_core::scheduling::Requirements;
use ottla_operator_core::{names, objects};
use std::collections::BTreeMap;

pub(super) async fn read_checks(
    context: &Context,
    cluster: &Cluster,
) -> Result<BTreeMap<String, SchedulingCheckView>, ReconcileError> {
    let ours = ListParams::default().labels(&format!("{}={}", names::SCHEDULING_CHECK, cluster.name_any()));
    let pods = context.api::<Pod>(cluster).list(&ours).await?;
    let managed = pods.iter().filter(|pod| objects::is_managed(&pod.metadata, cluster));
    Ok(managed.filter_map(|pod| Some((pod.name_any(), view(pod)?))).collect())
}

fn view(pod: &Pod) -> Option<SchedulingCheckView> {
    Some(SchedulingCheckView {
        uid: pod.uid().unwrap_or_default(),
        hash: pod.annotations().get(names::SCHEDULING_CHECK)?.clone(),
        created_at: pod.creation_timestamp().map(|time| time.0).unwrap_or_default(),
        is_scheduled: pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some()),
        problem: diagnose::pod_problem(pod),
    })
}

/// Sets `node_obstacle` of the pods, if the operator may read nodes.
pub(super) async fn read_obstacles(
    context: &Context,
    cluster: &Cluster,
    observation: &mut Observation,
) -> Result<(), ReconcileError> {
    if !context.read_nodes {
        return Ok(());
    }
    let nodes = &Api::<Node>::all(context.client.clone());
    let wanted = &Requirements::wanted(&cluster.spec);
    let mut reads = Vec::new();
    for pod in observation.pods.values_mut() {
        let Some(name) = pod.node.clone() else { continue };
        reads.push(async move {
            // Kubernetes deletes the pods of a deleted node.
            pod.node_obstacle = nodes.get_opt(&name).await?.and_then(|node| wanted.obstacle_on(&node));
            Ok(())
        });
    }
    try_join_all(reads).await.map(drop)
}
