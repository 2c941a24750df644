//! Says what the loss of each zone, broker and disk would stop: the quorum, coordinators, and partitions.
//!
//! The health check, the console, the metrics and the operator all show the answer of [`assess`], and none of them
//! has a rule of its own. The answer depends only on the [`Layout`].
//!
//! Invariants:
//! - A domain has a risk exactly if its loss takes the majority from the quorum, or leaves a partition that it
//!   helps to serve with fewer in-sync replicas than `acks=all` needs.
//! - A cause is repairable only if `ottla cluster rebalance` or the controller can remove the risk.

mod findings;
mod layout;
mod partitions;
mod quorum;
mod removal;
#[cfg(test)]
mod tests;

pub use findings::{Finding, effects, findings};
pub use layout::{Layout, Node, Partition, Topic, Vote, topic_rules};
pub use removal::after_removing;

use crate::diagnostics::Examples;
use ottla_types::tolerance::{Cause, Domain, Risk, Tolerance};
use ottla_types::{BrokerId, DirectoryId, is_internal_topic};
use std::collections::{BTreeMap, BTreeSet};

/// A [`Domain`] that borrows from the layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Loss<'a> {
    Zone(Option<&'a str>),
    Broker(BrokerId),
    Disk(BrokerId, DirectoryId),
}

impl Loss<'_> {
    /// True if the loss takes down what `node` keeps in `directory`. A node stops with its metadata directory.
    fn takes(self, node: &Node, directory: DirectoryId) -> bool {
        match self {
            Self::Zone(rack) => node.rack.as_deref() == rack,
            Self::Broker(id) => node.id == id,
            Self::Disk(id, lost) => node.id == id && (lost == directory || lost == node.metadata_directory),
        }
    }

    fn domain(self) -> Domain {
        match self {
            Self::Zone(rack) => Domain::Zone { rack: rack.map(str::to_owned) },
            Self::Broker(id) => Domain::Broker { broker: id.0 },
            Self::Disk(id, directory) => Domain::Disk { broker: id.0, directory: directory.to_string() },
        }
    }
}

/// Something that a loss can stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Victim {
    Quorum,
    /// The positions of a topic in the layout, and of the partition in that topic.
    Partition {
        topic: usize,
        partition: usize,
    },
}

/// One fact of the answer: `loss` would stop `victim`.
#[derive(Debug, Clone, Copy)]
struct Stop<'a> {
    loss: Loss<'a>,
    victim: Victim,
    cause: Cause,
    /// A partition would lose its last in-sync replica.
    is_offline: bool,
}

/// The nodes of a layout, by id.
struct Nodes<'a> {
    by_id: BTreeMap<BrokerId, &'a Node>,
    has_racks: bool,
}

impl<'a> Nodes<'a> {
    fn of(layout: &'a Layout) -> Self {
        Self {
            by_id: layout.nodes.iter().map(|node| (node.id, node)).collect(),
            has_racks: layout.has_racks(),
        }
    }

    /// Adds the losses that take down what `node` keeps in `directory`, unless `losses` has them already.
    fn add_losses(&self, node: &'a Node, directory: DirectoryId, losses: &mut Vec<Loss<'a>>) {
        let zone = self.has_racks.then_some(Loss::Zone(node.rack.as_deref()));
        let own_disks = node.directories.iter().map(|disk| Loss::Disk(node.id, *disk));
        let disks = own_disks.filter(|loss| node.directories.len() > 1 && loss.takes(node, directory));
        for loss in zone.into_iter().chain([Loss::Broker(node.id)]).chain(disks) {
            if !losses.contains(&loss) {
                losses.push(loss);
            }
        }
    }
}

/// Calls `each` for everything that any loss would stop.
fn find_stops<'a>(layout: &'a Layout, each: &mut dyn FnMut(Stop<'a>)) {
    ottla_types::fail_point!("tolerate-every-loss", return);
    let nodes = Nodes::of(layout);
    quorum::find_stops(layout, &nodes, each);
    partitions::find_stops(layout, &nodes, each);
}

/// Says what the loss of each zone, broker and disk would stop.
#[must_use]
pub fn assess(layout: &Layout) -> Tolerance {
    summarize(layout, |_| true)
}

/// The sum of the stops that one loss has for one cause.
#[derive(Default)]
struct Sum {
    stops_quorum: bool,
    coordinators: usize,
    partitions: usize,
    offline: usize,
    examples: Examples,
}

fn summarize(layout: &Layout, is_relevant: impl Fn(&Stop<'_>) -> bool) -> Tolerance {
    let mut sums: BTreeMap<(Cause, Loss<'_>), Sum> = BTreeMap::new();
    find_stops(layout, &mut |stop| {
        if is_relevant(&stop) {
            sums.entry((stop.cause, stop.loss)).or_default().add(layout, &stop);
        }
    });
    let risks = sums.into_iter().map(|((cause, loss), sum)| Risk {
        domain: loss.domain(),
        cause,
        stops_quorum: sum.stops_quorum,
        coordinators: sum.coordinators,
        partitions: sum.partitions,
        offline: sum.offline,
        examples: sum.examples.to_string(),
    });
    let zones: BTreeSet<&String> = layout.nodes.iter().filter_map(|node| node.rack.as_ref()).collect();
    let without_rack = layout.nodes.iter().filter(|node| node.rack.is_none());
    Tolerance {
        zones: zones.into_iter().cloned().collect(),
        without_rack: without_rack.map(|node| node.id.0).collect(),
        risks: risks.collect(),
    }
}

impl Sum {
    fn add(&mut self, layout: &Layout, stop: &Stop<'_>) {
        let Victim::Partition { topic, partition } = stop.victim else {
            self.stops_quorum = true;
            return;
        };
        let topic = &layout.topics[topic];
        if is_internal_topic(&topic.name) {
            self.coordinators += 1;
            return;
        }
        self.partitions += 1;
        self.offline += usize::from(stop.is_offline);
        if !topic.is_hidden {
            self.examples.add(|| format!("{}-{}", topic.name, topic.partitions[partition].index));
        }
    }
}
