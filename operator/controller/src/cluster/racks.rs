//! Reads the racks of nodes, and copies them to pods that Kubernetes has not labelled.

use super::observe::Observation;
use crate::context::{Context, ReconcileError};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;
use kube::api::Api;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::observed::NodeRack;
use serde_json::json;

/// Sets `node_rack` of the scheduled pods that have no rack.
pub(super) async fn read_nodes(
    context: &Context,
    cluster: &Cluster,
    observation: &mut Observation,
) -> Result<(), ReconcileError> {
    let Some(rack) = &cluster.spec.rack else { return Ok(()) };
    let nodes: Api<Node> = Api::all(context.client.clone());
    for pod in observation.pods.values_mut().filter(|pod| pod.rack.is_none()) {
        let Some(name) = &pod.node else { continue };
        if !context.read_nodes {
            pod.node_rack = Some(NodeRack::Unreadable);
            continue;
        }
        // Kubernetes deletes the pods of a deleted node.
        let Some(node) = nodes.get_opt(name).await? else { continue };
        let label = node.labels().get(&rack.topology_key).filter(|value| !value.is_empty());
        pod.node_rack = Some(label.cloned().map_or(NodeRack::Unlabelled, NodeRack::Known));
    }
    Ok(())
}

pub(super) async fn label_pod(
    context: &Context,
    cluster: &Cluster,
    pod: &str,
    uid: &str,
    value: &str,
) -> Result<(), ReconcileError> {
    let Some(rack) = &cluster.spec.rack else { return Ok(()) };
    let patch = json!({"metadata": {"uid": uid, "labels": {&rack.topology_key: value}}});
    context.merge(&context.api::<Pod>(cluster), pod, patch).await
}
