//! Plans the steps of scaling and hibernation, for the sizes that [`super::size`] has decided.

use super::scale_down::Verdict;
use super::size::{Removal, Size};
use super::{Disruption, Operation, OperationKind, Plan, Step, WaitReason};
use crate::cluster::PoolId;
use crate::members::Member;
use crate::observed::Observed;
use crate::status::RefusalReason;
use std::collections::BTreeSet;

pub(super) fn plan(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    if size.is_hibernating {
        hibernate(observed, plan);
        return;
    }
    if let Ok(brokers) = &observed.brokers {
        follow_review(observed, size, plan);
        match size.removal {
            Some(Removal::Now(broker)) => plan.disruption = Some(Disruption::Remove { broker }),
            Some(Removal::AfterClientRefresh { broker, seconds }) => {
                let message = format!(
                    "broker {broker} is drained, and runs for {seconds} s more so that idle clients find the other pools"
                );
                let wait = Some(WaitReason::ClientRefresh);
                plan.report(Operation::new(OperationKind::ScaleDown, Some(broker), wait, message, 0));
            }
            None => {}
        }
        // Without its StatefulSet, it is not known which pods of a pool will return.
        let is_known =
            |pool: PoolId| observed.size_of(pool).is_some() || !observed.cluster.spec.has_pool(pool);
        for member in observed.members().removed().filter(|member| is_known(PoolId::of(member.id))) {
            let is_fenced = member.registration.is_some_and(|registration| !registration.is_active);
            if member.pod.is_none() && is_fenced && brokers.is_empty(member.id) {
                plan.steps.push(Step::Unregister { broker: member.id });
            }
        }
    } else if !size.leaving.is_empty() {
        let message = "cannot verify the drain because the brokers are unreachable".to_owned();
        let wait = Some(WaitReason::BrokersUnreachable);
        plan.report(Operation::new(OperationKind::ScaleDown, None, wait, message, size.leaving.len()));
    }
    report_starting(observed, size, plan);
}

/// Cordons the leaving brokers only if their scale-down is allowed.
fn follow_review(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    let waiting = |wait, message| {
        Operation::new(OperationKind::ScaleDown, None, Some(wait), message, size.leaving.len())
    };
    plan.tolerance_loss.clone_from(&size.review.loss);
    match &size.review.verdict {
        Verdict::Allowed => {
            cordon_leaving(observed, &size.leaving, plan);
            uncordon_remaining(observed, &size.leaving, plan);
        }
        Verdict::Undecided => {
            plan.needs_topic_rules |= observed.topic_rules.is_none();
            let message = "cannot review the scale-down without the rules of the topics".to_owned();
            plan.report(waiting(WaitReason::Refused, message));
        }
        Verdict::Waiting(wait, message) => {
            plan.report(waiting(*wait, message.clone()));
            uncordon_remaining(observed, &size.leaving, plan);
        }
        Verdict::Blocked(wait, message) => {
            plan.refusals.push(RefusalReason::ScaleDownRefused.with(message));
            plan.report(waiting(*wait, message.clone()));
            uncordon_remaining(observed, &[], plan);
        }
    }
}

fn hibernate(observed: &Observed<'_>, plan: &mut Plan) {
    if observed.is_awake() {
        plan.disruption = Some(Disruption::Hibernate);
    }
    let needs_permit = |id: &i32| {
        let broker = observed.brokers.as_ref().ok().and_then(|view| view.brokers.get(id));
        broker.is_some_and(|broker| broker.is_active && broker.permit.is_none())
    };
    if observed.pods.keys().any(needs_permit) {
        plan.steps.push(Step::PermitAll);
    }
    if !observed.pods.is_empty() {
        let message = "stopping all brokers and keeping their volumes".to_owned();
        plan.report(Operation::new(
            OperationKind::Hibernate,
            None,
            Some(WaitReason::PodStopping),
            message,
            observed.pods.len(),
        ));
    }
}

/// Cordons the brokers that a scale-down removes.
fn cordon_leaving(observed: &Observed<'_>, leaving: &[i32], plan: &mut Plan) {
    let recorded =
        observed.cluster.status.as_ref().map(|status| status.leaving.as_slice()).unwrap_or_default();
    let registered = observed.brokers.as_ref().map(|view| &view.brokers).ok();
    let mut all: Vec<i32> = recorded.iter().chain(leaving).copied().collect();
    all.sort_unstable();
    all.dedup();
    if all != recorded {
        // The ids are stored first, so that the operator later uncordons only the brokers that it cordoned.
        plan.steps.push(Step::RecordLeaving(all));
    }
    for &broker in leaving {
        if registered.and_then(|brokers| brokers.get(&broker)).is_some_and(|view| !view.is_cordoned) {
            plan.steps.push(Step::Cordon { broker, cordoned: true });
        }
    }
}

/// Uncordons the brokers whose removal was cancelled, and then drops them from `status.leaving`.
fn uncordon_remaining(observed: &Observed<'_>, leaving: &[i32], plan: &mut Plan) {
    let (Some(status), Ok(view)) = (&observed.cluster.status, &observed.brokers) else { return };
    let returning = status.leaving.iter().filter(|broker| !leaving.contains(broker));
    let mut is_done = true;
    for &broker in returning.filter(|broker| observed.member(**broker).is_wanted) {
        if view.brokers.get(&broker).is_some_and(|view| view.is_cordoned) {
            plan.steps.push(Step::Cordon { broker, cordoned: false });
            is_done = false;
        }
    }
    if is_done && status.leaving.iter().any(|broker| !leaving.contains(broker)) {
        plan.steps.push(Step::RecordLeaving(leaving.to_vec()));
    }
}

/// Reports the progress of a creation, a scale-up, or the end of hibernation.
fn report_starting(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    let starts_pod = size.planned().any(|id| !observed.member(id).is_in_set);
    let is_recreating = observed.pods.keys().any(|id| observed.set_of(*id).is_none());
    let is_new = observed.cluster.status.as_ref().is_none_or(|status| status.cluster_id.is_none());
    let missing = size.planned().filter(|id| !observed.pods.get(id).is_some_and(|pod| pod.is_ready)).count();
    let kind = if is_new {
        OperationKind::Create
    } else if is_recreating || !starts_pod {
        // At an unchanged size, a missing pod is a restart rather than a scaling operation.
        return;
    } else if observed.is_awake() {
        OperationKind::ScaleUp
    } else {
        OperationKind::Wake
    };
    if missing > 0 {
        let problem = observed.pods.values().find_map(|pod| pod.problem.clone());
        let message = problem
            .unwrap_or_else(|| format!("{missing} of {} brokers are not ready yet", size.planned().count()));
        plan.report(Operation::new(kind, None, Some(WaitReason::PodMissing), message, missing));
    }
}

/// Keeps work in progress until its last broker is available.
pub(super) fn await_brokers(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    use OperationKind::{Create, Recovery, Roll, ScaleUp, Spread, VolumeReplacement, Wake};
    let is_created = |member: Member<'_>| {
        member.pod.is_some() && (observed.cluster.spec.storage.ephemeral || member.claim.is_some())
    };
    let uncreated = observed.members().in_set().filter(|member| !is_created(*member)).map(|member| member.id);
    let overdue = uncreated.filter(|id| observed.set_of(*id).is_some_and(|set| set.is_settled));
    let pools: BTreeSet<PoolId> = overdue.map(PoolId::of).collect();
    if !pools.is_empty() {
        plan.steps.push(Step::RetryPodCreation(pools));
    }
    let pending: Vec<i32> = size.planned().filter(|id| !observed.is_available(*id)).collect();
    let Some(&broker) = pending.first() else { return };
    let previous = observed.cluster.status.as_ref().and_then(|status| status.step.as_ref());
    let continued = [Create, Wake, ScaleUp, Spread, Roll, VolumeReplacement, Recovery]
        .into_iter()
        .find(|kind| previous.is_some_and(|step| step.kind == kind.as_str()))
        // The rebalancing onto the first new brokers can end before the last one has started.
        .map(|kind| if kind == Spread { ScaleUp } else { kind });
    let has_unregistered =
        observed.brokers.as_ref().is_ok_and(|view| pending.iter().any(|id| !view.brokers.contains_key(id)));
    let Some(kind) = continued.or(has_unregistered.then_some(ScaleUp)) else { return };
    let wait = if matches!(kind, Roll | VolumeReplacement | Recovery) {
        WaitReason::BrokerNotBack
    } else {
        WaitReason::PodMissing
    };
    let problem = observed.pods.get(&broker).and_then(|pod| pod.problem.as_deref());
    let message = format!("broker {broker}: {}", problem.unwrap_or("not ready yet"));
    plan.report(Operation::new(kind, Some(broker), Some(wait), message, pending.len()));
}
