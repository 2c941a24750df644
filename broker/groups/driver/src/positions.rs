//! The partitions in which a group can lag, and its position in each.

use ottla_groups_core::coordinator::GroupSummary;
use ottla_groups_core::offsets::Committed;
use ottla_metadata::Image;
use ottla_metadata::diagnostics::committed_position;
use ottla_types::{Offset, TopicIdPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A partition in which a group has an offset, or to whose topic it subscribes.
#[derive(Debug, Clone)]
pub struct Position {
    pub topic: Arc<str>,
    pub at: TopicIdPartition,
    pub committed: Option<Offset>,
    /// The group is running, and no member subscribes to the topic. It is not part of the group's lag.
    pub is_left: bool,
    /// The group has not used the offset for `offsets.retention.minutes`, so nobody is waiting for the records.
    pub is_stale: bool,
    /// A mirror keeps renewing the offset, however long the group has been away at the source.
    pub is_copied: bool,
}

/// About the number of [`positions`] or less, which is much cheaper than listing them.
pub fn least_positions(image: &Image, group: &GroupSummary<'_>) -> usize {
    let partitions_of = |name: &str| image.topic_by_name(name).map_or(0, |topic| topic.partitions.len());
    let subscribed = group.subscription().into_iter().flatten().map(|name| partitions_of(name)).sum();
    let committed =
        group.offsets.into_iter().flatten().map(|(name, offsets)| offsets.len().min(partitions_of(name)));
    committed.sum::<usize>().max(subscribed)
}

/// The positions of a group in the topics that exist, by topic name and partition.
pub fn positions(image: &Image, group: &GroupSummary<'_>) -> Vec<Position> {
    let subscription = group.subscription();
    let mut offsets = BTreeMap::new();
    for &name in subscription.iter().flatten() {
        let Some(topic_id) = image.topic_id(name) else { continue };
        let count = image.topic(topic_id).map_or(0, |topic| topic.partitions.len());
        for partition in (0..).take(count) {
            offsets.insert((name, TopicIdPartition { topic_id, partition }), None);
        }
    }
    for (name, partitions) in group.offsets.into_iter().flatten() {
        let Some(topic_id) = image.topic_id(name) else { continue };
        for &(partition, ref stored) in partitions {
            let is_current = stored.value.topic_id.is_zero() || stored.value.topic_id == topic_id;
            if is_current && committed_position(stored.value.offset).is_some() {
                offsets.insert((name, TopicIdPartition { topic_id, partition }), Some(stored));
            }
        }
    }
    let is_left = |topic| subscription.as_ref().is_some_and(|topics| !topics.contains(topic));
    let is_mirrored = |at| image.mirrored(at).is_some_and(|mirrored| !mirrored.topic.has_ended());
    let position = |((topic, at), stored): ((_, _), Option<&Committed>)| Position {
        topic: Arc::clone(topic),
        at,
        committed: stored.map(|stored| stored.value.offset),
        is_left: is_left(topic),
        is_stale: stored.is_some_and(|stored| group.is_stale(topic, stored)),
        is_copied: stored.is_some_and(|stored| stored.value.is_mirrored && is_mirrored(at)),
    };
    offsets.into_iter().map(position).collect()
}
