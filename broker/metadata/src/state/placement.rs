//! The parts of an image that replica placement needs: the brokers' loads and the displaced partitions.
//!
//! A partition that is created while a broker is down may get other replicas than it would otherwise have got.
//! It is then *displaced*, and the image keeps its intended replicas until it is reassigned. Loads count it on
//! its intended brokers, so that an outage does not influence where later partitions belong.

use super::record::{IntendedReplicas, MetadataRecord, broker_list, parse_topic_id, topic_id_bytes};
use super::replay::broker_ids;
use super::{Image, PartitionImage, ReplayError, StaticSettings};
use imbl::OrdMap;
use ottla_types::settings::PLACEMENT_RACKS;
use ottla_types::{BrokerId, DirectoryId, TopicIdPartition, topic_key};

/// An index that is derived from the partitions. It has no zeros, so that equal images compare equal.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Loads {
    /// Replicas by broker, once all reassignments and repairs have ended.
    replicas: OrdMap<BrokerId, u32>,
    /// Preferred leaders by broker, once all repairs have ended.
    leaders: OrdMap<BrokerId, u32>,
    /// The replicas in each directory that no reassignment or repair will remove.
    staying: OrdMap<(BrokerId, DirectoryId), u32>,
    /// The other replicas in each directory.
    leaving: OrdMap<(BrokerId, DirectoryId), u32>,
}

/// The number of replicas in a log directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DirectoryLoad {
    pub staying: u32,
    /// Replicas that a reassignment or a repair will remove.
    pub leaving: u32,
}

impl Loads {
    /// Adds a partition to the counts, or subtracts it if `change` is -1.
    pub(super) fn count(
        &mut self,
        partition: &PartitionImage,
        intended: Option<&Vec<BrokerId>>,
        change: i32,
    ) {
        let target = partition.target_replicas();
        let settled = intended.unwrap_or(&target);
        if let Some(leader) = settled.first() {
            adjust(&mut self.leaders, *leader, change);
        }
        for broker in settled {
            adjust(&mut self.replicas, *broker, change);
        }
        for (broker, directory) in partition.replicas.iter().zip(partition.directories.iter()) {
            let counts = if settled.contains(broker) { &mut self.staying } else { &mut self.leaving };
            adjust(counts, (*broker, *directory), change);
        }
    }
}

fn adjust<K: Ord + Clone>(counts: &mut OrdMap<K, u32>, key: K, change: i32) {
    let count = counts.entry(key.clone()).or_default();
    debug_assert!(count.checked_add_signed(change).is_some(), "a partition was subtracted twice");
    *count = count.saturating_add_signed(change);
    if *count == 0 {
        counts.remove(&key);
    }
}

impl IntendedReplicas {
    pub fn new(key: TopicIdPartition, replicas: &[BrokerId]) -> Self {
        Self {
            topic_id: topic_id_bytes(key.topic_id),
            partition: key.partition,
            replicas: broker_list(replicas),
        }
    }
}

impl Image {
    /// The intended replicas of each displaced partition, preferred leader first.
    #[must_use]
    pub const fn displaced(&self) -> &OrdMap<TopicIdPartition, Vec<BrokerId>> {
        &self.displaced
    }

    /// The number of replicas that a broker has once all reassignments and repairs have ended.
    #[must_use]
    pub fn settled_replica_count(&self, broker: BrokerId) -> u32 {
        self.loads.replicas.get(&broker).copied().unwrap_or(0)
    }

    /// The number of partitions that prefer a broker as their leader once all repairs have ended.
    #[must_use]
    pub fn settled_leader_count(&self, broker: BrokerId) -> u32 {
        self.loads.leaders.get(&broker).copied().unwrap_or(0)
    }

    /// The replicas that are assigned to one of a broker's log directories.
    #[must_use]
    pub fn directory_load(&self, broker: BrokerId, directory: DirectoryId) -> DirectoryLoad {
        let key = (broker, directory);
        DirectoryLoad {
            staying: self.loads.staying.get(&key).copied().unwrap_or(0),
            leaving: self.loads.leaving.get(&key).copied().unwrap_or(0),
        }
    }

    /// The racks to which the replicas of a topic are restricted; empty if they are not.
    #[must_use]
    pub fn allowed_racks(&self, topic: &str) -> Vec<String> {
        // No broker setting provides a default, so neither a broker nor its file matters.
        self.topic_config(topic, topic_key!(PLACEMENT_RACKS), BrokerId::NONE, &StaticSettings::new())
    }

    pub(super) fn set_intended_replicas(&mut self, record: &IntendedReplicas) -> Result<(), ReplayError> {
        let topic_id = parse_topic_id(&record.topic_id)?;
        let key = TopicIdPartition { topic_id, partition: record.partition };
        let partition =
            self.partition(key).cloned().ok_or(ReplayError::InvalidPartition(topic_id, record.partition))?;
        self.loads.count(&partition, self.displaced.get(&key), -1);
        if record.replicas.is_empty() {
            self.displaced.remove(&key);
        } else {
            self.displaced.insert(key, broker_ids(&record.replicas));
        }
        self.loads.count(&partition, self.displaced.get(&key), 1);
        Ok(())
    }

    pub(super) fn displaced_records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.displaced.iter().map(|(key, replicas)| IntendedReplicas::new(*key, replicas).into())
    }
}
