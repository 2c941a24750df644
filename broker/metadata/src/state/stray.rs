//! Compares the logs that a starting broker finds on its disks with the cluster's metadata.
//!
//! A log is deleted only if the metadata proves that it is obsolete. Absence from the metadata proves
//! nothing, because the metadata may have been restored from an older copy. Kafka's counterpart is
//! `LogManager.isStrayKraftReplica`.

use super::{Image, PartitionImage};
use ottla_types::{BrokerId, LeaderEpoch, TopicId, TopicPartition};

/// How many ids of deleted topics an image retains (16 bytes each). Logs of older deletions count as stray.
const DELETED_TOPICS_RETAINED: usize = 10_000;

/// A partition directory found on disk.
#[derive(Debug, Clone, Copy)]
pub struct LocalLog<'a> {
    /// The name of the directory.
    pub partition: &'a TopicPartition,
    /// The id in `partition.metadata`; `None` if a crash lost that file.
    pub topic_id: Option<TopicId>,
    /// The leader epoch of the last record; `None` if the log is empty or unreadable.
    pub latest_epoch: Option<LeaderEpoch>,
    /// The log exists but failed to load, so nothing is known about its records.
    pub is_unreadable: bool,
}

/// The action that a broker takes on a [`LocalLog`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogDisposition {
    /// The log belongs to a replica that is assigned to the broker.
    Keep,
    /// The topic was deleted, or the replica was reassigned to other brokers.
    Delete,
    /// The metadata does not account for the log or for all of its records: it is renamed and left to an administrator.
    Stray,
}

impl PartitionImage {
    /// True if an unclean election or a recovery may have continued without some records of a log whose last
    /// one has the leader epoch `latest_epoch`. That log may then be their only copy.
    #[must_use]
    pub fn may_have_lost_records_of(&self, latest_epoch: Option<LeaderEpoch>) -> bool {
        latest_epoch.is_some_and(|epoch| epoch < self.unclean_epoch)
    }
}

impl Image {
    /// Decides about a log of `broker`. The image must contain the broker's current registration.
    #[must_use]
    pub fn disposition_of(&self, broker: BrokerId, log: LocalLog<'_>) -> LogDisposition {
        let topic = self.topic_by_name(&log.partition.topic);
        let Some(topic) = topic.filter(|topic| log.topic_id.is_none_or(|id| id == topic.id)) else {
            let was_deleted = log.topic_id.is_some_and(|id| self.was_deleted(id));
            return if was_deleted { LogDisposition::Delete } else { LogDisposition::Stray };
        };
        match topic.partition(log.partition.partition) {
            Some(partition) if partition.replicas.contains(&broker) => LogDisposition::Keep,
            // Removing a replica raises the leader epoch above every epoch that the replica has seen.
            Some(partition)
                if log.topic_id.is_some()
                    && !log.is_unreadable
                    && !partition.may_have_lost_records_of(log.latest_epoch)
                    && partition.leader_epoch > log.latest_epoch.unwrap_or(LeaderEpoch(0)) =>
            {
                LogDisposition::Delete
            }
            _ => LogDisposition::Stray,
        }
    }

    /// True if the topic is among the deletions that the image retains.
    #[must_use]
    pub fn was_deleted(&self, topic: TopicId) -> bool {
        self.deleted_topics.contains(&topic)
    }

    /// An empty image that knows the same deleted topics and ended permits, which no record captures.
    pub(crate) fn deletions_only(&self) -> Self {
        Self {
            deleted_topics: self.deleted_topics.clone(),
            last_permit_epoch: self.last_permit_epoch,
            ..Self::default()
        }
    }

    pub(super) fn record_deletion(&mut self, topic: TopicId) {
        self.deleted_topics.push_back(topic);
        if self.deleted_topics.len() > DELETED_TOPICS_RETAINED {
            self.deleted_topics.pop_front();
        }
    }
}
