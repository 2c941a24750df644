//! Computes proposals, and keeps the latest ones for their approval.

use super::EVEN_PERCENT;
use super::effort::Transfers;
use super::measurements::Measurements;
use super::model::{Distribution, Model, Sets};
use crate::Request;
use ottla_metadata::Image;
use ottla_metadata::placement::{Move, Weight};
use ottla_metadata::record::broker_list;
use ottla_types::balance::{
    Approval, BALANCE_PLAN, BrokerChange, Change, Goal, Obstacle, Proposal, ProposedMove, Summary,
};
use ottla_types::move_plan::{DEFAULT_MOVE_BYTES_PER_SECOND, NewMovePlan, PlannedMove};
use ottla_types::random::mix;
use ottla_types::{ApiError, BrokerId, ErrorCode, TopicIdPartition};
use std::collections::VecDeque;

const KEPT_PROPOSALS: usize = 8;
/// A plan that hardly relieves the highest broker must take this part of a broker's fair weight off the high brokers.
const MIN_GAIN: f64 = 0.1;
/// An earlier proposal stays until a new one is this much better, so that people have time to approve it.
const STEADY_PERCENT: u32 = 5;

/// The newest proposal is first.
#[derive(Debug, Default)]
pub(super) struct Proposals(VecDeque<Stored>);

#[derive(Debug)]
pub(super) struct Stored {
    pub shown: Proposal,
    /// Parallel to the moves.
    pub keys: Vec<TopicIdPartition>,
    is_of_this_round: bool,
}

impl Proposals {
    pub fn begin_round(&mut self) {
        for stored in &mut self.0 {
            stored.is_of_this_round = false;
        }
    }

    pub fn find(&self, number: u32) -> Result<&Stored, ApiError> {
        self.0.iter().find(|stored| stored.shown.summary.number == number).ok_or_else(|| {
            ApiError::new(
                ErrorCode::ResourceNotFound,
                format!("The controller has no proposal {number}; ask for a new one."),
            )
        })
    }

    pub fn applies(&self, image: &Image, number: u32) -> bool {
        self.find(number).is_ok_and(|stored| stored.applies(image))
    }

    fn latest(&self, image: &Image, goal: Goal) -> Option<&Stored> {
        self.0.iter().find(|stored| stored.shown.summary.goal == goal).filter(|stored| stored.applies(image))
    }

    pub fn of_this_round(&self, image: &Image, goal: Goal) -> Option<&Proposal> {
        self.latest(image, goal).filter(|stored| stored.is_of_this_round).map(|stored| &stored.shown)
    }

    pub fn compute(&mut self, model: &Model<'_>, goal: Goal) -> &Proposal {
        let weights = model.weights(goal);
        let mut moves = worthwhile_moves(model, goal, &weights);
        if let Some(earlier) = self.latest(model.image, goal).map(|stored| stored.moves(model)) {
            let result = |moves: &[Move]| {
                model.distribution(goal, &weights, &model.sets_after(moves)).imbalance_percent()
            };
            let fits = model
                .transfers(&earlier)
                .incoming
                .iter()
                .all(|(broker, bytes)| *bytes <= model.measurements.room(*broker));
            if fits
                && !earlier.is_empty()
                && !moves.is_empty()
                && is_nearly_as_good(result(&earlier), result(&moves))
            {
                moves = earlier;
            }
        }
        let new = Stored::new(model, goal, &moves);
        self.0.retain(|stored| stored.shown.summary.number != new.shown.summary.number);
        self.0.push_front(new);
        self.0.truncate(KEPT_PROPOSALS);
        &self.0[0].shown
    }
}

/// Compares the imbalances that two plans leave.
const fn is_nearly_as_good(earlier_percent: u32, new_percent: u32) -> bool {
    let misses_balance = earlier_percent > EVEN_PERCENT && new_percent <= EVEN_PERCENT;
    earlier_percent <= new_percent + STEADY_PERCENT && !misses_balance
}

fn worthwhile_moves(model: &Model<'_>, goal: Goal, weights: &[Weight]) -> Vec<Move> {
    let before = model.distribution(goal, weights, &model.sets);
    if before.imbalance_percent() <= EVEN_PERCENT {
        return Vec::new();
    }
    let moves = model.plan(goal, weights, &model.sets);
    let after = model.distribution(goal, weights, &model.sets_after(&moves));
    let lowers_highest =
        after.imbalance_percent() <= EVEN_PERCENT.max(before.imbalance_percent() - STEADY_PERCENT);
    if lowers_highest || before.excess() - after.excess() >= MIN_GAIN { moves } else { Vec::new() }
}

fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

impl Stored {
    fn new(model: &Model<'_>, goal: Goal, moves: &[Move]) -> Self {
        let sets = model.sets_after(moves);
        let measure = |goal: Goal| {
            let weights = model.weights(goal);
            let before = model.distribution(goal, &weights, &model.sets);
            let after = model.distribution(goal, &weights, &sets);
            (weights, Change { before, after })
        };
        let traffic = measure(Goal::Load);
        let size = measure(Goal::Size);
        let of_broker = |change: &Change<Distribution>, index: usize| Change {
            before: change.before.loads[index],
            after: change.after.loads[index],
        };
        let brokers = model.brokers.iter().enumerate().map(|(index, broker)| BrokerChange {
            id: broker.id.0,
            bytes_per_second: of_broker(&traffic.1, index),
            bytes: of_broker(&size.1, index),
        });
        let (weights, change) = if goal == Goal::Size { &size } else { &traffic };
        let summary = Summary {
            number: number(model, goal, moves),
            goal,
            partitions: moves.len(),
            effort: model.transfers(moves).effort(DEFAULT_MOVE_BYTES_PER_SECOND),
            imbalance_percent: Change {
                before: change.before.imbalance_percent(),
                after: change.after.imbalance_percent(),
            },
        };
        let shown = Proposal {
            summary,
            brokers: brokers.collect(),
            moves: moves.iter().map(|planned| explain(model, &weights[planned.partition], planned)).collect(),
            obstacle: obstacle(model, goal, weights, &sets, &change.after),
        };
        Self {
            shown,
            keys: moves.iter().map(|planned| model.keys[planned.partition]).collect(),
            is_of_this_round: true,
        }
    }

    fn each_move(&self) -> impl Iterator<Item = (TopicIdPartition, &ProposedMove)> {
        self.keys.iter().copied().zip(&self.shown.moves)
    }

    /// True if all moves can run as they were shown.
    fn applies(&self, image: &Image) -> bool {
        let is_unchanged = self.each_move().all(|(key, proposed)| {
            let expected = broker_ids(&proposed.replicas.before);
            image.partition(key).is_some_and(|partition| partition.replicas == expected)
        });
        is_unchanged && self.closed_target(image).is_none()
    }

    /// A broker that is to get a replica or a leadership, but is down or cordoned.
    pub fn closed_target(&self, image: &Image) -> Option<BrokerId> {
        let targets = self.shown.moves.iter().flat_map(|proposed| {
            let Change { before, after } = &proposed.replicas;
            let new_leader = after.first().filter(|id| before.first() != Some(id));
            after.iter().filter(|id| !before.contains(id)).chain(new_leader)
        });
        let is_open =
            |id: BrokerId| image.broker(id).is_some_and(|it| it.is_active() && it.accepts_replicas());
        targets.copied().map(BrokerId).find(|id| !is_open(*id))
    }

    fn moves(&self, model: &Model<'_>) -> Vec<Move> {
        let moves = self.each_move().filter_map(|(key, proposed)| {
            Some(Move { partition: model.index_of(key)?, replicas: broker_ids(&proposed.replicas.after) })
        });
        moves.collect()
    }

    pub fn transfers(&self, image: &Image, measurements: &Measurements) -> Transfers {
        let mut transfers = Transfers::default();
        for (key, proposed) in self.each_move() {
            transfers.add(image, measurements, key, &broker_ids(&proposed.replicas.after));
        }
        transfers
    }

    pub fn request(&self, Approval { number, limits, name, reason }: Approval) -> Request {
        let moves = self.shown.moves.iter().map(|proposed| PlannedMove {
            topic: proposed.topic.clone(),
            partition: proposed.partition,
            replicas: proposed.replicas.after.clone(),
        });
        let plan = NewMovePlan {
            name: name.unwrap_or_else(|| BALANCE_PLAN.to_owned()),
            reason: reason
                .unwrap_or_else(|| format!("proposal {number}, by {}", self.shown.summary.goal.as_str())),
            moves: moves.collect(),
            limits,
        };
        let expected = self.each_move().map(|(key, proposed)| (key, broker_ids(&proposed.replicas.before)));
        Request::SubmitProposal { plan, expected: expected.collect() }
    }
}

/// A hash of nine digits. Unlike a counter, it cannot mean other moves to the next controller.
fn number(model: &Model<'_>, goal: Goal, moves: &[Move]) -> u32 {
    let mut hash = mix(goal as u64);
    for planned in moves {
        let key = model.keys[planned.partition];
        hash = mix(mix(hash ^ key.topic_id.0.as_u128() as u64) ^ key.partition as u64);
        for broker in model.sets[planned.partition].iter().chain(&planned.replicas) {
            hash = mix(hash ^ broker.0 as u64);
        }
    }
    100_000_000 + (hash % 900_000_000) as u32
}

fn weight_on(broker: BrokerId, weight: &Weight, replicas: &[BrokerId]) -> u64 {
    replicas.iter().position(|id| *id == broker).map_or(0, |position| weight.at(position))
}

fn explain(model: &Model<'_>, weight: &Weight, Move { partition, replicas: after }: &Move) -> ProposedMove {
    let before = &model.sets[*partition];
    let reliefs = before
        .iter()
        .map(|&id| (weight_on(id, weight, before).saturating_sub(weight_on(id, weight, after)), id.0));
    let (relief, relieves) = reliefs.max().unwrap_or_default();
    ProposedMove {
        topic: model.topic_name(*partition),
        partition: model.keys[*partition].partition,
        replicas: Change { before: broker_list(before), after: broker_list(after) },
        bytes: weight.bytes * after.iter().filter(|id| !before.contains(id)).count() as u64,
        relieves,
        relief,
    }
}

fn obstacle(
    model: &Model<'_>,
    goal: Goal,
    weights: &[Weight],
    sets: &Sets,
    result: &Distribution,
) -> Option<Obstacle> {
    if result.imbalance_percent() <= EVEN_PERCENT {
        return None;
    }
    let (highest, level) = result.levels.iter().enumerate().max_by(|one, other| one.1.total_cmp(other.1))?;
    let broker = model.brokers[highest].id;
    let (heaviest, partition) =
        (0..sets.len()).map(|set| (weight_on(broker, &weights[set], &sets[set]), set)).max()?;
    let fair_weight = result.loads[highest] as f64 / level;
    let mut low_brokers = model.brokers.iter().zip(&result.levels).filter(|(_, level)| **level < 1.0);
    // Each search has a limit, so one that begins where the last has ended may get further.
    let is_unfinished = *sets != model.sets && {
        let further = model.sets_after(&model.plan(goal, weights, sets));
        model.distribution(goal, weights, &further).imbalance_percent() + STEADY_PERCENT
            <= result.imbalance_percent()
    };
    Some(Obstacle {
        is_unfinished,
        lacks_room: low_brokers.any(|(low, _)| model.measurements.room(low.id) == 0),
        broker: broker.0,
        topic: (heaviest as f64 > fair_weight).then(|| model.topic_name(partition)),
    })
}
