//! Keeps the broker's buffers and caches at the sizes that its memory and its descriptors allow at present.

use crate::api::services::Services;
use ottla_metadata::memory::{Claimant, Use};
use ottla_node::config::BrokerConfig;
use ottla_node::network::idle_files_within;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);
/// The estimated memory of a partition in a fetch session.
const SESSION_PARTITION_BYTES: usize = 256;
const SEGMENT_BYTES: usize = 512;
/// The kernel charges the container about 1 KiB for an open file. This keeps those below a tenth of the limit.
const LIMIT_BYTES_PER_DESCRIPTOR: usize = 8 << 10;
/// The descriptors of listeners, the runtime, the metadata log, and files that are open for a moment.
const OWN_DESCRIPTORS: usize = 64;
const MIN_FILE_DESCRIPTORS: usize = 16;
/// The connections that a broker opens to each other broker, apart from those for replication.
const CONNECTIONS_PER_PEER: usize = 5;

/// The descriptors that `connections` leave for log files.
pub(super) fn file_descriptors(config: &BrokerConfig, connections: usize) -> usize {
    let limit = config.descriptor_limit.map_or(usize::MAX, |limit| limit as usize);
    limit
        .saturating_sub(OWN_DESCRIPTORS + connections)
        .max(MIN_FILE_DESCRIPTORS)
        .min(config.memory.limit_bytes() / LIMIT_BYTES_PER_DESCRIPTOR)
}

/// Runs until the task is aborted. `resize_network` comes from [`ottla_node::network::Server::resizer`].
pub(super) async fn run(broker: Arc<Services>, resize_network: impl Fn(usize, usize)) {
    let config = &broker.config;
    let memory = &config.memory;
    loop {
        memory.ledger.set(Use::Segments, broker.dirs.segment_count() * SEGMENT_BYTES);
        memory.ledger.update_allowances();
        memory.check_state_fits(0);
        resize_network(memory.frame_bytes(), memory.request_bytes());
        broker.admission.resize();
        size_fetch_sessions(&broker);

        let open_files = &broker.replicas.dirs.open_files;
        let peers = broker.metadata.image().brokers().len().saturating_sub(1);
        let outgoing =
            CONNECTIONS_PER_PEER * peers + broker.replicas.fetcher_connections.load(Relaxed).max(peers);
        open_files.set_available(file_descriptors(config, broker.connections.count() + outgoing));
        let idle_files = config.descriptor_limit.map_or(0, idle_files_within).min(open_files.max_kept() / 2);
        broker.dirs.size_caches(memory.recent_batch_bytes(), idle_files);

        broker.limits.observe();
        ottla_runtime::beat::sleep(INTERVAL).await;
    }
}

/// The sessions are counted only here, so they may grow by only a small step until the next call.
fn size_fetch_sessions(broker: &Services) {
    let ledger = &broker.config.memory.ledger;
    let mut sessions = broker.fetch_sessions.lock();
    let used_bytes = sessions.partitions() * SESSION_PARTITION_BYTES;
    ledger.set(Use::FetchSessions, used_bytes);
    let step_bytes = 2 * ledger.minimum_bytes(Use::FetchSessions);
    let max_bytes = ledger.limit_of(Use::FetchSessions, Claimant::New).min(used_bytes + step_bytes);
    sessions.set_max_partitions(max_bytes / SESSION_PARTITION_BYTES);
}
