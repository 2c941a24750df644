//! The transaction coordinator: one shard for each partition of `__transaction_state` that this broker leads.
//!
//! The state machine is [`ottla_transactions_core`]. This crate is its runtime: it loads and unloads shards
//! as leaderships move, appends their records, sends their markers, and carries the verification requests of
//! this broker's partitions to whichever broker coordinates the transaction.

mod awaited;
mod marker_sender;
mod marker_writer;
mod metrics;
mod peer_client;
pub mod receipts;
mod shard;
mod stalls;
mod verification;

pub use marker_writer::MarkerWriter;
pub use shard::{Shard, submit};
pub use stalls::StallWatch;
pub use verification::ASKS_AGAIN_TAG;

use marker_sender::MarkerSender;
use metrics::TransactionMetrics;
use ottla_coordinator::StateTopic;
use ottla_coordinator::batcher::Batcher;
use ottla_coordinator::shards::Shards;
use ottla_metadata::memory::Use;
use ottla_metadata::{Image, feature};
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::process::clock::Clock;
use ottla_node::rpc::Peers;
use ottla_replication::membership::registration::Registration;
use ottla_replication::replicas::Replicas;
use ottla_replication::replicas::topic_settings::is_cleanup_paused;
use ottla_transactions_core::{self as machine, Config};
use ottla_types::{ErrorCode, TransactionVersion, broker_key};
use peer_client::PeerClient;
use shard::{ShardContext, Transactions};
use std::sync::Arc;
use tokio::task::JoinSet;
use verification::RemoteCoordinator;

/// The components that the transaction coordinator uses.
#[derive(Debug)]
pub struct Dependencies {
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub registration: Arc<Registration>,
    pub replicas: Arc<Replicas>,
    pub peers: Arc<Peers>,
    pub markers: Arc<MarkerWriter>,
}

/// Owns the shards on this broker and routes transactional ids to them.
#[derive(Debug)]
pub struct TransactionCoordinator {
    config: Arc<BrokerConfig>,
    metadata: Arc<Metadata>,
    context: Arc<ShardContext>,
    shards: Shards<Shard>,
    remote: Arc<Batcher<RemoteCoordinator>>,
}

impl TransactionCoordinator {
    pub fn new(dependencies: Dependencies) -> Arc<Self> {
        let Dependencies { config, clock, metadata, registration, replicas, peers, markers } = dependencies;
        let client = PeerClient { metadata: metadata.clone(), peers };
        let context = ShardContext {
            config: config.clone(),
            clock,
            metadata: metadata.clone(),
            markers: MarkerSender::new(client.clone(), markers),
            metrics: TransactionMetrics::default(),
        };
        let (lease, memory) = (registration.lease.clone(), config.memory.clone());
        Arc::new(Self {
            config,
            metadata,
            context: Arc::new(context),
            shards: Shards::new(StateTopic::TRANSACTIONS, lease, replicas, memory, &[Use::Transactions]),
            remote: Batcher::new(RemoteCoordinator(client)),
        })
    }

    /// The local shard that owns a transactional id. Fails with `NotCoordinator` without one, or without a lease.
    pub fn shard_of(&self, image: &Image, transactional_id: &str) -> Result<Arc<Shard>, ErrorCode> {
        self.shards.of(image, transactional_id)
    }

    /// The shards of all partitions that this broker leads.
    ///
    /// # Errors
    /// `CoordinatorNotAvailable` without a lease, and `CoordinatorLoadInProgress` if a shard is missing. The
    /// transactions that an incomplete list omits would look hanging.
    pub fn led_shards(&self, image: &Image) -> Result<Vec<Arc<Shard>>, ErrorCode> {
        self.shards.lease.check(image).map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
        let led = StateTopic::TRANSACTIONS.assigned_to(self.config.node_id, image);
        let shards = led.map(|index| self.shards.at(index).filter(|shard| !shard.is_stale()));
        shards.collect::<Option<_>>().ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    /// See [`machine::Shard::committing`]. Fails like [`Self::led_shards`].
    pub fn committing(&self, image: &Image) -> Result<Vec<i64>, ErrorCode> {
        let mut producers = Vec::new();
        for shard in self.led_shards(image)? {
            producers.extend(shard.inspect(|machine| machine.committing())?);
        }
        Ok(producers)
    }

    /// Whether the shard of this partition of `__transaction_state` is open for requests.
    pub fn is_loaded(&self, partition: i32) -> bool {
        self.shards
            .at(partition)
            .is_some_and(|shard| shard.inspect(|machine| machine.list().map(drop)).is_ok())
    }

    /// The current value of `transaction.partition.verification.enable`.
    pub fn verifies_partitions(&self) -> bool {
        let key = broker_key!("transaction.partition.verification.enable");
        self.metadata.image().broker_config(key, self.config.node_id, &self.config.static_settings)
    }

    /// Loads and unloads shards as the metadata changes. Aborting this task stops all of them.
    pub async fn run(self: Arc<Self>) {
        let mut published = self.metadata.watch_published();
        let mut tasks = JoinSet::new();
        loop {
            self.apply(&self.metadata.image(), &mut tasks);
            if published.changed().await.is_err() {
                return;
            }
        }
    }

    fn apply(&self, image: &Image, tasks: &mut JoinSet<()>) {
        let level = TransactionVersion::from_level(image.feature(feature::TRANSACTION_VERSION));
        let ledger = &self.config.memory.ledger;
        self.shards.follow(image, self.context.clock, tasks, |replica, epoch| {
            let unclean_epoch = image.partition(replica.id).map_or(epoch, |it| it.unclean_epoch);
            let mut machine = machine::Shard::new(machine_config(&self.config), epoch, ledger.clone())
                .with_unclean_epoch(unclean_epoch);
            machine.set_level(level);
            Transactions {
                machine,
                context: self.context.clone(),
                timed_out: Vec::new(),
                awaited: Arc::default(),
            }
        });
        let percent = StateTopic::TRANSACTIONS.takeover_percent(self.config.node_id, image);
        ledger.set_takeover_percent(Use::Transactions, percent);
        let is_paused = is_cleanup_paused(image, &self.config);
        for shard in self.shards.all() {
            shard.update(|transactions, _| {
                transactions.machine.set_level(level);
                transactions.awaited.update(image, is_paused);
            });
        }
    }
}

fn machine_config(config: &BrokerConfig) -> Config {
    let settings = &config.settings;
    Config {
        max_timeout_ms: settings.get(broker_key!("transaction.max.timeout.ms")),
        id_expiration_ms: settings.get(broker_key!("transactional.id.expiration.ms")),
        expiration_interval_ms: settings
            .get(broker_key!("transaction.remove.expired.transaction.cleanup.interval.ms")),
        completion_wait_ms: settings.get(broker_key!("add.partitions.to.txn.retry.backoff.max.ms")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_node::config::Sources;

    #[test]
    fn the_setting_tables_agree_with_the_coordinators_defaults() {
        assert_eq!(machine_config(&BrokerConfig::load(&Sources::default()).unwrap()), Config::default());
    }
}
