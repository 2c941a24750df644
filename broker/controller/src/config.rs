//! The static configuration of the controller.

use crate::permit::PermitPolicy;
use ottla_metadata::StaticSettings;
use ottla_metadata::memory::Ledger;
use ottla_metadata::quota::Window;
use ottla_types::BrokerId;
use std::sync::Arc;

/// The controller's settings, which are fixed for its term.
#[derive(Debug, Clone)]
pub struct ControllerConfig {
    /// `broker.session.timeout.ms`: a broker that is silent for longer is fenced.
    pub session_timeout_ms: u64,
    /// `ottla.broker.reconnect.timeout.ms`: a broker whose connection broke is fenced after this long without a
    /// heartbeat.
    pub reconnect_timeout_ms: u64,
    /// The shorter time that applies if the broker's address is unreachable too.
    pub suspect_timeout_ms: u64,
    /// The longest time that a starting broker stays fenced for the quorum to promote its voters.
    pub promotion_timeout_ms: u64,
    /// `ottla.unclean.recovery.timeout.ms`: how long unclean recovery waits for the remaining replicas.
    pub unclean_recovery_timeout_ms: u64,
    /// The value of `num.partitions`.
    pub default_partitions: i32,
    /// How many brokers the quorum settings name; internal topics wait briefly for them to register.
    pub configured_brokers: usize,
    /// The node on which this controller runs.
    pub node: BrokerId,
    /// The memory of that node. The others report theirs in heartbeats.
    pub memory: Arc<Ledger>,
    /// The interval of automatic preferred leader election; `None` unless `auto.leader.rebalance.enable` is
    /// set.
    pub balance_interval_ms: Option<u64>,
    /// This broker's static settings, which apply where the metadata has no override.
    pub file: StaticSettings,
    pub deletes_topics: bool,
    pub permit_policy: PermitPolicy,
    /// `controller.quota.window.*`: a client may use this period's worth of mutations at once.
    pub mutation_window: Window,
    /// Seeds topic ids and placement, and must differ for every controller.
    pub seed: u64,
}

impl ControllerConfig {
    /// Returns the defaults, which are Kafka's where it has the setting.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            session_timeout_ms: 9_000,
            reconnect_timeout_ms: 4_000,
            suspect_timeout_ms: 300,
            promotion_timeout_ms: 5_000,
            unclean_recovery_timeout_ms: 5_000,
            default_partitions: 1,
            configured_brokers: 1,
            node: BrokerId::NONE,
            memory: Arc::default(),
            balance_interval_ms: Some(300_000),
            file: StaticSettings::new(),
            deletes_topics: true,
            permit_policy: PermitPolicy::default(),
            mutation_window: Window::default(),
            seed,
        }
    }
}
