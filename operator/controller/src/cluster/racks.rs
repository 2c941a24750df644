//! Copies the racks of nodes to pods that Kubernetes has not labelled.

use crate::context::{Context, ReconcileError};
use k8s_openapi::api::core::v1::Pod;
use ottla_operator_core::cluster::Cluster;
use serde_json::json;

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
