//! Plans the reassignments that drain brokers and fill new ones, with the controller's placement algorithm.

use super::move_plans::{self, BALANCE, DRAIN, MovePlan, REBALANCE, SPREAD};
use super::scale_down::Verdict;
use super::size::Size;
use super::{Operation, OperationKind, Plan, Step, WaitReason, racks, room, tiered_storage};
use crate::cluster::Role;
use crate::observed::{BrokersView, Observed, PartitionView, TopicRulesView};
use ottla_metadata::placement::{self, AllowedRacks, Availability, Broker, PlacementError};
use ottla_types::BrokerId;
use ottla_types::move_plan::{MAX_PLAN_MOVES, MovePlanState, MovePlanStatus};
use std::collections::BTreeSet;

pub(super) fn plan(observed: &Observed<'_>, size: &Size, plan: &mut Plan) {
    let Ok(view) = &observed.brokers else { return };
    if size.is_hibernating {
        return;
    }
    match size.review.verdict {
        Verdict::Allowed if !size.leaving.is_empty() => drain(observed, view, size, plan),
        Verdict::Allowed => {
            if !DRAIN.cancel(view, plan) {
                spread(observed, view, plan);
            }
        }
        Verdict::Undecided => {}
        Verdict::Waiting(..) => _ = cancel_other_move(observed, view, plan),
        Verdict::Blocked(..) => _ = DRAIN.cancel(view, plan),
    }
}

fn drain(observed: &Observed<'_>, view: &BrokersView, size: &Size, plan: &mut Plan) {
    let is_left = |partition: &&PartitionView| size.leaving.iter().any(|&broker| partition.is_on(broker));
    let left = view.partitions.iter().filter(is_left).count();
    let message = format!("{left} partitions remain on draining brokers {:?}", size.leaving);
    let mut operation =
        Operation::new(OperationKind::ScaleDown, None, Some(WaitReason::Moving), message, left);
    // These plans were computed for more brokers, and a paused one would keep its partitions from the drain.
    let is_reverting =
        SPREAD.cancel(view, plan) | cancel_balancing(view, plan) | cancel_other_move(observed, view, plan);
    if left == 0 {
        DRAIN.cancel(view, plan);
        operation.message = format!("brokers {:?} are drained and are being removed", size.leaving);
        operation.wait = Some(WaitReason::PodStopping);
    } else if !is_reverting && !follow(observed, DRAIN, &drain_reason(observed), &mut operation, plan) {
        begin_drain(observed, view, size, &mut operation, plan);
    }
    plan.report(operation);
}

/// Starts the moves, or says in `operation` why they cannot start.
fn begin_drain(
    observed: &Observed<'_>,
    view: &BrokersView,
    size: &Size,
    operation: &mut Operation,
    plan: &mut Plan,
) {
    if let Some(outage) = tiered_storage::outage(observed, plan) {
        operation.message += &format!("; {outage}");
        operation.wait = Some(WaitReason::Bucket);
        return;
    }
    let Some(rules) = plan.topic_rules(observed) else { return };
    match drain_moves(observed, view, rules, &size.leaving) {
        Ok(moves) => plan.steps.extend(start(observed, view, DRAIN, drain_reason(observed), moves)),
        Err(error) => {
            operation.message += &format!("; {error}");
            operation.wait = Some(match error {
                PlacementError::BrokerDown { .. } => WaitReason::BrokerNotBack,
                _ => WaitReason::ReplicationFactor,
            });
        }
    }
}

fn cancel_balancing(view: &BrokersView, plan: &mut Plan) -> bool {
    REBALANCE.cancel(view, plan) | BALANCE.cancel(view, plan)
}

/// Identifies the sizes for which a drain was computed.
pub(super) fn drain_reason(observed: &Observed<'_>) -> String {
    let spec = &observed.cluster.spec;
    let pools = spec.pools.iter().filter(|pool| pool.replicas > 0 && pool.has_role(Role::Broker));
    let others: BTreeSet<String> =
        pools.map(|pool| format!(", and {} in pool {}", pool.replicas, pool.name)).collect();
    format!("scaling down to {} brokers{}", spec.replicas, String::from_iter(others))
}

/// Reverts the copies of a move between other pools, whose targets may now be leaving themselves.
fn cancel_other_move(observed: &Observed<'_>, view: &BrokersView, plan: &mut Plan) -> bool {
    let is_other = DRAIN.unfinished(view).is_some_and(|stored| stored.reason != drain_reason(observed));
    is_other && !observed.cluster.spec.pools.is_empty() && DRAIN.cancel(view, plan)
}

pub(super) fn drain_moves(
    observed: &Observed<'_>,
    view: &BrokersView,
    rules: &TopicRulesView,
    leaving_ids: &[i32],
) -> Result<Vec<placement::Move>, PlacementError> {
    let leaving: Vec<BrokerId> = leaving_ids.iter().copied().map(BrokerId).collect();
    let assignments = assignments(view);
    let shrunk = shrink(&assignments, &leaving, observed.cluster.spec.wanted_brokers().count());
    if !shrunk.is_empty() {
        return Ok(shrunk);
    }
    let brokers = placement_brokers(view, leaving_ids);
    let allowed = allowed_racks(view, rules);
    let by_counts = placement::drain(&brokers, &assignments, &allowed, &leaving, seed(observed))?;
    Ok(room::fit(view, &brokers, &assignments, &allowed, by_counts))
}

fn spread(observed: &Observed<'_>, view: &BrokersView, plan: &mut Plan) {
    let recorded =
        observed.cluster.status.as_ref().map(|status| status.spreading.as_slice()).unwrap_or_default();
    if !observed.cluster.spec.rollout.spread || view.partitions.is_empty() {
        SPREAD.cancel(view, plan);
        plan.steps.extend((!recorded.is_empty()).then(|| Step::RecordSpreading(Vec::new())));
        return;
    }
    let open = view.data_brokers().filter(|(_, it)| !it.is_cordoned && (it.is_active || it.replicas > 0));
    let reason = format!("spreading over {} brokers", open.clone().count());
    let message = format!("rebalancing partitions onto new brokers {recorded:?}");
    let remaining = SPREAD.unfinished(view).map(MovePlanStatus::remaining);
    let wait = Some(WaitReason::Moving);
    let mut operation = Operation::new(OperationKind::Spread, None, wait, message, remaining.unwrap_or(0));
    if follow(observed, SPREAD, &reason, &mut operation, plan) {
        return plan.report(operation);
    }
    let new: Vec<i32> = open.filter(|(_, it)| it.replicas == 0).map(|(id, _)| *id).collect();
    // A broker that clients cannot reach must not be given partitions.
    let is_reachable = plan.listener_faults.iter().all(|fault| fault.broker.is_none())
        && new.iter().all(|id| observed.pods.get(id).is_some_and(|pod| pod.is_running));
    let must_wait =
        !is_reachable || racks::is_any_changing(observed) || tiered_storage::outage(observed, plan).is_some();
    if recorded.is_empty() && new.is_empty() || must_wait {
        return;
    }
    let Some(rules) = plan.topic_rules(observed) else {
        if !recorded.is_empty() {
            plan.report(operation);
        }
        return;
    };
    let is_done = new.is_empty() && has_spread(view, &reason);
    let moves = if is_done { Vec::new() } else { even_moves(observed, view, rules) };
    if recorded.is_empty() {
        // The ids are stored first, because a broker no longer counts as new once it hosts a replica.
        plan.steps.extend((!moves.is_empty()).then_some(Step::RecordSpreading(new)));
    } else if moves.is_empty() && view.moving() == 0 && remaining.is_none() {
        plan.steps.push(Step::RecordSpreading(Vec::new()));
    } else {
        operation.remaining = i32::try_from(moves.len().max(view.moving())).unwrap_or(i32::MAX);
        if !cancel_balancing(view, plan) {
            plan.steps.extend(start(observed, view, SPREAD, reason, moves));
        }
        plan.report(operation);
    }
}

/// True once a whole plan has run. The brokers have weighed it, so it may have left the counts uneven on purpose.
fn has_spread(view: &BrokersView, reason: &str) -> bool {
    let Some(stored) = SPREAD.find(view).filter(|stored| stored.reason == reason) else { return false };
    let is_whole =
        stored.state == MovePlanState::Completed && stored.skipped == 0 && stored.total < MAX_PLAN_MOVES;
    is_whole && DRAIN.find(view).is_none_or(|drain| drain.id < stored.id)
}

/// The moves that spread the replicas and the preferred leaders evenly.
pub(super) fn even_moves(
    observed: &Observed<'_>,
    view: &BrokersView,
    rules: &TopicRulesView,
) -> Vec<placement::Move> {
    placement::rebalance(
        &placement_brokers(view, &[]),
        &assignments(view),
        &allowed_racks(view, rules),
        seed(observed),
    )
}

/// Returns true if the executor is working on a plan for `reason`, and then adds its state to `operation`.
fn follow(
    observed: &Observed<'_>,
    name: MovePlan,
    reason: &str,
    operation: &mut Operation,
    plan: &mut Plan,
) -> bool {
    let stored = observed.brokers.as_ref().ok().and_then(|view| name.unfinished(view));
    let Some(stored) = stored.filter(|stored| stored.reason == reason) else { return false };
    plan.steps.extend(name.throttle(stored, move_plans::limits(&observed.cluster.spec.rollout, None, None)));
    if stored.state == MovePlanState::Paused {
        operation.wait = Some(WaitReason::Paused);
        operation.message += &format!("; an administrator has paused the plan {}", stored.name);
    } else if let Some(wait) = stored.wait {
        operation.message += &format!("; {wait}");
    }
    true
}

/// Submits all moves to the executor.
fn start(
    observed: &Observed<'_>,
    view: &BrokersView,
    name: MovePlan,
    reason: String,
    moves: Vec<placement::Move>,
) -> Option<Step> {
    let rollout = &observed.cluster.spec.rollout;
    let moves = move_plans::startable(view, moves);
    let is_needed = !moves.is_empty() || name.unfinished(view).is_some();
    is_needed.then(|| name.submit(reason, moves, move_plans::limits(rollout, None, None)))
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
    let each = view.data_brokers().map(|(&id, broker)| {
        let availability = if broker.is_cordoned || leaving.contains(&id) {
            Availability::Cordoned
        } else if broker.is_active {
            Availability::Active
        } else {
            Availability::Inactive
        };
        let on = |partition: &&PartitionView| partition.replicas.contains(&id);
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

fn allowed_racks<'a>(view: &BrokersView, rules: &'a TopicRulesView) -> AllowedRacks<'a> {
    view.partitions.iter().map(|partition| rules.racks(&partition.topic)).collect()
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
