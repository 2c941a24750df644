//! The group coordinator: one shard for each partition of `__consumer_offsets` that this broker leads.
//!
//! The state machine is [`ottla_core::group`]. This module is its runtime, like Kafka's `CoordinatorRuntime`:
//! it appends records, holds replies until the high watermark has passed them, fires timers, and loads and
//! unloads shards as leaderships move.

mod batch;
pub mod lag;
mod load;
mod metrics;
mod settings;
mod shard;

pub use metrics::GroupMetrics;
pub use shard::{RebalanceReply, Shard};

use crate::config::BrokerConfig;
use crate::membership::registration::Registration;
use crate::metadata::Metadata;
use crate::network::LogLimit;
use crate::process::clock::Clock;
use crate::replicas::Replicas;
use arc_swap::ArcSwap;
use ottla_core::controller::{CreateTopic, Reply, Request};
use ottla_core::diagnostics::Message;
use ottla_core::group::coordinator::{MemoryQuota, PROGRESS_INTERVAL_MS};
use ottla_core::group::{Counters, GroupSettings, partition_for};
use ottla_core::metadata::Image;
use ottla_types::{BrokerId, ErrorCode, LeaderEpoch, OFFSETS_TOPIC, TopicId, broker_key};
use parking_lot::{Mutex, RwLock};
use shard::ShardContext;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};

/// The longest interval between two checks of the shards' timers.
const MAX_SLEEP: Duration = Duration::from_secs(60);

/// Owns the shards on this broker and routes groups to them.
#[derive(Debug)]
pub struct GroupCoordinator {
    context: Arc<ShardContext>,
    replicas: Arc<Replicas>,
    settings: ArcSwap<GroupSettings>,
    /// `group.coordinator.rebalance.protocols` enables KIP-848. The classic protocol is always served.
    serves_consumer: bool,
    shards: RwLock<BTreeMap<i32, Arc<Shard>>>,
    /// The counters of unloaded shards, kept so that the metrics never decrease.
    retired: Mutex<Counters>,
    quota: Arc<MemoryQuota>,
    loads: Arc<Semaphore>,
}

impl GroupCoordinator {
    pub fn new(
        config: Arc<BrokerConfig>,
        clock: Clock,
        metadata: Arc<Metadata>,
        registration: Arc<Registration>,
        replicas: Arc<Replicas>,
    ) -> Arc<Self> {
        let settings = ArcSwap::from_pointee(settings::of(&config, &Image::default()));
        let serves_consumer = config
            .settings
            .get::<Vec<String>>(broker_key!("group.coordinator.rebalance.protocols"))
            .iter()
            .any(|protocol| protocol == "consumer");
        let quota = Arc::new(MemoryQuota::new(
            config.memory.group_member_bytes(),
            config.memory.group_offset_bytes(),
        ));
        let (events, timer_moved) = (Mutex::default(), Notify::new());
        Arc::new(Self {
            context: Arc::new(ShardContext { config, clock, metadata, registration, events, timer_moved }),
            replicas,
            settings,
            serves_consumer,
            shards: RwLock::default(),
            retired: Mutex::default(),
            quota,
            loads: Arc::new(Semaphore::new(load::CONCURRENT_LOADS)),
        })
    }

    /// Takes the log messages about membership changes since the last call.
    pub fn drain_events(&self) -> Vec<Message> {
        self.context.events.lock().drain()
    }

    /// Like [`Self::shard_of`], but fails with `UnsupportedVersion` if the KIP-848 protocol is disabled.
    pub fn consumer_shard_of(&self, image: &Image, group_id: &str) -> Result<Arc<Shard>, ErrorCode> {
        if self.serves_consumer { self.shard_of(image, group_id) } else { Err(ErrorCode::UnsupportedVersion) }
    }

    /// The local shard that owns a group.
    ///
    /// # Errors
    /// `CoordinatorNotAvailable` until `__consumer_offsets` exists, `NotCoordinator` if the shard is on
    /// another broker.
    pub fn shard_of(&self, image: &Image, group_id: &str) -> Result<Arc<Shard>, ErrorCode> {
        let index = partition_of(image, group_id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        self.shards.read().get(&index).cloned().ok_or(ErrorCode::NotCoordinator)
    }

    pub fn shards(&self) -> Vec<Arc<Shard>> {
        self.shards.read().values().cloned().collect()
    }

    /// Finds the broker that coordinates a group, creating `__consumer_offsets` if necessary.
    ///
    /// # Errors
    /// `CoordinatorNotAvailable` while the partition has no leader.
    pub async fn coordinator_of(&self, group_id: &str) -> Result<BrokerId, ErrorCode> {
        let mut image = self.context.metadata.image();
        if image.topic_id(OFFSETS_TOPIC).is_none() {
            self.create_topic().await?;
            image = self.context.metadata.image();
        }
        let index = partition_of(&image, group_id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let topic = image.topic_by_name(OFFSETS_TOPIC).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let leader = topic.partition(index).map_or(BrokerId::NONE, |partition| partition.leader);
        if leader.is_none() { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(leader) }
    }

    async fn create_topic(&self) -> Result<(), ErrorCode> {
        static LIMIT: LogLimit = LogLimit::new();
        let topic = CreateTopic::with_defaults(OFFSETS_TOPIC);
        match self
            .context
            .metadata
            .submit(Request::CreateTopics { topics: vec![topic], validate_only: false })
            .await
        {
            Ok(Reply::CreateTopics(results)) => match results.into_iter().next() {
                Some((_, Err(error))) if error.code != ErrorCode::TopicAlreadyExists => {
                    if LIMIT.pass().is_some() {
                        tracing::warn!(%error, "{OFFSETS_TOPIC} cannot be created yet; see offsets.topic.replication.factor");
                    }
                    Err(ErrorCode::CoordinatorNotAvailable)
                }
                _ => Ok(()),
            },
            Ok(_) | Err(_) => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }

    /// Loads and unloads shards as the metadata changes, until the task is aborted.
    pub async fn follow_metadata(self: Arc<Self>) {
        let mut published = self.context.metadata.watch_published();
        let mut seen = Arc::new(Image::default());
        loop {
            let image = self.context.metadata.image();
            if !image.has_same_configs(&seen) {
                self.apply_settings(&image).await;
            }
            self.delete_topic_offsets(&seen, &image).await;
            seen.clone_from(&image);
            self.unload_stale_shards().await;
            for (index, epoch) in self.led_here(&image) {
                self.load_shard(index, epoch);
            }
            if published.changed().await.is_err() {
                return;
            }
        }
    }

    async fn apply_settings(&self, image: &Image) {
        let settings = Arc::new(settings::of(&self.context.config, image));
        // Stored first, so that a shard created meanwhile starts with the new settings.
        self.settings.store(settings.clone());
        for shard in self.shards() {
            shard.set_settings(settings.clone()).await;
        }
    }

    /// Deletes the committed offsets of deleted topics.
    async fn delete_topic_offsets(&self, old: &Image, new: &Image) {
        let deleted = new.topics_deleted_since(old);
        if deleted.is_empty() {
            return;
        }
        let deleted: BTreeMap<&str, TopicId> = deleted.iter().map(|topic| (&*topic.name, topic.id)).collect();
        for shard in self.shards() {
            shard.topics_deleted(&deleted).await;
        }
    }

    fn led_here(&self, image: &Image) -> BTreeMap<i32, LeaderEpoch> {
        let Some(topic) = image.topic_by_name(OFFSETS_TOPIC) else { return BTreeMap::new() };
        let led = topic
            .partitions
            .iter()
            .enumerate()
            .filter(|(_, partition)| partition.leader == self.context.config.node_id);
        led.map(|(index, partition)| (i32::try_from(index).unwrap_or(i32::MAX), partition.leader_epoch))
            .collect()
    }

    async fn unload_stale_shards(&self) {
        for shard in self.shards().into_iter().filter(|shard| !shard.is_current()) {
            self.shards.write().remove(&shard.replica().id.partition);
            if let Ok(stats) = shard.inspect(ottla_core::group::Shard::stats).await {
                self.retired.lock().add(&stats.counters);
            }
            shard.unload().await;
        }
    }

    fn load_shard(&self, index: i32, epoch: LeaderEpoch) {
        if self.shards.read().contains_key(&index) {
            return;
        }
        let Some(replica) = self.replicas.topic(OFFSETS_TOPIC).and_then(|topic| topic.partition(index))
        else {
            return;
        };
        // The replica may be ahead of the published image, which would then lack topics that the log has offsets for.
        let since_epoch = replica.lock().leader().ok().map(|leader| leader.since_epoch());
        let Some(epoch) = since_epoch.filter(|since| *since <= epoch) else { return };
        let machine = ottla_core::group::Shard::new(self.settings.load_full()).with_quota(self.quota.clone());
        let shard = Arc::new(Shard::new(replica, epoch, machine, self.context.clone()));
        self.shards.write().insert(index, shard.clone());
        tokio::spawn(load::load(shard, self.loads.clone()));
    }

    /// Fires the shards' timers until the task is aborted.
    pub async fn run_timers(self: Arc<Self>) {
        loop {
            let moved = self.context.timer_moved.notified();
            let now = self.context.clock.now_ms();
            let mut next = now + u64::try_from(MAX_SLEEP.as_millis()).unwrap_or(u64::MAX);
            for shard in self.shards() {
                if let Some(at) = shard.fire_timers().await {
                    next = next.min(at).min(now + PROGRESS_INTERVAL_MS);
                }
            }
            static LIMIT: LogLimit = LogLimit::new();
            if LIMIT.pass().is_some()
                && let refused @ 1.. = self.quota.take_refusals()
            {
                tracing::warn!(
                    refused,
                    "group requests exceed the memory limit; delete unused groups or give the broker more memory"
                );
            }
            let sleep = Duration::from_millis(next.saturating_sub(self.context.clock.now_ms()));
            let _ = tokio::time::timeout(sleep, moved).await;
        }
    }
}

/// The partition of `__consumer_offsets` that stores a group; `None` until the topic exists.
pub fn partition_of(image: &Image, group_id: &str) -> Option<i32> {
    let topic = image.topic_by_name(OFFSETS_TOPIC)?;
    let partitions = i32::try_from(topic.partitions.len()).ok().filter(|count| *count > 0)?;
    Some(partition_for(group_id, partitions))
}
