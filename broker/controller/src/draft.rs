//! Accumulates the records of one request.

use super::full_disks::FullDisks;
use ottla_metadata::record::{Kind, PartitionChange, PartitionChanges, topic_id_bytes};
use ottla_metadata::{Image, MetadataRecord};
use ottla_types::TopicIdPartition;

/// Pending records, and an image that includes them so that later steps see earlier ones.
///
/// A record cannot be withdrawn, so callers validate before they add it.
#[derive(Debug, Clone)]
pub(super) struct Draft {
    pub image: Image,
    pub records: Vec<MetadataRecord>,
    pub full_disks: FullDisks,
}

impl Draft {
    pub const fn new(image: Image, full_disks: FullDisks) -> Self {
        Self { image, records: Vec::new(), full_disks }
    }

    pub fn push(&mut self, record: impl Into<MetadataRecord>) {
        let record = record.into();
        self.replay(&record);
        self.records.push(record);
    }

    /// Adds a partition change, merging it into the previous record if that is for the same topic.
    pub fn change_partition(&mut self, partition: TopicIdPartition, change: PartitionChange) {
        debug_assert_eq!(partition.partition, change.partition);
        let topic_id = topic_id_bytes(partition.topic_id);
        let mut single = PartitionChanges { topic_id, changes: vec![change] };
        self.image.change_partitions(&single).expect("the controller generates valid changes");
        match self.records.last_mut().and_then(|last| last.kind.as_mut()) {
            Some(Kind::PartitionChanges(last)) if last.topic_id == single.topic_id => {
                last.changes.append(&mut single.changes)
            }
            _ => self.records.push(single.into()),
        }
    }

    fn replay(&mut self, record: &MetadataRecord) {
        if let Err(error) = self.image.replay(record) {
            panic!("the controller generated an invalid record: {error}");
        }
    }
}
