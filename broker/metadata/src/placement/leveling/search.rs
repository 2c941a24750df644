//! Finds the step that relieves a broker most for the bytes that it copies.

use super::{Freedom, HEAVIEST, LeaderChange, MAX_EVALUATIONS, MIN_RELIEFS, Scale, Step};
use std::cmp::Reverse;

/// The search ends after this many sets that allow a step.
const CANDIDATE_SETS: usize = 20;
/// A chain looks at no more sets of a broker. Other steps go on to the next ones, and pass these over from then on.
const MAX_EXAMINED_SETS: usize = 500;
/// Each replica is tried on this many of the lowest brokers that may take it.
const CANDIDATE_BROKERS: usize = 3;
/// A chain begins with one of this many sets, and has at most this many further steps.
const CHAIN_LIMIT: usize = 3;
/// A step must close a gap between two brokers of at least this part of the mean. Less would be noise.
const MIN_GAP: f64 = 0.01;
/// The cost of any step, as if it copied these bytes. Few large steps thus beat many small ones.
const STEP_BYTES: f64 = (256 << 20) as f64;
/// The cost of starting a copy, however small the replica is.
const COPY_BYTES: f64 = 4.0 * STEP_BYTES;
/// The cost of [`LeaderChange::Costly`].
const DISTURBANCE_BYTES: f64 = 16.0 * COPY_BYTES;

impl Scale<'_> {
    /// Returns false if nothing could be taken off the broker.
    pub(super) fn relieve(&mut self, from: usize, lowest_first: &[usize]) -> bool {
        loop {
            if let Some(step) = self.best_step(from, lowest_first, None) {
                self.apply(step);
                self.steps += 1;
                return true;
            }
            let next = self.heaviest[from].range(self.search_starts[from]..).nth(MAX_EXAMINED_SETS);
            let Some(next) = next.filter(|_| self.evaluations < MAX_EVALUATIONS) else { break };
            self.search_starts[from] = *next;
        }
        let mut openings = Vec::new();
        for &(Reverse(weight), set) in self.heaviest[from].iter().take(CHAIN_LIMIT) {
            let is_costly = self.fleet.sets[set][0] == from
                && self.input.weights[set].leader_change == LeaderChange::Costly;
            // The small gains of the later passes are not worth that.
            let may_open = !is_costly || self.min_relief >= MIN_RELIEFS[0];
            if may_open && weight as f64 >= self.min_weight(from) {
                self.list_steps(set, from, lowest_first, &mut openings);
            }
        }
        openings.sort_by_key(|step| self.needs_copy(step.set, step.to));
        openings.into_iter().any(|opening| self.try_chain(from, opening))
    }

    /// Overloads a broker on trial, and lets it pass on other replicas. For example, a broker that follows five busy
    /// partitions can lead one of them only if it gives up some of the others.
    fn try_chain(&mut self, from: usize, opening: Step) -> bool {
        let goal = self.sum_of_squares() - self.mean * self.mean * self.share(from) * MIN_GAP;
        let mut applied = vec![(opening, self.apply(opening))];
        while applied.len() <= CHAIN_LIMIT
            && let Some(step) = self.best_step(opening.to, &self.lowest_first(), Some(opening.set))
        {
            applied.push((step, self.apply(step)));
            if self.sum_of_squares() < goal {
                self.steps += applied.len();
                return true;
            }
        }
        for (step, replaced) in applied.into_iter().rev() {
            self.undo(step, replaced);
        }
        false
    }

    fn sum_of_squares(&self) -> f64 {
        self.fleet.open().map(|broker| self.loads[broker] as f64 * self.level(broker)).sum()
    }

    fn min_weight(&self, broker: usize) -> f64 {
        self.mean * self.share(broker) * self.min_relief
    }

    fn best_step(&mut self, from: usize, lowest_first: &[usize], kept_set: Option<usize>) -> Option<Step> {
        let min_relief = self.min_weight(from);
        let mut best: Option<(f64, Step)> = None;
        let mut useful_sets = 0;
        let mut steps = Vec::new();
        let sets = self.heaviest[from].range(kept_set.map_or(self.search_starts[from], |_| HEAVIEST)..);
        for &(Reverse(weight), set) in sets.filter(|(_, set)| Some(*set) != kept_set).take(MAX_EXAMINED_SETS)
        {
            if useful_sets == CANDIDATE_SETS || (weight as f64) < min_relief {
                break;
            }
            self.list_steps(set, from, lowest_first, &mut steps);
            self.evaluations += steps.len().max(lowest_first.len() / 4) as u64;
            let scored = steps.drain(..).filter_map(|step| Some((self.score(step)?, step)));
            let Some(found) = scored.max_by(|one, other| one.0.total_cmp(&other.0)) else { continue };
            useful_sets += 1;
            if best.is_none_or(|(score, _)| found.0 > score) {
                best = Some(found);
            }
        }
        best.map(|(_, step)| step)
    }

    /// Lists the allowed steps that take the replica, or only its leadership, off `from`.
    fn list_steps(&self, set: usize, from: usize, lowest_first: &[usize], steps: &mut Vec<Step>) {
        let weight = &self.input.weights[set];
        let members = &self.fleet.sets[set];
        let is_leader = members[0] == from;
        if is_leader && weight.leader_change == LeaderChange::Forbidden {
            return;
        }
        for (position, &member) in members.iter().enumerate() {
            let takes_lead = member != from;
            if !self.fleet.is_open(member) || takes_lead && !(is_leader && weight.leader > 0) {
                continue;
            }
            if takes_lead {
                steps.push(Step { set, position, to: member, takes_lead });
            }
            // With one replica in each rack, a leadership reaches most brokers only together with a follower's replica.
            if weight.freedom == Freedom::Free || self.needs_copy(set, member) {
                let targets = lowest_first.iter().filter(|&&to| self.may_receive(set, member, to));
                steps.extend(targets.take(CANDIDATE_BROKERS).map(|&to| Step {
                    set,
                    position,
                    to,
                    takes_lead,
                }));
            }
        }
    }

    pub(super) fn may_receive(&self, set: usize, replaced: usize, to: usize) -> bool {
        let fits = self.incoming_bytes[to] + self.input.weights[set].bytes < self.input.capacities[to].room;
        self.fleet.may_replace(set, replaced, to) && (fits || !self.needs_copy(set, to))
    }

    /// The gain for each byte of cost, unless the step gains too little.
    fn score(&self, Step { set, position, to, takes_lead }: Step) -> Option<f64> {
        let weight = &self.input.weights[set];
        let members = &self.fleet.sets[set];
        let replaced = members[position];
        let from_replaced = if replaced == to { 0.0 } else { weight.at(position) as f64 };
        let from_leader = if takes_lead { weight.leader as f64 } else { 0.0 };
        let shifted = from_replaced + from_leader;
        let mut gain = self.gain(to, shifted) + self.gain(replaced, -from_replaced);
        if takes_lead {
            gain += self.gain(members[0], -from_leader);
        }
        let adds_copy = self.needs_copy(set, to) && !self.needs_copy(set, replaced);
        let mut cost = if adds_copy { COPY_BYTES + weight.bytes as f64 } else { STEP_BYTES };
        if (takes_lead || position == 0) && weight.leader_change == LeaderChange::Costly {
            cost += DISTURBANCE_BYTES;
        }
        (gain > 2.0 * shifted * self.mean * MIN_GAP).then(|| gain / cost)
    }

    /// How much the broker's term `load² / share` falls if its load changes by `change`.
    fn gain(&self, broker: usize, change: f64) -> f64 {
        -change * (2.0 * self.loads[broker] as f64 + change) / self.share(broker)
    }
}
