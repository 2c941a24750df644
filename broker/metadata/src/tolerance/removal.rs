//! Predicts the tolerance that a cluster loses when brokers are drained and removed.

use super::quorum::best_voters;
use super::{Layout, Loss, Node, Stop, Victim, Vote, find_stops, summarize};
use crate::placement::{self, AllowedRacks, PlacementError};
use ottla_types::tolerance::{Cause, Tolerance};
use ottla_types::{BrokerId, is_internal_topic};
use std::collections::BTreeMap;

/// Returns only the risks that the removal of `leaving` would add. Both sides are compared with all brokers
/// running and the best choice of voters, so that the answer does not change during a restart.
///
/// # Errors
/// If the remaining brokers cannot take the replicas.
pub fn after_removing(layout: &Layout, leaving: &[BrokerId]) -> Result<Tolerance, PlacementError> {
    let mut before = layout.clone();
    for node in before.nodes.iter_mut().filter(|node| leaving.contains(&node.id)) {
        // A removal that has begun has cordoned these brokers already.
        node.accepts_replicas = true;
        if node.vote == Vote::Ineligible {
            node.vote = Vote::Eligible;
        }
    }
    settle(&mut before);
    check_allowed_racks(&before, leaving)?;
    let mut after = before.clone();
    drain(&mut after, leaving)?;
    after.nodes.retain(|node| !leaving.contains(&node.id));
    settle(&mut after);

    let mut known: BTreeMap<(bool, Victim), Cause> = BTreeMap::new();
    find_stops(&before, &mut |stop| _ = known.insert(exposure(&stop), stop.cause));
    // A risk that could be repaired before and no longer can be is a loss too.
    let is_new = |stop: &Stop<'_>| {
        known.get(&exposure(stop)).is_none_or(|cause| cause.is_repairable() && !stop.cause.is_repairable())
    };
    Ok(summarize(&after, is_new))
}

/// A drain notices a shortage only where it moves a replica, but a topic may not have reached its racks yet.
fn check_allowed_racks(layout: &Layout, leaving: &[BrokerId]) -> Result<(), PlacementError> {
    for topic in layout.topics.iter().filter(|topic| !topic.rules.racks.is_empty()) {
        let racks = &topic.rules.racks;
        let is_allowed =
            |node: &&Node| node.accepts_replicas && placement::is_allowed(racks, node.rack.as_deref());
        let allowed = layout.nodes.iter().filter(is_allowed);
        let remaining = allowed.clone().filter(|node| !leaving.contains(&node.id)).count();
        let replication_factor = topic.partitions.iter().map(|it| it.replicas.len()).max().unwrap_or(0);
        if remaining < replication_factor && remaining < allowed.count() {
            return Err(PlacementError::TooFewAllowedBrokers { replication_factor, racks: racks.clone() });
        }
    }
    Ok(())
}

/// Identifies a stop regardless of which zone or broker is lost.
fn exposure(stop: &Stop<'_>) -> (bool, Victim) {
    (matches!(stop.loss, Loss::Zone(_)), stop.victim)
}

/// Starts all nodes, brings all replicas in sync, and lets the controller choose the voters.
fn settle(layout: &mut Layout) {
    layout.lost_voters = 0;
    for node in &mut layout.nodes {
        node.is_active = true;
        node.directories.clear();
    }
    for partition in layout.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.isr.clone_from(&partition.replicas);
    }
    let voters: Vec<BrokerId> = best_voters(layout, |_| true).into_iter().map(|node| node.id).collect();
    for node in &mut layout.nodes {
        node.is_voter = voters.contains(&node.id);
    }
}

/// Moves the replicas off `leaving`, with the planner of a real drain.
fn drain(layout: &mut Layout, leaving: &[BrokerId]) -> Result<(), PlacementError> {
    let brokers: Vec<placement::Broker> = layout.nodes.iter().map(placement_broker).collect();
    let remaining =
        layout.nodes.iter().filter(|node| node.accepts_replicas && !leaving.contains(&node.id)).count();
    // The replication factor of an internal topic follows the size of the cluster.
    for topic in layout.topics.iter_mut().filter(|topic| is_internal_topic(&topic.name)) {
        for partition in topic.partitions.iter_mut().filter(|partition| partition.replicas.len() > remaining)
        {
            partition.replicas.sort_by_key(|id| leaving.contains(id));
            partition.replicas.truncate(remaining.max(1));
        }
    }
    let partitions =
        || layout.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let sets: Vec<Vec<BrokerId>> = partitions().map(|(_, partition)| partition.replicas.clone()).collect();
    let allowed: AllowedRacks<'_> = partitions().map(|(topic, _)| topic.rules.racks.as_slice()).collect();
    let moves = placement::drain(&brokers, &sets, &allowed, leaving, 0)?;
    let mut partitions: Vec<_> = layout.topics.iter_mut().flat_map(|topic| &mut topic.partitions).collect();
    for planned in moves {
        partitions[planned.partition].replicas = planned.replicas;
    }
    Ok(())
}

fn placement_broker(node: &Node) -> placement::Broker {
    let availability = if node.accepts_replicas {
        placement::Availability::Active
    } else {
        placement::Availability::Cordoned
    };
    placement::Broker { availability, ..placement::Broker::new(node.id, node.rack.clone()) }
}
