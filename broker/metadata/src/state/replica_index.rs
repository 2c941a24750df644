//! The partitions of each broker, in sorted runs. A tree with an entry for each replica would take twice the memory.
//!
//! There are no empty runs and no counts of zero, so that equal images compare equal.

use imbl::OrdMap;
use ottla_types::{BrokerId, TopicIdPartition};
use std::sync::Arc;

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct ReplicaIndex {
    runs: OrdMap<(BrokerId, u8), Arc<Vec<TopicIdPartition>>>,
    counts: OrdMap<BrokerId, usize>,
    total: usize,
}

/// Topic ids are random, so their first six bits divide a broker's partitions evenly, and keep them in order.
fn run_of(broker: BrokerId, key: TopicIdPartition) -> (BrokerId, u8) {
    (broker, key.topic_id.0.as_bytes()[0] >> 2)
}

impl ReplicaIndex {
    pub(super) fn insert(&mut self, broker: BrokerId, key: TopicIdPartition) {
        let run = self.runs.entry(run_of(broker, key)).or_default();
        let Err(index) = run.binary_search(&key) else { return };
        let run = Arc::make_mut(run);
        if run.len() == run.capacity() {
            run.reserve_exact(1 + run.len() / 8);
        }
        run.insert(index, key);
        *self.counts.entry(broker).or_default() += 1;
        self.total += 1;
    }

    pub(super) fn remove(&mut self, broker: BrokerId, key: TopicIdPartition) {
        let Some(run) = self.runs.get_mut(&run_of(broker, key)) else { return };
        let Ok(index) = run.binary_search(&key) else { return };
        Arc::make_mut(run).remove(index);
        if run.is_empty() {
            self.runs.remove(&run_of(broker, key));
        }
        match self.count(broker) - 1 {
            0 => self.counts.remove(&broker),
            count => self.counts.insert(broker, count),
        };
        self.total -= 1;
    }

    pub(super) fn contains(&self, broker: BrokerId, key: TopicIdPartition) -> bool {
        self.runs.get(&run_of(broker, key)).is_some_and(|run| run.binary_search(&key).is_ok())
    }

    /// True if a broker has any partition of the topic of `key`.
    pub(super) fn contains_topic(&self, key: TopicIdPartition) -> bool {
        let mut runs = self.counts.keys().filter_map(|broker| self.runs.get(&run_of(*broker, key)));
        runs.any(|run| run.binary_search_by_key(&key.topic_id, |known| known.topic_id).is_ok())
    }

    pub(super) fn of(&self, broker: BrokerId) -> impl Iterator<Item = TopicIdPartition> {
        self.runs.range((broker, 0)..=(broker, u8::MAX)).flat_map(|(_, run)| run.iter().copied())
    }

    pub(super) fn count(&self, broker: BrokerId) -> usize {
        self.counts.get(&broker).copied().unwrap_or(0)
    }

    pub(super) const fn total(&self) -> usize {
        self.total
    }
}
