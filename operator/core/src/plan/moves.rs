//! Plans the reassignments that drain brokers and fill new ones, with the controller's placement algorithm.

use super::size::Size;
use super::{Operation, OperationKind, Plan, Step, WaitReason};
use crate::observed::{BrokersView, Observed};
use ottla_core::placement::{self, Availability, Broker};
use ottla_types::BrokerId;

/// The reassignment of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    pub topic: String,
    pub partition: i32,
    /// The target replicas, preferred leader first.
    pub replicas: Vec<i32>,
}

pub(super) fn plan(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    let Ok(view) = &observed.brokers else { return };
    if size.is_hibernating {
        return;
    }
    // A scale-down that a replication factor blocks must not start draining.
    let is_refused = plan
        .operation
        .as_ref()
        .is_some_and(|operation| operation.wait == Some(WaitReason::ReplicationFactor));
    if !size.leaving.is_empty() && !is_refused {
        drain(observed, view, size, plan);
    } else if size.leaving.is_empty() && plan.listener_faults.iter().all(|fault| fault.broker.is_none()) {
        // A broker that clients cannot reach must not be given partitions.
        spread(observed, view, plan);
    }
}

fn drain(observed: &Observed<'_>, view: &BrokersView, size: &Size, plan: &mut Plan) {
    let left = view
        .partitions
        .iter()
        .filter(|partition| size.leaving.iter().any(|&broker| partition.is_on(broker)))
        .count();
    let mut message = format!("{left} partitions remain on draining brokers {:?}", size.leaving);
    let mut wait = WaitReason::Moving;
    if left > 0 {
        let leaving: Vec<BrokerId> = size.leaving.iter().copied().map(BrokerId).collect();
        let (candidates, assignments) = (placement_brokers(view, &size.leaving), assignments(view));
        let shrunk =
            shrink(&assignments, &leaving, usize::try_from(observed.cluster.spec.replicas).unwrap_or(1));
        let moves = if shrunk.is_empty() {
            placement::drain(&candidates, &assignments, &leaving, seed(observed))
        } else {
            Ok(shrunk)
        };
        match moves {
            Ok(moves) => push(observed, view, moves, plan),
            Err(error) => {
                message = format!("{message}; {error}");
                wait = WaitReason::ReplicationFactor;
            }
        }
    } else {
        message = format!("brokers {:?} are drained and are being removed", size.leaving);
        wait = WaitReason::PodStopping;
    }
    plan.report(Operation::new(OperationKind::ScaleDown, None, Some(wait), message, left));
}

fn spread(observed: &Observed<'_>, view: &BrokersView, plan: &mut Plan) {
    let recorded =
        observed.cluster.status.as_ref().map(|status| status.spreading.as_slice()).unwrap_or_default();
    if !observed.cluster.spec.rollout.spread || view.partitions.is_empty() {
        if !recorded.is_empty() {
            plan.steps.push(Step::RecordSpreading(Vec::new()));
        }
        return;
    }
    let is_new = |id: i32| {
        let Some(broker) = view.brokers.get(&id) else { return false };
        broker.is_active && !broker.is_cordoned && broker.replicas == 0
    };
    let new: Vec<i32> = view.brokers.keys().copied().filter(|&id| is_new(id)).collect();
    if recorded.is_empty() && new.is_empty() {
        return;
    }
    let moves = placement::rebalance(&placement_brokers(view, &[]), &assignments(view), seed(observed));
    if recorded.is_empty() {
        if !moves.is_empty() {
            // The ids are stored first, because a broker no longer counts as new once it hosts a replica.
            plan.steps.push(Step::RecordSpreading(new));
        }
        return;
    }
    if moves.is_empty() && view.moving() == 0 {
        plan.steps.push(Step::RecordSpreading(Vec::new()));
        return;
    }
    let remaining = moves.len().max(view.moving());
    let message = format!("rebalancing {remaining} partitions onto new brokers {recorded:?}");
    let wait = Some(WaitReason::Moving);
    push(observed, view, moves, plan);
    plan.report(Operation::new(OperationKind::Spread, None, wait, message, remaining));
}

/// Adds as many reassignments to the plan as `spec.rollout.maxMoves` allows.
fn push(observed: &Observed<'_>, view: &BrokersView, moves: Vec<placement::Move>, plan: &mut Plan) {
    let max_moves = usize::try_from(observed.cluster.spec.rollout.max_moves).unwrap_or(1);
    let room = max_moves.saturating_sub(view.moving());
    let moves: Vec<Move> = moves
        .into_iter()
        .filter_map(|planned| {
            let partition =
                view.partitions.get(planned.partition).filter(|partition| !partition.is_moving)?;
            let replicas = planned.replicas.iter().map(|id| id.0).collect();
            Some(Move { topic: partition.topic.clone(), partition: partition.partition, replicas })
        })
        .take(room)
        .collect();
    if !moves.is_empty() {
        plan.steps.push(Step::Move(moves));
    }
}

/// Removes leaving replicas from partitions that have more replicas than `brokers`. These belong to internal
/// topics, because any other such partition blocks the scale-down.
fn shrink(assignments: &[Vec<BrokerId>], leaving: &[BrokerId], brokers: usize) -> Vec<placement::Move> {
    let oversized = assignments.iter().cloned().enumerate().filter(|(_, replicas)| replicas.len() > brokers);
    oversized
        .map(|(partition, mut replicas)| {
            replicas.sort_by_key(|id| leaving.contains(id));
            replicas.truncate(brokers);
            placement::Move { partition, replicas }
        })
        .collect()
}

/// Converts the brokers to the input of replica placement. Those in `leaving` accept no replicas.
pub(crate) fn placement_brokers(view: &BrokersView, leaving: &[i32]) -> Vec<Broker> {
    let each = view.brokers.iter().map(|(&id, broker)| {
        let availability = if broker.is_cordoned || leaving.contains(&id) {
            Availability::Cordoned
        } else if broker.is_active {
            Availability::Active
        } else {
            Availability::Inactive
        };
        let on = |partition: &&crate::observed::PartitionView| partition.replicas.contains(&id);
        let replicas = view.partitions.iter().filter(on).count();
        let leaders =
            view.partitions.iter().filter(|partition| partition.replicas.first() == Some(&id)).count();
        Broker {
            availability,
            replicas: u32::try_from(replicas).unwrap_or(u32::MAX),
            leaders: u32::try_from(leaders).unwrap_or(u32::MAX),
            ..Broker::new(BrokerId(id), broker.rack.clone())
        }
    });
    each.collect()
}

fn assignments(view: &BrokersView) -> Vec<Vec<BrokerId>> {
    view.partitions
        .iter()
        .map(|partition| partition.replicas.iter().copied().map(BrokerId).collect())
        .collect()
}

/// The seed is stable for a cluster, so that a reconciliation does not undo the moves of the previous one.
fn seed(observed: &Observed<'_>) -> u64 {
    let uid = observed.cluster.metadata.uid.as_deref().unwrap_or_default();
    uid.bytes().fold(0, |seed, byte| ottla_types::random::mix(seed ^ u64::from(byte)))
}
