//! The replicas hosted on this broker and the operations on them, like Kafka's `ReplicaManager`.
//!
//! A partition's lock is never taken while the registry's lock is held.

pub mod append;
pub mod apply;
pub mod comparison_hold;
pub mod fetch;
pub mod flush;
pub mod flush_rounds;
pub mod following;
mod fresh;
pub mod holds;
mod load;
pub mod locking;
pub mod maintenance;
pub mod mirror;
pub mod move_dirs;
mod move_quota;
pub mod pacing;
pub mod partition;
pub mod quota;
pub mod read;
pub mod ready;
pub mod remote;
pub mod reporter;
pub mod residency;
pub mod scrub;
mod scrub_position;
pub mod tasks;
#[cfg(any(test, feature = "testing"))]
pub mod test_leader;
pub mod topic_settings;
mod transactions;
pub mod waiters;

pub use append::{AppendInfo, AppendOptions, ProduceFailed};
pub use partition::{IsrProposal, Outbox, Partition, ReplicaLocation, Role, Wait, lock_log};

use crate::replicas::topic_settings::TopicSettings;
use arc_swap::ArcSwap;
use imbl::OrdMap;
use ottla_node::disk::DirActivities;
use ottla_node::metadata::Metadata;
use ottla_node::metrics::TopicMetrics;
use ottla_types::{ErrorCode, TopicId, TopicIdPartition};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// Periodic jobs visit about this many idle replicas in an average round,
const IDLE_VISITS_PER_ROUND: usize = 128;
/// but each of them at least once in this many rounds.
const MAX_IDLE_ROUNDS: usize = 20;

/// A topic with at least one replica on this broker.
#[derive(Debug)]
pub struct Topic {
    pub id: TopicId,
    pub name: Arc<str>,
    /// The effective settings, replaced atomically on change.
    pub settings: ArcSwap<TopicSettings>,
    pub metrics: Arc<TopicMetrics>,
    partitions: RwLock<BTreeMap<i32, Arc<Partition>>>,
}

impl Topic {
    pub fn new(
        id: TopicId,
        name: Arc<str>,
        settings: Arc<TopicSettings>,
        metrics: Arc<TopicMetrics>,
    ) -> Self {
        Self { id, name, settings: ArcSwap::new(settings), metrics, partitions: RwLock::default() }
    }

    pub fn partition(&self, index: i32) -> Option<Arc<Partition>> {
        self.partitions.read().get(&index).cloned()
    }

    /// The local replicas, sorted by partition index.
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        self.partitions.read().values().cloned().collect()
    }
}

#[derive(Debug, Clone, Default)]
struct Registry {
    by_id: OrdMap<TopicId, Arc<Topic>>,
    by_name: OrdMap<Arc<str>, Arc<Topic>>,
}

/// The registry of this broker's replicas.
#[derive(Debug, Default)]
pub struct Replicas {
    /// The committed offsets that followers have moved to stray logs.
    pub records_set_aside: AtomicU64,
    /// Every request reads this, and so takes no lock.
    registry: ArcSwap<Registry>,
    /// Held while a changed copy of the registry is made.
    changing: Mutex<()>,
    pub follower_sessions: ready::FollowerSessions,
    /// The open connections over which these replicas follow their leaders.
    pub fetcher_connections: AtomicUsize,
    pub quotas: quota::Quotas,
    pub pacing: pacing::Pacing,
    pub dirs: DirActivities,
    pub fetched: residency::FetchedBytes,
}

impl Replicas {
    pub fn new(dirs: DirActivities) -> Self {
        Self { dirs, ..Self::default() }
    }

    pub fn topic(&self, name: &str) -> Option<Arc<Topic>> {
        self.registry.load().by_name.get(name).cloned()
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<Arc<Topic>> {
        self.registry.load().by_id.get(&id).cloned()
    }

    pub fn get(&self, id: TopicIdPartition) -> Option<Arc<Partition>> {
        self.topic_by_id(id.topic_id)?.partition(id.partition)
    }

    /// Looks up a replica by topic name. Fails with `UnknownTopicOrPartition`, or with `NotLeaderOrFollower` if
    /// only other brokers host the partition.
    pub fn find(
        &self,
        metadata: &Metadata,
        topic: &str,
        partition: i32,
    ) -> Result<Arc<Partition>, ErrorCode> {
        self.topic(topic).and_then(|topic| topic.partition(partition)).ok_or_else(|| {
            match metadata.image().topic_by_name(topic).and_then(|topic| topic.partition(partition)) {
                Some(_) => ErrorCode::NotLeaderOrFollower,
                None => ErrorCode::UnknownTopicOrPartition,
            }
        })
    }

    /// The hosted topics, sorted by name.
    pub fn topics(&self) -> Vec<Arc<Topic>> {
        let mut topics: Vec<_> = self.registry.load().by_id.values().cloned().collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics
    }

    /// All local replicas, sorted by topic name and partition index.
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        self.topics().iter().flat_map(|topic| topic.partitions()).collect()
    }

    /// The replicas that may have lost acknowledged records, each with the time at which it began to lead.
    pub fn possible_losses(&self) -> Vec<(Arc<Partition>, u64)> {
        let with_time = |replica: Arc<Partition>| {
            let at_ms = replica.lock_unless_hung()?.possible_loss_ms?;
            Some((replica, at_ms))
        };
        self.partitions().into_iter().filter_map(with_time).collect()
    }

    /// The number of rounds in which a periodic job should visit the idle replicas once.
    pub fn idle_rounds(&self) -> usize {
        let count: usize =
            self.registry.load().by_id.values().map(|topic| topic.partitions.read().len()).sum();
        (count / IDLE_VISITS_PER_ROUND).clamp(1, MAX_IDLE_ROUNDS)
    }

    /// The replicas that have changed since their last tick or had something pending then, in no particular order.
    pub fn active_partitions(&self) -> Vec<Arc<Partition>> {
        let mut active = Vec::new();
        for topic in self.registry.load().by_id.values() {
            active.extend(
                topic.partitions.read().values().filter(|replica| replica.needs_tick.load(Relaxed)).cloned(),
            );
        }
        active
    }

    /// Registers a topic, or returns the existing one with the same id.
    pub fn add_topic(&self, topic: Topic) -> Arc<Topic> {
        let _changing = self.changing.lock();
        let mut registry = Registry::clone(&self.registry.load());
        if let Some(known) = registry.by_id.get(&topic.id) {
            return known.clone();
        }
        let topic = Arc::new(topic);
        registry.by_id.insert(topic.id, topic.clone());
        registry.by_name.insert(topic.name.clone(), topic.clone());
        self.registry.store(Arc::new(registry));
        topic
    }

    pub fn add(&self, topic: &Topic, partition: Arc<Partition>) {
        topic.partitions.write().insert(partition.id.partition, partition);
    }

    /// Removes a replica, and its topic if this was the last one.
    pub fn remove(&self, id: TopicIdPartition) -> Option<Arc<Partition>> {
        let _changing = self.changing.lock();
        let mut registry = Registry::clone(&self.registry.load());
        let topic = registry.by_id.get(&id.topic_id)?.clone();
        let mut partitions = topic.partitions.write();
        let removed = partitions.remove(&id.partition);
        if partitions.is_empty() {
            registry.by_id.remove(&topic.id);
            // A topic of the same name may have been created since.
            if registry.by_name.get(&topic.name).is_some_and(|named| named.id == topic.id) {
                registry.by_name.remove(&topic.name);
            }
            self.registry.store(Arc::new(registry));
        }
        removed.inspect(|replica| replica.is_removed.store(true, Relaxed))
    }
}
