//! Moves leadership away from full log directories, which serve reads but reject writes.
//!
//! Brokers report full directories in every heartbeat; the state is not persisted. A replica on a full disk
//! stays in the ISR until it has missed a record, and remains leader if no other ISR member has space. Preferred
//! leader election later restores its leadership.
//!
//! A directory that hangs is reported as full too. Its followers cannot find out that they have missed a record, so
//! they leave their ISRs at once.

use super::sweep::{self, TopicPolicyCache};
use super::{Controller, Draft};
use ottla_metadata::PartitionImage;
use ottla_types::{BrokerId, DirectoryId, TopicIdPartition};

/// The brokers that have full directories, with those directories.
#[derive(Debug, Clone)]
pub(super) struct FullDisks(Vec<(BrokerId, Vec<DirectoryId>)>);

impl FullDisks {
    /// True if the replica on `broker` is in one of them.
    pub fn hold(&self, broker: BrokerId, partition: &PartitionImage) -> bool {
        self.0.iter().any(|(owner, full)| *owner == broker && may_be_among(full, broker, partition))
    }
}

/// If the replica's directory is unknown, any of `directories` counts.
fn may_be_among(directories: &[DirectoryId], broker: BrokerId, partition: &PartitionImage) -> bool {
    directories.iter().any(|directory| [*directory, DirectoryId::ZERO].contains(&partition.directory(broker)))
}

impl Controller {
    pub(super) fn full_disks(&self) -> FullDisks {
        let affected = self.sessions.iter().filter(|(_, session)| !session.full_directories.is_empty());
        FullDisks(affected.map(|(broker, session)| (broker, session.full_directories.clone())).collect())
    }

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
        let led = led.collect();
        self.move_leaders_off(draft, broker, led);
    }

    /// `broker` keeps each of these partitions that has no better leader.
    pub(super) fn move_leaders_off(&self, draft: &mut Draft, broker: BrokerId, led: Vec<TopicIdPartition>) {
        let mut policies = TopicPolicyCache::default();
        for key in led {
            let Some(partition) = draft.image.partition(key) else { continue };
            let policy = policies.get(&self.config, &draft.image, key.topic_id);
            let mut update = sweep::update(draft, partition, key, policy);
            update.deprioritized.push(broker);
            let change = update.build();
            sweep::apply(draft, key, change);
        }
    }

    /// Removes the followers that `broker` has in hung directories from their ISRs. A follower stays while its leader
    /// hangs too, so that the first disk to recover can lead.
    pub(super) fn drop_hung_followers(&self, draft: &mut Draft, broker: BrokerId) {
        if self.sessions.get(broker).is_none_or(|session| session.hung_directories.is_empty()) {
            return;
        }
        let hung = draft.image.partitions_of(broker).filter(|key| {
            draft.image.partition(*key).is_some_and(|partition| {
                self.is_disk_hung(broker, partition) && !self.is_disk_hung(partition.leader, partition)
            })
        });
        let hung: Vec<TopicIdPartition> = hung.collect();
        for key in hung {
            self.drop_stalled_follower(draft, broker, key);
        }
    }

    /// Removes a follower that cannot store records from the ISR, so that writes do not wait until it lags.
    pub(super) fn drop_stalled_follower(&self, draft: &mut Draft, broker: BrokerId, key: TopicIdPartition) {
        let (Some(topic), Some(partition)) = (draft.image.topic(key.topic_id), draft.image.partition(key))
        else {
            return;
        };
        let policy = self.config.topic_policy(&draft.image, &topic.name);
        if partition.leader != broker && partition.isr.contains(&broker) {
            let mut update = sweep::update(draft, partition, key, policy);
            update.isr.retain(|member| *member != broker);
            // The follower has reached the high watermark, but it must also reach the start of the epoch to rejoin.
            update.begins_epoch = true;
            let change = update.build();
            sweep::apply(draft, key, change);
        }
    }

    pub(super) fn is_disk_full(&self, broker: BrokerId, partition: &PartitionImage) -> bool {
        let session = self.sessions.get(broker);
        session.is_some_and(|session| may_be_among(&session.full_directories, broker, partition))
    }

    /// A replica whose directory is unknown does not count: on a working disk, it would leave and rejoin for ever.
    fn is_disk_hung(&self, broker: BrokerId, partition: &PartitionImage) -> bool {
        let session = self.sessions.get(broker);
        session.is_some_and(|session| session.hung_directories.contains(&partition.directory(broker)))
    }
}
