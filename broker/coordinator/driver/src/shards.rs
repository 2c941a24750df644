//! The shards that one coordinator has on this broker, by their partition of its topic.

use super::StateTopic;
use super::load::{Loads, Replay};
use super::shard::{Shard, StateMachine};
use ottla_metadata::Image;
use ottla_metadata::memory::Use;
use ottla_node::config::MemoryBudget;
use ottla_node::process::clock::Clock;
use ottla_replication::membership::lease::Lease;
use ottla_replication::replicas::{Partition, Replicas};
use ottla_runtime::pooled;
use ottla_types::{ErrorCode, LeaderEpoch};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::task::JoinSet;

/// Only one task may add and remove shards.
#[derive(Debug)]
pub struct Shards<S> {
    topic: StateTopic,
    pub lease: Arc<Lease>,
    replicas: Arc<Replicas>,
    pub loads: Arc<Loads>,
    by_partition: RwLock<BTreeMap<i32, Arc<S>>>,
}

impl<S: Replay> Shards<S> {
    /// The shards fill these `uses` of `memory`.
    pub fn new(
        topic: StateTopic,
        lease: Arc<Lease>,
        replicas: Arc<Replicas>,
        memory: MemoryBudget,
        uses: &'static [Use],
    ) -> Self {
        let loads = Arc::new(Loads::new(memory, uses));
        Self { topic, lease, replicas, loads, by_partition: RwLock::default() }
    }

    /// The shard that owns `key`. Fails with `NotCoordinator` without one, or without a lease.
    pub fn of(&self, image: &Image, key: &str) -> Result<Arc<S>, ErrorCode> {
        self.lease.check(image)?;
        self.topic
            .partition_of(image, key)
            .ok()
            .and_then(|index| self.at(index))
            .ok_or(ErrorCode::NotCoordinator)
    }

    pub fn at(&self, partition: i32) -> Option<Arc<S>> {
        self.by_partition.read().get(&partition).cloned()
    }

    pub fn all(&self) -> Vec<Arc<S>> {
        self.by_partition.read().values().cloned().collect()
    }

    /// Returns the removed shards, which the caller must unload.
    pub fn remove(&self, is_stale: impl Fn(&S) -> bool) -> Vec<Arc<S>> {
        let stale: Vec<_> = self.all().into_iter().filter(|shard| is_stale(shard)).collect();
        for shard in &stale {
            self.by_partition.write().remove(&shard.replica().id.partition);
        }
        stale
    }

    /// Creates a shard for each partition that this broker leads without one. The caller must load them.
    pub fn add_led(&self, image: &Image, create: impl Fn(Arc<Partition>, LeaderEpoch) -> S) -> Vec<Arc<S>> {
        let mut led = self.topic.led_by(self.lease.broker, image, &self.replicas);
        led.retain(|(replica, _)| self.at(replica.id.partition).is_none());
        let added: Vec<_> =
            led.into_iter().map(|(replica, since_epoch)| Arc::new(create(replica, since_epoch))).collect();
        self.by_partition
            .write()
            .extend(added.iter().map(|shard| (shard.replica().id.partition, shard.clone())));
        self.loads.shards.store(self.by_partition.read().len(), Relaxed);
        added
    }
}

impl<M: StateMachine> Shards<Shard<M>> {
    /// Unloads and loads shards according to `image`. Dropping `tasks` stops all of them.
    pub fn follow(
        &self,
        image: &Image,
        clock: Clock,
        tasks: &mut JoinSet<()>,
        machine: impl Fn(&Partition, LeaderEpoch) -> M,
    ) {
        self.remove(Shard::is_stale).iter().for_each(|shard| shard.unload());
        let create = |replica: Arc<Partition>, since_epoch| {
            Shard::new(replica.clone(), since_epoch, |epoch| machine(&replica, epoch), clock)
        };
        for shard in self.add_led(image, create) {
            tasks.spawn(pooled(shard.run(self.loads.clone())));
        }
        while tasks.try_join_next().is_some() {}
    }
}
