//! A member of a consumer group, and its conversion to and from records.

use super::request::Partitions;
use crate::footprint::{MEMBER_BYTES, protocol_bytes};
use crate::records::{ClassicMetadata, CurrentValue, MemberKey, MemberValue, Record, TopicPartitions};
use ottla_metadata::diagnostics::MemberName;
use ottla_types::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Partitions by topic, each with the member epoch at which it was assigned.
pub type OwnedPartitions = BTreeMap<TopicId, BTreeMap<i32, i32>>;

/// A member's progress towards the target assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberState {
    /// The member owns exactly its target for its epoch.
    Stable,
    /// The member must revoke partitions before it can advance.
    UnrevokedPartitions,
    /// The member waits for partitions that other members have not revoked yet.
    UnreleasedPartitions,
    /// A newer coordinator wrote an unknown state, so the member must rejoin.
    Unknown,
}

impl MemberState {
    const fn from_code(code: i8) -> Self {
        match code {
            0 => Self::Stable,
            1 => Self::UnrevokedPartitions,
            2 => Self::UnreleasedPartitions,
            _ => Self::Unknown,
        }
    }

    const fn code(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::UnrevokedPartitions => 1,
            Self::UnreleasedPartitions => 2,
            Self::Unknown => 127,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: Arc<str>,
    /// The subscription and client details from the member's requests.
    pub metadata: MemberValue,
    /// The epoch expected in the member's next request.
    pub epoch: i32,
    /// Still accepted from a member that lost the response with its new epoch.
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: OwnedPartitions,
    /// Partitions that the member owns until it acknowledges their revocation.
    pub pending_revocation: OwnedPartitions,
}

impl Member {
    #[must_use]
    pub fn new(id: Arc<str>) -> Self {
        let metadata = MemberValue { rebalance_timeout_ms: -1, ..MemberValue::default() };
        Self {
            id,
            metadata,
            epoch: 0,
            previous_epoch: 0,
            state: MemberState::Stable,
            assigned: OwnedPartitions::new(),
            pending_revocation: OwnedPartitions::new(),
        }
    }

    pub(crate) fn name(&self) -> MemberName {
        MemberName {
            id: self.id.clone(),
            client_id: self.metadata.client_id.clone(),
            client_host: self.metadata.client_host.clone(),
        }
    }

    /// Estimates the member's memory without its subscription, which may be shared.
    pub(crate) fn memory_bytes(&self) -> usize {
        let metadata = &self.metadata;
        let names = [&metadata.instance_id, &metadata.rack_id, &metadata.subscribed_regex]
            .into_iter()
            .flatten()
            .chain([&self.id, &metadata.client_id]);
        let protocols = metadata.classic.iter().flat_map(|classic| &classic.protocols);
        MEMBER_BYTES
            + names
                .map(|name| name.len())
                .chain(protocols.map(|(name, metadata)| protocol_bytes(name, metadata)))
                .sum::<usize>()
    }

    #[must_use]
    pub fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    #[must_use]
    pub const fn is_classic(&self) -> bool {
        self.metadata.classic.is_some()
    }

    /// The epoch at which a partition was assigned, if the member owns it or is still revoking it.
    pub(super) fn epoch_of(&self, topic: TopicId, partition: i32) -> Option<i32> {
        let of = |owned: &OwnedPartitions| owned.get(&topic)?.get(&partition).copied();
        of(&self.assigned).or_else(|| of(&self.pending_revocation))
    }

    pub(super) fn advance(&mut self, epoch: i32) {
        self.previous_epoch = std::mem::replace(&mut self.epoch, epoch);
    }

    fn key(&self, group: &Arc<str>) -> MemberKey {
        MemberKey { group: Arc::clone(group), member: Arc::clone(&self.id) }
    }

    pub(super) fn metadata_record(&self, group: &Arc<str>) -> Record {
        Record::Member(self.key(group), Some(self.metadata.clone()))
    }

    pub(super) fn current_record(&self, group: &Arc<str>) -> Record {
        let value = CurrentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.code(),
            assigned: owned_to_record(&self.assigned),
            pending_revocation: owned_to_record(&self.pending_revocation),
        };
        Record::Current(self.key(group), Some(value))
    }

    pub(super) fn target_record(&self, group: &Arc<str>, target: &Partitions) -> Record {
        Record::TargetMember(self.key(group), Some(target_to_record(target)))
    }

    pub(super) fn apply_current(&mut self, value: &CurrentValue) {
        self.epoch = value.member_epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.state = MemberState::from_code(value.state);
        self.assigned = owned_from_record(&value.assigned, value.member_epoch);
        self.pending_revocation = owned_from_record(&value.pending_revocation, value.member_epoch);
    }

    pub(super) fn classic_session_timeout_ms(&self) -> Option<i32> {
        self.metadata.classic.as_ref().map(|classic: &ClassicMetadata| classic.session_timeout_ms)
    }
}

fn owned_to_record(owned: &OwnedPartitions) -> Vec<TopicPartitions> {
    let topics = owned.iter().map(|(topic_id, partitions)| TopicPartitions {
        topic_id: *topic_id,
        partitions: partitions.keys().copied().collect(),
        assignment_epochs: partitions.values().copied().collect(),
    });
    topics.collect()
}

/// Records from before Kafka 4.3 have no assignment epochs, so the member epoch is used instead.
fn owned_from_record(topics: &[TopicPartitions], member_epoch: i32) -> OwnedPartitions {
    let mut owned = OwnedPartitions::new();
    for topic in topics {
        let epoch = |at: usize| topic.assignment_epochs.get(at).copied().unwrap_or(member_epoch);
        let partitions = topic.partitions.iter().enumerate().map(|(at, partition)| (*partition, epoch(at)));
        owned.entry(topic.topic_id).or_default().extend(partitions);
    }
    owned
}

fn target_to_record(target: &Partitions) -> Vec<TopicPartitions> {
    let topics = target.iter().map(|(topic_id, partitions)| TopicPartitions {
        topic_id: *topic_id,
        partitions: partitions.iter().copied().collect(),
        assignment_epochs: Vec::new(),
    });
    topics.collect()
}

pub(super) fn target_from_record(topics: &[TopicPartitions]) -> Partitions {
    topics.iter().map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect())).collect()
}
