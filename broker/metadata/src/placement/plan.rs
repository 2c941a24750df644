//! Plans that move as few replicas as possible: rebalance, drain, change of the replication factor.

use super::fleet::{Fleet, Move};
use super::leaders::balance_leaders;
use super::{AllowedRacks, Broker, PlacementError};
use ottla_types::BrokerId;
use std::collections::VecDeque;

/// Plans an even distribution of `partitions` over the active brokers.
///
/// The plan first moves replicas into their allowed racks, and maximizes rack diversity. It then moves
/// replicas until the brokers' counts differ by at most one, as far as racks allow, and finally balances the
/// preferred leaders. Inactive and cordoned brokers keep their replicas.
#[must_use]
pub fn rebalance(
    brokers: &[Broker],
    partitions: &[Vec<BrokerId>],
    allowed: &AllowedRacks<'_>,
    seed: u64,
) -> Vec<Move> {
    let order = scattered(partitions.len());
    let sets: Vec<Vec<BrokerId>> = order.iter().map(|&partition| partitions[partition].clone()).collect();
    let allowed: AllowedRacks<'_> = order.iter().map(|&partition| allowed.of(partition)).collect();
    let mut fleet = Fleet::new(brokers, &sets, &allowed, seed);
    spread_all(&mut fleet);
    balance_replicas(&mut fleet);
    let may_lead = fleet.may_lead();
    balance_leaders(&mut fleet.sets, &may_lead);
    let mut moves = fleet.moves(&sets);
    for planned in &mut moves {
        planned.partition = order[planned.partition];
    }
    moves.sort_unstable_by_key(|planned| planned.partition);
    moves
}

/// Orders the indexes below `count` so that each end of the order has an even share of any run of neighbours.
///
/// Balancing takes partitions from the ends of its lists, and the partitions of a topic are neighbours in its
/// input. In that order, it would move whole topics, and with them their whole load.
fn scattered(count: usize) -> Vec<usize> {
    /// 2^64 divided by the golden ratio, whose multiples are spread most evenly.
    const STEP: u64 = 0x9E37_79B9_7F4A_7C15;
    let mut order: Vec<usize> = (0..count).collect();
    order.sort_unstable_by_key(|&index| (index as u64).wrapping_mul(STEP));
    order
}

/// Plans only the moves that bring `partitions` into their allowed racks, and maximize their rack diversity.
#[must_use]
pub fn spread(
    brokers: &[Broker],
    partitions: &[Vec<BrokerId>],
    allowed: &AllowedRacks<'_>,
    seed: u64,
) -> Vec<Move> {
    let mut fleet = Fleet::new(brokers, partitions, allowed, seed);
    spread_all(&mut fleet);
    fleet.moves(partitions)
}

/// Plans to move all replicas off the `leaving` brokers.
///
/// # Errors
/// If too few active brokers remain for a partition.
pub fn drain(
    brokers: &[Broker],
    partitions: &[Vec<BrokerId>],
    allowed: &AllowedRacks<'_>,
    leaving: &[BrokerId],
    seed: u64,
) -> Result<Vec<Move>, PlacementError> {
    let mut fleet = Fleet::new(brokers, partitions, allowed, seed);
    let leaving: Vec<usize> = leaving.iter().filter_map(|id| fleet.index_of(*id)).collect();
    for &broker in &leaving {
        fleet.close(broker);
    }
    let mut leads = leader_counts(&fleet);
    for &broker in &leaving {
        let mut sets = fleet.sets_of(broker).to_vec();
        sets.sort_unstable();
        for set in sets {
            let replication_factor = fleet.sets[set].len();
            let to =
                fleet.best_for(set, Some(broker)).ok_or_else(|| fleet.shortage(set, replication_factor))?;
            let led = fleet.sets[set].first() == Some(&broker);
            fleet.replace(set, broker, to);
            if led {
                choose_leader(&mut fleet, set, &mut leads);
            }
        }
    }
    Ok(fleet.moves(partitions))
}

/// Plans a new replication factor. Replicas are removed from the most crowded rack and the most loaded broker,
/// and from the preferred leader only if it is down, cordoned or outside the allowed racks.
///
/// # Errors
/// If there are too few active brokers.
pub fn change_replication_factor(
    brokers: &[Broker],
    partitions: &[Vec<BrokerId>],
    allowed: &AllowedRacks<'_>,
    replication_factor: usize,
    seed: u64,
) -> Result<Vec<Move>, PlacementError> {
    if replication_factor == 0 {
        return Err(PlacementError::NoReplicas);
    }
    let mut fleet = Fleet::new(brokers, partitions, allowed, seed);
    for set in 0..fleet.sets.len() {
        while fleet.sets[set].len() > replication_factor {
            let Some(spare) = most_expendable(&fleet, set) else { break };
            fleet.remove(set, spare);
        }
        while fleet.sets[set].len() < replication_factor {
            let new = fleet.best_for(set, None).ok_or_else(|| fleet.shortage(set, replication_factor))?;
            fleet.add(set, new);
        }
    }
    Ok(fleet.moves(partitions))
}

fn most_expendable(fleet: &Fleet, set: usize) -> Option<usize> {
    let in_racks = fleet.in_racks(set);
    let leader = *fleet.sets[set].first()?;
    let keeps_leader = fleet.is_open(leader) && fleet.allows(set, leader);
    let candidates = fleet.sets[set][usize::from(keeps_leader)..].iter().copied();
    candidates.max_by_key(|&member| {
        let must_leave = fleet.is_cordoned(member) || !fleet.allows(set, member);
        (must_leave, in_racks[fleet.rack(member)], !fleet.is_open(member), fleet.load(member), member)
    })
}

fn leader_counts(fleet: &Fleet) -> Vec<usize> {
    let mut counts = vec![0; fleet.len()];
    for first in fleet.sets.iter().filter_map(|set| set.first()) {
        counts[*first] += 1;
    }
    counts
}

/// Makes the member with the fewest leaderships the set's preferred leader.
fn choose_leader(fleet: &mut Fleet, set: usize, leads: &mut [usize]) {
    let may_lead = fleet.may_lead();
    let members = &mut fleet.sets[set];
    let best = (0..members.len()).min_by_key(|&at| (!may_lead[members[at]], leads[members[at]], at));
    if let Some(best) = best {
        members.swap(0, best);
        leads[members[0]] += 1;
    }
}

fn spread_all(fleet: &mut Fleet) {
    for set in 0..fleet.sets.len() {
        move_into_allowed_racks(fleet, set);
        spread_over_racks(fleet, set);
    }
}

fn move_into_allowed_racks(fleet: &mut Fleet, set: usize) {
    // Moving only some replicas would crowd the allowed racks, and still not meet the restriction.
    let is_inside = fleet.sets[set].iter().all(|&member| fleet.allows(set, member));
    if is_inside || fleet.open().filter(|&broker| fleet.allows(set, broker)).count() < fleet.sets[set].len() {
        return;
    }
    for member in fleet.sets[set].clone() {
        if fleet.is_open(member)
            && !fleet.allows(set, member)
            && let Some(to) = fleet.best_active_for(set, Some(member))
        {
            fleet.replace(set, member, to);
        }
    }
}

/// Moves replicas of one set out of racks that have two more than another.
fn spread_over_racks(fleet: &mut Fleet, set: usize) {
    for _ in 0..fleet.sets[set].len() {
        let in_racks = fleet.in_racks(set);
        let crowded = fleet.sets[set].iter().copied().filter(|&member| fleet.is_open(member));
        let Some(from) =
            crowded.max_by_key(|&member| (in_racks[fleet.rack(member)], fleet.load(member), member))
        else {
            return;
        };
        let Some(to) = fleet.best_active_for(set, Some(from)) else { return };
        if in_racks[fleet.rack(to)] + 2 > in_racks[fleet.rack(from)] {
            return;
        }
        fleet.replace(set, from, to);
    }
}

/// Moves replicas until the brokers' counts differ by at most one, or no move is possible.
pub(super) fn balance_replicas(fleet: &mut Fleet) {
    let mut stuck = vec![false; fleet.len()];
    let mut moved = false;
    loop {
        let lowest_load = fleet.open().map(|broker| fleet.load(broker)).min().unwrap_or(0);
        let fullest = fleet.open().filter(|&broker| !stuck[broker] && fleet.load(broker) >= lowest_load + 2);
        match fullest.max_by_key(|&broker| (fleet.load(broker), std::cmp::Reverse(broker))) {
            Some(from) => match find_chain(fleet, from) {
                Some(chain) => {
                    for step in chain {
                        fleet.replace(step.set, step.from, step.to);
                    }
                    moved = true;
                }
                None => stuck[from] = true,
            },
            // The last moves may have opened a path for a stuck broker.
            None if moved => {
                stuck.fill(false);
                moved = false;
            }
            None => return,
        }
    }
}

#[derive(Clone, Copy)]
struct Step {
    set: usize,
    from: usize,
    to: usize,
}

/// The shortest chain of moves from `from` to a broker that has at least two replicas fewer.
fn find_chain(fleet: &Fleet, from: usize) -> Option<Vec<Step>> {
    let is_goal = |broker: usize| fleet.load(broker) + 2 <= fleet.load(from);
    let mut by_load: Vec<usize> = fleet.open().collect();
    by_load.sort_by_key(|&broker| (fleet.load(broker), broker));
    let mut predecessors: Vec<Option<Step>> = vec![None; fleet.len()];
    let mut queue = VecDeque::from([from]);
    while let Some(at) = queue.pop_front() {
        for &to in by_load.iter().filter(|&&to| to != from) {
            if predecessors[to].is_some() {
                continue;
            }
            let Some(set) = fleet.movable(at, to) else { continue };
            predecessors[to] = Some(Step { set, from: at, to });
            if is_goal(to) {
                return Some(walk_back(&predecessors, from, to));
            }
            queue.push_back(to);
        }
    }
    None
}

fn walk_back(predecessors: &[Option<Step>], from: usize, to: usize) -> Vec<Step> {
    let mut chain = Vec::new();
    let mut at = to;
    while let Some(step) = predecessors[at].filter(|_| at != from) {
        chain.push(step);
        at = step.from;
    }
    chain.reverse();
    chain
}
