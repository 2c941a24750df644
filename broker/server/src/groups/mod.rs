//! The group coordinator: one shard for each partition of `__consumer_offsets` that this broker leads.
//!
//! The state machine is [`ottla_core::group`]. This module is its runtime, like Kafka's `CoordinatorRuntime`:
//! it appends records, holds replies until the high watermark has passed them, fires timers, and loads and
//! unloads shards as leaderships move.

mod batch;
pub mod lag;
mod load;
mod observe;
mod settings;
mod shard;

pub use observe::{report, show};
pub use shard::{Begun, Shard};

use crate::api::services::Broker;
use crate::network::LogLimit;
use arc_swap::ArcSwap;
use observe::LastView;
use ottla_core::controller::{CreateTopic, Reply, Request};
use ottla_core::group::coordinator::{MemoryQuota, PROGRESS_INTERVAL_MS};
use ottla_core::group::{Counters, GroupSettings, partition_for};
use ottla_core::metadata::Image;
use ottla_types::{BrokerId, ErrorCode, LeaderEpoch, OFFSETS_TOPIC, TopicId, broker_key};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};

/// The longest interval between two checks of the shards' timers.
const LONGEST_SLEEP: Duration = Duration::from_secs(60);

/// Owns the shards on this broker and routes groups to them.
#[derive(Debug)]
pub struct Groups {
    settings: ArcSwap<GroupSettings>,
    /// `group.coordinator.rebalance.protocols` enables KIP-848. The classic protocol is always served.
    serves_consumer: bool,
    shards: RwLock<BTreeMap<i32, Arc<Shard>>>,
    clock_moved: Arc<Notify>,
    /// The counters of unloaded shards, kept so that the metrics never decrease.
    retired: Mutex<Counters>,
    last_view: LastView,
    quota: Arc<MemoryQuota>,
    loads: Semaphore,
}

impl Groups {
    pub fn new(config: &crate::config::BrokerConfig) -> Self {
        let settings = ArcSwap::from_pointee(settings::of(config, &Image::default()));
        let (shards, clock_moved) = (RwLock::default(), Arc::new(Notify::new()));
        let serves_consumer = config
            .settings
            .get::<Vec<String>>(broker_key!("group.coordinator.rebalance.protocols"))
            .iter()
            .any(|protocol| protocol == "consumer");
        let (retired, last_view) = (Mutex::default(), LastView::default());
        let quota = Arc::new(MemoryQuota::new(
            config.memory.group_member_bytes(),
            config.memory.group_offset_bytes(),
        ));
        Self {
            quota,
            loads: Semaphore::new(load::CONCURRENT_LOADS),
            settings,
            serves_consumer,
            shards,
            clock_moved,
            retired,
            last_view,
        }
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
}

/// The partition of `__consumer_offsets` that stores a group; `None` until the topic exists.
pub fn partition_of(image: &Image, group_id: &str) -> Option<i32> {
    let topic = image.topic_by_name(OFFSETS_TOPIC)?;
    let partitions = i32::try_from(topic.partitions.len()).ok().filter(|count| *count > 0)?;
    Some(partition_for(group_id, partitions))
}

/// Finds the broker that coordinates a group, creating `__consumer_offsets` if necessary.
///
/// # Errors
/// `CoordinatorNotAvailable` while the partition has no leader.
pub async fn coordinator_of(broker: &Broker, group_id: &str) -> Result<BrokerId, ErrorCode> {
    let mut image = broker.metadata.image();
    if image.topic_id(OFFSETS_TOPIC).is_none() {
        create_topic(broker).await?;
        image = broker.metadata.image();
    }
    let index = partition_of(&image, group_id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let topic = image.topic_by_name(OFFSETS_TOPIC).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let leader = topic.partition(index).map_or(BrokerId::NONE, |partition| partition.leader);
    if leader.is_none() { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(leader) }
}

async fn create_topic(broker: &Broker) -> Result<(), ErrorCode> {
    static LIMIT: LogLimit = LogLimit::new();
    let topic = CreateTopic::with_defaults(OFFSETS_TOPIC);
    match broker.metadata.submit(Request::CreateTopics { topics: vec![topic], validate_only: false }).await {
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
pub async fn follow(broker: Arc<Broker>) {
    let mut published = broker.metadata.watch_published();
    let mut seen = Arc::new(Image::default());
    loop {
        let image = broker.metadata.image();
        if !image.has_configs_of(&seen) {
            apply_settings(&broker, &image).await;
        }
        forget_topics(&broker, &seen, &image).await;
        seen.clone_from(&image);
        drop_unled(&broker).await;
        for (index, epoch) in led_here(&broker, &image) {
            open_shard(&broker, index, epoch);
        }
        if published.changed().await.is_err() {
            return;
        }
    }
}

async fn apply_settings(broker: &Broker, image: &Image) {
    let settings = Arc::new(settings::of(&broker.config, image));
    // Stored first, so that a shard created meanwhile starts with the new settings.
    broker.groups.settings.store(settings.clone());
    for shard in broker.groups.shards() {
        shard.set_settings(settings.clone()).await;
    }
}

/// Deletes the committed offsets of deleted topics.
async fn forget_topics(broker: &Arc<Broker>, old: &Image, new: &Image) {
    let gone = new.topics_gone_since(old);
    if gone.is_empty() {
        return;
    }
    let gone: BTreeMap<&str, TopicId> = gone.iter().map(|topic| (&*topic.name, topic.id)).collect();
    for shard in broker.groups.shards() {
        shard.topics_deleted(broker, &gone).await;
    }
}

fn led_here(broker: &Broker, image: &Image) -> BTreeMap<i32, LeaderEpoch> {
    let Some(topic) = image.topic_by_name(OFFSETS_TOPIC) else { return BTreeMap::new() };
    let led = topic.partitions.iter().enumerate().filter(|(_, partition)| partition.leader == broker.id());
    led.map(|(index, partition)| (i32::try_from(index).unwrap_or(i32::MAX), partition.leader_epoch)).collect()
}

async fn drop_unled(broker: &Arc<Broker>) {
    for shard in broker.groups.shards().into_iter().filter(|shard| !shard.is_current()) {
        broker.groups.shards.write().remove(&shard.replica().id.partition);
        if let Ok(stats) = shard.look(ottla_core::group::Shard::stats).await {
            broker.groups.retired.lock().add(&stats.counters);
        }
        shard.unload(broker).await;
    }
}

fn open_shard(broker: &Arc<Broker>, index: i32, epoch: LeaderEpoch) {
    if broker.groups.shards.read().contains_key(&index) {
        return;
    }
    let Some(replica) = broker.replicas.topic(OFFSETS_TOPIC).and_then(|topic| topic.partition(index)) else {
        return;
    };
    // The replica may be ahead of the published image, which would then lack topics that the log has offsets for.
    let since_epoch = replica.lock().leader().ok().map(|leader| leader.since_epoch());
    let Some(epoch) = since_epoch.filter(|since| *since <= epoch) else { return };
    let groups = &broker.groups;
    let machine = ottla_core::group::Shard::new(groups.settings.load_full()).with_quota(groups.quota.clone());
    let shard = Arc::new(Shard::new(replica, epoch, machine, groups.clock_moved.clone()));
    groups.shards.write().insert(index, shard.clone());
    tokio::spawn(load::load(broker.clone(), shard));
}

/// Fires the shards' timers until the task is aborted.
pub async fn tick(broker: Arc<Broker>) {
    loop {
        let moved = broker.groups.clock_moved.clone();
        let moved = moved.notified();
        let now = broker.clock.now_ms();
        let mut next = now + u64::try_from(LONGEST_SLEEP.as_millis()).unwrap_or(u64::MAX);
        for shard in broker.groups.shards() {
            if let Some(at) = shard.pass_time(&broker).await {
                next = next.min(at).min(now + PROGRESS_INTERVAL_MS);
            }
        }
        static LIMIT: LogLimit = LogLimit::new();
        if LIMIT.pass().is_some()
            && let refused @ 1.. = broker.groups.quota.take_refusals()
        {
            tracing::warn!(
                refused,
                "group requests exceed the memory limit; delete unused groups or give the broker more memory"
            );
        }
        let sleep = Duration::from_millis(next.saturating_sub(broker.clock.now_ms()));
        let _ = tokio::time::timeout(sleep, moved).await;
    }
}
