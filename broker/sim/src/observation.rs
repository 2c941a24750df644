//! What happened inside the cluster that a checker must know.

use bytes::Bytes;
use ottla_core::metadata::Image;
use ottla_types::{BrokerId, LeaderEpoch, Offset, PartitionEpoch, TopicId, TopicIdPartition};

/// An event for the checkers. None of the machines sees them.
#[derive(Debug, Clone)]
pub enum Observation {
    /// The controller has answered a client that this topic was created.
    TopicCreated(TopicId),
    /// A broker began to lead a partition.
    Leads {
        /// Which one.
        partition: TopicIdPartition,
        /// Who.
        broker: BrokerId,
        /// In which epoch.
        epoch: LeaderEpoch,
        /// The end of its log.
        log_end_offset: Offset,
    },
    /// A leader called these records committed.
    Committed {
        /// Which one.
        partition: TopicIdPartition,
        /// Who.
        broker: BrokerId,
        /// The leader's epoch.
        epoch: LeaderEpoch,
        /// The newest partition epoch that the leader knew.
        partition_epoch: PartitionEpoch,
        /// The first offset.
        from: Offset,
        /// The end (exclusive).
        to: Offset,
        /// The batches that hold them.
        records: Bytes,
    },
    /// A leader answered `acks=all` with success.
    Acknowledged {
        /// The partition that was written to.
        partition: TopicIdPartition,
        /// The newest partition epoch that the leader knew.
        partition_epoch: PartitionEpoch,
        /// The offset after the last acknowledged record.
        end: Offset,
    },
    /// A broker has applied one entry of the metadata log.
    Metadata {
        /// The broker that applied it.
        broker: BrokerId,
        /// Its image after that entry.
        image: Box<Image>,
    },
    /// A broker was elected to lead the metadata quorum.
    Controls {
        /// Who.
        broker: BrokerId,
        /// In which term.
        term: u64,
    },
    /// A broker has applied a batch of metadata that gives a restart permit.
    Permits {
        /// Who.
        broker: BrokerId,
        /// The metadata then.
        image: Box<Image>,
    },
    /// A partition as a broker sees it after it applied metadata.
    Partition {
        /// Which one.
        partition: TopicIdPartition,
        /// At which partition epoch.
        partition_epoch: i32,
        /// Its leader epoch.
        leader_epoch: LeaderEpoch,
        /// Its leader.
        leader: BrokerId,
        /// Its replicas.
        replicas: Vec<BrokerId>,
        /// Its ISR.
        isr: Vec<BrokerId>,
    },
    /// Something that must never happen happened where it can be seen at once.
    Broken(String),
}

impl Observation {
    /// The partition whose committed records or metadata changed.
    #[must_use]
    pub fn partition(&self) -> Option<TopicIdPartition> {
        match self {
            Self::Committed { partition, .. } | Self::Partition { partition, .. } => Some(*partition),
            _ => None,
        }
    }
}
