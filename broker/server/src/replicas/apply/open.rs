//! Where a replica's log is: found, made, or missing.
//!
//! A replica whose log is gone never comes back as an empty one while it could be the last that had the records: the
//! controller is told that it is lost, and only when somebody else leads is it made anew and filled again.

use super::ReplicaApplier;
use crate::replicas::Topic;
use crate::replicas::partition::{Partition, Placed};
use ottla_core::metadata::{Image, LOST_DIRECTORY, PartitionImage};
use ottla_storage::{CreateError, LogHandle};
use ottla_types::{DirectoryId, TopicIdPartition, TopicPartition};
use std::sync::Arc;

impl ReplicaApplier {
    pub(super) fn make_replica(
        &mut self,
        image: &Image,
        topic: &Topic,
        id: TopicIdPartition,
        partition: &PartitionImage,
    ) -> Arc<Partition> {
        let log = self.acquire_log(image, topic, id, partition);
        if let Err(reason) = &log {
            let will_retry = self.retries.contains(&id);
            tracing::error!(
                topic = &*topic.name,
                partition = id.partition,
                reason,
                will_retry,
                "a replica has no log and is offline"
            );
        }
        Partition::new(id, topic.name.clone(), log, self.outbox.clone())
    }

    /// Gives a log to a replica that has none, if the error has passed or other replicas hold its records.
    pub(super) fn try_again(
        &mut self,
        image: &Image,
        topic: &Topic,
        replica: &Partition,
        partition: &PartitionImage,
    ) {
        if replica.lock().log.is_err()
            && (self.retries.contains(&replica.id) || self.may_begin_anew(image, partition))
        {
            let log = self.acquire_log(image, topic, replica.id, partition);
            replica.lock().log = log;
        }
    }

    fn acquire_log(
        &mut self,
        image: &Image,
        topic: &Topic,
        id: TopicIdPartition,
        partition: &PartitionImage,
    ) -> Result<LogHandle, String> {
        let name = TopicPartition::new(&*topic.name, id.partition);
        let known = partition.directory(self.me);
        let log = match self.may_begin_anew(image, partition) {
            true => self.begin_anew(topic, &name, id, partition),
            false => {
                self.open_log(topic, &name, (id, partition), Some(known).filter(|known| !known.is_zero()))
            }
        };
        self.retries.remove(&id);
        match &log {
            Err(CreateError::Disk(error)) if error.is_transient() => _ = self.retries.insert(id),
            Err(CreateError::Lost { .. } | CreateError::Offline { .. }) if known != LOST_DIRECTORY => {
                self.outbox.report_placement(id, Placed::LOST)
            }
            _ => {}
        }
        log.map_err(|error| error.to_string())
    }

    /// This broker is registered now, or is so again: what it may do is decided by what the cluster is now.
    pub(super) fn retry_without_log(&mut self, image: &Image) {
        for replica in self.replicas.partitions() {
            if replica.lock().log.is_err() {
                self.apply_partition(image, replica.id);
            }
        }
    }

    /// True if what this replica held is not here any more, and nothing is lost with it: somebody else leads, or an
    /// administrator wants an empty one to lead. Only the present counts, not what the metadata said in the past.
    fn may_begin_anew(&self, image: &Image, partition: &PartitionImage) -> bool {
        let directory = partition.directory(self.me);
        let is_gone = !directory.is_zero() && !self.dirs.directory_ids().contains(&directory);
        let is_present = image.broker(self.me).is_some_and(|me| me.incarnation_id == self.incarnation_id);
        let others_lead =
            !partition.leader.is_none() && partition.leader != self.me && !partition.isr.contains(&self.me);
        let is_wanted = partition.leader == self.me && partition.recovering && directory == LOST_DIRECTORY;
        // A disk that only failed may be back after the next start, with what is on it.
        let may_come_back = directory != LOST_DIRECTORY && !self.dirs.offline_dirs().is_empty();
        is_gone && is_present && (others_lead || is_wanted) && !may_come_back
    }

    fn begin_anew(
        &self,
        topic: &Topic,
        name: &TopicPartition,
        id: TopicIdPartition,
        partition: &PartitionImage,
    ) -> Result<LogHandle, CreateError> {
        if self.dirs.is_whole(name) {
            // It was filled again before, and the controller does not know yet where it is.
            return self.open_log(topic, name, (id, partition), None);
        }
        tracing::warn!(%name, leader = %partition.leader, "a replica whose log is gone begins anew");
        self.dirs.give_up(name, id.topic_id)?;
        self.open_log(topic, name, (id, partition), None)
    }

    fn open_log(
        &self,
        topic: &Topic,
        name: &TopicPartition,
        (id, partition): (TopicIdPartition, &PartitionImage),
        wanted: Option<DirectoryId>,
    ) -> Result<LogHandle, CreateError> {
        let known = partition.directory(self.me);
        let was_here = self.dirs.is_whole(name);
        let settings = topic.settings.load();
        let now = self.clock.wall_ms();
        let mut created = self.dirs.create(name, id.topic_id, wanted, settings.log.clone(), now);
        if let Err(CreateError::OtherTopic { found, .. }) = &created {
            // Logs of deleted topics are removed before this point, so this one is unaccounted for and is kept.
            self.dirs.give_up(name, *found)?;
            created = self.dirs.create(name, id.topic_id, wanted, settings.log.clone(), now);
        }
        let log = created?;
        log.lock().set_config(settings.log.clone());
        if let Some(directory) = self.dirs.directory_of(name)
            && directory != known
        {
            self.outbox.report_placement(id, Placed { directory, found: was_here });
        }
        Ok(log)
    }
}
