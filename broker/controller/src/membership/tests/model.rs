//! A cluster's metadata, and a quorum that follows the plan and checks each of its steps.

use super::super::{plan, successor};
use ottla_metadata::quorum::{Member, MembershipChange, QuorumStatus};
use ottla_metadata::record::{
    BrokerChange, EndPermit, FeatureRange, GrantPermit, PermitEndCause, Preference, RegisterBroker,
    UnregisterBroker, VotePreference, directory_bytes, uuid_bytes,
};
use ottla_metadata::{Image, Membership, NodeId};
use ottla_types::{BrokerId, DirectoryId, Uuid};
use std::collections::BTreeSet;

/// Enough to add 100 learners and to replace every voter.
const MAX_STEPS: usize = 150;

#[derive(Default)]
pub struct Model {
    pub image: Image,
    pub membership: Membership,
    epoch: i64,
    pub leader: Option<NodeId>,
    /// The nodes that have not caught up.
    pub behind: BTreeSet<NodeId>,
    /// The nodes that run, but wait to be unfenced.
    pub joining: BTreeSet<NodeId>,
}

impl Model {
    /// A cluster that broker 0 has founded without a rack.
    pub fn new() -> Self {
        Self::founded("-")
    }

    /// A cluster with one broker for each character, which names its rack; `-` stands for none. All brokers have
    /// registered, but only broker 0 is a member of the quorum.
    pub fn founded(racks: &str) -> Self {
        let mut model = Self::default();
        for (id, rack) in (0..).zip(racks.chars()) {
            model.start(id, rack);
        }
        model.set_voters(&[0]);
        model.membership.learners.clear();
        model
    }

    /// Sets the voters as an earlier release may have chosen them. The first one leads.
    pub fn set_voters(&mut self, ids: &[i32]) {
        let voters: BTreeSet<NodeId> = ids.iter().map(|id| self.node(*id)).collect();
        let nodes = self.image.brokers().values().map(|broker| broker.node());
        let learners = nodes.filter(|node| !voters.contains(node)).collect();
        self.membership = Membership { voters, learners };
        self.image.set_membership(self.membership.clone());
        self.leader = Some(self.node(ids[0]));
    }

    pub fn node(&self, id: i32) -> NodeId {
        self.image.broker(BrokerId(id)).unwrap().node()
    }

    pub fn rack(&self, id: i32) -> char {
        let rack = self.image.broker(BrokerId(id)).and_then(|broker| broker.rack.as_deref());
        rack.and_then(|rack| rack.chars().next()).unwrap_or('-')
    }

    pub fn register(&mut self, id: i32, disk: u128) -> NodeId {
        self.register_as(id, disk, '-', None)
    }

    /// Starts or restarts a broker on its first disk.
    pub fn start(&mut self, id: i32, rack: char) -> NodeId {
        self.register_as(id, 0, rack, None)
    }

    /// `role` is the feature that marks a dedicated controller or a broker that never votes.
    pub fn register_as(&mut self, id: i32, disk: u128, rack: char, role: Option<&str>) -> NodeId {
        self.epoch += 1;
        let directory = DirectoryId(Uuid::from_u128(id as u128 * 100_000 + disk + 1));
        let record = RegisterBroker {
            broker_id: id,
            broker_epoch: self.epoch,
            incarnation_id: uuid_bytes(Uuid::nil()),
            directories: directory_bytes(&[directory]),
            metadata_directory: uuid_bytes(directory.0),
            rack: (rack != '-').then(|| rack.to_string()),
            features: role.iter().map(|name| FeatureRange { name: (*name).into(), min: 1, max: 1 }).collect(),
            ..RegisterBroker::default()
        };
        self.image.replay(&record.into()).unwrap();
        NodeId::new(BrokerId(id), directory)
    }

    fn broker_epoch(&self, id: i32) -> i64 {
        self.image.broker(BrokerId(id)).unwrap().epoch.0
    }

    fn change(&mut self, id: i32, change: BrokerChange) {
        let change = BrokerChange { broker_id: id, broker_epoch: self.broker_epoch(id), ..change };
        self.image.replay(&change.into()).unwrap();
    }

    pub fn fence(&mut self, id: i32) {
        self.change(id, BrokerChange { fenced: Some(true), ..BrokerChange::default() });
    }

    pub fn unfence(&mut self, id: i32) {
        self.change(id, BrokerChange { fenced: Some(false), ..BrokerChange::default() });
    }

    pub fn cordon(&mut self, id: i32) {
        self.change(id, BrokerChange { cordoned: Some(true), ..BrokerChange::default() });
    }

    pub fn prefer(&mut self, id: i32, preference: Preference) {
        let record = VotePreference { broker_id: id, preference: preference as i32 };
        self.image.replay(&record.into()).unwrap();
    }

    pub fn unregister(&mut self, id: i32) {
        let record = UnregisterBroker { broker_id: id, broker_epoch: self.broker_epoch(id) };
        self.image.replay(&record.into()).unwrap();
    }

    pub fn permit(&mut self, id: i32) {
        let record = GrantPermit {
            broker_id: id,
            broker_epoch: self.broker_epoch(id),
            permit_epoch: self.image.last_permit_epoch() + 1,
            duration_ms: 60_000,
            ..GrantPermit::default()
        };
        self.image.replay(&record.into()).unwrap();
    }

    pub fn end_permit(&mut self, id: i32) {
        let permit_epoch = self.image.permits()[&BrokerId(id)].epoch;
        let record = EndPermit { broker_id: id, permit_epoch, cause: PermitEndCause::Released as i32 };
        self.image.replay(&record.into()).unwrap();
    }

    pub fn is_live(&self, node: NodeId) -> bool {
        let broker = self.image.broker(node.broker()).filter(|broker| broker.node() == node);
        self.joining.contains(&node) || broker.is_some_and(|broker| !broker.fenced)
    }

    /// True if the live voters are a majority without the `lost` brokers.
    pub fn has_majority_without(&self, lost: &[i32]) -> bool {
        let live = self.membership.voters.iter().filter(|node| self.is_live(**node));
        let remaining = live.filter(|node| !lost.contains(&node.broker().0)).count();
        2 * remaining > self.membership.voters.len()
    }

    pub fn status(&self) -> QuorumStatus {
        let members = self.membership.nodes().map(|node| Member {
            node,
            is_voter: self.membership.voters.contains(&node),
            matched: if self.behind.contains(&node) { 0 } else { 1000 },
            is_recently_active: self.is_live(node),
        });
        QuorumStatus {
            leader: self.leader,
            term: 1,
            committed: 1000,
            last_index: 1000,
            members: members.collect(),
        }
    }

    /// Takes the next step of the plan, and returns false if there is none.
    pub fn step(&mut self) -> bool {
        if !self.leader.is_some_and(|leader| self.is_live(leader)) {
            self.leader = self.membership.voters.iter().copied().find(|node| self.is_live(*node));
        }
        let status = self.status();
        if let Some(successor) = successor(&self.image, &status, &self.joining) {
            assert!(self.membership.voters.contains(&successor) && self.is_live(successor));
            self.leader = Some(successor);
            return true;
        }
        let Some(change) = plan(&self.image, &self.membership, &status, &self.joining) else { return false };
        self.apply(change);
        assert!(self.membership.voters.contains(&self.leader.unwrap()), "{change:?} took the leader's vote");
        assert!(self.has_majority_without(&[]), "{change:?} left no live majority: {:?}", self.membership);
        true
    }

    fn apply(&mut self, change: MembershipChange) {
        match change {
            MembershipChange::AddVoter(node) => {
                assert!(self.is_live(node) && !self.behind.contains(&node), "{node} is not ready to vote");
                assert!(self.membership.learners.remove(&node));
                assert!(self.membership.voters.insert(node));
            }
            MembershipChange::AddLearner(node) => {
                self.membership.voters.remove(&node);
                assert!(self.membership.learners.insert(node));
            }
            MembershipChange::Remove(node) => {
                assert!(self.membership.voters.remove(&node) | self.membership.learners.remove(&node));
            }
        }
        self.image.set_membership(self.membership.clone());
    }

    /// Takes steps until none remains. Returns the broker ids of voters and learners.
    pub fn settle(&mut self) -> (Vec<i32>, Vec<i32>) {
        for _ in 0..MAX_STEPS {
            if !self.step() {
                return (ids(&self.membership.voters), ids(&self.membership.learners));
            }
        }
        panic!("the plan never ends");
    }

    /// Settles, and returns the racks of the voters in alphabetical order.
    pub fn settled_racks(&mut self) -> String {
        let (voters, _) = self.settle();
        let mut racks: Vec<char> = voters.iter().map(|id| self.rack(*id)).collect();
        racks.sort_unstable();
        racks.into_iter().collect()
    }
}

fn ids(nodes: &BTreeSet<NodeId>) -> Vec<i32> {
    let mut ids: Vec<i32> = nodes.iter().map(|node| node.broker().0).collect();
    ids.sort_unstable();
    ids
}
