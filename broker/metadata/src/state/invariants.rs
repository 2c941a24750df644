//! The image's invariants, which debug builds assert after every entry and snapshot.
//!
//! Replay accepts any well-formed record, so only the consistency of the derived indexes can be asserted
//! here. The controller asserts the rules for leaders and ISRs.

use super::image::Image;
use super::record::{Kind, MetadataRecord, parse_topic_id};
use ottla_types::TopicIdPartition;

impl Image {
    /// Panics in debug builds if an index is wrong about anything that `records` changed.
    pub(super) fn check(&self, records: &[MetadataRecord]) {
        if !cfg!(debug_assertions) {
            return;
        }
        assert_eq!(self.topic_ids.len(), self.topics.len(), "name index differs from the topics");

        for key in records.iter().flat_map(MetadataRecord::partitions) {
            let Some(partition) = self.partition(key) else { continue };
            assert_eq!(
                self.leaderless.contains(&key),
                partition.leader.is_none(),
                "leaderless index: {key:?}"
            );
            assert_eq!(
                self.reassigning.contains(&key),
                partition.is_reassigning(),
                "reassigning index: {key:?}"
            );
            for broker in &partition.replicas {
                let is_indexed = self.by_broker.contains(*broker, key);
                assert!(is_indexed, "{key:?} is missing from the index of broker {broker}");
            }
        }
        for record in records {
            if let Some(Kind::RemoveTopic(topic)) = &record.kind
                && let Ok(topic_id) = parse_topic_id(&topic.topic_id)
                && self.topic(topic_id).is_none()
            {
                let key = |partition| TopicIdPartition { topic_id, partition };
                assert!(!self.by_broker.contains_topic(key(0)), "deleted topic is still indexed");
                for index in [&self.leaderless, &self.reassigning] {
                    assert_eq!(
                        index.range(key(0)..=key(i32::MAX)).next(),
                        None,
                        "deleted topic is still indexed"
                    );
                }
            }
        }
    }
}

impl MetadataRecord {
    /// The partitions that this record creates or changes.
    pub fn partitions(&self) -> Vec<TopicIdPartition> {
        let (topic_id, indexes): (_, Vec<i32>) = match &self.kind {
            Some(Kind::Partitions(record)) => {
                (&record.topic_id, record.partitions.iter().map(|new| new.partition).collect())
            }
            Some(Kind::PartitionChanges(record)) => {
                (&record.topic_id, record.changes.iter().map(|change| change.partition).collect())
            }
            _ => return Vec::new(),
        };
        let Ok(topic_id) = parse_topic_id(topic_id) else { return Vec::new() };
        indexes.into_iter().map(|partition| TopicIdPartition { topic_id, partition }).collect()
    }
}
