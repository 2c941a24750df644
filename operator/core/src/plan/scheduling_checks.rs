//! Asks the scheduler or a kubelet about a broker's next pod, through a small pod with the same requirements.
//!
//! This needs no right to read nodes or volumes, and makes an autoscaler add the node that the broker will need.

use super::{Plan, Step};
use crate::cluster::PoolId;
use crate::objects::{self, SchedulingQuestion};
use crate::observed::{Observed, PodView};
use k8s_openapi::jiff::SignedDuration;

/// The time that an autoscaler gets before a pending pod counts as unschedulable. A later node still counts.
const SCHEDULING_TIMEOUT: SignedDuration = SignedDuration::from_mins(1);
/// An older success is asked for again, because nodes come and go during a long rollout.
const MAX_AGE: SignedDuration = SignedDuration::from_mins(5);

/// Where the broker's next pod would have to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// The node must reach the broker's volume, if it keeps one.
    OwnVolume,
    NewVolume,
    /// Any suitable node, whose kubelet must also start the containers.
    Start,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Answer {
    Scheduled,
    Pending,
    /// The message is that of the scheduler or the kubelet.
    Unschedulable(String),
}

/// Returns the answer so far, and plans the pod that asks if it is missing.
pub(super) fn ask(
    observed: &Observed<'_>,
    broker: i32,
    pod: &PodView,
    target: Target,
    plan: &mut Plan,
) -> Answer {
    let Some(shape) = plan.shapes.get(&PoolId::of(broker)) else { return Answer::Pending };
    let kept =
        observed.claims.get(&broker).filter(|claim| target == Target::OwnVolume && !claim.is_terminating);
    // A volume cannot be brought back, so the answer for a new one must know where the other brokers have moved.
    let neighbours = observed.pods.values().filter(|_| target == Target::NewVolume);
    let nodes: Vec<&String> = neighbours.filter_map(|neighbour| neighbour.node.as_ref()).collect();
    let inputs = format!("{} {} {} {:?} {nodes:?}", shape.hash, pod.uid, kept.is_some(), pod.node_obstacle);
    let question = SchedulingQuestion {
        name: match target {
            Target::OwnVolume => format!("{}-restart-check", pod.name),
            Target::Start => format!("{}-start-check", pod.name),
            Target::NewVolume => format!("{}-move-check", pod.name),
        },
        hash: objects::stable_hash(inputs.as_bytes()),
        claim: kept.map(|claim| claim.name.clone()),
        leaves_node: target == Target::NewVolume || pod.node_obstacle.is_some(),
    };
    let Some(check) = observed.scheduling_checks.get(&question.name) else {
        if plan.scheduling_checks.insert(question.name.clone()) {
            let build =
                if target == Target::Start { objects::start_check } else { objects::scheduling_check };
            let asking = build(observed.cluster, shape, pod, &question);
            plan.steps.push(Step::CheckScheduling(Box::new(asking)));
        }
        return Answer::Pending;
    };
    let age = observed.now.duration_since(check.created_at);
    let has_passed = if target == Target::Start { check.has_started } else { check.is_scheduled };
    if check.hash != question.hash || has_passed && age > MAX_AGE {
        return Answer::Pending;
    }
    plan.scheduling_checks.insert(question.name);
    match &check.problem {
        _ if has_passed => Answer::Scheduled,
        Some(cause) if age >= SCHEDULING_TIMEOUT => Answer::Unschedulable(cause.clone()),
        _ => Answer::Pending,
    }
}

/// Deletes the pods whose answers are outdated or were not asked for.
pub(super) fn delete_unused(observed: &Observed<'_>, plan: &mut Plan) {
    for (name, check) in &observed.scheduling_checks {
        if !plan.scheduling_checks.contains(name) {
            plan.steps.push(Step::DeleteSchedulingCheck { name: name.clone(), uid: check.uid.clone() });
        }
    }
}
