//! Reads the nodes of the brokers' pods: their racks, and whether each would take its pod again.

use super::observe::Observation;
use crate::context::{Context, ReconcileError};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, ResourceExt};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::observed::NodeRack;
use ottla_operator_core::scheduling::Requirements;
use std::collections::{BTreeMap, BTreeSet};

/// Sets `node_obstacle` of the scheduled pods, and `node_rack` of those that have no rack.
pub(super) async fn observe(
    context: &Context,
    cluster: &Cluster,
    observation: &mut Observation,
) -> Result<(), ReconcileError> {
    let nodes = if context.read_nodes { read(context, observation).await? } else { BTreeMap::new() };
    for (broker, pod) in &mut observation.pods {
        let Some(name) = &pod.node else { continue };
        let missing_rack = cluster.spec.rack.as_ref().filter(|_| pod.rack.is_none());
        if !context.read_nodes {
            pod.node_rack = missing_rack.map(|_| NodeRack::Unreadable);
        }
        // Kubernetes deletes the pods of a deleted node.
        let Some(node) = nodes.get(name) else { continue };
        pod.node_obstacle = Requirements::wanted(&cluster.spec.for_broker(*broker)).obstacle_on(node);
        if let Some(rack) = missing_rack {
            let label = node.labels().get(&rack.topology_key).filter(|value| !value.is_empty());
            pod.node_rack = Some(label.cloned().map_or(NodeRack::Unlabelled, NodeRack::Known));
        }
    }
    Ok(())
}

async fn read(
    context: &Context,
    observation: &Observation,
) -> Result<BTreeMap<String, Node>, ReconcileError> {
    let api: Api<Node> = Api::all(context.client.clone());
    let names: BTreeSet<&str> = observation.pods.values().filter_map(|pod| pod.node.as_deref()).collect();
    let reads: Vec<_> = names.into_iter().map(|name| api.get_opt(name)).collect();
    let nodes = try_join_all(reads).await?;
    Ok(nodes.into_iter().flatten().map(|node| (node.name_any(), node)).collect())
}
