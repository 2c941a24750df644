//! Applies the balancer's weights to the moves of a drain or a scale-up, and refuses those that do not fit.

use super::model::Model;
use super::{EVEN_PERCENT, MIN_BYTES_PER_SECOND};
use ottla_metadata::placement::{Availability, Freedom, Move, check_room};
use ottla_metadata::record::broker_list;
use ottla_types::balance::{Goal, Purpose};
use ottla_types::move_plan::{MAX_PLAN_MOVES, PlannedMove};
use ottla_types::{ApiError, BrokerId, ErrorCode, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};

/// Sizes matter once a broker holds this much.
const MIN_BYTES: u64 = 1 << 30;

pub(super) fn weigh(
    mut model: Model<'_>,
    moves: &[PlannedMove],
    purpose: &Purpose,
) -> Result<Vec<PlannedMove>, ApiError> {
    let requested = resolve(&model, moves)?;
    let planned = model.sets_after(&requested);
    let may_add_moves = matches!(purpose, Purpose::Spread {});
    if let Purpose::Drain { brokers } = purpose {
        for broker in model.brokers.iter_mut().filter(|broker| brokers.contains(&broker.id.0)) {
            broker.availability = Availability::Cordoned;
        }
    }
    let goals = [(Goal::Load, MIN_BYTES_PER_SECOND), (Goal::Size, MIN_BYTES)];
    let relevant = goals.into_iter().find_map(|(goal, minimum)| {
        let result = model.distribution(goal, &model.weights(goal), &planned);
        (result.highest_load() >= minimum).then(|| (goal, result.imbalance_percent()))
    });
    let goal = relevant.filter(|(_, percent)| *percent > EVEN_PERCENT).map(|(goal, _)| goal);
    let fitting = |goal: Option<Goal>| {
        let improved = improve(&model, &requested, goal, may_add_moves);
        check_fit(&model, &improved).map(|()| improved)
    };
    let weighed = match fitting(goal) {
        // Another broker may have the room that the chosen one lacks.
        Err(_) if goal != Some(Goal::Size) => fitting(Some(Goal::Size)),
        result => result,
    }
    .map_err(|message| ApiError::new(ErrorCode::PolicyViolation, message))?;
    let named = weighed.iter().map(|to| PlannedMove {
        topic: model.topic_name(to.partition),
        partition: model.keys[to.partition].partition,
        replicas: broker_list(&to.replicas),
    });
    Ok(named.collect())
}

/// Returns the moves sorted by partition.
fn improve(model: &Model<'_>, requested: &[Move], goal: Option<Goal>, may_add_moves: bool) -> Vec<Move> {
    let mut targets = BTreeMap::from_iter(requested.iter().map(|to| (to.partition, to.replicas.clone())));
    if let Some(goal) = goal {
        let mut weights = model.weights(goal);
        for (partition, weight) in weights.iter_mut().enumerate() {
            let allowed = freedom(model, partition, targets.contains_key(&partition), may_add_moves);
            weight.freedom = weight.freedom.min(allowed);
        }
        // A move to the present targets makes its plan wait for a reassignment in flight.
        targets.retain(|partition, replicas| *replicas == model.sets[*partition]);
        let planned = model.plan(goal, &weights, &model.sets_after(requested));
        targets.extend(planned.into_iter().map(|to| (to.partition, to.replicas)));
    }
    targets
        .into_iter()
        .take(MAX_PLAN_MOVES)
        .map(|(partition, replicas)| Move { partition, replicas })
        .collect()
}

fn resolve(model: &Model<'_>, moves: &[PlannedMove]) -> Result<Vec<Move>, ApiError> {
    // A client takes INVALID_REQUEST for the answer of a broker that has no balancer.
    let invalid = |message: String| ApiError::new(ErrorCode::InvalidReplicaAssignment, message);
    if moves.len() > MAX_PLAN_MOVES {
        return Err(invalid(format!("A plan is limited to {MAX_PLAN_MOVES} moves.")));
    }
    let mut resolved = Vec::new();
    for PlannedMove { topic, partition, replicas } in moves {
        let key =
            model.image.topic_id(topic).map(|topic_id| TopicIdPartition { topic_id, partition: *partition });
        let Some(index) = key.and_then(|key| model.index_of(key)) else { continue };
        let replicas: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
        let known: BTreeSet<_> = replicas
            .iter()
            .filter(|id| model.image.broker(**id).is_some() || model.sets[index].contains(id))
            .collect();
        if replicas.is_empty() || known.len() != replicas.len() {
            return Err(invalid(format!(
                "The replicas of {topic}-{partition} must be different, registered brokers."
            )));
        }
        resolved.push(Move { partition: index, replicas });
    }
    Ok(resolved)
}

fn freedom(model: &Model<'_>, partition: usize, is_requested: bool, may_add_moves: bool) -> Freedom {
    let key = model.keys[partition];
    let is_pending = model.image.unfinished_plans().any(|plan| plan.pending.contains_key(&key));
    if model.image.reassigning().contains(&key) || !is_requested && (is_pending || !may_add_moves) {
        Freedom::Fixed
    } else if may_add_moves {
        Freedom::Free
    } else {
        Freedom::NoNewCopies
    }
}

/// Also counts what the other plans have yet to copy. `moves` are sorted by partition.
fn check_fit(model: &Model<'_>, moves: &[Move]) -> Result<(), String> {
    let mut transfers = model.transfers(moves);
    let receivers: Vec<BrokerId> = transfers.incoming.keys().copied().collect();
    for (key, other) in
        model.image.unfinished_plans().flat_map(|plan| plan.moving.iter().chain(&plan.pending))
    {
        if moves.binary_search_by_key(key, |to| model.keys[to.partition]).is_err() {
            transfers.add(model.image, model.measurements, *key, &other.target);
        }
    }
    for broker in receivers {
        // The moves to a broker that is down wait for it.
        if let Some(volumes) = model.measurements.volumes(broker) {
            check_room(broker, transfers.incoming[&broker], volumes.free_bytes)?;
        }
    }
    Ok(())
}
