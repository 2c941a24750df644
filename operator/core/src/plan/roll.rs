//! Plans rolling restarts: one broker or one zone at a time, and only after the previous one has caught up.
//!
//! This module orders the candidates, and the cluster's controller grants the permits. An outdated pod whose
//! broker is not running is recreated immediately, so correcting the spec repairs a failed rollout.

use super::comeback::{self, Comeback};
use super::size::Size;
use super::{
    Disruption, Operation, OperationKind, Plan, Restart, Step, WaitReason, claims, racks, zone_restarts,
};
use crate::cluster::PoolId;
use crate::listeners::Listeners;
use crate::objects::StatefulSetShape;
use crate::observed::{BrokersView, Observed, PermitScope, PodView};
use std::collections::{BTreeMap, BTreeSet};

/// The ids of brokers with outdated pods, each with the reason.
pub(super) fn restarts(
    observed: &Observed<'_>,
    shapes: &BTreeMap<PoolId, StatefulSetShape>,
    listeners: &Listeners,
) -> Vec<(i32, String)> {
    let has_moved = |broker: i32, pod: &PodView| {
        let actual = observed.brokers.as_ref().ok()?.brokers.get(&broker)?.advertised.as_ref()?;
        Some(*actual != listeners.advertised(observed.cluster, broker, pod.node_ip.as_ref()?)?)
    };
    let has_recovered = observed.pods.keys().all(|broker| observed.is_available(*broker));
    let reason = |broker: i32, pod: &PodView| {
        let requested_at = observed.set_of(broker).and_then(|set| set.restarted_at.clone());
        if pod.hash.as_ref() != Some(&shapes.get(&PoolId::of(broker))?.hash) {
            Some("the config, image or pod template has changed".to_owned())
        } else if requested_at.is_some() && pod.restarted_at != requested_at {
            Some("kubectl rollout restart".to_owned())
        } else if has_moved(broker, pod) == Some(true) {
            Some("an advertised address has changed".to_owned())
        } else if pod.recovery.is_some() && has_recovered {
            Some("the pod still has the init containers of a recovery".to_owned())
        } else if claims::needs_remount(observed, broker, pod) {
            Some("the file system of its volume grows only at a restart".to_owned())
        } else {
            racks::mismatch(observed, broker, pod)
        }
    };
    observed.pods.iter().filter_map(|(&broker, pod)| Some((broker, reason(broker, pod)?))).collect()
}

pub(super) fn plan(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    let is_recovering = plan.shapes.values().any(|shape| shape.recovery.is_some());
    if size.is_hibernating || is_recovering || plan.disruption.is_some() {
        return;
    }
    let mut due: BTreeMap<i32, String> = plan.restarts.iter().cloned().collect();
    due.retain(|broker, _| comeback::ask(observed, *broker, plan) == Comeback::WithData);
    let leaders =
        observed.brokers.as_ref().map(|view| non_preferred_leaders(observed, view)).unwrap_or_default();
    if !leaders.is_empty() {
        plan.steps.push(Step::ElectPreferred(leaders.clone()));
    }
    if due.is_empty() {
        return;
    }
    let remaining = due.len();
    let operation =
        |broker, wait, message| Operation::new(OperationKind::Roll, broker, wait, message, remaining);
    if observed.cluster.spec.rollout.paused {
        let message = format!("{remaining} brokers need a restart; unset spec.rollout.paused to continue");
        plan.report(operation(None, Some(WaitReason::Paused), message));
        return;
    }
    if !is_settled(observed, plan) {
        let message = "waiting for the StatefulSet controller to observe the new pod template".to_owned();
        plan.report(operation(None, Some(WaitReason::PodMissing), message));
        return;
    }
    if let Some(not_running) = not_running(observed, &due) {
        let message = format!("broker {} is not running, so its pod is recreated", not_running.broker);
        plan.report(operation(Some(not_running.broker), None, message));
        plan.disruption = Some(Disruption::Restart(vec![not_running]));
        return;
    }
    if let Some((broker, wait, message)) = blocker(observed, &due, size, &leaders) {
        plan.report(operation(broker, Some(wait), message));
        return;
    }
    let Ok(view) = &observed.brokers else { return };
    let mut choices = choices(observed, view, &due, size);
    group_by_zone(observed, view, plan, &mut choices);
    if let Some(first) = choices.first() {
        let message = match &first.zone {
            Some(zone) => format!("restarting the brokers of zone {zone}: {}", first.reason),
            None => format!("restarting broker {}: {}", first.broker, first.reason),
        };
        plan.report(operation(Some(first.broker), None, message));
        plan.disruption = Some(Disruption::Restart(choices));
    }
}

/// Names the zone of each candidate. Permit holders and unready brokers stay first. A zone that is partly
/// restarted comes next, and the zone of the active controller is last.
fn group_by_zone(observed: &Observed<'_>, view: &BrokersView, plan: &Plan, choices: &mut [Restart]) {
    let zone = |broker: i32| zone_restarts::zone(observed, plan, broker);
    for choice in choices.iter_mut() {
        choice.zone = zone(choice.broker);
    }
    let done = observed.pods.keys().copied().filter(|id| choices.iter().all(|choice| choice.broker != *id));
    let begun: BTreeSet<String> = done.filter_map(zone).collect();
    let last = zone(view.controller);
    // The sort is stable, so brokers that restart alone keep their order.
    choices.sort_by_key(|choice| {
        let is_begun = choice.zone.as_ref().is_some_and(|zone| begun.contains(zone));
        let is_last = last.is_some() && choice.zone == last;
        (urgency(observed, view, choice.broker), !is_begun, is_last, choice.zone.clone())
    });
}

/// Sorts permit holders first, and then unready brokers.
fn urgency(observed: &Observed<'_>, view: &BrokersView, broker: i32) -> (bool, bool) {
    let has_permit = view.brokers.get(&broker).is_some_and(|view| view.permit.is_some());
    let is_ready = observed.pods.get(&broker).is_some_and(|pod| pod.is_ready);
    (!has_permit, is_ready)
}

/// True if a pod that is deleted now would be recreated from the desired template.
pub(super) fn is_settled(observed: &Observed<'_>, plan: &Plan) -> bool {
    plan.shapes.iter().all(|(pool, shape)| {
        observed
            .sets
            .get(pool)
            .is_some_and(|set| set.is_active() && set.recovery.is_none() && set.hash == shape.hash)
    })
}

/// Finds an outdated pod whose broker is not running, and which therefore needs no permit.
fn not_running(observed: &Observed<'_>, due: &BTreeMap<i32, String>) -> Option<Restart> {
    due.iter().find_map(|(&broker, reason)| {
        let pod = observed.pods.get(&broker)?;
        (!pod.is_running && !pod.is_terminating).then(|| restart(observed, broker, pod, None, reason))
    })
}

/// Returns the first condition that blocks the next restart, with the broker that causes it.
fn blocker(
    observed: &Observed<'_>,
    due: &BTreeMap<i32, String>,
    size: &Size,
    leaders: &[(String, i32)],
) -> Option<(Option<i32>, WaitReason, String)> {
    if let Some((&broker, pod)) = observed.pods.iter().find(|(_, pod)| pod.is_terminating) {
        return Some((Some(broker), WaitReason::PodStopping, format!("pod {} is terminating", pod.name)));
    }
    if let Some(broker) = size.planned().find(|id| !observed.pods.contains_key(id)) {
        return Some((Some(broker), WaitReason::PodMissing, format!("broker {broker} has no pod")));
    }
    let view = match &observed.brokers {
        Ok(view) => view,
        Err(error) => return Some((None, WaitReason::BrokersUnreachable, error.clone())),
    };
    let done = observed.pods.iter().filter(|(broker, _)| !due.contains_key(broker));
    for (&broker, pod) in done {
        if !pod.is_ready {
            let problem = pod.problem.as_deref().unwrap_or("pod is not ready");
            return Some((Some(broker), WaitReason::BrokerNotBack, format!("broker {broker}: {problem}")));
        }
        if !view.brokers.get(&broker).is_some_and(|view| view.is_active && view.is_caught_up) {
            let message = format!("broker {broker} has replicas that are not in sync yet");
            return Some((Some(broker), WaitReason::BrokerNotBack, message));
        }
    }
    // A fenced broker fails its readiness probe, unless no node runs the probe. Such a pod would never finish
    // terminating, and its permit would hold up all move plans.
    let is_down =
        |broker: &i32| view.brokers.get(broker).is_some_and(|it| !it.is_active && it.permit.is_none());
    if let Some((&broker, pod)) = observed.pods.iter().find(|(id, pod)| pod.is_container_ready && is_down(id))
    {
        let node = pod.node.as_deref().unwrap_or_default();
        let message =
            format!("broker {broker} is down, and its node {node} has not reported that; check the node");
        return Some((Some(broker), WaitReason::BrokerNotBack, message));
    }
    // A permit for the whole cluster was granted without any check, so no restart may rest on it.
    let held = view.brokers.iter().find(|(broker, view)| {
        view.permit.is_some() && !due.contains_key(broker)
            || view.is_active && view.unused_permit == Some(PermitScope::Cluster)
    });
    if let Some((&broker, _)) = held {
        let message = format!("broker {broker} holds a restart permit");
        return Some((Some(broker), WaitReason::OtherPermit, message));
    }
    if let Some((topic, partition)) = leaders.first() {
        let message = format!("waiting for the preferred leader election of {topic}-{partition}");
        return Some((None, WaitReason::LeadersNotBack, message));
    }
    None
}

/// Orders the restart candidates: permit holders, then unready brokers, then the rest. The active controller
/// is last, so that it fails over only once.
pub(super) fn choices(
    observed: &Observed<'_>,
    view: &BrokersView,
    due: &BTreeMap<i32, String>,
    size: &Size,
) -> Vec<Restart> {
    let mut ordered: Vec<(&i32, &String)> =
        due.iter().filter(|(broker, _)| !size.leaving.contains(broker)).collect();
    ordered.sort_by_key(|(broker, _)| {
        (urgency(observed, view, **broker), **broker == view.controller, **broker)
    });
    let each = ordered.into_iter().filter_map(|(broker, reason)| {
        let pod = observed.pods.get(broker)?;
        let epoch = view.brokers.get(broker).map(|view| view.epoch);
        // A ready but unregistered broker may be serving clients, and cannot get a permit, so it is skipped.
        (epoch.is_some() || !pod.is_ready).then(|| restart(observed, *broker, pod, epoch, reason))
    });
    each.collect()
}

fn restart(
    observed: &Observed<'_>,
    broker: i32,
    pod: &PodView,
    broker_epoch: Option<i64>,
    reason: &str,
) -> Restart {
    Restart {
        broker,
        pod: pod.name.clone(),
        uid: pod.uid.clone(),
        resource_version: pod.resource_version.clone(),
        broker_epoch,
        reason: reason.to_owned(),
        single_replica: observed.cluster.spec.rollout.single_replica,
        replaces_volume: false,
        zone: None,
    }
}

/// The partitions whose preferred replica is active and in sync, but is not the leader.
fn non_preferred_leaders(observed: &Observed<'_>, view: &BrokersView) -> Vec<(String, i32)> {
    let is_disabled =
        observed.cluster.spec.config.get("auto.leader.rebalance.enable").is_some_and(|is| is == "false");
    let is_restarting = observed.pods.values().any(|pod| pod.is_terminating)
        || view.brokers.values().any(|broker| broker.permit.is_some());
    if is_disabled || is_restarting {
        return Vec::new();
    }
    let elsewhere = view.partitions.iter().filter(|partition| {
        let Some(preferred) = partition.replicas.first() else { return false };
        let can_lead =
            view.brokers.get(preferred).is_some_and(|broker| broker.is_active && broker.is_caught_up);
        can_lead
            && partition.leader != *preferred
            && partition.isr.contains(preferred)
            && !partition.is_moving
    });
    elsewhere.map(|partition| (partition.topic.clone(), partition.partition)).collect()
}
