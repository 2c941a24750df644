//! The follower side of replication, with one [`replica_fetcher::ReplicaFetcher`] task for each stream from a leader.
//!
//! [`ottla_replication_core::Fetcher`] decides what to fetch; this module performs the I/O. Lock order: a replica,
//! its log, the manager, a fetcher.

mod append;
mod codec;
mod effects;
mod known_replicas;
mod lanes;
mod link;
mod log_start;
mod manager;
pub mod replica_fetcher;
mod requests;
mod tier;
mod truncation;

pub use manager::ReplicaFetcherManager;

use crate::membership::registration::Registration;
use crate::replicas::Replicas;
use ottla_metadata::memory::Ledger;
use ottla_node::config::{BrokerConfig, Origin};
use ottla_node::process::clock::Clock;
use ottla_node::rpc::Peers;
use ottla_replication_core::FetcherConfig;
use ottla_types::{BrokerId, broker_key};
use std::sync::Arc;
use std::time::Duration;

/// The manual names this log target, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_server::fetcher";

/// Dependencies and `replica.*` settings shared by all fetchers.
#[derive(Debug)]
pub struct FetcherContext {
    me: BrokerId,
    clock: Clock,
    replicas: Arc<Replicas>,
    registration: Arc<Registration>,
    peers: Arc<Peers>,
    config: FetcherConfig,
    wait_max_ms: i32,
    min_bytes: i32,
    response_max_bytes: i32,
    /// `replica.fetch.max.bytes` has its default, which a distant leader may exceed.
    grows_with_distance: bool,
    socket_timeout: Duration,
    memory: Arc<Ledger>,
}

/// Must be called within a tokio runtime, on which the fetchers will run.
pub fn start(
    config: &BrokerConfig,
    clock: Clock,
    replicas: Arc<Replicas>,
    registration: Arc<Registration>,
    peers: Arc<Peers>,
) -> Arc<ReplicaFetcherManager> {
    let int = |key| config.settings.get::<i32>(key);
    let socket_timeout_ms: u64 = config.settings.get(broker_key!("replica.socket.timeout.ms"));
    ReplicaFetcherManager::new(FetcherContext {
        me: config.node_id,
        clock,
        replicas,
        registration,
        peers,
        config: FetcherConfig {
            partition_max_bytes: int(broker_key!("replica.fetch.max.bytes")),
            backoff_ms: config.settings.get(broker_key!("replica.fetch.backoff.ms")),
        },
        wait_max_ms: int(broker_key!("replica.fetch.wait.max.ms")),
        min_bytes: int(broker_key!("replica.fetch.min.bytes")),
        response_max_bytes: int(broker_key!("replica.fetch.response.max.bytes")),
        grows_with_distance: *config.settings.origin("replica.fetch.max.bytes") == Origin::Default,
        socket_timeout: Duration::from_millis(socket_timeout_ms.max(1)),
        memory: config.memory.ledger.clone(),
    })
}
