//! The group coordinator: one shard for each partition of `__consumer_offsets` that this broker leads.
//!
//! The state machine is [`ottla_groups_core`]. This crate is its runtime, like Kafka's `CoordinatorRuntime`:
//! it appends records, holds replies until the high watermark has passed them, fires timers, and loads and
//! unloads shards as leaderships move.

mod abandoned;
mod batch;
pub mod lag;
mod metrics;
pub mod positions;
mod settings;
mod shard;
mod snapshot;

pub use metrics::{GroupMetrics, QueueLags};
pub use settings::coordinator_config;
pub use shard::{RebalanceReply, Shard, TransactionalWrite};

use arc_swap::ArcSwap;
use ottla_coordinator::StateTopic;
use ottla_coordinator::load::load;
use ottla_coordinator::shards::Shards;
use ottla_groups_core::coordinator::PROGRESS_INTERVAL_MS;
use ottla_groups_core::{Counters, GroupSettings};
use ottla_metadata::Image;
use ottla_metadata::diagnostics::Message;
use ottla_metadata::memory::Use;
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::process::clock::Clock;
use ottla_replication::membership::registration::Registration;
use ottla_replication::replicas::Replicas;
use ottla_storage::TransactionMarker;
use ottla_types::{ErrorCode, Offset, TopicId, broker_key};
use parking_lot::Mutex;
use shard::ShardContext;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::Notify;

/// The longest interval between two checks of the shards' timers.
const MAX_SLEEP: Duration = Duration::from_secs(60);

/// Owns the shards on this broker and routes groups to them.
#[derive(Debug)]
pub struct GroupCoordinator {
    context: Arc<ShardContext>,
    settings: ArcSwap<GroupSettings>,
    /// `group.coordinator.rebalance.protocols` enables KIP-848. The classic protocol is always served.
    serves_consumer: bool,
    shards: Shards<Shard>,
    /// The counters of unloaded shards, kept so that the metrics never decrease.
    retired: Mutex<Counters>,
    /// The number of abandoned groups that have given way.
    evictions: AtomicU64,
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
        let (events, timer_moved) = (Mutex::default(), Notify::new());
        Arc::new(Self {
            shards: Shards::new(
                StateTopic::GROUPS,
                registration.lease.clone(),
                replicas,
                config.memory.clone(),
                &Use::GROUPS,
            ),
            context: Arc::new(ShardContext { config, clock, metadata, registration, events, timer_moved }),
            settings,
            serves_consumer,
            retired: Mutex::default(),
            evictions: AtomicU64::default(),
        })
    }

    /// Takes the log messages about membership changes since the last call.
    pub fn drain_events(&self) -> Vec<Message> {
        self.context.events.lock().drain()
    }

    /// Fails with `UnsupportedVersion` if the KIP-848 protocol is disabled.
    pub fn check_consumer_protocol(&self) -> Result<(), ErrorCode> {
        if self.serves_consumer { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
    }

    /// The local shard that owns a group.
    ///
    /// # Errors
    /// `NotCoordinator` if this broker has no such shard, or its lease has expired.
    pub fn shard_of(&self, image: &Image, group_id: &str) -> Result<Arc<Shard>, ErrorCode> {
        self.shards.of(image, group_id)
    }

    /// Whether the shard of this partition of `__consumer_offsets` is open for requests.
    pub fn is_loaded(&self, partition: i32) -> bool {
        let shard = self.shards.at(partition);
        shard.is_some_and(|shard| shard.is_loaded())
    }

    /// Appends transaction markers to a partition of `__consumer_offsets`, like `Partition::append_markers`.
    /// Every later request finds the offsets of these transactions committed or discarded.
    pub fn append_markers(
        &self,
        partition: i32,
        markers: &[TransactionMarker],
    ) -> Vec<Result<Offset, ErrorCode>> {
        let shard = self.shards.at(partition);
        shard.map_or_else(
            || vec![Err(ErrorCode::NotLeaderOrFollower); markers.len()],
            |shard| shard.append_markers(markers),
        )
    }

    pub fn shards(&self) -> Vec<Arc<Shard>> {
        self.shards.all()
    }

    /// False if another broker may have taken over the groups.
    fn has_lease(&self) -> bool {
        self.shards.lease.check(&self.context.metadata.image()).is_ok()
    }

    /// The shards whose groups this broker may report, which are none without the lease.
    pub fn leased_shards(&self) -> Vec<Arc<Shard>> {
        if self.has_lease() { self.shards() } else { Vec::new() }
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
            self.load_shards(&image);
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

    async fn unload_stale_shards(&self) {
        for shard in self.shards.remove(|shard| !shard.is_current()) {
            if let Ok(stats) = shard.inspect(ottla_groups_core::Shard::stats).await {
                self.retired.lock().add(&stats.counters);
            }
            shard.unload().await;
        }
    }

    fn load_shards(&self, image: &Image) {
        let ledger = &self.context.config.memory.ledger;
        let percent = StateTopic::GROUPS.takeover_percent(self.context.config.node_id, image);
        for of in Use::GROUPS {
            ledger.set_takeover_percent(of, percent);
        }
        let create = |replica, epoch| {
            let machine =
                ottla_groups_core::Shard::new(self.settings.load_full()).with_memory(ledger.clone());
            Shard::new(replica, epoch, machine, self.context.clone())
        };
        for shard in self.shards.add_led(image, create) {
            ottla_runtime::spawn(load(shard, self.shards.loads.clone()));
        }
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
            let sleep = Duration::from_millis(next.saturating_sub(self.context.clock.now_ms()));
            let _ = tokio::time::timeout(sleep, moved).await;
        }
    }
}
