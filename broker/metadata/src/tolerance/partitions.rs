//! Finds the losses that would take a partition below its minimum ISR.

use super::{Layout, Node, Nodes, Partition, Stop, Victim};
use crate::placement;
use ottla_types::DirectoryId;
use ottla_types::tolerance::Cause;
use std::collections::BTreeMap;

/// A replica on a registered broker.
struct Replica<'a> {
    node: &'a Node,
    directory: DirectoryId,
    is_in_sync: bool,
}

/// The number of brokers that accept replicas in each rack.
struct RackSizes(Vec<usize>);

impl RackSizes {
    fn of(layout: &Layout, allowed: &[String]) -> Self {
        let mut sizes: BTreeMap<Option<&str>, usize> = BTreeMap::new();
        for node in layout.nodes.iter().filter(|node| node.accepts_replicas) {
            if placement::is_allowed(allowed, node.rack.as_deref()) {
                *sizes.entry(node.rack.as_deref()).or_default() += 1;
            }
        }
        Self(sizes.into_values().collect())
    }

    fn brokers(&self) -> usize {
        self.0.iter().sum()
    }

    /// True if `replicas` fit into the racks with at most `spare` in each.
    fn can_spread(&self, replicas: usize, spare: usize) -> bool {
        self.0.iter().map(|&brokers| brokers.min(spare)).sum::<usize>() >= replicas
    }
}

pub(super) fn find_stops<'a>(layout: &'a Layout, nodes: &Nodes<'a>, each: &mut dyn FnMut(Stop<'a>)) {
    let all_racks = RackSizes::of(layout, &[]);
    let mut losses = Vec::new();
    for (topic_position, topic) in layout.topics.iter().enumerate() {
        let own_racks = (!topic.rules.racks.is_empty()).then(|| RackSizes::of(layout, &topic.rules.racks));
        let allowed_racks = own_racks.as_ref().unwrap_or(&all_racks);
        for (position, partition) in topic.partitions.iter().enumerate() {
            let replicas = replicas(partition, nodes);
            // A leader does not ask for more in-sync replicas than the partition has.
            let required = topic.rules.min_insync_replicas.min(partition.replicas.len()).max(1);
            losses.clear();
            for replica in replicas.iter().filter(|replica| replica.is_in_sync) {
                nodes.add_losses(replica.node, replica.directory, &mut losses);
            }
            for &loss in &losses {
                let survivors =
                    || replicas.iter().filter(|replica| !loss.takes(replica.node, replica.directory));
                let in_sync = survivors().filter(|replica| replica.is_in_sync).count();
                if in_sync >= required {
                    continue;
                }
                // A replica on an unregistered broker is down, which is not a property of the layout.
                let unregistered = partition.replicas.len() - replicas.len();
                let cause = if survivors().count() + unregistered >= required {
                    Cause::Degraded
                } else {
                    cause_in_layout(partition, required, &all_racks, allowed_racks)
                };
                each(Stop {
                    loss,
                    victim: Victim::Partition { topic: topic_position, partition: position },
                    cause,
                    is_offline: in_sync == 0,
                });
            }
        }
    }
}

fn replicas<'a>(partition: &Partition, nodes: &Nodes<'a>) -> Vec<Replica<'a>> {
    let registered = partition.replicas.iter().enumerate().filter_map(|(position, id)| {
        Some(Replica {
            node: nodes.by_id.get(id)?,
            directory: partition.directories.get(position).copied().unwrap_or(DirectoryId::ZERO),
            is_in_sync: partition.isr.contains(id),
        })
    });
    registered.collect()
}

/// Explains why a partition would not survive a loss even if all its replicas were in sync. With a spare replica,
/// that can only be the loss of a zone.
fn cause_in_layout(partition: &Partition, required: usize, all: &RackSizes, allowed: &RackSizes) -> Cause {
    let replicas = partition.replicas.len();
    let spare = replicas - required;
    if spare == 0 {
        return if all.brokers() > required { Cause::ReplicationFactor } else { Cause::TooFewBrokers };
    }
    if allowed.can_spread(replicas, spare) {
        return if partition.is_displaced { Cause::Displaced } else { Cause::Assignment };
    }
    if all.can_spread(replicas, spare) { Cause::AllowedRacks } else { Cause::TooFewZones }
}
