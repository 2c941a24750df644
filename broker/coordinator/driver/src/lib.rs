//! The runtime that the coordinators share: each stores its state in a compacted
//! topic, and runs one shard for each partition of it that this broker leads.

pub mod batcher;
pub mod load;
pub mod shard;
pub mod shards;

use ottla_controller::{CreateTopic, Reply, Request};
use ottla_coordinator_core::partition_for;
use ottla_metadata::Image;
use ottla_node::metadata::Metadata;
use ottla_node::network::RepeatLimit;
use ottla_replication::replicas::{Partition, Replicas};
use ottla_types::{BrokerId, ErrorCode, LeaderEpoch, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use std::sync::Arc;

/// The internal topic of a coordinator. Its keys are group ids, transactional ids or share-partitions.
#[derive(Debug, Clone, Copy)]
pub struct StateTopic {
    name: &'static str,
    replication_setting: &'static str,
}

impl StateTopic {
    pub const GROUPS: Self =
        Self { name: OFFSETS_TOPIC, replication_setting: "offsets.topic.replication.factor" };
    pub const SHARES: Self = Self {
        name: SHARE_STATE_TOPIC,
        replication_setting: "share.coordinator.state.topic.replication.factor",
    };
    pub const TRANSACTIONS: Self =
        Self { name: TRANSACTIONS_TOPIC, replication_setting: "transaction.state.log.replication.factor" };

    /// The partition that stores `key`, or `CoordinatorNotAvailable` until the topic exists.
    pub fn partition_of(self, image: &Image, key: &str) -> Result<i32, ErrorCode> {
        let partitions = image.topic_by_name(self.name).map_or(0, |topic| topic.partitions.len());
        let partitions = i32::try_from(partitions).ok().filter(|count| *count > 0);
        Ok(partition_for(key, partitions.ok_or(ErrorCode::CoordinatorNotAvailable)?))
    }

    /// The broker that coordinates `key`, or `CoordinatorNotAvailable` while there is none.
    pub fn coordinator_of(self, image: &Image, key: &str) -> Result<BrokerId, ErrorCode> {
        let index = self.partition_of(image, key)?;
        let partition = image.topic_by_name(self.name).and_then(|topic| topic.partition(index));
        let leader = partition.map(|partition| partition.leader).filter(|leader| !leader.is_none());
        leader.ok_or(ErrorCode::CoordinatorNotAvailable)
    }

    /// Like [`Self::coordinator_of`], but first creates the topic if it is missing.
    pub async fn find_coordinator(self, metadata: &Metadata, key: &str) -> Result<BrokerId, ErrorCode> {
        self.create_if_missing(metadata).await;
        self.coordinator_of(&metadata.image(), key)
    }

    /// A failure is logged, and leaves the topic missing.
    pub async fn create_if_missing(self, metadata: &Metadata) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        if metadata.image().topic_id(self.name).is_some() {
            return;
        }
        let topics = vec![metadata.topic_defaults.apply(CreateTopic::with_defaults(self.name))];
        let reply = metadata.submit(Request::CreateTopics { topics, validate_only: false }).await;
        if let Ok(Reply::CreateTopics(results)) = reply
            && let Some((_, Err(error))) = results.first()
            && error.code != ErrorCode::TopicAlreadyExists
            && LIMIT.pass(self.name).is_some()
        {
            tracing::warn!(%error, "{} cannot be created yet; see {}", self.name, self.replication_setting);
        }
    }

    /// The partitions of which the metadata names `broker` as the leader, whatever the state of their replicas.
    pub fn assigned_to(self, broker: BrokerId, image: &Image) -> impl Iterator<Item = i32> {
        let partitions = image.topic_by_name(self.name).into_iter().flat_map(|topic| &topic.partitions);
        (0..).zip(partitions).filter(move |(_, partition)| partition.leader == broker).map(|(index, _)| index)
    }

    /// By how many percent the state on `broker` must be able to grow in a failover.
    pub fn takeover_percent(self, broker: BrokerId, image: &Image) -> usize {
        let partitions = image.topic_by_name(self.name).into_iter().flat_map(|topic| &topic.partitions);
        let hosted: Vec<_> = partitions.filter(|partition| partition.replicas.contains(&broker)).collect();
        let factors = hosted.iter().map(|partition| partition.replicas.len() - partition.adding.len());
        let led = self.assigned_to(broker, image).count();
        ottla_metadata::memory::takeover_percent(led, hosted.len(), factors.max().unwrap_or(1))
    }

    /// The replicas that `broker` leads, each with the first epoch of its uninterrupted leadership.
    fn led_by(
        self,
        broker: BrokerId,
        image: &Image,
        replicas: &Replicas,
    ) -> Vec<(Arc<Partition>, LeaderEpoch)> {
        let (Some(topic), Some(local)) = (image.topic_by_name(self.name), replicas.topic(self.name)) else {
            return Vec::new();
        };
        let led = (0..).zip(&topic.partitions).filter(|(_, partition)| partition.leader == broker);
        led.filter_map(|(index, partition)| {
            let replica = local.partition(index)?;
            let since_epoch = replica.lock().leader().ok()?.since_epoch();
            // The replica may be ahead of the published image, which would then lack topics that the log refers to.
            (since_epoch <= partition.leader_epoch).then_some((replica, since_epoch))
        })
        .collect()
    }
}
