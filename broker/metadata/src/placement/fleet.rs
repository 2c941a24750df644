//! An indexed model of brokers and replica sets, which the reassignment planners modify.

use super::{AllowedRacks, Availability, Broker, PlacementError, is_allowed};
use ottla_types::BrokerId;
use ottla_types::random::mix;
use std::collections::BTreeMap;

/// Brokers and replica sets, both by index.
pub(super) struct Fleet<'a> {
    ids: Vec<BrokerId>,
    racks: Vec<usize>,
    /// The name of each rack.
    rack_names: Vec<Option<&'a str>>,
    availability: Vec<Availability>,
    allowed: AllowedRacks<'a>,
    /// The replicas of each broker that belong to no set.
    other_loads: Vec<usize>,
    /// Balancing moves only followers.
    pins_leaders: bool,
    /// The replica sets, the preferred leader first.
    pub sets: Vec<Vec<usize>>,
    /// The sets that each broker belongs to, unordered.
    sets_by_broker: Vec<Vec<usize>>,
    /// By broker and rack: sets of the broker that have fewer replicas in that rack than in the broker's own.
    crossable: Vec<Vec<u32>>,
    seed: u64,
}

/// A planned reassignment, which may only reorder the replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The index of the partition in the planner's input.
    pub partition: usize,
    /// The target replicas, preferred leader first.
    pub replicas: Vec<BrokerId>,
}

impl<'a> Fleet<'a> {
    /// Brokers that appear only in `partitions` are included as cordoned ones without a rack.
    pub fn new(
        brokers: &'a [Broker],
        partitions: &[Vec<BrokerId>],
        allowed: &AllowedRacks<'a>,
        seed: u64,
    ) -> Self {
        let mut index: BTreeMap<BrokerId, usize> = BTreeMap::new();
        let known = brokers.iter().map(|broker| broker.id).chain(partitions.iter().flatten().copied());
        for id in known {
            let next = index.len();
            index.entry(id).or_insert(next);
        }
        let mut ids = vec![BrokerId::NONE; index.len()];
        for (id, at) in &index {
            ids[*at] = *id;
        }
        let mut rack_names = vec![None];
        let mut racks = vec![0; ids.len()];
        let mut availability = vec![Availability::Cordoned; ids.len()];
        for broker in brokers {
            let name = broker.rack.as_deref();
            let rack = rack_names.iter().position(|known| *known == name).unwrap_or(rack_names.len());
            if rack == rack_names.len() {
                rack_names.push(name);
            }
            racks[index[&broker.id]] = rack;
            availability[index[&broker.id]] = broker.availability;
        }
        let sets: Vec<Vec<usize>> =
            partitions.iter().map(|set| set.iter().map(|id| index[id]).collect()).collect();
        let mut sets_by_broker = vec![Vec::new(); ids.len()];
        for (set, members) in sets.iter().enumerate() {
            for &member in members {
                sets_by_broker[member].push(set);
            }
        }
        let mut fleet = Self {
            crossable: vec![vec![0; rack_names.len()]; ids.len()],
            other_loads: vec![0; ids.len()],
            allowed: allowed.clone(),
            pins_leaders: false,
            ids,
            racks,
            rack_names,
            availability,
            sets,
            sets_by_broker,
            seed,
        };
        for set in 0..fleet.sets.len() {
            fleet.count_crossings(set, 1);
        }
        fleet
    }

    pub fn pin_leaders(&mut self) {
        self.pins_leaders = true;
    }

    /// Counts replicas that cannot move, given in the order of the brokers.
    pub fn add_other_loads(&mut self, loads: impl Iterator<Item = usize>) {
        for (other, load) in self.other_loads.iter_mut().zip(loads) {
            *other += load;
        }
    }

    /// Adds a set's contribution to `crossable`, or subtracts it if `sign` is -1.
    fn count_crossings(&mut self, set: usize, sign: i32) {
        let in_racks = self.in_racks(set);
        for &member in &self.sets[set] {
            for rack in 0..self.rack_names.len() {
                if in_racks[rack] < in_racks[self.racks[member]] {
                    let count = &mut self.crossable[member][rack];
                    *count = count.wrapping_add_signed(sign);
                }
            }
        }
    }

    pub fn index_of(&self, id: BrokerId) -> Option<usize> {
        self.ids.iter().position(|known| *known == id)
    }

    pub fn id(&self, broker: usize) -> BrokerId {
        self.ids[broker]
    }

    pub fn len(&self) -> usize {
        self.ids.len()
    }

    pub fn close(&mut self, broker: usize) {
        self.availability[broker] = Availability::Cordoned;
    }

    /// True if the broker is active and accepts new replicas.
    pub fn is_open(&self, broker: usize) -> bool {
        self.availability[broker] == Availability::Active
    }

    pub fn is_cordoned(&self, broker: usize) -> bool {
        self.availability[broker] == Availability::Cordoned
    }

    /// True if the broker is in one of the set's allowed racks.
    pub fn allows(&self, set: usize, broker: usize) -> bool {
        is_allowed(self.allowed.of(set), self.rack_names[self.racks[broker]])
    }

    /// The reason why no broker can take another replica of a set.
    pub fn shortage(&self, set: usize, replication_factor: usize) -> PlacementError {
        let not_cordoned = (0..self.len()).filter(|&broker| !self.is_cordoned(broker));
        if let Some(down) = self.best_among(not_cordoned, set, None) {
            debug_assert!(!self.is_open(down), "an active broker could take the replica");
            return PlacementError::BrokerDown { replication_factor, broker: self.ids[down] };
        }
        match self.allowed.of(set) {
            [] => PlacementError::TooFewBrokers { replication_factor, brokers: self.open().count() },
            racks => PlacementError::TooFewAllowedBrokers { replication_factor, racks: racks.to_vec() },
        }
    }

    pub fn open(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.ids.len()).filter(|&broker| self.is_open(broker))
    }

    pub fn may_lead(&self) -> Vec<bool> {
        (0..self.len()).map(|broker| self.is_open(broker)).collect()
    }

    pub fn load(&self, broker: usize) -> usize {
        self.sets_by_broker[broker].len() + self.other_loads[broker]
    }

    /// The sets that a broker is in, in no order.
    pub fn sets_of(&self, broker: usize) -> &[usize] {
        &self.sets_by_broker[broker]
    }

    /// Replicas of a set in each rack.
    pub fn in_racks(&self, set: usize) -> Vec<u32> {
        let mut counts = vec![0; self.rack_names.len()];
        for &member in &self.sets[set] {
            counts[self.racks[member]] += 1;
        }
        counts
    }

    pub fn rack(&self, broker: usize) -> usize {
        self.racks[broker]
    }

    /// Chooses the active broker for a set's next replica, by rack diversity and then by load. `leaving` is the
    /// member being replaced.
    pub fn best_active_for(&self, set: usize, leaving: Option<usize>) -> Option<usize> {
        self.best_among(self.open(), set, leaving)
    }

    /// As [`Self::best_active_for`], but prefers an inactive broker that spans the racks better. Its move then
    /// waits for the end of the outage, instead of leaving the partition in too few racks for good.
    pub fn best_for(&self, set: usize, leaving: Option<usize>) -> Option<usize> {
        self.best_active_for(set, leaving)?;
        self.best_among((0..self.len()).filter(|&broker| !self.is_cordoned(broker)), set, leaving)
    }

    fn best_among(
        &self,
        brokers: impl Iterator<Item = usize>,
        set: usize,
        leaving: Option<usize>,
    ) -> Option<usize> {
        let mut in_racks = self.in_racks(set);
        if let Some(leaving) = leaving {
            in_racks[self.racks[leaving]] -= 1;
        }
        let seed = mix(self.seed ^ set as u64);
        let free = brokers.filter(|&broker| !self.sets[set].contains(&broker) && self.allows(set, broker));
        free.min_by_key(|&broker| {
            let tie_breaker = mix(seed ^ self.ids[broker].0 as u64);
            (in_racks[self.racks[broker]], !self.is_open(broker), self.load(broker), tie_breaker)
        })
    }

    /// Finds a set whose replica can move between these brokers without reducing rack diversity, preferring
    /// recently added ones.
    pub fn movable(&self, from: usize, to: usize) -> Option<usize> {
        let (old, new) = (self.racks[from], self.racks[to]);
        if old != new && self.crossable[from][new] == 0 {
            return None;
        }
        let is_movable = |set: &usize| {
            let is_pinned = self.pins_leaders && self.sets[*set][0] == from;
            !is_pinned && self.may_replace(*set, from, to)
        };
        self.sets_by_broker[from].iter().rev().copied().find(is_movable)
    }

    /// True if the set stays in its allowed racks, and spans the racks as well as before.
    pub fn may_replace(&self, set: usize, from: usize, to: usize) -> bool {
        let members = &self.sets[set];
        let count = |rack| members.iter().filter(|&&member| self.racks[member] == rack).count();
        let keeps_diversity =
            self.racks[from] == self.racks[to] || count(self.racks[to]) < count(self.racks[from]);
        keeps_diversity && !members.contains(&to) && self.allows(set, to)
    }

    pub fn replace(&mut self, set: usize, from: usize, to: usize) {
        self.count_crossings(set, -1);
        if let Some(member) = self.sets[set].iter_mut().find(|member| **member == from) {
            *member = to;
        }
        self.unindex(set, from);
        self.sets_by_broker[to].push(set);
        self.count_crossings(set, 1);
    }

    pub fn add(&mut self, set: usize, broker: usize) {
        self.count_crossings(set, -1);
        self.sets[set].push(broker);
        self.sets_by_broker[broker].push(set);
        self.count_crossings(set, 1);
    }

    pub fn remove(&mut self, set: usize, broker: usize) {
        self.count_crossings(set, -1);
        self.sets[set].retain(|member| *member != broker);
        self.unindex(set, broker);
        self.count_crossings(set, 1);
    }

    fn unindex(&mut self, set: usize, broker: usize) {
        if let Some(at) = self.sets_by_broker[broker].iter().rposition(|known| *known == set) {
            self.sets_by_broker[broker].swap_remove(at);
        }
    }

    /// Returns the sets that differ from `before`.
    pub fn moves(&self, before: &[Vec<BrokerId>]) -> Vec<Move> {
        let now = self.sets.iter().map(|set| set.iter().map(|&member| self.ids[member]).collect());
        let changed = now
            .zip(before)
            .enumerate()
            .filter(|(_, (now, before)): &(usize, (Vec<BrokerId>, _))| now != *before);
        changed.map(|(partition, (replicas, _))| Move { partition, replicas }).collect()
    }
}
