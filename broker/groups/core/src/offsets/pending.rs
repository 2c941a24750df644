//! Stores the offsets that open transactions have written, until their markers commit or abort them.
//!
//! No map is left empty, so a group or a producer is listed only while it has a pending offset.

use super::sorted_map::SortedMap;
use super::store::{Committed, Topics};
use crate::MAX_CHECKED_ENTRIES;
use crate::footprint::{OFFSET_TOPIC_BYTES, TRANSACTION_BYTES};
use crate::records::OffsetKey;
use ottla_types::ProducerId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The pending offsets of a shard.
#[derive(Debug, Default)]
pub(super) struct Pending {
    groups: BTreeMap<Arc<str>, BTreeMap<ProducerId, Topics>>,
    groups_by_producer: BTreeMap<ProducerId, BTreeSet<Arc<str>>>,
    /// Kept current with each change, because transactions end too often for the shard to be measured.
    memory_bytes: usize,
}

/// The estimated size of one transaction's offsets for one group.
fn transaction_bytes(group: &str, topics: &Topics) -> usize {
    let topics = topics.iter().map(|(name, partitions)| {
        OFFSET_TOPIC_BYTES + name.len() + partitions.values().map(Committed::memory_bytes).sum::<usize>()
    });
    TRANSACTION_BYTES + group.len() + topics.sum::<usize>()
}

impl Pending {
    pub(super) const fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// The offsets of each transaction that has written some for `group`.
    pub(super) fn of_group(&self, group: &str) -> impl Iterator<Item = &Topics> {
        self.groups.get(group).into_iter().flat_map(BTreeMap::values)
    }

    /// The offsets of each pair of a group and a transaction.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Topics)> {
        self.groups.iter().flat_map(|(group, open)| open.values().map(move |topics| (group, topics)))
    }

    pub(super) fn insert(&mut self, producer: ProducerId, key: &OffsetKey, offset: Committed) {
        let open = self.groups.entry(Arc::clone(&key.group)).or_default();
        let topics = open.entry(producer).or_insert_with(|| {
            self.groups_by_producer.entry(producer).or_default().insert(Arc::clone(&key.group));
            self.memory_bytes += TRANSACTION_BYTES + key.group.len();
            Topics::default()
        });
        let partitions = topics.get_or_insert_with(Arc::clone(&key.topic), || {
            self.memory_bytes += OFFSET_TOPIC_BYTES + key.topic.len();
            SortedMap::default()
        });
        self.memory_bytes += offset.memory_bytes();
        self.memory_bytes -= partitions.insert(key.partition, offset).map_or(0, |old| old.memory_bytes());
    }

    /// Removes an offset from every transaction, so that no marker restores it after its tombstone.
    pub(super) fn remove(&mut self, key: &OffsetKey) {
        let mut emptied = Vec::new();
        for (producer, topics) in self.groups.get_mut(&key.group).into_iter().flatten() {
            let Some(partitions) = topics.get_mut(&key.topic) else { continue };
            self.memory_bytes -= partitions.remove(&key.partition).map_or(0, |old| old.memory_bytes());
            if partitions.is_empty() {
                topics.remove(&key.topic);
                self.memory_bytes -= OFFSET_TOPIC_BYTES + key.topic.len();
            }
            if topics.is_empty() {
                emptied.push(*producer);
            }
        }
        for producer in emptied {
            self.take_from_group(producer, &key.group);
        }
    }

    /// Removes and returns the offsets of a producer's transaction, by group.
    pub(super) fn take(&mut self, producer: ProducerId) -> Vec<(Arc<str>, Topics)> {
        let groups = self.groups_by_producer.remove(&producer).into_iter().flatten();
        groups.filter_map(|group| self.take_from_group(producer, &group).map(|it| (group, it))).collect()
    }

    fn take_from_group(&mut self, producer: ProducerId, group: &str) -> Option<Topics> {
        let open = self.groups.get_mut(group)?;
        let topics = open.remove(&producer)?;
        if open.is_empty() {
            self.groups.remove(group);
        }
        if let Some(groups) = self.groups_by_producer.get_mut(&producer) {
            groups.remove(group);
            if groups.is_empty() {
                self.groups_by_producer.remove(&producer);
            }
        }
        self.memory_bytes -= transaction_bytes(group, &topics);
        Some(topics)
    }

    /// Panics if the index or the size is inconsistent. Skips sizes that would slow a debug build down.
    pub(super) fn check(&self) {
        if self.memory_bytes > MAX_CHECKED_ENTRIES * TRANSACTION_BYTES {
            return;
        }
        let measured: usize = self.iter().map(|(group, topics)| transaction_bytes(group, topics)).sum();
        assert_eq!(self.memory_bytes, measured, "the size of the pending offsets has drifted");
        assert!(self.iter().all(|(_, topics)| !topics.is_empty()), "an empty transaction was leaked");
        let indexed: usize = self.groups_by_producer.values().map(BTreeSet::len).sum();
        assert_eq!(indexed, self.iter().count(), "a finished transaction is still listed as open");
    }
}
