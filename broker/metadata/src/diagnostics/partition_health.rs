//! The definition of a partition's health, for metrics, the health check, the CLI, the console and the operator.

use crate::{Image, MIN_INSYNC_REPLICAS, PartitionImage, StaticSettings, TopicImage};
use ottla_types::{BrokerId, topic_key};

/// The state of a partition, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionHealth {
    /// Every replica is in sync, except those that a reassignment is adding.
    InSync,
    /// A replica is out of sync, but writes succeed.
    UnderReplicated,
    /// The leader refuses `acks=all`.
    UnderMinIsr,
    /// The partition has no leader.
    Offline,
}

impl PartitionHealth {
    /// Classifies a partition of `topic`. `file` supplies `min.insync.replicas` if the metadata has none.
    #[must_use]
    pub fn of(partition: &PartitionImage, topic: &TopicImage, image: &Image, file: &StaticSettings) -> Self {
        let replication = Replication {
            has_leader: !partition.leader.is_none(),
            replicas: &partition.replicas,
            adding: &partition.adding,
            isr: &partition.isr,
        };
        // The lookup of the setting is spared for the many partitions that are in sync.
        if !replication.is_under_replicated() && partition.adding.is_empty() {
            return Self::InSync;
        }
        replication.health(image.topic_config(
            &topic.name,
            topic_key!(MIN_INSYNC_REPLICAS),
            BrokerId::NONE,
            file,
        ))
    }
}

/// The replicas of a partition. `Id` is the caller's type for broker ids.
#[derive(Debug, Clone, Copy)]
pub struct Replication<'a, Id> {
    pub has_leader: bool,
    /// All replicas, including those that a reassignment adds or removes.
    pub replicas: &'a [Id],
    pub adding: &'a [Id],
    pub isr: &'a [Id],
}

impl<Id: PartialEq> Replication<'_, Id> {
    /// True without a leader, or if a replica is out of sync that no reassignment is adding.
    #[must_use]
    pub fn is_under_replicated(&self) -> bool {
        !self.has_leader || self.replicas.iter().any(|id| !self.isr.contains(id) && !self.adding.contains(id))
    }

    /// The effective `min.insync.replicas`, which the leader caps at the number of all replicas.
    #[must_use]
    pub fn required_in_sync(&self, min_insync_replicas: usize) -> usize {
        min_insync_replicas.min(self.replicas.len())
    }

    #[must_use]
    pub fn health(&self, min_insync_replicas: usize) -> PartitionHealth {
        if !self.has_leader {
            PartitionHealth::Offline
        } else if self.isr.len() < self.required_in_sync(min_insync_replicas) {
            PartitionHealth::UnderMinIsr
        } else if self.is_under_replicated() {
            PartitionHealth::UnderReplicated
        } else {
            PartitionHealth::InSync
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PartitionHealth::{InSync, Offline, UnderMinIsr, UnderReplicated};
    use super::*;

    fn health(replicas: &[i32], adding: &[i32], isr: &[i32]) -> PartitionHealth {
        Replication { has_leader: !isr.is_empty(), replicas, adding, isr }.health(2)
    }

    #[test]
    fn a_partition_is_in_its_worst_state() {
        assert_eq!(health(&[1, 2, 3], &[], &[1, 2, 3]), InSync);
        assert_eq!(health(&[1, 2, 3], &[], &[1, 2]), UnderReplicated);
        assert_eq!(health(&[1, 2, 3], &[], &[1]), UnderMinIsr);
        assert_eq!(health(&[1, 2, 3], &[], &[]), Offline);
        assert_eq!(health(&[1], &[], &[1]), InSync);
    }

    #[test]
    fn a_move_neither_causes_nor_hides_a_missing_replica() {
        assert_eq!(health(&[1, 2, 3], &[3], &[1, 2]), InSync);
        assert_eq!(health(&[1, 2, 3], &[3], &[1, 3]), UnderReplicated);
        assert_eq!(health(&[1, 2, 3], &[3], &[1]), UnderMinIsr);
        // The leader counts the added replica, and refuses acks=all until it is in sync.
        assert_eq!(health(&[1, 2], &[2], &[1]), UnderMinIsr);
    }
}
