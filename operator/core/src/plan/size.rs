//! Plans scaling and hibernation.
//!
//! A scale-down removes one broker at a time, highest id first, and only after the cluster reports that the
//! broker hosts no replica and is not a voter. Restoring `spec.replicas` cancels it at any point.

use super::scale_down::{self, Review, Verdict};
use super::{Disruption, Operation, OperationKind, Plan, Step, WaitReason, founding};
use crate::cluster::MAX_REPLICAS;
use crate::members::{Member, ids_of_set};
use crate::observed::{BrokerView, Observed};
use crate::status::RefusalReason;

/// The size of the cluster in this reconciliation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Size {
    /// The replica count to apply to the StatefulSet.
    pub replicas: i32,
    /// The number of brokers before this reconciliation.
    pub current: i32,
    /// The ids of the brokers to drain and remove.
    pub leaving: Vec<i32>,
    /// Whether those brokers may leave.
    pub review: Review,
    pub is_hibernating: bool,
}

impl Size {
    /// The ids of the brokers for which the StatefulSet keeps a pod after this reconciliation.
    pub fn planned(&self) -> impl Iterator<Item = i32> + use<> {
        ids_of_set(self.replicas)
    }
}

pub(super) fn decide(observed: &Observed<'_>) -> Size {
    let spec = &observed.cluster.spec;
    let set = observed.set.as_ref().map_or(0, |set| set.replicas);
    // After hibernation or a deleted StatefulSet, the status supplies the size, so no undrained broker is
    // dropped.
    let current = if set > 0 { set } else { last_known_size(observed) };
    let current = if founding::can_shrink(observed) { current.min(spec.replicas) } else { current };
    // Registered brokers without a pod are removed too, or they would keep their seats in the quorum.
    let registered = observed.brokers.as_ref().ok().and_then(|view| view.brokers.keys().next_back().copied());
    let highest = current.max(registered.map_or(0, |id| id + 1));
    let leaving: Vec<i32> = (spec.replicas..highest).collect();
    let review = scale_down::review(observed, &leaving);
    let replicas = if spec.hibernate {
        0
    } else if set == 0 || current <= spec.replicas {
        spec.replicas.max(current)
    } else if review.verdict == Verdict::Allowed && can_remove_last(observed, current) {
        current - 1
    } else {
        current
    };
    Size { replicas, current, leaving, review, is_hibernating: spec.hibernate }
}

/// One more than the highest broker id among the pods and in the status, either of which may be forged.
fn last_known_size(observed: &Observed<'_>) -> i32 {
    let recorded = observed.cluster.status.iter().flat_map(|status| &status.brokers).map(|broker| broker.id);
    let pods = observed.pods.keys().copied();
    recorded.chain(pods).filter(|id| (0..MAX_REPLICAS).contains(id)).max().map_or(0, |highest| highest + 1)
}

/// True if the last broker is cordoned and drained, and no other removal or restart is in progress.
fn can_remove_last(observed: &Observed<'_>, current: i32) -> bool {
    let (Ok(brokers), last) = (&observed.brokers, current - 1) else { return false };
    let blocks_removal =
        |(id, broker): (&i32, &BrokerView)| broker.is_voter || !broker.is_active && brokers.is_empty(*id);
    if brokers.brokers.range(current..).any(blocks_removal) {
        // Brokers without a pod are unregistered first, so that the running voters keep their majority.
        return false;
    }
    let is_uncordoned = brokers.brokers.get(&last).is_some_and(|broker| !broker.is_cordoned);
    let any_terminating = observed.pods.values().any(|pod| pod.is_terminating);
    !is_uncordoned && !any_terminating && brokers.is_empty(last)
}

pub(super) fn plan(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    if size.is_hibernating {
        hibernate(observed, plan);
        return;
    }
    if let Ok(brokers) = &observed.brokers {
        follow_review(observed, size, plan);
        if size.replicas < size.current && observed.set.as_ref().is_some_and(|set| set.replicas > 0) {
            plan.disruption = Some(Disruption::Remove { broker: size.current - 1 });
        }
        // Without the StatefulSet, it is not known which pods will return.
        for member in observed.members().removed().filter(|_| observed.set.is_some()) {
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
        Verdict::Blocked(wait, message) => {
            plan.refusals.push(RefusalReason::ScaleDownRefused.with(message));
            plan.report(waiting(*wait, message.clone()));
            uncordon_remaining(observed, &[], plan);
        }
    }
}

fn hibernate(observed: &Observed<'_>, plan: &mut Plan) {
    if observed.set.as_ref().is_some_and(|set| set.replicas > 0) {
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
    let set = observed.set.as_ref().map_or(0, |set| set.replicas);
    let is_new = observed.cluster.status.as_ref().is_none_or(|status| status.cluster_id.is_none());
    let missing = size.planned().filter(|id| !observed.pods.get(id).is_some_and(|pod| pod.is_ready)).count();
    let kind = match set {
        _ if is_new => OperationKind::Create,
        0 if observed.set.is_none() && !observed.pods.is_empty() => return,
        0 => OperationKind::Wake,
        set if set < size.replicas => OperationKind::ScaleUp,
        // At an unchanged size, a missing pod is a restart rather than a scaling operation.
        _ => return,
    };
    if missing > 0 {
        let problem = observed.pods.values().find_map(|pod| pod.problem.clone());
        let message =
            problem.unwrap_or_else(|| format!("{missing} of {} brokers are not ready yet", size.replicas));
        plan.report(Operation::new(kind, None, Some(WaitReason::PodMissing), message, missing));
    }
}

/// Keeps work in progress until its last broker is available.
pub(super) fn await_brokers(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    use OperationKind::{Create, Recovery, Roll, ScaleUp, Spread, VolumeReplacement, Wake};
    let is_created = |member: Member<'_>| {
        member.pod.is_some() && (observed.cluster.spec.storage.ephemeral || member.claim.is_some())
    };
    if observed.set.as_ref().is_some_and(|set| set.is_settled) && !observed.members().in_set().all(is_created)
    {
        plan.steps.push(Step::RetryPodCreation);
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
