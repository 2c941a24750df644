//! Evens out the brokers by the weight of their replicas, such as traffic or size.
//!
//! Each step changes one replica set of a broker that is above the mean. A step or a short chain must lower the
//! sum of the squared levels, so the search ends.
//! Changes of the leader are preferred, because they copy nothing.
//!
//! Invariants:
//! - No step reduces rack diversity, or gives anything to a broker that is not active.
//! - The new replicas of a broker fit into its room. A replica that leaves frees nothing until its move has ended.

mod overflow;
mod search;

use super::fleet::Fleet;
use super::{AllowedRacks, Broker, Move};
use ottla_types::BrokerId;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// A broker is relieved until it is within this factor of the mean, which leaves a margin for noise.
const TARGET_LEVEL: f64 = 1.04;
/// Each pass moves only replicas with this part of a broker's fair weight. Light ones must not fill the gaps that the
/// heavy ones need, and the lightest are not worth a move.
const MIN_RELIEFS: [f64; 3] = [5e-2, 2e-3, 1e-4];
/// The moves of the last passes are dropped unless they lower [`Scale::excess`] by this much.
const MIN_GAIN_OF_PASS: f64 = 0.02;
/// These bound the size of a plan and the time of the search.
const MAX_STEPS: usize = 10_000;
const MAX_EVALUATIONS: u64 = 10_000_000;

/// The weight of a replica, and its set.
type Ranked = (Reverse<u64>, usize);
const HEAVIEST: Ranked = (Reverse(u64::MAX), 0);

/// What may happen to a partition, from the least to the most.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Freedom {
    #[default]
    Fixed,
    /// The order may change, and so may the brokers of replicas that have to be copied anyway.
    NoNewCopies,
    Free,
}

/// How much a new leader would disturb the partition's clients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LeaderChange {
    #[default]
    Cheap,
    /// Other leaders and small copies come first.
    Costly,
    Forbidden,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Weight {
    /// What each replica adds to its broker.
    pub replica: u64,
    /// What the preferred leader adds on top of that.
    pub leader: u64,
    /// The cost of a copy.
    pub bytes: u64,
    pub freedom: Freedom,
    pub leader_change: LeaderChange,
}

impl Weight {
    /// The weight of the replica at this position of its set.
    #[must_use]
    pub const fn at(&self, position: usize) -> u64 {
        if position == 0 { self.replica + self.leader } else { self.replica }
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Capacity {
    /// The broker should carry weight in proportion to this positive number.
    pub share: f64,
    /// The bytes that it may receive.
    pub room: u64,
}

/// `capacities` is parallel to `brokers`, and the other lists to `current`.
#[derive(Debug)]
pub struct Leveling<'a> {
    pub brokers: &'a [Broker],
    pub capacities: &'a [Capacity],
    pub current: &'a [Vec<BrokerId>],
    /// The replica sets from which the search starts.
    pub planned: &'a [Vec<BrokerId>],
    pub weights: &'a [Weight],
    pub allowed: &'a AllowedRacks<'a>,
}

impl Leveling<'_> {
    /// Returns the sets that differ from `current` in the end.
    #[must_use]
    pub fn plan(&self) -> Vec<Move> {
        let mut scale = Scale::new(self);
        scale.redirect_overflow();
        let mut moves = scale.fleet.moves(self.current);
        let mut excess = scale.excess();
        // Among very many replicas, even the usual one is lighter than the last limit.
        let usual_relief =
            self.brokers.len() as f64 / self.planned.iter().map(Vec::len).sum::<usize>() as f64;
        let [first, second, last] = MIN_RELIEFS;
        for min_relief in [first, second, last.min(usual_relief / 2.0)] {
            scale.min_relief = min_relief;
            scale.relieve_all();
            if excess - scale.excess() >= MIN_GAIN_OF_PASS {
                moves = scale.fleet.moves(self.current);
                excess = scale.excess();
            }
        }
        moves
    }

    /// Like [`Self::plan`], but only gives the planned copies that exceed a broker's room to other brokers.
    #[must_use]
    pub fn fit(&self) -> Vec<Move> {
        let mut scale = Scale::new(self);
        scale.redirect_overflow();
        scale.fleet.moves(self.current)
    }
}

/// Puts the broker `to` at `position` of a set, where it may already be, and perhaps makes it the leader.
#[derive(Debug, Clone, Copy)]
struct Step {
    set: usize,
    position: usize,
    to: usize,
    takes_lead: bool,
}

/// The weights on the brokers of a fleet, by index.
struct Scale<'a> {
    input: &'a Leveling<'a>,
    fleet: Fleet<'a>,
    loads: Vec<u64>,
    incoming_bytes: Vec<u64>,
    /// The movable sets of each broker, the heaviest replica first.
    heaviest: Vec<BTreeSet<Ranked>>,
    /// The heavier replicas of each broker allowed no step when they were last examined.
    search_starts: Vec<Ranked>,
    /// The level of the active brokers if they were even.
    mean: f64,
    min_relief: f64,
    steps: usize,
    evaluations: u64,
}

impl<'a> Scale<'a> {
    fn new(input: &'a Leveling<'a>) -> Self {
        assert_eq!(input.brokers.len(), input.capacities.len());
        assert_eq!(input.planned.len(), input.weights.len());
        let fleet = Fleet::new(input.brokers, input.planned, input.allowed, 0);
        let mut scale = Self {
            input,
            loads: vec![0; fleet.len()],
            incoming_bytes: vec![0; fleet.len()],
            heaviest: vec![BTreeSet::new(); fleet.len()],
            search_starts: vec![HEAVIEST; fleet.len()],
            fleet,
            mean: 0.0,
            min_relief: 0.0,
            steps: 0,
            evaluations: 0,
        };
        for set in 0..input.planned.len() {
            scale.add(set);
        }
        let total: f64 = scale.fleet.open().map(|broker| scale.loads[broker] as f64).sum();
        let shares: f64 = scale.fleet.open().map(|broker| scale.share(broker)).sum();
        scale.mean = total / shares;
        scale
    }

    fn share(&self, active_broker: usize) -> f64 {
        self.input.capacities[active_broker].share
    }

    fn level(&self, active_broker: usize) -> f64 {
        self.loads[active_broker] as f64 / self.share(active_broker)
    }

    /// How far the brokers are above the mean, in parts of the mean. The highest one counts twice.
    fn excess(&self) -> f64 {
        let excesses = || self.fleet.open().map(|broker| (self.level(broker) / self.mean - 1.0).max(0.0));
        excesses().sum::<f64>() + excesses().fold(0.0, f64::max)
    }

    fn lowest_first(&self) -> Vec<usize> {
        let mut brokers: Vec<usize> = self.fleet.open().collect();
        // The bits of positive numbers are in the order of the numbers.
        brokers.sort_by_cached_key(|&broker| self.level(broker).to_bits());
        brokers
    }

    fn needs_copy(&self, set: usize, broker: usize) -> bool {
        !self.input.current[set].contains(&self.fleet.id(broker))
    }

    fn add(&mut self, set: usize) {
        let weight = self.input.weights[set];
        for (position, &broker) in self.fleet.sets[set].iter().enumerate() {
            self.loads[broker] += weight.at(position);
            if self.needs_copy(set, broker) {
                self.incoming_bytes[broker] += weight.bytes;
            }
            if weight.freedom != Freedom::Fixed && weight.at(position) > 0 {
                self.heaviest[broker].insert((Reverse(weight.at(position)), set));
            }
        }
    }

    fn subtract(&mut self, set: usize) {
        let weight = self.input.weights[set];
        for (position, &broker) in self.fleet.sets[set].iter().enumerate() {
            self.loads[broker] -= weight.at(position);
            if self.needs_copy(set, broker) {
                self.incoming_bytes[broker] -= weight.bytes;
            }
            self.heaviest[broker].remove(&(Reverse(weight.at(position)), set));
        }
    }

    /// Returns the broker whose replica was replaced, for [`Self::undo`].
    fn apply(&mut self, Step { set, position, to, takes_lead }: Step) -> usize {
        self.subtract(set);
        let replaced = self.fleet.sets[set][position];
        if replaced != to {
            self.fleet.replace(set, replaced, to);
        }
        if takes_lead {
            self.fleet.sets[set].swap(0, position);
        }
        self.add(set);
        replaced
    }

    fn undo(&mut self, step: Step, replaced: usize) {
        self.apply(Step { to: self.fleet.sets[step.set][step.position], ..step });
        self.apply(Step { to: replaced, takes_lead: false, ..step });
    }

    fn relieve_all(&mut self) {
        let mut stuck = BTreeSet::new();
        let mut steps_at_last_retry = self.steps;
        self.search_starts.fill(HEAVIEST);
        while self.steps < MAX_STEPS && self.evaluations < MAX_EVALUATIONS {
            let lowest_first = self.lowest_first();
            let highest = lowest_first.iter().copied().rfind(|broker| !stuck.contains(broker));
            match highest.filter(|&broker| self.level(broker) > self.mean * TARGET_LEVEL) {
                Some(from) => {
                    if !self.relieve(from, &lowest_first) {
                        stuck.insert(from);
                    }
                }
                None if self.steps == steps_at_last_retry => return,
                // The later steps may have made room for a broker that was stuck.
                None => {
                    stuck.clear();
                    self.search_starts.fill(HEAVIEST);
                    steps_at_last_retry = self.steps;
                }
            }
        }
    }
}
