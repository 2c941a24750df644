//! The state of a consumer group. Persistent fields change only in [`Group::apply`].

use super::member::{Member, MemberState, target_from_record};
use super::request::Partitions;
use super::subscribed::SubscribedTopics;
use crate::footprint::{FIRST_MEMBER_BYTES, NAME_BYTES, PARTITION_BYTES};
use crate::records::{MemberValue, Record, RegexValue};
use crate::settings::AssignorName;
use imbl::OrdMap;
use ottla_types::{TimestampMs, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The group has no members but may have committed offsets.
    Empty,
    /// The target assignment is older than the group.
    Assigning,
    /// At least one member has not reached its target.
    Reconciling,
    /// All members have reached their targets.
    Stable,
}

impl State {
    /// The name used in ConsumerGroupDescribe and ListGroups responses.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

/// A group of the consumer protocol (KIP-848). Each change clones it, which must not take longer in a large group.
#[derive(Debug, Clone)]
pub struct Group {
    pub(super) id: Arc<str>,
    pub(super) epoch: i32,
    pub(super) metadata_hash: i64,
    pub(super) assignment_epoch: i32,
    pub(super) assignment_timestamp_ms: TimestampMs,
    pub(super) members: OrdMap<Arc<str>, Arc<Member>>,
    pub(super) static_members: OrdMap<Arc<str>, Arc<str>>,
    pub(super) targets: OrdMap<Arc<str>, Arc<Partitions>>,
    pub(super) regexes: BTreeMap<Arc<str>, RegexValue>,
    /// The owner of every partition that is assigned or pending revocation.
    pub(super) owners: imbl::HashMap<(TopicId, i32), Arc<str>>,
    pub(super) subscribed: SubscribedTopics,
    /// True if Kafka 4.0 wrote a partition metadata record, which must be deleted with the group.
    has_partition_metadata: bool,
    /// The topic metadata version that the group was last checked against. Not persisted.
    pub(super) checked_version: Option<i64>,
    /// The wall-clock time of that check. Not persisted.
    pub(super) checked_at_ms: TimestampMs,
}

impl Group {
    #[must_use]
    pub fn new(id: Arc<str>) -> Self {
        Self {
            id,
            epoch: 0,
            metadata_hash: 0,
            assignment_epoch: 0,
            assignment_timestamp_ms: 0,
            members: OrdMap::new(),
            static_members: OrdMap::new(),
            targets: OrdMap::new(),
            regexes: BTreeMap::new(),
            owners: imbl::HashMap::new(),
            subscribed: SubscribedTopics::default(),
            has_partition_metadata: false,
            checked_version: None,
            checked_at_ms: TimestampMs::MIN,
        }
    }

    #[must_use]
    pub const fn epoch(&self) -> i32 {
        self.epoch
    }

    #[must_use]
    pub const fn members(&self) -> &OrdMap<Arc<str>, Arc<Member>> {
        &self.members
    }

    #[must_use]
    pub fn state(&self) -> State {
        if self.members.is_empty() {
            State::Empty
        } else if self.epoch > self.assignment_epoch {
            State::Assigning
        } else if self.members.values().all(|member| member.is_reconciled_to(self.assignment_epoch)) {
            State::Stable
        } else {
            State::Reconciling
        }
    }

    pub(crate) const fn needs_target(&self) -> bool {
        self.epoch > self.assignment_epoch
    }

    /// Records that the group is up to date with this version of the topic metadata.
    pub(crate) const fn topics_checked(&mut self, version: i64, at_ms: TimestampMs) {
        self.checked_version = Some(version);
        self.checked_at_ms = at_ms;
    }

    /// Returns the id of the member that owns the partition or is still revoking it.
    #[must_use]
    pub fn owner(&self, topic: TopicId, partition: i32) -> Option<&Arc<str>> {
        self.owners.get(&(topic, partition))
    }

    #[must_use]
    pub fn target(&self, member_id: &str) -> Arc<Partitions> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    pub(super) fn static_member(&self, instance_id: &str) -> Option<&Member> {
        self.members.get(self.static_members.get(instance_id)?).map(AsRef::as_ref)
    }

    /// The topics that a member subscribes to, by name or by regular expression.
    pub(super) fn topics_of<'a>(&'a self, metadata: &'a MemberValue) -> impl Iterator<Item = &'a Arc<str>> {
        let regex = metadata.subscribed_regex.as_ref().and_then(|regex| self.regexes.get(regex));
        metadata.subscribed_topics.iter().chain(regex.into_iter().flat_map(|regex| &regex.topics))
    }

    #[must_use]
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribed.contains(topic) || self.matched_topics().any(|name| **name == *topic)
    }

    fn matched_topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.regexes.values().flat_map(|regex| &regex.topics)
    }

    /// Estimates the memory of members, subscriptions and assignments.
    pub(crate) fn memory_bytes(&self) -> usize {
        FIRST_MEMBER_BYTES
            + self.members.values().map(|member| member.memory_bytes()).sum::<usize>()
            + self.subscribed.memory_bytes()
            + self.matched_topics().count() * NAME_BYTES
            + self.owners.len() * PARTITION_BYTES
    }

    pub(crate) fn owned_partitions(&self) -> usize {
        self.owners.len()
    }

    /// The union of all members' subscriptions.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&Arc<str>> {
        self.subscribed.names().chain(self.matched_topics()).collect()
    }

    /// The assignor that most members request, or the first configured one if none is requested.
    pub(super) fn preferred_assignor(&self, known: &[AssignorName]) -> AssignorName {
        let requested = self.members.values().filter_map(|member| member.metadata.server_assignor.as_deref());
        let mut votes: BTreeMap<AssignorName, usize> = BTreeMap::new();
        for name in requested.filter_map(AssignorName::from_name).filter(|name| known.contains(name)) {
            *votes.entry(name).or_default() += 1;
        }
        let default = known.first().copied().unwrap_or(AssignorName::Uniform);
        votes.into_iter().rev().max_by_key(|(_, count)| *count).map_or(default, |(name, _)| name)
    }

    /// Replays a record of this group. Tombstones for unknown keys are ignored.
    pub(crate) fn apply(&mut self, record: &Record) {
        match record {
            Record::ConsumerGroup(_, Some(value)) => {
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
            }
            Record::PartitionMetadata(_, value) => self.has_partition_metadata = value.is_some(),
            Record::Member(key, Some(metadata)) => self.put_metadata(&key.member, metadata),
            Record::Member(key, None) => self.remove_member(&key.member),
            Record::Target(_, value) => {
                self.assignment_epoch = value.map_or(-1, |value| value.assignment_epoch);
                self.assignment_timestamp_ms = value.map_or(0, |value| value.assignment_timestamp_ms);
            }
            Record::TargetMember(key, Some(topics)) => {
                self.targets.insert(Arc::clone(&key.member), Arc::new(target_from_record(topics)));
            }
            Record::TargetMember(key, None) => drop(self.targets.remove(&key.member)),
            Record::Current(key, value) => {
                self.release(&key.member);
                if value.is_none() && !self.members.contains_key(&key.member) {
                    return;
                }
                let member = self.member_mut(&key.member);
                match value {
                    Some(value) => member.apply_current(value),
                    None => {
                        (member.epoch, member.previous_epoch) = (-1, -1);
                        member.state = MemberState::Stable;
                        member.assigned.clear();
                        member.pending_revocation.clear();
                    }
                }
                self.hold(&key.member);
            }
            Record::Regex { regex, value: Some(value), .. } => {
                self.regexes.insert(Arc::clone(regex), value.clone());
            }
            Record::Regex { regex, value: None, .. } => drop(self.regexes.remove(regex)),
            Record::ConsumerGroup(_, None)
            | Record::Offset(..)
            | Record::ClassicGroup(..)
            | Record::Share(..) => {}
        }
    }

    fn put_metadata(&mut self, id: &Arc<str>, metadata: &MemberValue) {
        let subscribed_topics = self.subscribed.add(&metadata.subscribed_topics);
        self.subscribed.add_regex(metadata.subscribed_regex.as_ref());
        let shared = MemberValue { subscribed_topics, ..metadata.clone() };
        let previous = std::mem::replace(&mut self.member_mut(id).metadata, shared);
        self.unindex(id, &previous);
        if let Some(instance_id) = &metadata.instance_id {
            self.static_members.insert(Arc::clone(instance_id), Arc::clone(id));
        }
    }

    fn member_mut(&mut self, id: &Arc<str>) -> &mut Member {
        let new = || Arc::new(Member::new(Arc::clone(id)));
        Arc::make_mut(self.members.entry(Arc::clone(id)).or_insert_with(new))
    }

    fn remove_member(&mut self, id: &str) {
        self.release(id);
        let Some(member) = self.members.remove(id) else { return };
        self.unindex(id, &member.metadata);
    }

    /// Removes a member's former metadata from the subscription and instance id indexes.
    fn unindex(&mut self, id: &str, metadata: &MemberValue) {
        self.subscribed.remove(&metadata.subscribed_topics);
        self.subscribed.remove_regex(metadata.subscribed_regex.as_ref());
        // The instance id may already belong to a successor.
        if let Some(instance_id) = &metadata.instance_id
            && self.static_members.get(instance_id).is_some_and(|current| **current == *id)
        {
            self.static_members.remove(instance_id);
        }
    }

    fn release(&mut self, id: &str) {
        let Some(member) = self.members.get(id) else { return };
        for (topic, partitions) in member.assigned.iter().chain(&member.pending_revocation) {
            for partition in partitions.keys() {
                let key = (*topic, *partition);
                if self.owners.get(&key).is_some_and(|owner| **owner == *id) {
                    self.owners.remove(&key);
                }
            }
        }
    }

    fn hold(&mut self, id: &Arc<str>) {
        let Some(member) = self.members.get(id) else { return };
        for (topic, partitions) in member.assigned.iter().chain(&member.pending_revocation) {
            for partition in partitions.keys() {
                self.owners.insert((*topic, *partition), Arc::clone(id));
            }
        }
    }

    /// The records that delete the group, excluding its offsets.
    pub(crate) fn tombstones(&self) -> Vec<Record> {
        let keys: Vec<_> = self.members.keys().map(|member| self.member_key(member)).collect();
        let mut records: Vec<Record> = keys.iter().map(|key| Record::Current(key.clone(), None)).collect();
        records.extend(keys.iter().map(|key| Record::TargetMember(key.clone(), None)));
        records.push(Record::Target(Arc::clone(&self.id), None));
        records.extend(keys.iter().map(|key| Record::Member(key.clone(), None)));
        records.extend(self.regexes.keys().map(|regex| self.regex_tombstone(regex)));
        if self.has_partition_metadata {
            records.push(Record::PartitionMetadata(Arc::clone(&self.id), None));
        }
        records.push(Record::ConsumerGroup(Arc::clone(&self.id), None));
        records
    }

    pub(super) fn member_key(&self, member: &Arc<str>) -> crate::records::MemberKey {
        crate::records::MemberKey { group: Arc::clone(&self.id), member: Arc::clone(member) }
    }

    pub(super) fn regex_tombstone(&self, regex: &Arc<str>) -> Record {
        Record::Regex { group: Arc::clone(&self.id), regex: Arc::clone(regex), value: None }
    }

    /// Extends [`Self::check`] with the invariants that hold only for a complete, well-formed log.
    #[cfg(test)]
    pub(crate) fn assert_consistent(&self) {
        self.check();
        let mut held = BTreeMap::new();
        for member in self.members.values() {
            for (topic, partitions) in member.assigned.iter().chain(&member.pending_revocation) {
                for partition in partitions.keys() {
                    let before = held.insert((*topic, *partition), Arc::clone(&member.id));
                    assert_eq!(before, None, "two members hold partition {partition}");
                }
            }
        }
        assert_eq!(held, self.owners.clone().into_iter().collect::<BTreeMap<_, _>>(), "owners");

        let named: BTreeSet<_> =
            self.members.values().flat_map(|member| member.metadata.subscribed_topics.iter()).collect();
        assert_eq!(named, self.subscribed.names().collect(), "subscribed topics");
        let regexes = self.members.values().filter_map(|member| member.metadata.subscribed_regex.as_ref());
        assert_eq!(regexes.collect::<BTreeSet<_>>(), self.subscribed.regexes().collect(), "expressions");
        assert!(self.assignment_epoch <= self.epoch, "the target is not ahead of the group");
    }
}
