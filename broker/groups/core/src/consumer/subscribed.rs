//! An incrementally maintained index of the names and expressions that members subscribe to.
//!
//! Members with equal subscriptions share one list, so the cost of a join does not depend on the group size.

use crate::footprint::NAME_BYTES;
use crate::records::TopicNames;
use imbl::OrdMap;
use std::sync::Arc;

/// Reference counts of subscriptions and topic names. Cloning takes constant time.
#[derive(Debug, Clone, Default)]
pub(super) struct SubscribedTopics {
    /// Each distinct subscription with its number of members.
    lists: OrdMap<TopicNames, usize>,
    /// Each topic with the number of distinct subscriptions that contain it.
    topics: OrdMap<Arc<str>, usize>,
    /// Each regular expression with its number of members.
    regexes: OrdMap<Arc<str>, usize>,
}

impl SubscribedTopics {
    /// Counts one more member with `names`, and returns the shared, sorted list for it to keep.
    pub(super) fn add(&mut self, names: &TopicNames) -> TopicNames {
        if names.is_empty() {
            return Arc::clone(names);
        }
        // Kafka stores the names in the order of the request.
        let mut list = if names.is_sorted() { Arc::clone(names) } else { sorted(names.to_vec()) };
        if !self.lists.contains_key(&list) {
            list = list.iter().map(|name| acquire(&mut self.topics, name)).collect();
        }
        acquire(&mut self.lists, &list)
    }

    /// Counts one member fewer with a list that [`Self::add`] returned.
    pub(super) fn remove(&mut self, list: &TopicNames) {
        if release(&mut self.lists, list) {
            for name in list.iter() {
                release(&mut self.topics, name);
            }
        }
    }

    pub(super) fn add_regex(&mut self, regex: Option<&Arc<str>>) {
        if let Some(regex) = regex {
            acquire(&mut self.regexes, regex);
        }
    }

    pub(super) fn remove_regex(&mut self, regex: Option<&Arc<str>>) {
        if let Some(regex) = regex {
            release(&mut self.regexes, regex);
        }
    }

    pub(super) fn regexes(&self) -> impl Iterator<Item = &Arc<str>> {
        self.regexes.keys()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.lists
            .keys()
            .map(|list| size_of_val(&**list))
            .chain(self.names().map(|name| NAME_BYTES + name.len()))
            .sum()
    }

    /// The number of members that subscribe to at least one topic by name.
    pub(super) fn subscribers(&self) -> usize {
        self.lists.values().sum()
    }

    pub(super) fn contains(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.topics.keys()
    }
}

/// The canonical form of a subscription: ascending, without duplicates.
pub(super) fn sorted(mut names: Vec<Arc<str>>) -> TopicNames {
    names.sort_unstable();
    names.dedup();
    names.into()
}

/// Counts a reference to `key` and returns the map's own copy of it.
fn acquire<K: Ord + Clone>(counts: &mut OrdMap<K, usize>, key: &K) -> K {
    let (shared, count) =
        counts.get_key_value(key).map_or_else(|| (key.clone(), 0), |(known, count)| (known.clone(), *count));
    counts.insert(shared.clone(), count + 1);
    shared
}

/// Drops a reference to `key`; true if it was the last one.
fn release<K: Ord + Clone>(counts: &mut OrdMap<K, usize>, key: &K) -> bool {
    let Some(count) = counts.get_mut(key) else { return false };
    *count -= 1;
    *count == 0 && counts.remove(key).is_some()
}
