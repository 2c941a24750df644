//! The follower side of replication, with one [`ReplicaFetcher`] task per leader broker.
//!
//! [`ottla_core::replication::Fetcher`] decides what to fetch; this module performs the I/O. Lock order:
//! replica, then fetcher. Never lock a replica while holding a fetcher's lock.

mod effects;
mod lanes;
pub mod replica_fetcher;
mod requests;
mod truncation;
pub mod wire;

use crate::config::BrokerConfig;
use crate::membership::registration::Registration;
use crate::process::clock::Clock;
use crate::replicas::Replicas;
use crate::replicas::following::Fetchers;
use crate::rpc::Peers;
use ottla_core::memory::{Claimant, Ledger, Use};
use ottla_core::replication::{FetcherConfig, InitialFetchState};
use ottla_types::{BrokerId, TopicIdPartition, broker_key};
use parking_lot::Mutex;
use replica_fetcher::ReplicaFetcher;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// Dependencies and `replica.*` settings shared by all fetchers.
#[derive(Debug)]
pub struct FetcherContext {
    pub me: BrokerId,
    pub clock: Clock,
    pub replicas: Arc<Replicas>,
    pub registration: Arc<Registration>,
    pub peers: Arc<Peers>,
    pub wait_max_ms: i32,
    pub min_bytes: i32,
    pub response_max_bytes: i32,
    pub socket_timeout: Duration,
    pub memory: Arc<Ledger>,
    /// The number of leaders from which this broker has fetched.
    leaders: AtomicUsize,
}

impl FetcherContext {
    /// The size of a fetch: `replica.fetch.response.max.bytes`, unless the fetches from all leaders would not fit.
    fn fetch_bytes(&self) -> i32 {
        let share_bytes =
            self.memory.limit_of(Use::Replication, Claimant::Running) / self.leaders.load(Relaxed).max(1);
        self.response_max_bytes.min(i32::try_from(share_bytes).unwrap_or(i32::MAX))
    }
}

/// Assigns each followed partition to the fetcher for its leader, starting fetchers on demand.
#[derive(Debug)]
pub struct ReplicaFetcherManager {
    context: Arc<FetcherContext>,
    config: FetcherConfig,
    assignments: Mutex<Assignments>,
    runtime: tokio::runtime::Handle,
}

#[derive(Debug, Default)]
struct Assignments {
    by_leader: BTreeMap<BrokerId, Arc<ReplicaFetcher>>,
    leader_of: BTreeMap<TopicIdPartition, BrokerId>,
    /// Partitions listed in `follower.replication.throttled.replicas`.
    throttled: BTreeSet<TopicIdPartition>,
}

impl ReplicaFetcherManager {
    /// Must be called within a tokio runtime, on which the fetchers will run.
    pub fn new(
        config: &BrokerConfig,
        clock: Clock,
        replicas: Arc<Replicas>,
        registration: Arc<Registration>,
        peers: Arc<Peers>,
    ) -> Arc<Self> {
        let int = |key| config.settings.get::<i32>(key);
        let context = FetcherContext {
            me: config.node_id,
            memory: config.memory.ledger.clone(),
            leaders: AtomicUsize::new(0),
            clock,
            replicas,
            registration,
            peers,
            wait_max_ms: int(broker_key!("replica.fetch.wait.max.ms")),
            min_bytes: int(broker_key!("replica.fetch.min.bytes")),
            response_max_bytes: int(broker_key!("replica.fetch.response.max.bytes")),
            socket_timeout: Duration::from_millis(
                config.settings.get::<u64>(broker_key!("replica.socket.timeout.ms")).max(1),
            ),
        };
        let fetcher = FetcherConfig {
            partition_max_bytes: int(broker_key!("replica.fetch.max.bytes")),
            backoff_ms: config.settings.get(broker_key!("replica.fetch.backoff.ms")),
        };
        Arc::new(Self {
            context: Arc::new(context),
            config: fetcher,
            assignments: Mutex::default(),
            runtime: tokio::runtime::Handle::current(),
        })
    }

    /// Signals all fetchers to stop, without waiting for them.
    pub fn stop(&self) {
        for fetcher in self.assignments.lock().by_leader.values() {
            fetcher.stop();
        }
    }
}

impl Fetchers for ReplicaFetcherManager {
    fn follow(&self, leader: BrokerId, partition: TopicIdPartition, follow: InitialFetchState) {
        let mut assignments = self.assignments.lock();
        let before = assignments.leader_of.insert(partition, leader);
        if let Some(before) = before.filter(|before| *before != leader)
            && let Some(fetcher) = assignments.by_leader.get(&before)
        {
            fetcher.unfollow(&partition);
        }
        let start = || ReplicaFetcher::start(leader, self.config, self.context.clone(), &self.runtime);
        let fetcher = assignments.by_leader.entry(leader).or_insert_with(start).clone();
        self.context.leaders.store(assignments.by_leader.len(), Relaxed);
        let is_throttled = assignments.throttled.contains(&partition);
        drop(assignments);
        fetcher.throttle(partition, is_throttled);
        fetcher.follow(partition, follow);
    }

    fn throttle(&self, partition: TopicIdPartition, is_throttled: bool) {
        let mut assignments = self.assignments.lock();
        let changed = if is_throttled {
            assignments.throttled.insert(partition)
        } else {
            assignments.throttled.remove(&partition)
        };
        if changed
            && let Some(leader) = assignments.leader_of.get(&partition)
            && let Some(fetcher) = assignments.by_leader.get(leader)
        {
            fetcher.throttle(partition, is_throttled);
        }
    }

    fn set_flush_first(&self, partition: &TopicIdPartition, flush_first: bool) {
        let assignments = self.assignments.lock();
        if let Some(fetcher) =
            assignments.leader_of.get(partition).and_then(|leader| assignments.by_leader.get(leader))
        {
            fetcher.set_flush_first(partition, flush_first);
        }
    }

    fn unfollow(&self, partition: &TopicIdPartition) {
        let mut assignments = self.assignments.lock();
        assignments.throttled.remove(partition);
        if let Some(leader) = assignments.leader_of.remove(partition)
            && let Some(fetcher) = assignments.by_leader.get(&leader)
        {
            fetcher.unfollow(partition);
        }
    }
}
