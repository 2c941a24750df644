//! Adapts the metadata image to [`ClusterView`].

use super::{BrokerView, ClusterView, PartitionView, PermitView};
use crate::membership;
use ottla_metadata::{Image, NodeId, PartitionImage, TopicImage};
use ottla_types::{BrokerId, TopicId};

/// An image together with the topics' `min.insync.replicas`, which depend on the broker's own defaults too.
pub struct ImageView<'a> {
    image: &'a Image,
    min_insync_replicas: &'a dyn Fn(&TopicImage) -> usize,
    is_disk_full: &'a dyn Fn(BrokerId, &PartitionImage) -> bool,
}

impl<'a> ImageView<'a> {
    #[must_use]
    pub fn new(image: &'a Image, min_insync_replicas: &'a dyn Fn(&TopicImage) -> usize) -> Self {
        Self { image, min_insync_replicas, is_disk_full: &|_, _| false }
    }

    #[must_use]
    pub fn with_full_disks(self, is_disk_full: &'a dyn Fn(BrokerId, &PartitionImage) -> bool) -> Self {
        Self { is_disk_full, ..self }
    }

    /// The ISR without the other brokers that could not store the next record. If the partition cannot be written
    /// anyway, they count, so that full disks do not prevent the restart that enlarges them.
    fn reliable_isr(&self, broker: BrokerId, partition: &PartitionImage, min_isr: usize) -> Vec<BrokerId> {
        let has_space = |member: &BrokerId| !(self.is_disk_full)(*member, partition);
        let is_writable = partition.isr.iter().filter(|member| has_space(member)).count() >= min_isr;
        let counts = |member: &BrokerId| !is_writable || *member == broker || has_space(member);
        partition.isr.iter().copied().filter(counts).collect()
    }
}

impl ClusterView for ImageView<'_> {
    fn broker(&self, broker: BrokerId) -> Option<BrokerView<'_>> {
        let broker = self.image.broker(broker)?;
        Some(BrokerView {
            epoch: broker.epoch,
            is_active: broker.is_active(),
            rack: broker.rack.as_deref(),
            is_quorum_only: broker.is_exclusive_controller(),
        })
    }

    fn partitions_of(&self, broker: BrokerId, each: &mut dyn FnMut(PartitionView<'_>) -> bool) {
        // Partitions are sorted by topic, so each topic's setting is resolved once.
        let mut topic: Option<(TopicId, &TopicImage, usize)> = None;
        for id in self.image.partitions_of(broker) {
            if topic.is_none_or(|(known, ..)| known != id.topic_id) {
                topic = self
                    .image
                    .topic(id.topic_id)
                    .map(|image| (id.topic_id, &**image, (self.min_insync_replicas)(image)));
            }
            let Some((_, image, min_insync_replicas)) = topic else { continue };
            let Some(partition) = image.partition(id.partition) else { continue };
            let isr = self.reliable_isr(broker, partition, min_insync_replicas);
            let view = PartitionView {
                partition: id,
                replicas: &partition.replicas,
                adding: &partition.adding,
                isr: &isr,
                min_insync_replicas,
            };
            if !each(view) {
                return;
            }
        }
    }

    fn permits(&self) -> Vec<PermitView> {
        let permits = self.image.permits().values();
        permits
            .map(|permit| PermitView {
                holder: permit.broker_id,
                broker_epoch: permit.broker_epoch,
                epoch: permit.epoch,
            })
            .collect()
    }

    fn voters(&self) -> Vec<BrokerId> {
        let owner =
            |voter: &NodeId| self.image.broker(voter.broker()).filter(|broker| broker.node() == *voter);
        self.image
            .membership()
            .voters
            .iter()
            .map(|voter| owner(voter).map_or(BrokerId::NONE, |broker| broker.id))
            .collect()
    }

    fn lacks_voters(&self) -> bool {
        membership::lacks_voters(self.image)
    }
}
