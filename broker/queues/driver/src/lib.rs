//! The runtime of share groups (decision 0054), whose state machines are in [`ottla_queues_core`].
//!
//! A broker has three roles. As a partition's leader it serves [`sessions`] from a [`LedPartition`], as a share
//! coordinator it stores their state, and as a group coordinator it creates, resets and monitors that state. The
//! leader of a dead-letter partition also keeps track of the [`dead_jobs`] in it. Any broker passes on the [`polls`]
//! and [`sends`] of SQS clients.

mod backlogs;
mod batch_cache;
pub mod calls;
mod confirmations;
mod coordinator;
mod copies;
mod dead_jobs;
mod dead_letters;
mod declared;
mod describe;
mod disconnects;
mod driver;
mod group_state;
mod jobs;
mod leases;
mod log_view;
mod metrics;
mod partition;
mod polls;
mod retention;
mod samples;
mod sends;
mod served_group;
pub mod sessions;

pub use describe::Progress;
pub use leases::{Lease, Leased, NoJob};
pub use partition::{LedPartition, Waiter};
pub use polls::{Delivery, Line, Poll, Retries};
pub use served_group::ServedGroup;

use calls::Remote;
use coordinator::ShareState;
use metrics::QueueMetrics;
use ottla_coordinator::StateTopic;
use ottla_coordinator::batcher::Batcher;
use ottla_coordinator::shard::Shard;
use ottla_coordinator::shards::Shards;
use ottla_groups::GroupCoordinator;
use ottla_metadata::Image;
use ottla_metadata::feature::SHARE_VERSION;
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::process::clock::Clock;
use ottla_node::rpc::Peers;
use ottla_node::rpc::plane::Lane;
use ottla_queues_core::{Config, MemoryQuota, ShareKey};
use ottla_replication::membership::registration::Registration;
use ottla_replication::replicas::{Partition, Replicas};
use ottla_types::{ErrorCode, TopicId, TopicIdPartition, broker_key};
use parking_lot::Mutex;
use samples::Sample;
use served_group::Permits;
use sessions::Sessions;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Each write of dead letters holds a batch in memory.
const CONCURRENT_DEAD_LETTER_WRITES: usize = 2;
pub const OUT_OF_MEMORY: &str = "share groups have reached their share of the memory limit";

#[derive(Debug)]
pub struct Dependencies {
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub registration: Arc<Registration>,
    pub replicas: Arc<Replicas>,
    pub peers: Arc<Peers>,
    pub groups: Arc<GroupCoordinator>,
}

#[derive(Debug)]
pub struct Queues {
    broker: Dependencies,
    /// The value of `share.coordinator.write.timeout.ms`.
    pub write_timeout: Duration,
    quota: Arc<MemoryQuota>,
    pub sessions: Mutex<Sessions>,
    /// No other lock is acquired under this one.
    partitions: Mutex<BTreeMap<ShareKey, Arc<LedPartition>>>,
    letters: Mutex<BTreeMap<ShareKey, dead_jobs::Slot>>,
    /// Locked after `sessions`.
    served: Mutex<BTreeMap<Arc<str>, Arc<ServedGroup>>>,
    permits: Mutex<BTreeMap<Arc<str>, Permits>>,
    samples: Mutex<BTreeMap<ShareKey, Sample>>,
    /// The groups for whose new state a broker has lately had no memory, each with the time.
    refused: Mutex<BTreeMap<Arc<str>, u64>>,
    shards: Shards<Shard<ShareState>>,
    to_coordinators: Arc<Batcher<Remote>>,
    to_leaders: Arc<Batcher<Remote>>,
    /// For the calls that wait for nothing.
    to_brokers: Arc<Batcher<Remote>>,
    /// The calls for SQS clients. Only those for leases wait for no write.
    sends: Arc<Batcher<Remote>>,
    leases: Arc<Batcher<Remote>>,
    lease_changes: Arc<Batcher<Remote>>,
    lines: Mutex<BTreeMap<Arc<str>, Weak<Line>>>,
    recent_ids: Mutex<BTreeMap<TopicIdPartition, sends::Slot>>,
    dead_letter_writes: Semaphore,
    /// The long surveys take turns.
    survey_steps: Semaphore,
    confirmations: confirmations::Confirmations,
    /// The groups whose state is being created, reset or deleted.
    changing: Mutex<BTreeSet<Arc<str>>>,
    metrics: Arc<QueueMetrics>,
}

impl Queues {
    pub fn new(broker: Dependencies) -> Arc<Self> {
        let (settings, quota) =
            (&broker.config.settings, MemoryQuota::new(broker.config.memory.ledger.clone()));
        let write_timeout =
            Duration::from_millis(settings.get(broker_key!("share.coordinator.write.timeout.ms")));
        Arc::new(Self {
            write_timeout,
            sessions: Mutex::new(Sessions::new(settings.get(broker_key!("group.share.max.share.sessions")))),
            quota,
            partitions: Mutex::default(),
            letters: Mutex::default(),
            served: Mutex::default(),
            permits: Mutex::default(),
            samples: Mutex::default(),
            refused: Mutex::default(),
            shards: Shards::new(
                StateTopic::SHARES,
                broker.registration.lease.clone(),
                broker.replicas.clone(),
                broker.config.memory.clone(),
                &[ottla_metadata::memory::Use::Queues],
            ),
            to_coordinators: Batcher::new(Remote::new(&broker, Lane::ShareState, write_timeout)),
            to_leaders: Batcher::new(Remote::new(&broker, Lane::ShareProgress, write_timeout)),
            to_brokers: Batcher::new(Remote::new(&broker, Lane::ShareDispatch, write_timeout)),
            sends: Batcher::new(Remote::new(&broker, Lane::Sends, write_timeout)),
            leases: Batcher::new(Remote::new(&broker, Lane::Leases, write_timeout)),
            lease_changes: Batcher::new(Remote::new(&broker, Lane::LeaseChanges, write_timeout)),
            lines: Mutex::default(),
            recent_ids: Mutex::default(),
            survey_steps: Semaphore::new(1),
            confirmations: confirmations::Confirmations::default(),
            dead_letter_writes: Semaphore::new(CONCURRENT_DEAD_LETTER_WRITES),
            changing: Mutex::default(),
            metrics: Arc::default(),
            broker,
        })
    }

    /// Does the periodic work, until the task is aborted.
    pub async fn monitor(self: Arc<Self>) {
        futures::future::join3(self.sample_groups(), self.follow_declarations(), self.hold_unfinished())
            .await;
    }

    /// Applies the metadata to the shards and the share-partitions. Aborting this task stops the shards.
    pub async fn run(self: Arc<Self>) {
        let (mut published, mut tasks) = (self.broker.metadata.watch_published(), JoinSet::new());
        let mut seen = Arc::new(Image::default());
        loop {
            let image = self.broker.metadata.image();
            self.follow_shards(&seen, &image, &mut tasks);
            if !image.has_same_configs(&seen) || image.feature(SHARE_VERSION) != seen.feature(SHARE_VERSION) {
                self.update_rules();
                let all: Vec<_> = self.partitions.lock().values().cloned().collect();
                all.iter().for_each(|partition| {
                    partition.set_config(|| self.config_of(&partition.key, &partition.replica))
                });
            }
            seen = image;
            if published.changed().await.is_err() {
                return;
            }
        }
    }

    fn config_of(&self, key: &ShareKey, replica: &Partition) -> Config {
        Config::resolve(
            &self.broker.metadata.image(),
            &self.broker.config.static_settings,
            &key.group,
            &replica.topic,
        )
        .for_requests_of(self.broker.config.memory.frame_bytes())
    }

    pub fn find(&self, key: &ShareKey) -> Option<Arc<LedPartition>> {
        self.partitions.lock().get(key).cloned()
    }

    /// The largest group waits once less than this is free.
    pub fn margin_bytes(&self) -> usize {
        self.quota.margin_bytes(batch_cache::CACHE_ACCOUNT)
    }

    fn has_memory_for(&self, key: &ShareKey) -> bool {
        self.quota.account(&key.group).fits(partition::BASE_BYTES)
    }

    /// Begins to load a share-partition, unless it is in memory. Returns `None` if there is no memory for it.
    pub fn open(
        self: &Arc<Self>,
        key: &ShareKey,
        replica: Arc<Partition>,
    ) -> Result<Option<Arc<LedPartition>>, ErrorCode> {
        let since_epoch =
            replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?.leader()?.since_epoch();
        let mut partitions = self.partitions.lock();
        if !partitions.contains_key(key) && self.has_memory_for(key) {
            let partition = Arc::new(LedPartition::new(self, key.clone(), replica, since_epoch));
            ottla_runtime::spawn(driver::run(self.clone(), partition.clone()));
            partitions.insert(key.clone(), partition);
        }
        Ok(partitions.get(key).cloned())
    }

    /// The share-partitions of a group that are in memory.
    pub fn of_group(&self, group: &Arc<str>) -> Vec<Arc<LedPartition>> {
        let first =
            ShareKey::of_jobs(group.clone(), TopicIdPartition { topic_id: TopicId::default(), partition: 0 });
        self.partitions
            .lock()
            .range(first..)
            .take_while(|(key, _)| key.group == *group)
            .map(|(_, it)| it.clone())
            .collect()
    }
}
