//! Finds the losses that would take the majority from the metadata quorum.

use super::{Layout, Loss, Node, Nodes, Stop, Victim, Vote};
use crate::NodeId;
use crate::quorum::selection::{self, Availability, Candidate, Priority, UNKNOWN_RACK};
use ottla_types::tolerance::Cause;
use std::collections::BTreeSet;

/// A quorum survives the loss of any one domain if its voters can be chosen from this many.
const DOMAINS_NEEDED: usize = 3;

pub(super) fn find_stops<'a>(layout: &'a Layout, nodes: &Nodes<'a>, each: &mut dyn FnMut(Stop<'a>)) {
    let voters: Vec<&Node> = layout.nodes.iter().filter(|node| node.is_voter).collect();
    let majority = (voters.len() + layout.lost_voters) / 2 + 1;
    let mut losses = Vec::new();
    for voter in voters.iter().filter(|voter| voter.is_active) {
        nodes.add_losses(voter, voter.metadata_directory, &mut losses);
    }
    for loss in losses {
        let survivors = || voters.iter().filter(|voter| !loss.takes(voter, voter.metadata_directory));
        if survivors().filter(|voter| voter.is_active).count() >= majority {
            continue;
        }
        let is_layout_sound = survivors().count() + layout.lost_voters >= majority;
        let cause = if is_layout_sound { Cause::Degraded } else { cause_in_layout(layout, loss) };
        each(Stop { loss, victim: Victim::Quorum, cause, is_offline: false });
    }
}

/// Explains why the quorum would not survive `loss` even if all its voters were running.
fn cause_in_layout<'a>(layout: &'a Layout, loss: Loss<'_>) -> Cause {
    let is_zone = matches!(loss, Loss::Zone(_));
    let domain_of =
        |node: &'a Node| if is_zone { Loss::Zone(node.rack.as_deref()) } else { Loss::Broker(node.id) };
    // Voters are better only if they survive every loss of this kind, and not just this one.
    let are_tolerant = |voters: &[&'a Node]| {
        let domains: Vec<_> = voters.iter().map(|voter| Some(domain_of(voter))).collect();
        !voters.is_empty() && selection::is_spread(&domains)
    };
    if are_tolerant(&best_voters(layout, |_| true)) {
        let can_move_now = are_tolerant(&best_voters(layout, |node| node.is_active));
        return if can_move_now { Cause::Voters } else { Cause::Degraded };
    }
    let candidates = layout.nodes.iter().filter(|node| node.vote != Vote::Ineligible);
    let domains: BTreeSet<Loss<'_>> = candidates.map(domain_of).collect();
    if domains.len() >= DOMAINS_NEEDED {
        Cause::ChosenVoters
    } else if is_zone {
        Cause::TooFewZones
    } else {
        Cause::TooFewBrokers
    }
}

/// The voters that the controller would choose among the nodes that are available.
pub(super) fn best_voters(layout: &Layout, is_available: impl Fn(&Node) -> bool) -> Vec<&Node> {
    let has_racks = layout.has_racks();
    let counted = || layout.nodes.iter().filter(|node| node.vote != Vote::Ineligible);
    let candidates =
        counted().filter(|node| node.vote != Vote::Barred && is_available(node)).map(|node| Candidate {
            node: NodeId::new(node.id, node.metadata_directory),
            rack: has_racks.then(|| node.rack.as_deref().unwrap_or(UNKNOWN_RACK)),
            priority: match node.vote {
                Vote::Wanted => Priority::Wanted,
                Vote::Dedicated | Vote::Exclusive => Priority::DedicatedController,
                _ => Priority::Normal,
            },
            availability: Availability::Up,
            is_voter: false,
            is_leader: false,
        });
    let exclusive = counted().filter(|node| node.vote == Vote::Exclusive).count();
    let selected = selection::select(
        &candidates.collect::<Vec<_>>(),
        selection::most_seats(counted().count(), exclusive),
    );
    counted().filter(|node| selected.voters.iter().any(|voter| voter.broker() == node.id)).collect()
}
