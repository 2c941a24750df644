//! Tracks which partitions have state in the share coordinators.
//!
//! The driver reads the state of the partitions, commits [`Draft::begin`], replaces exactly the state that it has
//! read, and commits [`Draft::finish`]. A former group coordinator, or a request that arrives late, thus changes
//! nothing.

use super::{Draft, Group, Member, each_partition};
use crate::consumer::Partitions;
use crate::records::{ShareRecord, StatePartitions};
use crate::{Topic, Topics};
use ottla_coordinator_core::Presence;
use ottla_types::share::UNRESOLVED;
use ottla_types::{ErrorCode, Offset, TopicId, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Beyond this many, a group forgets its subscriptions to missing topics that no member wants.
const MAX_ABSENT_TOPICS: usize = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateChange {
    /// Creates the state that members need.
    Initialize,
    /// Sets the start offsets of an empty group.
    Reset,
    /// Deletes state of an empty group.
    Delete,
}

fn set(partitions: &mut Partitions, id: TopicIdPartition, is_present: bool) {
    let indexes = partitions.entry(id.topic_id).or_default();
    if is_present {
        indexes.insert(id.partition)
    } else {
        indexes.remove(&id.partition)
    };
    if indexes.is_empty() {
        partitions.remove(&id.topic_id);
    }
}

impl Group {
    #[must_use]
    pub fn is_initialized(&self, id: TopicIdPartition) -> bool {
        self.state.initialized.get(&id.topic_id).is_some_and(|indexes| indexes.contains(&id.partition))
    }

    /// True if the member's target has a missing partition, or if nobody's has one that it could consume. A topic
    /// has no gaps between its partitions, so the last one tells.
    fn is_target_stale(&self, member: &Member, topics: &dyn Topics) -> bool {
        let has_missing = member.target.iter().any(|(&topic_id, indexes)| {
            let last = indexes.last().map(|&partition| TopicIdPartition { topic_id, partition });
            last.is_some_and(|id| topics.presence(id) != Presence::Exists)
        });
        let is_unassigned = |topic: Topic| {
            let initialized = self.state.initialized.get(&topic.id);
            let Some(last) = initialized.and_then(|indexes| indexes.range(..topic.partitions).next_back())
            else {
                return false;
            };
            let mut targets = self.members.values().filter_map(|other| other.target.get(&topic.id));
            !targets.any(|indexes| indexes.contains(last))
        };
        let subscribed = member.metadata.subscribed_topics.iter();
        has_missing || subscribed.filter_map(|name| topics.by_name(name)).any(is_unassigned)
    }

    /// The partitions without state, each with its start offset: those of the `declared` topics and of the members'
    /// topics, and those that were added to the topics of former members.
    pub fn missing(&self, declared: &[Arc<str>], topics: &dyn Topics) -> BTreeMap<TopicIdPartition, Offset> {
        let of_members = self.members.values().flat_map(|member| member.metadata.subscribed_topics.iter());
        let current: BTreeSet<_> = of_members.chain(declared).collect();
        let in_use: Vec<_> =
            self.state.initialized.keys().filter_map(|id| Some(topics.by_id(*id)?.name)).collect();
        let former: BTreeSet<_> = in_use.iter().collect();
        let added = self
            .missing_of(former.difference(&current).copied(), topics)
            .filter(|(id, offset)| *offset != UNRESOLVED && !topics.is_mirrored(id.topic_id));
        added.chain(self.missing_of(current.iter().copied(), topics)).collect()
    }

    /// A topic or a partition that is created after the subscription starts at its first record, whatever
    /// `share.auto.offset.reset` is.
    pub(super) fn missing_of<'a>(
        &self,
        names: impl Iterator<Item = &'a Arc<str>>,
        topics: &dyn Topics,
    ) -> impl Iterator<Item = (TopicIdPartition, Offset)> {
        names.filter_map(|name| topics.by_name(name)).flat_map(move |topic| {
            let (topic_id, uncertain) = (topic.id, self.state.uncertain.get(&topic.id));
            let is_in_use = self.state.initialized.contains_key(&topic_id);
            let is_new = self.state.subscriptions.get(&topic.name).is_some_and(|then| *then != topic_id)
                && !topics.is_mirrored(topic_id);
            let is_added =
                move |index| is_new || is_in_use && !uncertain.is_some_and(|it| it.contains(&index));
            let ids = (0..topic.partitions).map(move |partition| TopicIdPartition { topic_id, partition });
            ids.filter(|id| !self.is_initialized(*id))
                .map(move |id| (id, if is_added(id.partition) { 0 } else { UNRESOLVED }))
        })
    }
}

impl Draft<'_, '_> {
    /// Notes which topics have these names now, unless the group has subscribed to them before.
    pub fn subscribe(&mut self, names: &[Arc<str>]) {
        if names.iter().all(|name| self.group.state.subscriptions.contains_key(name)) {
            return;
        }
        let id_of = |name: &str| self.ctx.topics.by_name(name).map(|topic| topic.id);
        let mut state = StatePartitions::clone(&self.group.state);
        if state.subscriptions.len() > state.initialized.len() + MAX_ABSENT_TOPICS {
            let of_members =
                self.group.members.values().flat_map(|member| member.metadata.subscribed_topics.iter());
            let wanted: BTreeSet<_> = of_members.chain(names).collect();
            state.subscriptions.retain(|name, _| wanted.contains(name) || id_of(name).is_some());
        }
        for name in names {
            state.subscriptions.entry(name.clone()).or_insert_with(|| id_of(name).unwrap_or_default());
        }
        self.write_state(state);
    }

    /// Always writes a record, whose commit proves that this is still the coordinator.
    pub fn begin(&mut self, change: StateChange, partitions: &[TopicIdPartition]) -> Result<(), ErrorCode> {
        if change != StateChange::Initialize && !self.group.members.is_empty() {
            return Err(ErrorCode::NonEmptyGroup);
        }
        if change == StateChange::Initialize && partitions.iter().any(|id| self.group.is_initialized(*id)) {
            // Another coordinator has done it since the driver made its plan, and the state may be in use.
            return Err(ErrorCode::NotCoordinator);
        }
        let mut state = StatePartitions::clone(&self.group.state);
        if change == StateChange::Delete {
            let topic_ids: BTreeSet<_> = partitions.iter().map(|id| id.topic_id).collect();
            for topic in topic_ids.into_iter().filter_map(|id| self.ctx.topics.by_id(id)) {
                state.subscriptions.remove(&topic.name);
            }
        }
        for &id in partitions {
            if change == StateChange::Delete {
                set(&mut state.initialized, id, false);
                set(&mut state.uncertain, id, true);
            } else if !state.initialized.contains_key(&id.topic_id) {
                // The partitions that a topic has at its first use are distinguished from those added later.
                let count = || self.ctx.topics.by_id(id.topic_id).map_or(0, |topic| topic.partitions);
                state.uncertain.entry(id.topic_id).or_insert_with(|| (0..count()).collect());
            }
        }
        self.write_state(state);
        Ok(())
    }

    pub fn finish(&mut self, change: StateChange, partitions: &[TopicIdPartition]) {
        let mut state = StatePartitions::clone(&self.group.state);
        for &id in partitions {
            set(&mut state.uncertain, id, false);
            set(&mut state.initialized, id, change != StateChange::Delete);
        }
        self.write_state(state);
    }

    /// Forgets the partitions that `is_obsolete` selects. The share coordinators delete their state themselves.
    pub fn forget_partitions(&mut self, mut is_obsolete: impl FnMut(TopicIdPartition, Presence) -> bool) {
        let stored = &self.group.state;
        let all = each_partition(&stored.initialized).chain(each_partition(&stored.uncertain));
        let obsolete: Vec<_> = all.filter(|id| is_obsolete(*id, self.ctx.topics.presence(*id))).collect();
        if obsolete.is_empty() {
            return;
        }
        let mut state = StatePartitions::clone(stored);
        for id in obsolete {
            set(&mut state.initialized, id, false);
            set(&mut state.uncertain, id, false);
        }
        self.write_state(state);
    }

    /// Forgets deleted topics, and starts a new epoch if a partition of `member` has become unknown or has
    /// returned. Such a partition keeps its state, so nothing else would change the epoch.
    pub(super) fn follow_topics(&mut self, member_id: &str) {
        let topics = self.ctx.topics;
        let stored = &self.group.state;
        let is_deleted = |&topic_id: &TopicId| {
            topics.presence(TopicIdPartition { topic_id, partition: 0 }) == Presence::Deleted
        };
        if stored.initialized.keys().chain(stored.uncertain.keys()).any(is_deleted) {
            self.forget_partitions(|_, presence| presence == Presence::Deleted);
        }
        let is_settled = self.group.assignment_epoch() == self.group.epoch;
        if is_settled && self.group.is_target_stale(&self.group.members[member_id], topics) {
            self.bump_epoch();
        }
    }

    fn write_state(&mut self, state: StatePartitions) {
        if self.group.epoch == 0 || state.initialized != self.group.state.initialized {
            self.bump_epoch();
        }
        self.push(ShareRecord::State(Some(state)));
    }
}
