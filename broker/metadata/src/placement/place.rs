//! Assigns replicas to new partitions.
//!
//! The assignment is first made as if no broker were down, so that an outage leaves no trace in it:
//!
//! 1. Each partition is led by the broker that leads the fewest partitions of the topic, then of all topics.
//! 2. Each follower is placed in the rack with the fewest replicas of its partition. Ties are broken by the
//!    broker's replicas of the topic, then by its total replicas, then by the seed. A topic therefore spreads
//!    over all brokers even if one is new and empty.
//!
//! Active brokers then stand in for inactive ones; see [`super::stand_ins`].

use super::fleet::Fleet;
use super::plan::balance_replicas;
use super::stand_ins::StandIns;
use super::{AllowedRacks, Availability, Broker, PlacementError};
use ottla_types::BrokerId;
use ottla_types::random::mix;
use std::collections::BTreeMap;

/// The partitions to place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Demand {
    pub partitions: usize,
    pub replication_factor: usize,
    /// The number of active replicas with which a partition accepts writes. It outranks the spread over racks.
    pub min_active_replicas: usize,
}

/// The replicas of a new partition, preferred leader first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placed {
    pub replicas: Vec<BrokerId>,
    /// The replicas that the partition would have got without an outage.
    pub intended: Vec<BrokerId>,
}

/// The replica sets of `partitions` new partitions, each with its preferred leader first. If possible, a majority
/// of each set is active.
///
/// # Errors
/// When there are fewer brokers than replicas, or none of them is active.
pub fn place(
    brokers: &[Broker],
    partitions: usize,
    replication_factor: usize,
    seed: u64,
) -> Result<Vec<Vec<BrokerId>>, PlacementError> {
    let demand = Demand { partitions, replication_factor, min_active_replicas: replication_factor / 2 + 1 };
    let placed = place_with_intentions(brokers, demand, seed)?;
    Ok(placed.into_iter().map(|partition| partition.replicas).collect())
}

/// Places new partitions, and returns where each of them belongs once all brokers are active.
///
/// # Errors
/// When there are fewer brokers than replicas, or none of them is active.
pub fn place_with_intentions(
    brokers: &[Broker],
    demand: Demand,
    seed: u64,
) -> Result<Vec<Placed>, PlacementError> {
    let replication_factor = demand.replication_factor;
    let mut open: Vec<&Broker> =
        brokers.iter().filter(|broker| broker.availability != Availability::Cordoned).collect();
    open.sort_by_key(|broker| broker.id);
    if replication_factor == 0 {
        return Err(PlacementError::NoReplicas);
    }
    if !open.iter().any(|broker| broker.availability == Availability::Active) {
        return Err(PlacementError::NoActiveBroker);
    }
    if open.len() < replication_factor {
        return Err(PlacementError::TooFewBrokers { replication_factor, brokers: open.len() });
    }

    let mut placer = Placer::new(&open, seed);
    // All leaders are placed first, so that the followers can compensate for them.
    let mut sets: Vec<Vec<usize>> =
        (0..demand.partitions).map(|partition| vec![placer.next_leader(partition)]).collect();
    for (partition, set) in sets.iter_mut().enumerate() {
        placer.add_followers(partition, set, replication_factor);
    }
    let sets = level_followers(&open, &sets, seed);

    let mut stand_ins = StandIns::new(Placer::new(&open, seed), demand.min_active_replicas);
    let ids = |set: &[usize]| set.iter().map(|&index| open[index].id).collect();
    let placed = sets.iter().enumerate().map(|(partition, intended)| {
        let replicas = stand_ins.replace_inactive(partition, intended);
        Placed { replicas: ids(&replicas), intended: ids(intended) }
    });
    Ok(placed.collect())
}

/// The greedy choice can leave the last partitions with no use for the emptiest broker, because it leads them.
/// This evens out the topic's replicas again, without changing a leader.
fn level_followers(open: &[&Broker], sets: &[Vec<usize>], seed: u64) -> Vec<Vec<usize>> {
    let all_active: Vec<Broker> =
        open.iter().map(|broker| Broker::new(broker.id, broker.rack.clone())).collect();
    let ids: Vec<Vec<BrokerId>> =
        sets.iter().map(|set| set.iter().map(|&index| open[index].id).collect()).collect();
    // The fleet numbers the brokers in the same order as `open`.
    let mut fleet = Fleet::new(&all_active, &ids, &AllowedRacks::default(), seed);
    fleet.pin_leaders();
    fleet.add_other_loads(open.iter().map(|broker| broker.topic_replicas as usize));
    balance_replicas(&mut fleet);
    fleet.sets
}

/// The brokers by index, with loads that include the replicas placed so far.
pub(super) struct Placer {
    seed: u64,
    pub brokers: Vec<Broker>,
    racks: Vec<usize>,
}

impl Placer {
    fn new(open: &[&Broker], seed: u64) -> Self {
        let mut names: BTreeMap<&Option<String>, usize> = BTreeMap::new();
        let racks = open.iter().map(|broker| {
            let next = names.len();
            *names.entry(&broker.rack).or_insert(next)
        });
        Self { seed, racks: racks.collect(), brokers: open.iter().copied().cloned().collect() }
    }

    /// The number of members of `set` in the rack of `broker`.
    pub fn in_rack_of(&self, broker: usize, set: &[usize]) -> usize {
        set.iter().filter(|&&member| self.racks[member] == self.racks[broker]).count()
    }

    /// The broker with the lowest rank is the best follower.
    pub fn follower_rank(&self, partition: usize, index: usize) -> (u32, u32, u64) {
        let broker = &self.brokers[index];
        let tie_breaker = mix(mix(self.seed ^ partition as u64) ^ broker.id.0 as u64);
        (broker.topic_replicas, broker.replicas, tie_breaker)
    }

    /// The broker with the lowest rank is the best preferred leader.
    pub fn leader_rank(&self, partition: usize, index: usize) -> (u32, u32, (u32, u32, u64)) {
        let broker = &self.brokers[index];
        (broker.topic_leaders, broker.leaders, self.follower_rank(partition, index))
    }

    pub fn count_replica(&mut self, index: usize) {
        self.brokers[index].topic_replicas += 1;
        self.brokers[index].replicas += 1;
    }

    pub fn count_leader(&mut self, index: usize) {
        self.brokers[index].topic_leaders += 1;
        self.brokers[index].leaders += 1;
    }

    fn next_leader(&mut self, partition: usize) -> usize {
        let best = (0..self.brokers.len()).min_by_key(|&index| self.leader_rank(partition, index));
        let Some(leader) = best else { unreachable!("there are at least as many brokers as replicas") };
        self.count_replica(leader);
        self.count_leader(leader);
        leader
    }

    fn add_followers(&mut self, partition: usize, set: &mut Vec<usize>, replication_factor: usize) {
        while set.len() < replication_factor {
            let free = (0..self.brokers.len()).filter(|index| !set.contains(index));
            let best =
                free.min_by_key(|&index| (self.in_rack_of(index, set), self.follower_rank(partition, index)));
            let Some(follower) = best else { unreachable!("there are at least as many brokers as replicas") };
            self.count_replica(follower);
            set.push(follower);
        }
    }
}
