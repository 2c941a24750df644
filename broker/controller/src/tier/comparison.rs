//! Lets a topic's tiering end only with the replicas that a broker has compared.
//!
//! A replica can leave out uploaded records whenever it is new or out of sync. Both change the partition epoch, so
//! the same epochs before the comparison and at the commit show that the comparison still holds.

use ottla_metadata::Image;
use ottla_types::{PartitionEpoch, TopicId};

/// The state in which the replicas of a tiered topic were found to have the same records on their disks.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ComparedTopic {
    pub topic_id: TopicId,
    pub tier_id: u64,
    pub partition_epochs: Vec<PartitionEpoch>,
}

impl ComparedTopic {
    /// Returns `None` unless the topic is tiered.
    #[must_use]
    pub fn of(image: &Image, name: &str) -> Option<Self> {
        let topic = image.topic_by_name(name).filter(|_| image.is_tiered(name))?;
        Some(Self {
            topic_id: topic.id,
            tier_id: image.tier_id(topic.id)?,
            partition_epochs: topic.partitions.iter().map(|partition| partition.partition_epoch).collect(),
        })
    }
}
