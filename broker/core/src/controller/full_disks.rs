//! Moves leadership away from full log directories, which serve reads but reject writes.
//!
//! Brokers report full directories in every heartbeat; the state is not persisted. A replica on a full disk
//! stays in the ISR until it has missed a record, and remains leader if no other ISR member has space. Preferred
//! leader election later restores its leadership.

use super::sweep::{self, TopicPolicyCache};
use super::{Controller, Draft};
use crate::metadata::PartitionImage;
use ottla_types::{BrokerId, TopicIdPartition};

impl Controller {
    /// Elects new leaders for the partitions that `broker` leads from a full directory.
    pub(super) fn move_leaders_off_full_disks(&self, draft: &mut Draft, broker: BrokerId) {
        if self.sessions.get(broker).is_none_or(|session| session.full_directories.is_empty()) {
            return;
        }
        let led = draft.image.partitions_of(broker).filter(|key| {
            let partition = draft.image.partition(*key);
            partition.is_some_and(|partition| {
                partition.leader == broker && partition.isr.len() > 1 && self.is_disk_full(broker, partition)
            })
        });
        let led: Vec<TopicIdPartition> = led.collect();
        let mut policies = TopicPolicyCache::default();
        for key in led {
            let Some(partition) = draft.image.partition(key) else { continue };
            let policy = policies.get(&self.config, &draft.image, key.topic_id);
            let mut update = sweep::update(&draft.image, partition, key, policy);
            let full = partition.isr.iter().filter(|&&member| self.is_disk_full(member, partition));
            update.deprioritized = full.copied().collect();
            let change = update.build();
            sweep::apply(draft, key, change);
        }
    }

    /// Removes a follower that has missed a record from the ISR, so that writes do not wait until it lags.
    pub(super) fn drop_stalled_follower(&self, draft: &mut Draft, broker: BrokerId, key: TopicIdPartition) {
        let (Some(topic), Some(partition)) = (draft.image.topic(key.topic_id), draft.image.partition(key))
        else {
            return;
        };
        let policy = self.config.topic_policy(&draft.image, &topic.name);
        if partition.leader != broker && partition.isr.contains(&broker) {
            let mut update = sweep::update(&draft.image, partition, key, policy);
            update.isr.retain(|member| *member != broker);
            // The follower has reached the high watermark, but it must also reach the start of the epoch to rejoin.
            update.begins_epoch = true;
            let change = update.build();
            sweep::apply(draft, key, change);
        }
    }

    /// True if the replica's directory is full. If that directory is unknown, any full one counts.
    pub(super) fn is_disk_full(&self, broker: BrokerId, partition: &PartitionImage) -> bool {
        let Some(session) = self.sessions.get(broker).filter(|session| !session.full_directories.is_empty())
        else {
            return false;
        };
        let directory = partition.directory(broker);
        directory.is_zero() || session.full_directories.contains(&directory)
    }
}
