//! The partitions whose markers wait although the metadata lacks them.
//!
//! A transaction names its partitions without topic ids, so a missing one normally counts as deleted. After a
//! recovery it may instead return with a late broker or an adopted log, and would then keep an open transaction
//! forever. While `ottla.cleanup.paused` is set, markers therefore wait for the partitions that have been missing
//! since their shard was loaded. One that disappears later was deleted.

use ottla_metadata::Image;
use ottla_types::TopicPartition;
use parking_lot::Mutex;
use std::collections::BTreeSet;

/// The awaited partitions of one shard.
#[derive(Debug, Default)]
pub(super) struct AwaitedPartitions(Mutex<BTreeSet<TopicPartition>>);

impl AwaitedPartitions {
    /// Adds those of the loaded transactions' `partitions` that `image` lacks.
    pub fn add_missing<'a>(&self, image: &Image, partitions: impl Iterator<Item = &'a TopicPartition>) {
        let missing = partitions.filter(|partition| image.partition_by_name(partition).is_none());
        self.0.lock().extend(missing.cloned());
    }

    /// Removes the partitions that have returned, or all of them once cleanup has resumed.
    pub fn update(&self, image: &Image, is_cleanup_paused: bool) {
        self.0.lock().retain(|partition| is_cleanup_paused && image.partition_by_name(partition).is_none());
    }

    /// Those of `partitions` that are awaited. An image that is read afterwards has all that have returned.
    pub fn among(&self, partitions: &[TopicPartition]) -> BTreeSet<TopicPartition> {
        let awaited = self.0.lock();
        partitions.iter().filter(|partition| awaited.contains(partition)).cloned().collect()
    }
}
