//! Opens, creates or recreates the log of a replica.
//!
//! A missing log is never recreated empty while it might have been the last copy. The broker reports the loss
//! to the controller and recreates the log only once another replica leads.

use super::ReplicaApplier;
use crate::replicas::Topic;
use crate::replicas::partition::{Partition, ReplicaLocation};
use ottla_metadata::{Image, LOST_DIRECTORY, PartitionImage};
use ottla_storage::{CreateError, LogHandle};
use ottla_types::{DirectoryId, TopicIdPartition, TopicPartition};
use std::sync::Arc;

impl ReplicaApplier {
    pub(super) fn create_replica(
        &mut self,
        image: &Image,
        topic: &Topic,
        id: TopicIdPartition,
        partition: &PartitionImage,
    ) -> Arc<Partition> {
        let log = self.acquire_log(image, topic, id, partition);
        let directory = partition.directory(self.me);
        let is_disk_replaced = directory != LOST_DIRECTORY && self.is_lost(directory);
        if log.is_err() && is_disk_replaced && partition.replicas.len() > 1 {
            let (topic, partition) = (&*topic.name, id.partition);
            tracing::warn!(
                topic,
                partition,
                "a replica was on another disk, and is copied once its partition has a leader"
            );
        } else if let Err(reason) = &log {
            let will_retry = self.retries.contains(&id);
            tracing::error!(
                topic = &*topic.name,
                partition = id.partition,
                reason,
                will_retry,
                "a replica has no log and is offline"
            );
        }
        Partition::new(id, topic.name.clone(), log, self.outbox.clone(), &self.replicas.dirs)
    }

    /// Retries an offline replica after a transient error, or once its log can safely be recreated.
    pub(super) fn retry_log(
        &mut self,
        image: &Image,
        topic: &Topic,
        replica: &Partition,
        partition: &PartitionImage,
    ) {
        if replica.is_offline()
            && (self.retries.contains(&replica.id) || self.can_recreate_empty(image, partition))
        {
            // The leader epoch may be unchanged, and the fetcher would continue at the end of the old log.
            self.fetchers.unfollow(&replica.id);
            let log = self.acquire_log(image, topic, replica.id, partition);
            replica.replace_log(&mut replica.lock(), log, &self.replicas.dirs);
        } else if self.can_recreate_empty(image, partition) {
            self.repeat_placement(topic, replica);
        }
    }

    /// The controller refuses the directory of a recreated log if the partition has lost its leader meanwhile. Without
    /// another report, it would not know which of several disks has the replica when that joins the ISR.
    fn repeat_placement(&self, topic: &Topic, replica: &Partition) {
        let name = TopicPartition::new(&*topic.name, replica.id.partition);
        let is_intact = replica
            .lock_unless_hung()
            .is_some_and(|state| state.log().is_ok_and(|log| log.damage().is_none()));
        if is_intact && let Some(directory) = self.dirs.directory_of(&name) {
            self.outbox.report_location(replica.id, ReplicaLocation::Placed(directory));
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
        let log = if self.can_recreate_empty(image, partition) {
            self.recreate_log(topic, &name, id, partition)
        } else {
            self.open_log(topic, &name, id, partition, Some(known).filter(|known| !known.is_zero()))
        };
        self.retries.remove(&id);
        match &log {
            Err(CreateError::Disk(error)) if error.is_transient() => _ = self.retries.insert(id),
            Err(CreateError::Occupied { .. } | CreateError::CaseCollision { .. }) => {
                _ = self.retries.insert(id)
            }
            Err(CreateError::Lost { .. } | CreateError::Offline { .. }) if known != LOST_DIRECTORY => {
                self.outbox.report_location(id, ReplicaLocation::Lost);
                return log.map_err(|error| error.to_string());
            }
            _ => {}
        }
        // The controller has already removed a replica whose directory is offline or lost.
        let is_online = known.is_zero() || self.dirs.directory_ids().contains(&known);
        if log.is_err() && is_online && partition.isr.len() > 1 && partition.isr.contains(&self.me) {
            self.outbox.report_location(id, ReplicaLocation::Uncreated);
        }
        log.map_err(|error| match error {
            CreateError::NoDirectory { .. } if self.is_lost(known) => {
                "it was on a disk that this broker no longer has. If no copy can come back, `ottla cluster \
                 elect-leaders --unclean` starts the partition empty, or from the bucket if it is tiered"
                    .to_owned()
            }
            error => error.to_string(),
        })
    }

    /// Re-evaluates offline replicas after a broker registration changed.
    pub(super) fn retry_offline_replicas(&mut self, image: &Image, replicas: &[Arc<Partition>]) {
        for replica in replicas {
            if replica.is_offline() {
                self.apply_partition(image, replica.id);
            }
        }
    }

    /// Whether the log is lost and may be replaced by an empty one: either another replica leads, or an
    /// unclean election chose this one. Images that predate this incarnation never qualify.
    fn can_recreate_empty(&self, image: &Image, partition: &PartitionImage) -> bool {
        let directory = partition.directory(self.me);
        let is_current_image = self.is_registered_in(image);
        let has_other_leader =
            !partition.leader.is_none() && partition.leader != self.me && !partition.isr.contains(&self.me);
        let is_unclean_leader =
            partition.leader == self.me && partition.recovering && directory == LOST_DIRECTORY;
        self.is_lost(directory) && is_current_image && (has_other_leader || is_unclean_leader)
    }

    /// Whether a replica that the metadata places in `directory` has permanently lost its log.
    fn is_lost(&self, directory: DirectoryId) -> bool {
        // A failed disk may return with its data after the next restart.
        let may_return = directory != LOST_DIRECTORY && !self.dirs.offline_dirs().is_empty();
        !directory.is_zero() && !self.dirs.directory_ids().contains(&directory) && !may_return
    }

    fn recreate_log(
        &self,
        topic: &Topic,
        name: &TopicPartition,
        id: TopicIdPartition,
        partition: &PartitionImage,
    ) -> Result<LogHandle, CreateError> {
        if self.dirs.is_intact(name) {
            // The log was already recreated, but the controller has not recorded its directory yet.
            return self.open_log(topic, name, id, partition, None);
        }
        tracing::warn!(%name, leader = %partition.leader, "recreating a missing log; refetching from the leader");
        self.dirs.forget_replica(name, id.topic_id)?;
        self.open_log(topic, name, id, partition, None)
    }

    fn open_log(
        &self,
        topic: &Topic,
        name: &TopicPartition,
        id: TopicIdPartition,
        partition: &PartitionImage,
        wanted: Option<DirectoryId>,
    ) -> Result<LogHandle, CreateError> {
        let known = partition.directory(self.me);
        let was_here = self.dirs.is_intact(name);
        let settings = topic.settings.load();
        let now = self.clock.wall_ms();
        let mut created = self.dirs.create(name, id.topic_id, wanted, settings.log.clone(), now);
        if let Err(CreateError::TopicIdMismatch { found, .. }) = &created {
            // Logs of deleted topics are removed before this point, so this one is unaccounted for and is
            // kept.
            self.dirs.forget_replica(name, *found)?;
            created = self.dirs.create(name, id.topic_id, wanted, settings.log.clone(), now);
        }
        let log = created?;
        log.lock().set_config(settings.log.clone());
        if let Some(directory) = self.dirs.directory_of(name)
            && directory != known
        {
            // A directory that has only failed may return with a newer log.
            let location = if self.dirs.is_moved_in(name) && self.is_lost(known) {
                ReplicaLocation::MovedIn(directory)
            } else if was_here {
                ReplicaLocation::Found(directory)
            } else {
                ReplicaLocation::Placed(directory)
            };
            self.outbox.report_location(id, location);
        }
        Ok(log)
    }
}
