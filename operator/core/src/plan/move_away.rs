//! Moves single replicas off a broker before its restart, if a topic is restricted to some racks.
//!
//! A permit request with [`SingleReplica::MoveAway`] leaves that to the controller, which knows a Topic's
//! `placement` only once it is stored. While a single replica is restricted, the operator therefore requests
//! permits with [`SingleReplica::Refuse`], and chooses the targets itself.

use super::moves::placement_brokers;
use super::{Disruption, Move, Plan, Restart, Step};
use crate::cluster::SingleReplica;
use crate::observed::{BrokersView, Observed, PartitionView, TopicRulesView};
use crate::status::RefusalReason;
use ottla_metadata::placement::{self, Availability};

/// The maximum number of moves that one reconciliation starts. Later ones start the rest.
const MAX_MOVES: usize = 200;

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let (Ok(view), Some(Disruption::Restart(choices))) = (&observed.brokers, &plan.disruption) else {
        return;
    };
    let moves_away =
        |choice: &Restart| choice.single_replica == SingleReplica::MoveAway && choice.broker_epoch.is_some();
    let singles: Vec<&PartitionView> = view.partitions.iter().filter(|it| it.replicas.len() == 1).collect();
    if singles.is_empty() || !choices.iter().any(moves_away) {
        return;
    }
    let mut choices = choices.clone();
    let rules = plan.topic_rules(observed);
    if rules.is_some_and(|rules| singles.iter().all(|partition| rules.racks(&partition.topic).is_empty())) {
        return;
    }
    // Only one broker is emptied, or replicas would move back and forth between the candidates.
    for choice in &choices {
        match rules.map(|rules| moves_off(view, rules, choice.broker)) {
            Some(Err(message)) => plan.refusals.push(RefusalReason::NoPlacement.with(message)),
            Some(Ok(moves)) if !moves.is_empty() => {
                plan.steps.push(Step::Move(moves));
                break;
            }
            Some(Ok(_)) | None => break,
        }
    }
    for choice in &mut choices {
        choice.single_replica = SingleReplica::Refuse;
    }
    plan.disruption = Some(Disruption::Restart(choices));
}

/// The moves of the single replicas on `broker`, or the reason why one of them has to stay.
fn moves_off(view: &BrokersView, rules: &TopicRulesView, broker: i32) -> Result<Vec<Move>, String> {
    let mut targets = placement_brokers(view, &[broker]);
    targets.retain(|target| target.availability == Availability::Active);
    let held = view.partitions.iter().filter(|it| it.replicas == [broker] && !it.is_moving);
    let mut moves = Vec::new();
    for partition in held.take(MAX_MOVES) {
        let racks = rules.racks(&partition.topic);
        let allowed =
            targets.iter_mut().filter(|target| placement::is_allowed(racks, target.rack.as_deref()));
        let Some(target) = allowed.min_by_key(|target| target.replicas) else {
            return Err(format!(
                "broker {broker} cannot stop: it has the only replica of {}-{}, and no other broker in the racks \
                 {racks:?} can take it; add a broker there, or change the topic's placement",
                partition.topic, partition.partition
            ));
        };
        target.replicas += 1;
        let replicas = vec![target.id.0];
        moves.push(Move { topic: partition.topic.clone(), partition: partition.partition, replicas });
    }
    Ok(moves)
}
