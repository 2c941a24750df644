//! Reconciles the quorum's membership with the registered brokers, one stateless step at a time.
//!
//! Every registered broker replicates the log, and one, three or five of them vote. `nodes` determines which
//! nodes may vote, `selection` chooses the voters among them, and [`plan`] takes the next step towards that
//! choice. A node is removed when its broker is unregistered or registers with another disk.
//!
//! Invariants:
//! - A node becomes a voter only after it has caught up as a learner.
//! - If a replacement is available, it is promoted before the old voter is demoted, unless that voter is fenced and in
//!   the same rack. The rest of the rack may be about to fail, and must not have half of the votes by then.
//! - A voter is demoted or removed only if a majority of the others responds.
//! - A starting broker stays fenced while [`has_pending_voters`], so that a cluster whose brokers are all ready
//!   survives the loss of one broker and, if its layout allows it, of one rack.

mod nodes;
#[cfg(test)]
mod tests;

use nodes::Nodes;
use ottla_metadata::quorum::selection::Selection;
use ottla_metadata::quorum::{Member, MembershipChange, QuorumStatus};
use ottla_metadata::{Image, Membership, NodeId};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The maximum lag, in entries, at which a learner can be promoted.
const CAUGHT_UP_ENTRIES: u64 = 100;

/// The next change of the quorum's membership, if one is due. `status` is the leader's, and `joining` are the
/// [nodes that wait to be unfenced](super::Controller::joining_nodes).
#[must_use]
pub fn plan(
    image: &Image,
    membership: &Membership,
    status: &QuorumStatus,
    joining: &BTreeSet<NodeId>,
) -> Option<MembershipChange> {
    let leader = status.leader?;
    let nodes = Nodes::of(image, joining);
    if let Some(new) = nodes.registered().find(|node| !membership.contains(*node)) {
        return Some(MembershipChange::AddLearner(new));
    }
    if let Some(removed) = membership.learners.iter().find(|node| !nodes.is_registered(**node)) {
        return Some(MembershipChange::Remove(*removed));
    }
    let voters = &membership.voters;
    let selection = select(&nodes, voters, status);
    let incoming = next_promotion(&nodes, voters, &selection);
    let promotion = incoming.map(MembershipChange::AddVoter);
    if promotion.is_some() && nodes.staying_voters(voters) < selection.seats {
        return promotion;
    }
    if let Some(departing) = next_departure(&nodes, voters, &selection, incoming, leader, status) {
        let is_registered = nodes.is_registered(departing);
        let change = if is_registered { MembershipChange::AddLearner } else { MembershipChange::Remove };
        return Some(change(departing));
    }
    // This promotion creates a surplus voter, which the next step demotes.
    promotion.filter(|_| voters.len() <= selection.seats)
}

/// The voter to transfer leadership to, if the current leader should stop voting. The next leader demotes it.
#[must_use]
pub fn successor(image: &Image, status: &QuorumStatus, joining: &BTreeSet<NodeId>) -> Option<NodeId> {
    let leader = status.leader?;
    let nodes = Nodes::of(image, joining);
    if !nodes.is_registered(leader) {
        // A founder leads before its broker has registered.
        return None;
    }
    let voters = status.members.iter().filter(|member| member.is_voter).map(|member| member.node).collect();
    let selection = select(&nodes, &voters, status);
    if selection.voters.contains(&leader) {
        return None;
    }
    best_leader(&nodes, status, |node| selection.voters.contains(&node))
}

/// The voter to transfer leadership to when the leader's broker stops, preferably one that keeps running.
#[must_use]
pub fn successor_at_shutdown(image: &Image, status: &QuorumStatus) -> Option<NodeId> {
    best_leader(&Nodes::of(image, &BTreeSet::new()), status, |node| Some(node) != status.leader)
}

/// True if [`plan`] has yet to fill a vacancy or to take the majority from a rack, with `joining` or with
/// unfenced brokers, or to remove the vote of the disk that `joining` has replaced.
pub(super) fn has_pending_voters(image: &Image, joining: NodeId) -> bool {
    let nodes = Nodes::of(image, &[joining].into());
    let voters = &image.membership().voters;
    let selection = nodes.select(voters, None, |_| true);
    let has_vacancy = nodes.staying_voters(voters) < selection.voters.len();
    let is_replaced = |voter: &NodeId| voter.broker() == joining.broker() && *voter != joining;
    has_vacancy || improves_spread(&nodes, voters, &selection) || voters.iter().any(is_replaced)
}

/// True if the quorum has fewer voters than it will have once all registered brokers are running.
#[must_use]
pub fn lacks_voters(image: &Image) -> bool {
    image.membership().voters.len() < Nodes::of(image, &BTreeSet::new()).eventual_voters()
}

fn select(nodes: &Nodes<'_>, voters: &BTreeSet<NodeId>, status: &QuorumStatus) -> Selection {
    let caught_up = status.members.iter().filter(|member| is_caught_up(member, status));
    let caught_up: BTreeSet<NodeId> = caught_up.map(|member| member.node).collect();
    nodes.select(voters, status.leader, |node| caught_up.contains(&node))
}

/// True if the loss of a rack can take the majority of `voters`, but not that of the selected ones.
fn improves_spread(nodes: &Nodes<'_>, voters: &BTreeSet<NodeId>, selection: &Selection) -> bool {
    !nodes.are_spread(voters) && !selection.voters.is_empty() && nodes.are_spread(&selection.voters)
}

/// The selected learner whose rack has the fewest voters.
fn next_promotion(nodes: &Nodes<'_>, voters: &BTreeSet<NodeId>, selection: &Selection) -> Option<NodeId> {
    let learners = selection.voters.difference(voters).copied();
    learners.min_by_key(|node| (nodes.is_stopping(*node), nodes.voters_in_rack_of(*node, voters)))
}

/// The next voter to lose its vote. The leader never does: it first hands over to its [`successor`].
fn next_departure(
    nodes: &Nodes<'_>,
    voters: &BTreeSet<NodeId>,
    selection: &Selection,
    incoming: Option<NodeId>,
    leader: NodeId,
    status: &QuorumStatus,
) -> Option<NodeId> {
    // A broker that is being decommissioned keeps a seat that no other can take, unless it overfills its rack.
    let blocks_spread = selection.voters.is_subset(voters) && improves_spread(nodes, voters, selection);
    let has_surplus = voters.len() > selection.seats || blocks_spread;
    let unselected = voters.difference(&selection.voters).copied().filter(|node| *node != leader);
    let incoming = incoming.filter(|_| voters.len() > 2);
    let goes_first =
        |node| !nodes.is_running(node) && incoming.is_some_and(|incoming| nodes.share_rack(node, incoming));
    let due = unselected.filter(|node| {
        has_surplus || !nodes.is_registered(*node) || nodes.is_barred(*node) || goes_first(*node)
    });
    // An unregistered voter may exit for good at any time, so no other vote is given up while it has one.
    let has_unregistered = voters.iter().any(|node| *node != leader && !nodes.is_registered(*node));
    let due = due.filter(|node| !has_unregistered || !nodes.is_registered(*node));
    let safe = due.filter(|node| keeps_majority(nodes, voters, *node, status));
    safe.max_by_key(|node| {
        (!nodes.may_vote(*node), !responds(*node, status), nodes.voters_in_rack_of(*node, voters))
    })
}

/// True if the voters other than `departing` have a majority now, and if the restarts that are already
/// permitted do not depend on its vote.
fn keeps_majority(
    nodes: &Nodes<'_>,
    voters: &BTreeSet<NodeId>,
    departing: NodeId,
    status: &QuorumStatus,
) -> bool {
    let has_majority = |counts: &dyn Fn(NodeId) -> bool| {
        let others = voters.iter().filter(|node| **node != departing && counts(**node));
        2 * others.count() > voters.len() - 1
    };
    let keeps_running = |node: NodeId| responds(node, status) && !nodes.is_stopping(node);
    has_majority(&|node| responds(node, status))
        && (!keeps_running(departing) || has_majority(&keeps_running))
}

/// The caught-up voter with the longest log among the `eligible` ones, preferably one that is not stopping.
fn best_leader(
    nodes: &Nodes<'_>,
    status: &QuorumStatus,
    eligible: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let voters = status.members.iter().filter(|member| member.is_voter && is_caught_up(member, status));
    let best = voters
        .filter(|member| eligible(member.node))
        .max_by_key(|member| (!nodes.is_stopping(member.node), member.matched, Reverse(member.node)));
    best.map(|member| member.node)
}

fn responds(node: NodeId, status: &QuorumStatus) -> bool {
    status.members.iter().any(|member| member.node == node && member.is_recently_active)
}

fn is_caught_up(member: &Member, status: &QuorumStatus) -> bool {
    member.is_recently_active && member.matched + CAUGHT_UP_ENTRIES >= status.committed
}
