//! Detects local volumes whose node is deleted or not ready.

use super::observe::Observation;
use crate::context::{Context, ReconcileError};
use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, ListParams};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::status::RefusalReason;
use std::collections::BTreeMap;

/// Sets `node_lost_seconds` of the claims of unready pods, if the cluster has a timeout for lost nodes.
pub(super) async fn detect(
    context: &Context,
    cluster: &Cluster,
    claims: &BTreeMap<i32, PersistentVolumeClaim>,
    observation: &mut Observation,
) -> Result<(), ReconcileError> {
    if cluster.spec.storage.lost_node_timeout_seconds.is_none() {
        return Ok(());
    }
    if !context.read_nodes {
        let message = "spec.storage.lostNodeTimeoutSeconds requires the chart value operator.readNodes=true";
        observation.refusals.push(RefusalReason::StorageBlocked.with(message));
        return Ok(());
    }
    for (broker, view) in &mut observation.claims {
        let volume = claims.get(broker).and_then(|claim| claim.spec.as_ref()?.volume_name.as_ref());
        let (Some(volume), Some(since)) =
            (volume, observation.pods.get(broker).and_then(|pod| pod.unready_since))
        else {
            continue;
        };
        let volume = Api::<PersistentVolume>::all(context.client.clone()).get_opt(volume).await?;
        let Some(selector) = volume.as_ref().and_then(node_selector) else { continue };
        let nodes =
            Api::<Node>::all(context.client.clone()).list(&ListParams::default().labels(&selector)).await?;
        let lost_at = nodes.iter().try_fold(since, |since, node| Some(since.max(not_ready_since(node)?)));
        view.node_lost_seconds = lost_at.map(|at| Timestamp::now().duration_since(at).as_secs());
    }
    Ok(())
}

fn not_ready_since(node: &Node) -> Option<Timestamp> {
    let failed = node
        .status
        .as_ref()?
        .conditions
        .iter()
        .flatten()
        .find(|is| is.type_ == "Ready" && is.status != "True")?;
    Some(failed.last_transition_time.as_ref()?.0)
}

/// The label selector of the one node that a volume is tied to. A zonal volume has none: it can be attached
/// elsewhere.
fn node_selector(volume: &PersistentVolume) -> Option<String> {
    let [term] = &volume.spec.as_ref()?.node_affinity.as_ref()?.required.as_ref()?.node_selector_terms[..]
    else {
        return None;
    };
    term.match_expressions.iter().flatten().find_map(|requirement| {
        let names_node =
            matches!(requirement.key.rsplit('/').next()?, "hostname" | "node" | "nodename" | "nodeid");
        let [value] = requirement.values.as_deref()? else { return None };
        (names_node && requirement.operator == "In").then(|| format!("{}={value}", requirement.key))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_volume_of_a_single_node_is_local() {
        let selector = |key: &str, values: &[&str]| {
            let terms = json!([{"matchExpressions": [{"key": key, "operator": "In", "values": values}]}]);
            let volume = json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}});
            node_selector(&serde_json::from_value(volume).unwrap())
        };
        assert_eq!(selector("kubernetes.io/hostname", &["a"]).unwrap(), "kubernetes.io/hostname=a");
        assert!(selector("topology.topolvm.io/node", &["a"]).is_some());
        assert!(selector("kubernetes.io/hostname", &["a", "b"]).is_none());
        assert!(selector("topology.kubernetes.io/zone", &["z1"]).is_none());
    }
}
