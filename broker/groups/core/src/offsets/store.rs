//! Stores committed offsets and the pending offsets of open transactions.
//!
//! The store changes only by replay, and keeps one copy of each name per group. A transactional offset
//! replaces a committed one only if its record is later in the log.

use super::expiry::presence;
use super::pending::Pending;
use super::sorted_map::SortedMap;
use crate::MAX_CHECKED_ENTRIES;
use crate::footprint::{OFFSET_BYTES, OFFSET_TOPIC_BYTES};
use crate::records::{OffsetKey, OffsetValue};
use ottla_coordinator_core::Presence;
use ottla_metadata::memory::text_bytes;
use ottla_types::{Offset, ProducerId, TopicId, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub value: OffsetValue,
    /// The record's offset in `__consumer_offsets`.
    pub record_offset: Offset,
}

impl Committed {
    pub(crate) fn memory_bytes(&self) -> usize {
        OFFSET_BYTES + text_bytes(self.value.metadata())
    }
}

/// Offsets by topic and partition.
pub type Topics = SortedMap<Arc<str>, SortedMap<i32, Committed>>;

/// All offsets of a shard.
#[derive(Debug, Default)]
pub struct Store {
    groups: HashMap<Arc<str>, Topics>,
    pending: Pending,
    count: usize,
}

fn lookup<'a>(topics: &'a Topics, topic: &str, partition: i32) -> Option<&'a Committed> {
    topics.get(topic)?.get(&partition)
}

fn remove(topics: &mut Topics, topic: &str, partition: i32) -> bool {
    let Some(partitions) = topics.get_mut(topic) else { return false };
    let removed = partitions.remove(&partition).is_some();
    if partitions.is_empty() {
        topics.remove(topic);
    }
    removed
}

impl Store {
    /// The number of committed offsets across all groups.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn memory_bytes(&self, group: &str) -> usize {
        let topics = self.group(group).into_iter().flatten();
        topics
            .map(|(name, partitions)| {
                OFFSET_TOPIC_BYTES
                    + name.len()
                    + partitions.values().map(Committed::memory_bytes).sum::<usize>()
            })
            .sum()
    }

    pub(crate) const fn pending_memory_bytes(&self) -> usize {
        self.pending.memory_bytes()
    }

    #[must_use]
    pub fn group(&self, group: &str) -> Option<&Topics> {
        self.groups.get(group)
    }

    #[must_use]
    pub fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&Committed> {
        lookup(self.groups.get(group)?, topic, partition)
    }

    /// True if an open transaction has written an offset for this group.
    #[must_use]
    pub fn has_open_transactions(&self, group: &str) -> bool {
        self.pending.of_group(group).next().is_some()
    }

    /// True if an open transaction has written an offset for this partition.
    #[must_use]
    pub fn is_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        self.pending.of_group(group).any(|topics| lookup(topics, topic, partition).is_some())
    }

    /// The committed offset of a partition and its pending ones, all of which one tombstone deletes.
    pub fn versions(&self, group: &str, topic: &str, partition: i32) -> impl Iterator<Item = &Committed> {
        self.committed_and_pending(group).filter_map(move |topics| lookup(topics, topic, partition))
    }

    fn committed_and_pending(&self, group: &str) -> impl Iterator<Item = &Topics> {
        self.groups.get(group).into_iter().chain(self.pending.of_group(group))
    }

    /// Every offset of the group, committed or pending, each once.
    #[must_use]
    pub fn all_keys(&self, group: &str) -> BTreeSet<(Arc<str>, i32)> {
        let mut keys = BTreeSet::new();
        for (topic, partitions) in self.committed_and_pending(group).flatten() {
            keys.extend(partitions.keys().map(|partition| (Arc::clone(topic), *partition)));
        }
        keys
    }

    /// The groups that have committed or pending offsets for any of these topics.
    #[must_use]
    pub fn groups_with_topics(&self, names: &BTreeMap<&str, TopicId>) -> BTreeSet<Arc<str>> {
        let concerned = |topics: &Topics| topics.keys().any(|topic| names.contains_key(&**topic));
        let all = self.groups.iter().chain(self.pending.iter());
        all.filter(|(_, topics)| concerned(topics)).map(|(group, _)| Arc::clone(group)).collect()
    }

    /// True if an offset was committed for a partition that `cluster` lacks.
    pub(crate) fn has_missing_partitions(&self, cluster: &dyn crate::Topics) -> bool {
        let mut topics = self.groups.values().flatten();
        topics.any(|(name, partitions)| {
            partitions.iter().any(|(partition, known)| {
                let id = TopicIdPartition { topic_id: known.value.topic_id, partition: *partition };
                presence(cluster, name, id) != Presence::Exists
            })
        })
    }

    /// Returns the group's shared copy of a topic name, allocating only if there is none.
    #[must_use]
    pub fn topic_name(&self, group: &str, topic: &str) -> Arc<str> {
        let known = self.groups.get(group).and_then(|topics| topics.get_key_value(topic));
        known.map_or_else(|| Arc::from(topic), |(name, _)| Arc::clone(name))
    }

    pub(crate) fn replay(
        &mut self,
        key: &OffsetKey,
        value: Option<&OffsetValue>,
        record_offset: Offset,
        producer: ProducerId,
    ) {
        match value.map(|value| Committed { value: value.clone(), record_offset }) {
            Some(offset) if producer.is_none() => self.put(key, offset),
            Some(offset) => self.pending.insert(producer, key, offset),
            None => self.delete(key),
        }
        self.check(&key.group);
    }

    /// Panics if the offsets of `group` or the total count are inconsistent. Does nothing in release builds.
    fn check(&self, group: &str) {
        if !cfg!(debug_assertions) {
            return;
        }
        if let Some(topics) = self.groups.get(group) {
            let has_empty_topic = topics.values().take(MAX_CHECKED_ENTRIES).any(SortedMap::is_empty);
            assert!(!topics.is_empty() && !has_empty_topic, "{group}: an empty map of offsets was leaked");
        }
        self.pending.check();
        assert!(self.groups.len() <= self.count, "the offset count is below the number of groups");
        if self.count <= MAX_CHECKED_ENTRIES {
            let stored: usize = self.groups.values().flat_map(SortedMap::values).map(SortedMap::len).sum();
            assert_eq!(self.count, stored, "the offset count does not match the stored offsets");
        }
    }

    fn put(&mut self, key: &OffsetKey, committed: Committed) {
        if let Some(topics) = self.groups.get_mut(&key.group)
            && let Some(partitions) = topics.get_mut(&key.topic)
        {
            self.count += usize::from(partitions.insert(key.partition, committed).is_none());
            return;
        }
        let topics = self.groups.entry(Arc::clone(&key.group)).or_default();
        topics
            .get_or_insert_with(Arc::clone(&key.topic), SortedMap::default)
            .insert(key.partition, committed);
        self.count += 1;
    }

    fn delete(&mut self, key: &OffsetKey) {
        if let Some(topics) = self.groups.get_mut(&key.group) {
            self.count -= usize::from(remove(topics, &key.topic, key.partition));
            if topics.is_empty() {
                self.groups.remove(&key.group);
            }
        }
        self.pending.remove(key);
    }

    /// Replays the end of a producer's transaction. Returns true if committed offsets were added or changed
    /// their size.
    pub(crate) fn end_transaction(&mut self, producer: ProducerId, is_commit: bool) -> bool {
        let mut is_resized = false;
        for (group, topics) in self.pending.take(producer) {
            if is_commit {
                is_resized |= self.commit_pending(&group, topics);
            }
            self.check(&group);
        }
        is_resized
    }

    fn commit_pending(&mut self, group: &Arc<str>, topics: Topics) -> bool {
        let mut is_resized = false;
        for (topic, partitions) in topics {
            for (partition, pending) in partitions {
                let known = self.get(group, &topic, partition);
                // Compaction keeps the last record of a key, so the order of the markers must not decide.
                if known.is_some_and(|known| known.record_offset >= pending.record_offset) {
                    continue;
                }
                is_resized |= known.map(Committed::memory_bytes) != Some(pending.memory_bytes());
                let key = OffsetKey { group: Arc::clone(group), topic: Arc::clone(&topic), partition };
                self.put(&key, pending);
            }
        }
        is_resized
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "offset count does not match")]
    fn replay_detects_a_wrong_offset_count() {
        let key = OffsetKey { group: "g".into(), topic: "t".into(), partition: 0 };
        Store { count: 1, ..Store::default() }.replay(&key, None, 0, ProducerId::NONE);
    }
}
