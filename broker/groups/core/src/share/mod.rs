//! The membership of share groups (KIP-932). [`ottla_queues_core`] delivers their records.
//!
//! The epochs are those of a consumer group, but a member receives its target at once, because a partition may have
//! several members.
//!
//! Invariant: a partition is assigned only once a share coordinator has its state.

mod assignor;
mod heartbeat;
mod state_change;

pub(crate) use heartbeat::Draft;
pub use heartbeat::HeartbeatRequest;
pub use state_change::StateChange;

use super::consumer::Partitions;
use super::footprint::{MEMBER_BYTES, NAME_BYTES};
use super::records::{Record, ShareAssignment, ShareMember, ShareRecord, StatePartitions, TargetValue};
use ottla_types::TopicIdPartition;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the only assignor.
pub const ASSIGNOR: &str = "simple";
/// The estimated memory of a partition's index in a set.
const INDEX_BYTES: usize = 12;

#[derive(Debug, Clone, Default)]
pub struct Member {
    pub metadata: ShareMember,
    pub current: ShareAssignment,
    target: Partitions,
}

#[derive(Debug, Clone, Default)]
pub struct Group {
    pub epoch: i32,
    pub members: BTreeMap<Arc<str>, Arc<Member>>,
    pub state: Arc<StatePartitions>,
    target: Option<TargetValue>,
}

/// Lists the partitions one by one.
pub fn each_partition(partitions: &Partitions) -> impl Iterator<Item = TopicIdPartition> {
    partitions.iter().flat_map(|(&topic_id, indexes)| {
        indexes.iter().map(move |&partition| TopicIdPartition { topic_id, partition })
    })
}

fn partition_bytes(partitions: &Partitions) -> usize {
    partitions.values().map(|indexes| 2 * NAME_BYTES + indexes.len() * INDEX_BYTES).sum()
}

impl Member {
    pub(crate) fn memory_bytes(&self, id: &str) -> usize {
        let ShareMember { rack_id, client_id, subscribed_topics, .. } = &self.metadata;
        let names: usize = subscribed_topics.iter().chain(rack_id).map(|name| NAME_BYTES + name.len()).sum();
        MEMBER_BYTES + id.len() + client_id.len() + names + 2 * partition_bytes(&self.target)
    }
}

impl Group {
    #[must_use]
    pub fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    #[must_use]
    pub fn assignment_epoch(&self) -> i32 {
        self.target.map_or(0, |target| target.assignment_epoch)
    }

    /// The group must outlive its state, which nothing else would delete.
    pub(crate) fn is_deletable(&self) -> bool {
        self.members.is_empty() && self.state.initialized.is_empty() && self.state.uncertain.is_empty()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let members: usize = self.members.iter().map(|(id, member)| member.memory_bytes(id)).sum();
        let names: usize = self.state.subscriptions.keys().map(|name| NAME_BYTES + name.len()).sum();
        members + names + partition_bytes(&self.state.initialized) + partition_bytes(&self.state.uncertain)
    }

    pub(crate) fn tombstones(id: &Arc<str>) -> [Record; 3] {
        [ShareRecord::Target(None), ShareRecord::State(None), ShareRecord::Epoch(None)]
            .map(|record| Record::Share(id.clone(), record))
    }

    /// Compaction can put a member's records in any order, so each of them creates it.
    pub(crate) fn apply(&mut self, record: &ShareRecord) {
        match record.clone() {
            ShareRecord::Member(id, Some(value)) => self.member(id).metadata = value,
            ShareRecord::TargetMember(id, Some(value)) => self.member(id).target = value,
            ShareRecord::Current(id, Some(value)) => self.member(id).current = value,
            ShareRecord::Member(id, None)
            | ShareRecord::TargetMember(id, None)
            | ShareRecord::Current(id, None) => _ = self.members.remove(&id),
            ShareRecord::Epoch(epoch) => self.epoch = epoch.unwrap_or(0),
            ShareRecord::Target(target) => self.target = target,
            ShareRecord::State(state) => self.state = Arc::new(state.unwrap_or_default()),
        }
    }

    fn member(&mut self, id: Arc<str>) -> &mut Member {
        Arc::make_mut(self.members.entry(id).or_default())
    }

    /// Holds between the operations of a loaded shard.
    pub(crate) fn check(&self) {
        assert!(self.assignment_epoch() <= self.epoch, "the target is ahead of the group");
        for (id, member) in self.members.iter().take(super::MAX_CHECKED_ENTRIES) {
            assert!(member.current.member_epoch <= self.assignment_epoch(), "{id} is ahead of the target");
        }
    }
}
