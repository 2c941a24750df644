//! The partitions in which a group can lag, and its position in each.

use ottla_core::diagnostics::committed_position;
use ottla_core::group::coordinator::GroupSummary;
use ottla_core::metadata::Image;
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
            if is_current && let Some(offset) = committed_position(stored.value.offset) {
                offsets.insert((name, TopicIdPartition { topic_id, partition }), Some(offset));
            }
        }
    }
    let is_left = |topic| subscription.as_ref().is_some_and(|topics| !topics.contains(topic));
    let position = |((topic, at), committed)| Position {
        topic: Arc::clone(topic),
        at,
        committed,
        is_left: is_left(topic),
    };
    offsets.into_iter().map(position).collect()
}
