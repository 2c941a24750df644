//! Decides whether a broker would come back if its pod stopped now. Every planner that stops a pod asks here.
//!
//! A restart permit proves only that the cluster can spare the broker. The broker also needs its claim, and a node
//! that reaches its volume. If the spec or the node has changed in a way that could cost it that node,
//! [`super::scheduling_checks`] asks the scheduler. New images, volumes and security contexts are tried on a kubelet.
//!
//! Invariant: a pod stops only if its broker comes back with its data, has been drained, or gets a new volume
//! through [`super::replace`], which checks that other copies exist.

use super::scheduling_checks::{self, Answer, Target};
use super::{Disruption, Operation, OperationKind, Plan, Step, WaitReason, deleted_claims, replace};
use crate::cluster::{PoolId, UpdateStrategy};
use crate::launch::Launch;
use crate::names;
use crate::observed::{Observed, PodView};
use crate::scheduling::Requirements;
use crate::status::RefusalReason;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Comeback {
    WithData,
    /// The volume would be released, because its claim was deleted.
    WithoutClaim,
    /// The spec moves the broker to nodes that do not reach its volume, and allows a new one.
    OnNewVolume,
    /// The scheduler has not answered yet.
    Unknown,
    /// The next pod would stay pending. The message has the cause and the remedy.
    Never(String),
}

/// Answers for one broker. To ask is to intend a stop, so [`report`] names the brokers that cannot.
pub(super) fn ask(observed: &Observed<'_>, broker: i32, plan: &mut Plan) -> Comeback {
    let comeback = decide(observed, broker, plan);
    plan.comebacks.insert(broker, comeback.clone());
    comeback
}

fn decide(observed: &Observed<'_>, broker: i32, plan: &mut Plan) -> Comeback {
    let is_deleted = deleted_claims::is_at_risk(observed, broker);
    let in_place = if is_deleted { Comeback::WithoutClaim } else { Comeback::WithData };
    let Some(pod) = placed_pod(observed, broker) else {
        return if is_left_behind(observed, broker) { Comeback::OnNewVolume } else { in_place };
    };
    if let Some(remedy) = observed.template_faults.get(&PoolId::of(broker)).filter(|_| pod.is_running) {
        return Comeback::Never(format!("broker {broker} would not come back: {remedy}"));
    }
    // Both checks are asked, because the pod of one that is not would be deleted, and its answer lost.
    let placed = find_node(observed, broker, pod, in_place, plan);
    if !has_untried_launch(observed, broker, plan) || observed.cluster.spec.rollout.skip_scheduling_check {
        return placed;
    }
    match (scheduling_checks::ask(observed, broker, pod, Target::Start, plan), placed) {
        (Answer::Scheduled, placed) | (_, placed @ Comeback::Never(_)) => placed,
        (Answer::Pending, _) => Comeback::Unknown,
        (Answer::Unschedulable(cause), _) => Comeback::Never(format!(
            "broker {broker} would not come back: correct spec.podTemplate ({cause})"
        )),
    }
}

/// `in_place` is the answer if a node reaches the broker's present volume.
fn find_node(
    observed: &Observed<'_>,
    broker: i32,
    pod: &PodView,
    in_place: Comeback,
    plan: &mut Plan,
) -> Comeback {
    let spec = &observed.cluster.spec;
    let is_stricter = has_stricter_template(observed, broker, plan);
    // Nodes are often cordoned for the very maintenance for which a cluster hibernates.
    let has_obstacle = pod.node_obstacle.is_some() && !spec.hibernate;
    if !(is_stricter || has_obstacle) || spec.rollout.skip_scheduling_check {
        return in_place;
    }
    let cause = match scheduling_checks::ask(observed, broker, pod, Target::OwnVolume, plan) {
        Answer::Scheduled => return in_place,
        Answer::Pending => return Comeback::Unknown,
        Answer::Unschedulable(cause) => cause,
    };
    let never = |remedy: &str, cause: &str| {
        let obstacle = pod.node_obstacle.as_ref().map(|obstacle| format!("{obstacle}; ")).unwrap_or_default();
        Comeback::Never(format!("broker {broker} would not come back: {remedy} ({obstacle}{cause})"))
    };
    // A change of the nodes alone is no request to give up a volume.
    let is_moved = is_stricter && requirements(observed, broker).chooses_other_nodes(&pod.requirements);
    if !is_moved || in_place == Comeback::WithoutClaim || spec.storage.ephemeral {
        return never("give it a node with room, or revert spec.resources and spec.podTemplate", &cause);
    }
    if !may_replace(observed) {
        let remedy =
            "revert spec.podTemplate, or with 3 or more brokers set spec.storage.updateStrategy to Replace";
        return never(remedy, &cause);
    }
    match scheduling_checks::ask(observed, broker, pod, Target::NewVolume, plan) {
        Answer::Scheduled => Comeback::OnNewVolume,
        Answer::Pending => Comeback::Unknown,
        Answer::Unschedulable(cause) => never("add a node that suits spec.podTemplate, or revert it", &cause),
    }
}

fn requirements(observed: &Observed<'_>, broker: i32) -> Requirements {
    Requirements::wanted(&observed.cluster.spec.for_broker(broker))
}

/// The pod of a broker that has a node to lose.
fn placed_pod<'a>(observed: &'a Observed<'_>, broker: i32) -> Option<&'a PodView> {
    observed.pods.get(&broker).filter(|pod| pod.node.is_some() && !pod.is_terminating)
}

/// Admission may have changed a pod, so one from the current template is not compared with the spec.
fn outdated_pod<'a>(observed: &'a Observed<'_>, broker: i32, plan: &Plan) -> Option<&'a PodView> {
    placed_pod(observed, broker)
        .filter(|pod| pod.hash.as_ref() != plan.shape_of(broker).map(|shape| &shape.hash))
}

fn has_stricter_template(observed: &Observed<'_>, broker: i32, plan: &Plan) -> bool {
    outdated_pod(observed, broker, plan)
        .is_some_and(|pod| requirements(observed, broker).is_stricter_than(&pod.requirements))
}

/// A broker that is not running has nothing to lose.
fn has_untried_launch(observed: &Observed<'_>, broker: i32, plan: &Plan) -> bool {
    outdated_pod(observed, broker, plan).is_some_and(|pod| {
        pod.is_running
            && Launch::wanted(&observed.cluster.spec.pod_template).adds_to(&pod.requirements.launch)
    })
}

fn may_replace(observed: &Observed<'_>) -> bool {
    let spec = &observed.cluster.spec;
    spec.storage.update_strategy == UpdateStrategy::Replace && replace::has_enough_brokers(spec)
}

/// True if the claim records that the nodes of the spec do not reach its volume. That record tells a pod that the
/// spec has stranded from one that waits for a cordoned node.
pub(super) fn is_left_behind(observed: &Observed<'_>, broker: i32) -> bool {
    let claim = observed.claims.get(&broker).filter(|claim| !claim.is_terminating);
    let recorded = claim.and_then(|claim| claim.unreachable_from.as_ref());
    may_replace(observed) && recorded.is_some_and(|hash| *hash == requirements(observed, broker).nodes_hash())
}

/// Keeps a stricter template out of the StatefulSet until all brokers can follow it. An evicted pod would
/// otherwise be stranded by it.
pub(super) fn review_template(observed: &Observed<'_>, plan: &mut Plan) {
    let mut can_follow = true;
    for member in observed.members().wanted() {
        let templates = observed.set_of(member.id).zip(plan.shape_of(member.id));
        let has_new_template = templates.is_some_and(|(set, shape)| set.hash != shape.hash);
        let is_recorded = is_left_behind(observed, member.id);
        let is_concerned = has_stricter_template(observed, member.id, plan)
            || has_untried_launch(observed, member.id, plan)
            || placed_pod(observed, member.id).is_none()
            || (has_new_template && observed.template_faults.contains_key(&PoolId::of(member.id)));
        let comeback = if is_concerned { ask(observed, member.id, plan) } else { Comeback::WithData };
        let (follows, needs_record) = match comeback {
            Comeback::WithData | Comeback::WithoutClaim => (true, false),
            Comeback::OnNewVolume => (is_recorded, true),
            Comeback::Unknown => (false, is_recorded),
            Comeback::Never(_) => (false, false),
        };
        can_follow &= follows || !has_new_template;
        let value = needs_record.then(|| requirements(observed, member.id).nodes_hash());
        if let Some(claim) =
            member.claim.filter(|claim| !claim.is_terminating && claim.unreachable_from != value)
        {
            plan.steps.push(Step::AnnotateClaim {
                claim: claim.clone(),
                key: names::UNREACHABLE_FROM,
                value,
            });
        }
    }
    if !can_follow {
        plan.holds_pods = true;
        report_wait(None, plan);
    }
}

/// Reports the brokers whose stop has to wait.
pub(super) fn report(plan: &mut Plan) {
    // The scheduler's messages are long, so only the first is shown.
    let refusal = plan.comebacks.values().find_map(|comeback| match comeback {
        Comeback::Never(message) => Some(RefusalReason::Unschedulable.with(message)),
        _ => None,
    });
    plan.refusals.extend(refusal);
    let mut all = plan.comebacks.iter();
    if let Some((&broker, _)) =
        all.find(|(_, comeback)| matches!(comeback, Comeback::Unknown | Comeback::Never(_)))
    {
        report_wait(Some(broker), plan);
    }
}

fn report_wait(broker: Option<i32>, plan: &mut Plan) {
    let message = "waiting until each broker that has to stop would get a node and start".to_owned();
    let wait = Some(WaitReason::Scheduling);
    plan.report(Operation::new(OperationKind::Roll, broker, wait, message, plan.restarts.len()));
}

/// The first broker that a plan would stop against the module's invariant.
pub(super) fn find_stranded(observed: &Observed<'_>, plan: &mut Plan) -> Option<i32> {
    // A StatefulSet that is created without replicas stops the pods that it adopts, although no disruption is planned.
    let is_hibernated = |broker: &i32| {
        plan.shape_of(*broker).is_some_and(|shape| shape.replicas == 0 && !shape.is_empty_pool)
            && observed.set_of(*broker).is_none_or(|set| set.replicas > 0)
    };
    let hibernated: Vec<i32> = observed.pods.keys().copied().filter(is_hibernated).collect();
    let stops: Vec<(i32, bool)> = match &plan.disruption {
        _ if !hibernated.is_empty() => hibernated.iter().map(|broker| (*broker, false)).collect(),
        Some(Disruption::Restart(choices)) => {
            choices.iter().map(|choice| (choice.broker, choice.replaces_volume)).collect()
        }
        Some(Disruption::Recreate(brokers)) => brokers.iter().map(|broker| (*broker, false)).collect(),
        Some(Disruption::Remove { .. } | Disruption::Hibernate) | None => Vec::new(),
    };
    let stranded = stops.into_iter().find(|&(broker, replaces_volume)| match ask(observed, broker, plan) {
        Comeback::WithData => false,
        Comeback::WithoutClaim | Comeback::OnNewVolume => !replaces_volume,
        Comeback::Unknown | Comeback::Never(_) => true,
    });
    stranded.map(|(broker, _)| broker)
}
