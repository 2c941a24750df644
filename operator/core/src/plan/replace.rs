//! Gives a broker a new, empty volume: for another size or class, because its claim was deleted, because the
//! spec moves it to other nodes, or because the node of a local volume is lost.
//!
//! Deleting a claim cannot be undone, so it is decided only when the broker is down and the controller shows
//! that other brokers lead all its partitions. A running broker is first stopped under a restart permit. A
//! finalizer on its pod keeps the StatefulSet from starting it again; in any doubt the finalizer is removed
//! and the broker keeps its volume. If the claim is already deleted, it is the finalizer that keeps the
//! volume, so in any doubt it stays.

use super::comeback::{self, Comeback};
use super::size::Size;
use super::{
    Disruption, Operation, OperationKind, Plan, Restart, Step, WaitReason, claims, deleted_claims, racks,
    roll, tiered_storage,
};
use crate::cluster::{ClusterSpec, PoolId, SingleReplica, UpdateStrategy};
use crate::observed::{BrokersView, ClaimView, Observed};
use crate::status::RefusalReason;
use crate::{conditions, quantity};
use std::collections::BTreeMap;

/// The share of a new volume that a broker's present replicas may fill.
const MAX_FILL: f64 = 0.9;
/// With fewer brokers, the metadata quorum or the partitions do not survive the loss of a volume.
const MIN_BROKERS: usize = 3;
const MOVED_REASON: &str = "the volume is replaced because no node of spec.podTemplate reaches it";
const REASON: &str = "the volume is replaced to match spec.storage";
const DELETED_REASON: &str = "the volume is replaced because its claim was deleted";

pub(super) fn plan(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    let spec = &observed.cluster.spec;
    if spec.hibernate || spec.storage.ephemeral {
        return;
    }
    for broker in size.planned() {
        let Some(claim) = observed.claims.get(&broker) else { continue };
        recover_lost_node(observed, broker, claim, plan);
        recover_stranded(observed, broker, claim, plan);
    }
    // A claim from the current template differs only if admission changed it, and so would every replacement.
    let is_due = |broker: i32, claim: &ClaimView| {
        claim.is_bound && (claim.predates_set || !claims::is_template_current(observed, PoolId::of(broker)))
    };
    let mut due: BTreeMap<i32, String> = claims::outdated(observed)
        .filter(|(broker, claim)| is_due(*broker, claim))
        .map(|(broker, _)| (broker, REASON.to_owned()))
        .collect();
    let deleted =
        deleted_claims::at_risk(observed).into_iter().filter(|broker| observed.member(*broker).is_wanted);
    due.extend(deleted.map(|broker| (broker, DELETED_REASON.to_owned())));
    let moved = observed.members().wanted().filter(|member| comeback::is_left_behind(observed, member.id));
    due.extend(moved.map(|member| (member.id, MOVED_REASON.to_owned())));
    if spec.storage.update_strategy != UpdateStrategy::Replace {
        return;
    }
    due.retain(|broker, reason| match comeback::ask(observed, *broker, plan) {
        // A node that reaches the volume may have been added.
        Comeback::WithData => reason != MOVED_REASON,
        Comeback::WithoutClaim | Comeback::OnNewVolume => true,
        Comeback::Unknown | Comeback::Never(_) => false,
    });
    if due.is_empty() {
        return;
    }
    let stopping = observed.pods.iter().find(|(id, pod)| pod.has_volume_finalizer && due.contains_key(id));
    let is_urgent = due.keys().any(|broker| holds_up_others(observed, *broker, plan));
    let outcome = match stopping {
        Some((&broker, _)) => delete_stopped(observed, broker, plan),
        None if (plan.operation.is_some() && !is_urgent) || plan.disruption.is_some() => return,
        None => stop_next(observed, size, &due, plan),
    };
    let (broker, wait, message) = match outcome {
        Ok(broker) => (
            Some(broker),
            None,
            format!("stopping broker {broker}: {}", due.get(&broker).map_or(REASON, String::as_str)),
        ),
        Err((wait, message)) => (None, Some(wait), message),
    };
    plan.report(Operation::new(OperationKind::VolumeReplacement, broker, wait, message, due.len()));
}

/// True if another operation could wait for ever for `broker`: it cannot catch up, or it gets its rack only by a
/// restart that would cost its volume.
fn holds_up_others(observed: &Observed<'_>, broker: i32, plan: &mut Plan) -> bool {
    needs_larger_volume(observed, broker)
        || racks::is_changing(observed, broker) && comeback::ask(observed, broker, plan) != Comeback::WithData
}

/// True if a running broker cannot catch up on its full volume, and the spec has a larger one for it.
fn needs_larger_volume(observed: &Observed<'_>, broker: i32) -> bool {
    let member = observed.member(broker);
    let is_stuck =
        member.registration.is_some_and(|view| view.is_active && view.is_full && !view.is_caught_up);
    let capacity = member.claim.and_then(|claim| claim.capacity.as_ref());
    is_stuck
        && capacity.is_some_and(|capacity| {
            quantity::is_larger(&observed.cluster.spec.for_broker(broker).storage.size, capacity)
        })
}

/// True while a replacement waits for a broker to fill its new volume. If the cluster stopped now, its volumes would
/// lack one copy of those records. A replacement that has stalled is not awaited.
pub(super) fn is_filling_volume(observed: &Observed<'_>) -> bool {
    let Some(status) = &observed.cluster.status else { return false };
    let is_replacing =
        status.step.as_ref().is_some_and(|step| step.kind == OperationKind::VolumeReplacement.as_str());
    if !is_replacing || !observed.is_awake() || conditions::is_true(&status.conditions, "Stalled") {
        return false;
    }
    observed.members().wanted().any(|member| {
        let has_old_volume = member.claim.is_some_and(|claim| {
            let is_stopping = member.pod.is_some_and(|pod| pod.is_terminating);
            !claim.is_terminating && (is_stopping || claim.node_lost_seconds.is_some())
        });
        !has_old_volume && !observed.is_available(member.id)
    })
}

type Blocker = (WaitReason, String);

fn stop_next(
    observed: &Observed<'_>,
    size: &Size,
    due: &BTreeMap<i32, String>,
    plan: &mut Plan,
) -> Result<i32, Blocker> {
    let view = check_cluster(observed, plan)?;
    if let Some(message) = infeasible_reason(observed, view, due) {
        plan.storage_blocked = Some(message.clone());
        return Err((WaitReason::Refused, message));
    }
    if !roll::is_settled(observed, plan) {
        return Err((
            WaitReason::PodMissing,
            "the StatefulSet does not have the new pod template yet".to_owned(),
        ));
    }
    // The operator may have stopped right after a permit. That one is released, since it may allow single
    // replicas.
    let has_permit = |id: &i32| view.brokers.get(id).is_some_and(|broker| broker.permit.is_some());
    let mut stuck = due.clone();
    stuck.retain(|broker, _| needs_larger_volume(observed, *broker));
    let is_awaited = |id: &i32| !observed.is_available(*id) && !stuck.contains_key(id);
    if let Some(broker) = size.planned().find(|id| is_awaited(id) || has_permit(id)) {
        return Err((
            WaitReason::BrokerNotBack,
            format!("waiting until broker {broker} is ready and in sync"),
        ));
    }
    // A broker with a new volume is a new member of the quorum, and must have regained its vote.
    let voters = view.brokers.values().filter(|broker| broker.is_voter).count();
    if voters < 3 || voters % 2 == 0 {
        return Err((WaitReason::Quorum, format!("the metadata quorum has only {voters} voters")));
    }
    let single_replica = match observed.cluster.spec.rollout.single_replica {
        SingleReplica::Refuse => SingleReplica::Refuse,
        SingleReplica::Allow | SingleReplica::MoveAway => SingleReplica::MoveAway,
    };
    // Asking for several brokers would move single replicas back and forth between them.
    let candidates = if stuck.is_empty() { due } else { &stuck };
    let next = roll::choices(observed, view, candidates, size).into_iter().next();
    let next = next
        .ok_or_else(|| (WaitReason::PodMissing, "no broker with an outdated volume has a pod".to_owned()))?;
    let broker = next.broker;
    plan.disruption = Some(Disruption::Restart(vec![Restart {
        single_replica,
        replaces_volume: true,
        zone: None,
        ..next
    }]));
    Ok(broker)
}

/// The conditions that must hold both before a broker stops and before its claim is deleted.
fn check_cluster<'a>(observed: &'a Observed<'_>, plan: &Plan) -> Result<&'a BrokersView, Blocker> {
    let view = observed.brokers.as_ref().map_err(|error| (WaitReason::BrokersUnreachable, error.clone()))?;
    if observed.cluster.spec.rollout.paused {
        Err((WaitReason::Paused, "spec.rollout.paused is set".to_owned()))
    } else if !observed.cluster.spec.pool_ids().all(|pool| claims::is_template_current(observed, pool)) {
        Err((WaitReason::PodMissing, "the StatefulSet does not have the new claim template yet".to_owned()))
    } else if view.moving() > 0 {
        Err((WaitReason::Moving, format!("{} partitions are being reassigned", view.moving())))
    } else if let Some(outage) = tiered_storage::outage(observed, plan) {
        Err((WaitReason::Bucket, outage))
    } else {
        Ok(view)
    }
}

pub(super) fn has_enough_brokers(spec: &ClusterSpec) -> bool {
    spec.wanted_brokers().count() >= MIN_BROKERS
}

fn infeasible_reason(
    observed: &Observed<'_>,
    view: &BrokersView,
    due: &BTreeMap<i32, String>,
) -> Option<String> {
    let spec = &observed.cluster.spec;
    if !has_enough_brokers(spec) {
        return Some("replacing a volume needs at least 3 brokers; raise spec.replicas".to_owned());
    }
    due.keys().find_map(|broker| {
        let size = &spec.for_broker(*broker).storage.size;
        let limit = quantity::bytes(size)? * MAX_FILL;
        let shrinks = quantity::is_larger(observed.claims.get(broker)?.capacity.as_ref()?, size);
        match view.brokers.get(broker).filter(|_| shrinks && observed.is_available(*broker))?.bytes() {
            Some(bytes) if bytes as f64 <= limit => None,
            Some(bytes) => {
                Some(format!("broker {broker} holds {bytes} bytes, too many for a volume of {size}"))
            }
            None => Some(format!("broker {broker} did not report the size of its replicas")),
        }
    })
}

fn delete_stopped(observed: &Observed<'_>, broker: i32, plan: &mut Plan) -> Result<i32, Blocker> {
    let view = check_cluster(observed, plan)?;
    let has_stopped = observed.pods.get(&broker).is_some_and(|pod| pod.is_terminating && !pod.is_running);
    if let Some(claim) = observed.claims.get(&broker).filter(|claim| has_stopped && !claim.is_terminating) {
        check_redundant(view, broker).map_err(|message| (WaitReason::NotEnoughInSync, message))?;
        if let Some((other, _)) = view
            .brokers
            .iter()
            .find(|(id, other)| **id != broker && !other.is_caught_up && !needs_larger_volume(observed, **id))
        {
            return Err((WaitReason::BrokerNotBack, format!("broker {other} is not in sync")));
        }
        let reason = if comeback::is_left_behind(observed, broker) { MOVED_REASON } else { REASON };
        plan.steps.push(Step::DeleteClaim { claim: claim.clone(), reason });
    }
    Ok(broker)
}

/// Checks that every acknowledged record on a broker's volume is also on a running broker. The metadata is,
/// too: the controller answers only with a majority of the quorum.
fn check_redundant(view: &BrokersView, broker: i32) -> Result<(), String> {
    let mut held = view.partitions.iter().filter(|partition| partition.is_on(broker));
    // The partitions may come from a broker with stale metadata, while the counts come from the controller.
    let is_confirmed = view.brokers.get(&broker).is_none_or(|status| {
        !status.is_active
            && status.leaders == 0
            && usize::try_from(status.replicas) == Ok(held.clone().count())
    });
    if !is_confirmed {
        return Err(format!("the controller has not confirmed that broker {broker} is fenced"));
    }
    let is_active = |id| view.brokers.get(&id).is_some_and(|leader| leader.is_active);
    match held.find(|partition| !is_active(partition.leader) || partition.isr.contains(&broker)) {
        Some(partition) => Err(format!(
            "broker {broker} may hold the last in-sync replica of {}-{}",
            partition.topic, partition.partition
        )),
        None => Ok(()),
    }
}

/// Finishes the move of a broker whose pod was evicted before its turn, and is now pending.
fn recover_stranded(observed: &Observed<'_>, broker: i32, claim: &ClaimView, plan: &mut Plan) {
    let is_pending = observed.pods.get(&broker).is_some_and(|pod| pod.node.is_none() && !pod.is_terminating);
    if !is_pending || !comeback::is_left_behind(observed, broker) || observed.cluster.spec.rollout.paused {
        return;
    }
    if !roll::is_settled(observed, plan) || !claims::is_template_current(observed, PoolId::of(broker)) {
        return;
    }
    // A stopped broker cannot report the size of its replicas.
    let size = &observed.cluster.spec.for_broker(broker).storage.size;
    let checked = if claim.size.as_ref().is_some_and(|present| quantity::is_larger(present, size)) {
        Err(format!("its replicas may not fit into {size}"))
    } else {
        check_releasable(observed, broker)
    };
    match checked {
        Ok(()) => plan.steps.push(Step::DeleteClaim { claim: claim.clone(), reason: MOVED_REASON }),
        Err(cause) => {
            plan.storage_blocked = Some(format!(
                "{} is kept although no node of spec.podTemplate reaches it: {cause}; if this persists, revert \
                 spec.podTemplate",
                claim.name
            ));
        }
    }
}

fn recover_lost_node(observed: &Observed<'_>, broker: i32, claim: &ClaimView, plan: &mut Plan) {
    let timeout = observed.cluster.spec.storage.lost_node_timeout_seconds;
    let (Some(timeout), Some(lost), Ok(view)) = (timeout, claim.node_lost_seconds, &observed.brokers) else {
        return;
    };
    let mut message = format!("the node of {} is lost; the volume is replaced after {timeout} s", claim.name);
    if lost >= timeout {
        match (check_redundant(view, broker), observed.pods.get(&broker)) {
            (Err(reason), _) => {
                message = format!("{} is kept although its node is lost: {reason}", claim.name);
                plan.storage_blocked = Some(message.clone());
            }
            (Ok(()), _) if !claim.is_terminating => {
                plan.steps.push(Step::DeleteClaim {
                    claim: claim.clone(),
                    reason: "the node of its volume is lost",
                });
            }
            (Ok(()), Some(pod)) => {
                plan.steps.push(Step::ForceDeletePod { pod: pod.name.clone(), uid: pod.uid.clone() })
            }
            (Ok(()), None) => {}
        }
    }
    plan.report(Operation::new(
        OperationKind::VolumeReplacement,
        Some(broker),
        Some(WaitReason::PodMissing),
        message,
        1,
    ));
}

/// True if a replacement may give up the deleted claim of `broker`: its pod was stopped or its node is lost, and
/// its records are on other brokers.
pub(super) fn is_released(observed: &Observed<'_>, broker: i32) -> bool {
    let has_stopped = observed.pods.get(&broker).is_some_and(|pod| pod.is_terminating && !pod.is_running);
    let timeout = observed.cluster.spec.storage.lost_node_timeout_seconds;
    let lost = observed.claims.get(&broker).and_then(|claim| claim.node_lost_seconds);
    let is_lost = lost.zip(timeout).is_some_and(|(lost, timeout)| lost >= timeout);
    (has_stopped || is_lost) && check_releasable(observed, broker).is_ok()
}

fn check_releasable(observed: &Observed<'_>, broker: i32) -> Result<(), String> {
    check_redundant(observed.brokers.as_ref().map_err(String::clone)?, broker)
}

/// Keeps a finalizer only while its broker is shutting down, its claim is about to be deleted, or its deleted
/// claim may hold the last copy of a record.
pub(super) fn remove_finalizers(observed: &Observed<'_>, plan: &mut Plan) {
    let is_cluster_deleted = observed.cluster.metadata.deletion_timestamp.is_some();
    for (&broker, pod) in observed.pods.iter().filter(|(_, pod)| pod.has_volume_finalizer) {
        let is_needed = if deleted_claims::is_at_risk(observed, broker) {
            !is_cluster_deleted && !is_released(observed, broker)
        } else {
            is_deciding(observed, broker, plan)
        };
        if !(pod.is_terminating && is_needed) {
            plan.steps.push(Step::RemoveFinalizer { pod: pod.name.clone() });
        } else if deleted_claims::is_at_risk(observed, broker)
            && !pod.is_running
            && let Err(cause) = check_releasable(observed, broker)
        {
            plan.refusals.push(RefusalReason::ClaimDeleted.with(format!(
                "pod {} has stopped, and its finalizer keeps the volume of its deleted claim: {cause}. If this \
                 persists, retain the volume before you remove the finalizer",
                pod.name
            )));
        }
    }
}

/// True until the decision to delete the claim of a stopped broker has been made and applied.
fn is_deciding(observed: &Observed<'_>, broker: i32, plan: &Plan) -> bool {
    let Some(own) = observed.claims.get(&broker).filter(|claim| !claim.is_terminating) else { return false };
    // The finalizer outlives the request by one reconciliation: a request that times out may still be applied.
    let deletes_own = |step: &Step| matches!(step, Step::DeleteClaim { claim, .. } if claim == own);
    observed.pods.get(&broker).is_some_and(|pod| pod.is_running) || plan.steps.iter().any(deletes_own)
}
