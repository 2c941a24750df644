//! Finds the losses that would take the majority from the metadata quorum.

use super::{Layout, Loss, Node, Nodes, Stop, Victim, Vote};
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
        each(Stop { loss, victim: Victim::Quorum, cause });
    }
}

/// Explains why the quorum would not survive `loss` even if all its voters were running.
fn cause_in_layout(layout: &Layout, loss: Loss<'_>) -> Cause {
    let is_zone = matches!(loss, Loss::Zone(_));
    let are_enough = |is_candidate: &dyn Fn(&Node) -> bool| {
        let candidates = layout.nodes.iter().filter(|node| is_candidate(node));
        let domains: BTreeSet<Loss<'_>> = candidates
            .map(|node| if is_zone { Loss::Zone(node.rack.as_deref()) } else { Loss::Broker(node.id) })
            .collect();
        domains.len() >= DOMAINS_NEEDED
    };
    if !are_enough(&|node| node.vote != Vote::Ineligible) {
        return if is_zone { Cause::TooFewZones } else { Cause::TooFewBrokers };
    }
    let may_vote = |node: &Node| !matches!(node.vote, Vote::Ineligible | Vote::Barred);
    let is_preferred = |node: &&Node| matches!(node.vote, Vote::Wanted | Vote::Dedicated);
    let preferred_voters = layout.nodes.iter().filter(|node| node.is_voter).filter(is_preferred);
    let lost_preferred = preferred_voters.filter(|node| loss.takes(node, node.metadata_directory)).count();
    if !are_enough(&may_vote) || lost_preferred > 1 {
        return Cause::ChosenVoters;
    }
    if are_enough(&|node| may_vote(node) && node.is_active) { Cause::Voters } else { Cause::Degraded }
}
