//! Makes each broker's rack the zone of its pod, or reports why it cannot be.
//!
//! The pod's label `spec.rack.topologyKey` is the source of the rack. Where Kubernetes does not set that label,
//! the operator copies it from the node. A broker reads its rack only at startup, so one that started before
//! the label was there is restarted like any outdated broker.

use super::{Plan, Step};
use crate::observed::{NodeRack, Observed, PodView};
use crate::status::RefusalReason;

/// Labels the scheduled pods that have no rack yet.
pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let spec = &observed.cluster.spec;
    let Some(key) = spec.rack.as_ref().filter(|_| !spec.hibernate).map(|rack| &rack.topology_key) else {
        return;
    };
    let mut obstacle = None;
    for pod in observed.pods.values().filter(|pod| pod.rack.is_none() && !pod.is_terminating) {
        let remedy = match &pod.node_rack {
            None => continue,
            Some(NodeRack::Known(rack)) => {
                plan.steps.push(Step::LabelRack {
                    pod: pod.name.clone(),
                    uid: pod.uid.clone(),
                    rack: rack.clone(),
                });
                continue;
            }
            Some(NodeRack::Unreadable) => {
                "set the chart value operator.readNodes=true so that the operator copies it from the node"
                    .to_owned()
            }
            Some(NodeRack::Unlabelled) => format!(
                "add that label to node {}, or correct spec.rack.topologyKey",
                pod.node.as_deref().unwrap_or_default()
            ),
        };
        obstacle.get_or_insert(format!(
            "spec.rack has no effect on pod {}, which lacks the label {key}; {remedy}",
            pod.name
        ));
    }
    plan.refusals.extend(obstacle.map(|message| RefusalReason::RackUnknown.with(message)));
}

/// The reason for a restart, if the broker is registered in another rack than that of its pod.
pub(super) fn mismatch(observed: &Observed<'_>, broker: i32, pod: &PodView) -> Option<String> {
    let wanted = pod.rack.as_ref()?;
    let registered = observed.brokers.as_ref().ok()?.brokers.get(&broker)?;
    // Until a new pod is ready, the registration may be that of its predecessor, which is no longer active.
    let waits_for_restart = registered.is_active && registered.unused_permit.is_some();
    // A permit makes a pod unready.
    let is_own = pod.is_ready || pod.is_running && !pod.is_terminating && waits_for_restart;
    if !is_own || registered.rack.as_ref() == Some(wanted) {
        return None;
    }
    Some(match &registered.rack {
        Some(rack) => format!("the broker has the rack {rack}, but its pod is in {wanted}"),
        None => format!("the broker has no rack, but its pod is in {wanted}"),
    })
}

/// True if a broker is about to be restarted into another rack, so that replicas would be placed by a wrong one.
pub(super) fn is_any_changing(observed: &Observed<'_>) -> bool {
    observed.pods.keys().any(|broker| is_changing(observed, *broker))
}

pub(super) fn is_changing(observed: &Observed<'_>, broker: i32) -> bool {
    let member = observed.member(broker);
    let Some(pod) = member.pod.filter(|_| observed.cluster.spec.rack.is_some()) else { return false };
    let wanted = match (&pod.rack, &pod.node_rack) {
        (Some(rack), _) | (None, Some(NodeRack::Known(rack))) => rack,
        _ => return false,
    };
    member.registration.is_some_and(|registration| registration.rack.as_ref() != Some(wanted))
}
