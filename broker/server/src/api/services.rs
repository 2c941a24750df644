//! The components that request handlers use.

use super::Admission;
use super::transactions::producer_ids::ProducerIds;
use crate::activity::Monitor;
use crate::observability::diagnostics::Diagnostics;
use crate::observability::diagnostics::quorum::QuorumMonitor;
use crate::observability::limits::Limits;
use crate::observability::logging::Levels;
use ottla_access::authentication::Authenticator;
use ottla_access::gateway::sessions::Sessions;
use ottla_groups::{GroupCoordinator, GroupMetrics};
use ottla_mirror::Mirrors;
use ottla_node::authorization::Authorization;
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::metrics::Metrics;
use ottla_node::network::Connections;
use ottla_node::process::clock::Clock;
use ottla_node::quotas::ClientUsage;
use ottla_queues::Queues;
use ottla_replication::membership::registration::Registration;
use ottla_replication::membership::shutdown_clearance::ShutdownClearance;
use ottla_replication::replicas::Replicas;
use ottla_replication::replicas::move_dirs::DirMover;
use ottla_replication_core::fetch_session;
use ottla_storage::LogDirs;
use ottla_tiering::Tier;
use ottla_transactions::{MarkerWriter, StallWatch, TransactionCoordinator};
use ottla_types::BrokerId;
use parking_lot::Mutex;
use std::sync::Arc;

/// The dependencies of the API layer, like those of Kafka's `KafkaApis`. No component below that layer may
/// take this type; each is constructed with only the parts that it uses.
#[derive(Debug)]
pub struct Services {
    /// The static configuration. Dynamic settings are in the metadata image.
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub registration: Arc<Registration>,
    pub shutdown_clearance: ShutdownClearance,
    pub replicas: Arc<Replicas>,
    pub dirs: Arc<LogDirs>,
    pub dir_mover: Arc<DirMover>,
    pub groups: Arc<GroupCoordinator>,
    pub group_metrics: Arc<GroupMetrics>,
    pub markers: Arc<MarkerWriter>,
    pub transactions: Arc<TransactionCoordinator>,
    pub stall_watch: Arc<StallWatch>,
    pub mirrors: Arc<Mirrors>,
    pub queues: Arc<Queues>,
    /// `None` without a bucket.
    pub tier: Option<Arc<Tier>>,
    pub activity: Arc<Monitor>,
    pub console_sessions: Arc<Sessions>,
    pub metrics: Arc<Metrics>,
    pub diagnostics: Arc<Diagnostics>,
    pub quorum_monitor: Arc<QuorumMonitor>,
    pub limits: Arc<Limits>,
    pub levels: Levels,
    pub authenticator: Arc<Authenticator>,
    pub connections: Connections,
    pub authorization: Arc<Authorization>,
    pub fetch_sessions: Mutex<fetch_session::Cache>,
    pub usage: Arc<ClientUsage>,
    pub admission: Admission,
    pub producer_ids: ProducerIds,
}

impl Services {
    /// The `node.id` of this broker.
    pub fn id(&self) -> BrokerId {
        self.config.node_id
    }
}
