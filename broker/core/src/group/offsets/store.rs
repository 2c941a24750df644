//! Stores committed offsets and the pending offsets of open transactions.
//!
//! The store changes only by replay, and keeps one copy of each name per group. A transactional offset
//! replaces a committed one only if its record is later in the log.

use crate::group::MAX_CHECKED_ENTRIES;
use crate::group::footprint::{OFFSET_BYTES, OFFSET_TOPIC_BYTES};
use crate::group::records::{OffsetKey, OffsetValue};
use ottla_types::{Offset, ProducerId, TopicId};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub value: OffsetValue,
    /// The record's offset in `__consumer_offsets`.
    pub record_offset: Offset,
}

impl Committed {
    pub(in crate::group) fn memory_bytes(&self) -> usize {
        OFFSET_BYTES + self.value.metadata.as_deref().map_or(0, str::len)
    }
}

/// Offsets by topic and partition.
pub type Topics = BTreeMap<Arc<str>, BTreeMap<i32, Committed>>;

/// All offsets of a shard.
#[derive(Debug, Default)]
pub struct Store {
    groups: HashMap<Arc<str>, Topics>,
    transactions: BTreeMap<ProducerId, BTreeMap<Arc<str>, Topics>>,
    open_by_group: BTreeMap<Arc<str>, BTreeSet<ProducerId>>,
    count: usize,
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

    pub(in crate::group) fn memory_bytes(&self, group: &str) -> usize {
        let topics = self.group(group).into_iter().flat_map(BTreeMap::values);
        topics
            .map(|partitions| {
                OFFSET_TOPIC_BYTES + partitions.values().map(Committed::memory_bytes).sum::<usize>()
            })
            .sum()
    }

    #[must_use]
    pub fn group(&self, group: &str) -> Option<&Topics> {
        self.groups.get(group)
    }

    #[must_use]
    pub fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&Committed> {
        self.groups.get(group)?.get(topic)?.get(&partition)
    }

    #[must_use]
    pub fn has_open_transactions(&self, group: &str) -> bool {
        self.open_by_group.contains_key(group)
    }

    /// True if an open transaction has written an offset for this partition.
    #[must_use]
    pub fn is_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        let Some(producers) = self.open_by_group.get(group) else { return false };
        let offset = |topics: &Topics| topics.get(topic).is_some_and(|known| known.contains_key(&partition));
        let pending = |producer| self.transactions.get(producer).and_then(|groups| groups.get(group));
        producers.iter().any(|producer| pending(producer).is_some_and(offset))
    }

    /// Every offset of the group, committed or pending, each once.
    #[must_use]
    pub fn all_keys(&self, group: &str) -> BTreeSet<(Arc<str>, i32)> {
        let producers = self.open_by_group.get(group).into_iter().flatten();
        let pending = producers.filter_map(|producer| self.transactions.get(producer)?.get(group));
        let mut keys = BTreeSet::new();
        for topics in self.groups.get(group).into_iter().chain(pending) {
            for (topic, partitions) in topics {
                keys.extend(partitions.keys().map(|partition| (Arc::clone(topic), *partition)));
            }
        }
        keys
    }

    /// The groups that have committed or pending offsets for any of these topics.
    #[must_use]
    pub fn groups_with_topics(&self, names: &BTreeMap<&str, TopicId>) -> BTreeSet<Arc<str>> {
        let concerned = |topics: &Topics| topics.keys().any(|topic| names.contains_key(&**topic));
        let committed = self.groups.iter().filter(|(_, topics)| concerned(topics)).map(|(group, _)| group);
        let pending = self.transactions.values().flatten().filter(|(_, topics)| concerned(topics));
        committed.chain(pending.map(|(group, _)| group)).cloned().collect()
    }

    /// True if an offset was committed for a topic that `cluster` no longer has.
    pub(in crate::group) fn has_deleted_topics(&self, cluster: &dyn crate::group::Topics) -> bool {
        let mut topics = self.groups.values().flatten();
        topics.any(|(name, partitions)| {
            partitions.values().any(|known| !cluster.has(name, known.value.topic_id))
        })
    }

    /// Returns the group's shared copy of a topic name, allocating only if there is none.
    #[must_use]
    pub fn topic_name(&self, group: &str, topic: &str) -> Arc<str> {
        let known = self.groups.get(group).and_then(|topics| topics.get_key_value(topic));
        known.map_or_else(|| Arc::from(topic), |(name, _)| Arc::clone(name))
    }

    pub(in crate::group) fn replay(
        &mut self,
        key: &OffsetKey,
        value: Option<&OffsetValue>,
        record_offset: Offset,
        producer: ProducerId,
    ) {
        match value {
            Some(value) if producer.is_none() => {
                self.put(key, Committed { value: value.clone(), record_offset });
            }
            Some(value) => {
                let pending = self.transactions.entry(producer).or_default();
                let topics = pending.entry(Arc::clone(&key.group)).or_default();
                let partitions = topics.entry(Arc::clone(&key.topic)).or_default();
                partitions.insert(key.partition, Committed { value: value.clone(), record_offset });
                self.open_by_group.entry(Arc::clone(&key.group)).or_default().insert(producer);
            }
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
            let has_empty_topic = topics.values().take(MAX_CHECKED_ENTRIES).any(BTreeMap::is_empty);
            assert!(!topics.is_empty() && !has_empty_topic, "{group}: an empty map of offsets was leaked");
        }
        if let Some(producers) = self.open_by_group.get(group) {
            let is_open = |id| self.transactions.get(id).is_some_and(|groups| groups.contains_key(group));
            assert!(
                !producers.is_empty() && producers.iter().all(is_open),
                "{group}: a finished transaction is still listed as open"
            );
        }
        assert!(self.groups.len() <= self.count, "the offset count is below the number of groups");
        if self.count <= MAX_CHECKED_ENTRIES {
            let stored: usize = self.groups.values().flat_map(BTreeMap::values).map(BTreeMap::len).sum();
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
        topics.entry(Arc::clone(&key.topic)).or_default().insert(key.partition, committed);
        self.count += 1;
    }

    fn delete(&mut self, key: &OffsetKey) {
        if let Some(topics) = self.groups.get_mut(&key.group) {
            self.count -= usize::from(remove(topics, &key.topic, key.partition));
            if topics.is_empty() {
                self.groups.remove(&key.group);
            }
        }
        for producer in self.open_by_group.get(&key.group).into_iter().flatten() {
            let pending = self.transactions.get_mut(producer);
            if let Some(topics) = pending.and_then(|groups| groups.get_mut(&key.group)) {
                remove(topics, &key.topic, key.partition);
            }
        }
    }

    /// Replays the end of a producer's transaction.
    pub(in crate::group) fn end_transaction(&mut self, producer: ProducerId, committed: bool) {
        for (group, topics) in self.transactions.remove(&producer).unwrap_or_default() {
            if let Some(open) = self.open_by_group.get_mut(&group) {
                open.remove(&producer);
                if open.is_empty() {
                    self.open_by_group.remove(&group);
                }
            }
            if committed {
                self.commit_pending(&group, topics);
            }
            self.check(&group);
        }
    }

    fn commit_pending(&mut self, group: &Arc<str>, topics: Topics) {
        for (topic, partitions) in topics {
            for (partition, pending) in partitions {
                let later = |known: &Committed| known.record_offset >= pending.record_offset;
                if self.get(group, &topic, partition).is_some_and(later) {
                    continue;
                }
                let key = OffsetKey { group: Arc::clone(group), topic: Arc::clone(&topic), partition };
                self.put(&key, pending);
            }
        }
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
