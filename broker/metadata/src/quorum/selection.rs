//! Chooses the voters among the nodes that may vote. The reasons are in decision 0008.
//!
//! Voters are *spread* if a majority of them remains without any one rack. In a cluster without racks,
//! they always are.
//!
//! Invariants:
//! - Running nodes get seats in the order of their [`Priority`], whatever their racks.
//! - Among equally good choices, the leader and the current voters keep their seats. Carrying out a selection
//!   therefore does not change it.

use crate::NodeId;
use ottla_types::limits;
use std::collections::BTreeSet;

/// The fewest voters that can be spread over racks.
pub const MIN_SPREAD_SEATS: usize = 3;

/// Stands for the rack of all nodes that have none, if others have one. No broker registers an empty name.
pub const UNKNOWN_RACK: &str = "";

/// A node that may vote.
#[derive(Debug, Clone, Copy)]
pub struct Candidate<'a> {
    pub node: NodeId,
    /// `None` if no node of the cluster has a rack.
    pub rack: Option<&'a str>,
    pub priority: Priority,
    pub availability: Availability,
    pub is_voter: bool,
    pub is_leader: bool,
}

/// The user's choice of voters, from the highest priority to the lowest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// An AddRaftVoter request named the node.
    Wanted,
    DedicatedController,
    Normal,
}

/// How useful a node's vote is, from the most useful to the least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Availability {
    Up,
    /// A fenced voter with a restart permit, which is expected back soon.
    Restarting,
    /// A fenced voter without a restart permit.
    Down,
    /// A learner that is about to stop, and only fills a seat that would stay empty.
    Stopping,
    /// A learner that is fenced or has not caught up, and cannot be promoted.
    Unready,
}

/// The voters that the quorum should have.
#[derive(Debug)]
pub struct Selection {
    /// One, three or five. Fewer voters are selected if too few nodes are available.
    pub seats: usize,
    pub voters: BTreeSet<NodeId>,
}

/// The most voters that a cluster of this many nodes has. Three or more exclusive controllers leave no seat to others.
pub const fn most_seats(nodes: usize, exclusive_controllers: usize) -> usize {
    let counted = if exclusive_controllers >= MIN_SPREAD_SEATS { exclusive_controllers } else { nodes };
    match counted {
        0..3 => 1,
        3..5 => 3,
        _ => limits::VOTERS,
    }
}

/// Fills `seats` seats, or only three if that is the only way to spread the voters.
///
/// For example, racks of seven, one and one brokers get one voter each: three of five would be in the first.
pub fn select(candidates: &[Candidate<'_>], seats: usize) -> Selection {
    if let Some(voters) = spread(candidates, seats) {
        return Selection::of(seats, &voters);
    }
    let wanted = candidates.iter().filter(|candidate| candidate.priority == Priority::Wanted).count();
    if seats > MIN_SPREAD_SEATS
        && wanted <= MIN_SPREAD_SEATS
        && let Some(voters) = spread(candidates, MIN_SPREAD_SEATS)
    {
        return Selection::of(MIN_SPREAD_SEATS, &voters);
    }
    Selection::of(seats, &fill(candidates, seats, |_| false))
}

/// True if a majority of the voters, given by their failure domains, remains without any one known domain.
pub fn is_spread<Domain: PartialEq>(domains: &[Option<Domain>]) -> bool {
    domains.iter().filter(|domain| domain.is_some()).all(|lost| {
        let remaining = domains.iter().filter(|domain| *domain != lost).count();
        2 * remaining > domains.len()
    })
}

impl Selection {
    fn of(seats: usize, voters: &[Candidate<'_>]) -> Self {
        assert!(voters.len() <= seats, "{} voters were selected for {seats} seats", voters.len());
        Self { seats, voters: voters.iter().map(|voter| voter.node).collect() }
    }
}

/// Finds voters that are spread, if necessary by reserving the seats of fenced voters.
///
/// With voters in the racks a, a, b, b and c, any replacement for the last one during an outage of c gives a or
/// b the majority. If c keeps its seat, the quorum survives the loss of either as soon as c is back.
fn spread<'a>(candidates: &[Candidate<'a>], seats: usize) -> Option<Vec<Candidate<'a>>> {
    let running = fill(candidates, seats, |_| false);
    if are_spread(&running) {
        return Some(running);
    }
    let with_restarting = fill(candidates, seats, |voter| voter.availability == Availability::Restarting);
    if are_spread(&with_restarting) && survives(&with_restarting, 0) {
        return Some(with_restarting);
    }
    // An outage may last, so its seat is reserved only if the quorum can still lose another voter.
    let down = candidates.iter().filter(|candidate| candidate.availability == Availability::Down);
    let mut with_one_down = down.map(|down| fill(candidates, seats, |voter| voter.node == down.node));
    with_one_down.find(|voters| are_spread(voters) && survives(voters, 1))
}

fn are_spread(voters: &[Candidate<'_>]) -> bool {
    let racks: Vec<Option<&str>> = voters.iter().map(|voter| voter.rack).collect();
    is_spread(&racks)
}

/// True if a majority of `voters` is up after this many further failures.
fn survives(voters: &[Candidate<'_>], failures: usize) -> bool {
    let up = voters.iter().filter(|voter| voter.availability == Availability::Up).count();
    2 * up.saturating_sub(failures) > voters.len()
}

/// A candidate's claim to the next seat. The lowest wins, and earlier fields matter more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The availability, where a voter with a reserved seat counts as up.
    standing: Availability,
    priority: Priority,
    /// With this seat, the loss of the candidate's rack would take the majority.
    overfills_rack: bool,
    /// A node without a rack could be in any zone, so a known rack with room is safer.
    lacks_rack: bool,
    seats_of_rack: usize,
    availability: Availability,
    is_learner: bool,
    is_follower: bool,
    node: NodeId,
}

/// Gives each seat in turn to the candidate with the best [`Rank`].
fn fill<'a>(
    candidates: &[Candidate<'a>],
    seats: usize,
    is_reserved: impl Fn(&Candidate<'a>) -> bool,
) -> Vec<Candidate<'a>> {
    let mut seated: Vec<Candidate<'a>> = Vec::with_capacity(seats);
    while seated.len() < seats {
        let rank = |candidate: &&Candidate<'a>| {
            // A sole voter survives no loss, so racks are no reason to move its vote.
            let rack = candidate.rack.filter(|_| seats >= MIN_SPREAD_SEATS);
            let seats_of_rack = seated.iter().filter(|voter| rack.is_some() && voter.rack == rack).count();
            Rank {
                standing: if is_reserved(candidate) { Availability::Up } else { candidate.availability },
                priority: candidate.priority,
                overfills_rack: rack.is_some() && seats_of_rack >= seats / 2,
                lacks_rack: rack == Some(UNKNOWN_RACK),
                seats_of_rack,
                availability: candidate.availability,
                is_learner: !candidate.is_voter,
                is_follower: !candidate.is_leader,
                node: candidate.node,
            }
        };
        let is_unseated =
            |candidate: &&Candidate<'a>| seated.iter().all(|voter| voter.node != candidate.node);
        let Some(best) = candidates.iter().filter(is_unseated).min_by_key(rank) else { break };
        seated.push(*best);
    }
    seated
}
