//! Reads from the metadata which nodes may vote, and how many should.
//!
//! A cordoned broker without replicas is being decommissioned and does not vote, unless that applies to all
//! brokers. Nodes with only the broker role never vote. Neither kind counts towards the number of voters,
//! whereas a barred broker does.

use ottla_metadata::quorum::selection::{self, Availability, Candidate, Priority, Selection, UNKNOWN_RACK};
use ottla_metadata::record::Preference;
use ottla_metadata::{BrokerImage, Image, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The nodes of the registered brokers.
pub(super) struct Nodes<'a> {
    image: &'a Image,
    brokers: BTreeMap<NodeId, &'a BrokerImage>,
    /// Cordoned nodes without replicas, and nodes with only the broker role.
    uncounted: BTreeSet<NodeId>,
    /// Nodes that are fenced only until the voters have changed.
    joining: BTreeSet<NodeId>,
    has_racks: bool,
}

impl<'a> Nodes<'a> {
    pub fn of(image: &'a Image, joining: &BTreeSet<NodeId>) -> Self {
        let brokers: BTreeMap<NodeId, &BrokerImage> =
            image.brokers().values().map(|broker| (broker.node(), &**broker)).collect();
        let matching = |is: &dyn Fn(&BrokerImage) -> bool| -> BTreeSet<NodeId> {
            brokers.iter().filter(|(_, broker)| is(broker)).map(|(node, _)| *node).collect()
        };
        let mut uncounted = matching(&|broker| {
            broker.is_broker_only() || (broker.cordoned && image.replica_count(broker.id) == 0)
        });
        if uncounted.len() == brokers.len() {
            uncounted = matching(&BrokerImage::is_broker_only);
        }
        let has_racks = brokers.values().any(|broker| broker.rack.is_some());
        ottla_types::fail_point!("vote-without-racks", let has_racks = false);
        Self { image, brokers, uncounted, joining: joining.clone(), has_racks }
    }

    pub fn registered(&self) -> impl Iterator<Item = NodeId> {
        self.brokers.keys().copied()
    }

    pub fn is_registered(&self, node: NodeId) -> bool {
        self.brokers.contains_key(&node)
    }

    pub fn is_barred(&self, node: NodeId) -> bool {
        self.brokers.get(&node).is_some_and(|broker| broker.preference == Preference::Barred)
    }

    pub fn may_vote(&self, node: NodeId) -> bool {
        self.is_registered(node) && !self.uncounted.contains(&node) && !self.is_barred(node)
    }

    /// True if the node's current process has a restart permit or has begun its controlled shutdown.
    pub fn is_stopping(&self, node: NodeId) -> bool {
        let Some(broker) = self.brokers.get(&node) else { return false };
        let permit = self.image.permits().get(&broker.id);
        broker.in_controlled_shutdown || permit.is_some_and(|permit| permit.broker_epoch == broker.epoch)
    }

    pub fn staying_voters(&self, voters: &BTreeSet<NodeId>) -> usize {
        voters.iter().filter(|node| self.may_vote(**node)).count()
    }

    /// Returns 0 in a cluster without racks, and for an unregistered node.
    pub fn voters_in_rack_of(&self, node: NodeId, voters: &BTreeSet<NodeId>) -> usize {
        let Some(rack) = self.rack(node) else { return 0 };
        voters.iter().filter(|voter| self.rack(**voter) == Some(rack)).count()
    }

    pub fn share_rack(&self, one: NodeId, other: NodeId) -> bool {
        self.rack(one).is_some_and(|rack| self.rack(other) == Some(rack))
    }

    /// True if a majority of `voters` remains without any one rack.
    pub fn are_spread(&self, voters: &BTreeSet<NodeId>) -> bool {
        let racks: Vec<Option<&str>> = voters.iter().map(|voter| self.rack(*voter)).collect();
        selection::is_spread(&racks)
    }

    /// Chooses the voters that the quorum should have now.
    pub fn select(
        &self,
        voters: &BTreeSet<NodeId>,
        leader: Option<NodeId>,
        has_caught_up: impl Fn(NodeId) -> bool,
    ) -> Selection {
        let mut candidates = self.candidates();
        for candidate in &mut candidates {
            let node = candidate.node;
            candidate.is_voter = voters.contains(&node);
            candidate.is_leader = leader == Some(node);
            candidate.availability = if candidate.is_leader {
                // The leader is running, even while its own broker is fenced.
                Availability::Up
            } else if candidate.is_voter {
                self.availability_of_voter(node)
            } else {
                self.availability_of_learner(node, has_caught_up(node))
            };
        }
        candidates.retain(|candidate| candidate.availability != Availability::Unready);
        selection::select(&candidates, self.seats())
    }

    /// The number of voters once all registered brokers are running.
    pub fn eventual_voters(&self) -> usize {
        self.seats().min(self.candidates().len())
    }

    /// The number of voters to aim for. Failures do not change it, because it assumes that all nodes are up.
    fn seats(&self) -> usize {
        let exclusive = self
            .brokers
            .iter()
            .filter(|(node, broker)| broker.is_exclusive_controller() && self.may_vote(**node));
        let most = selection::most_seats(self.brokers.len() - self.uncounted.len(), exclusive.count());
        selection::select(&self.candidates(), most).seats
    }

    /// The nodes that may vote, as if all were running learners.
    fn candidates(&self) -> Vec<Candidate<'a>> {
        let eligible = self.brokers.iter().filter(|(node, _)| self.may_vote(**node));
        let candidates = eligible.map(|(node, broker)| Candidate {
            node: *node,
            rack: self.rack(*node),
            priority: priority(broker),
            availability: Availability::Up,
            is_voter: false,
            is_leader: false,
        });
        candidates.collect()
    }

    fn availability_of_voter(&self, node: NodeId) -> Availability {
        if self.is_running(node) {
            Availability::Up
        } else if self.image.permits().contains_key(&node.broker()) {
            Availability::Restarting
        } else {
            Availability::Down
        }
    }

    fn availability_of_learner(&self, node: NodeId, has_caught_up: bool) -> Availability {
        if !self.is_running(node) || !has_caught_up {
            Availability::Unready
        } else if self.is_stopping(node) {
            Availability::Stopping
        } else {
            Availability::Up
        }
    }

    pub fn is_running(&self, node: NodeId) -> bool {
        self.joining.contains(&node) || self.brokers.get(&node).is_some_and(|broker| !broker.fenced)
    }

    fn rack(&self, node: NodeId) -> Option<&'a str> {
        let broker: &'a BrokerImage = self.brokers.get(&node)?;
        self.has_racks.then(|| broker.rack.as_deref().unwrap_or(UNKNOWN_RACK))
    }
}

fn priority(broker: &BrokerImage) -> Priority {
    if broker.preference == Preference::Wanted {
        Priority::Wanted
    } else if broker.is_controller_only() {
        Priority::DedicatedController
    } else {
        Priority::Normal
    }
}
