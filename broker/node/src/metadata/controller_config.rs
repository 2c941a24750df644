//! Derives the controller's configuration from the broker's.

use crate::config::{BrokerConfig, NodeRole};
use ottla_controller::ControllerConfig;
use ottla_controller::permit::{PermitPolicy, SingleReplicaPolicy};
use ottla_metadata::quota::Window;
use ottla_types::broker_key;

/// How long a broker whose connection broke, and whose address is unreachable, has to send a heartbeat.
const SUSPECT_TIMEOUT_MS: u64 = 200;

pub fn of(config: &BrokerConfig) -> ControllerConfig {
    let settings = &config.settings;
    let balance: bool = settings.get(broker_key!("auto.leader.rebalance.enable"));
    ControllerConfig {
        session_timeout_ms: settings.get(broker_key!("broker.session.timeout.ms")),
        default_partitions: settings.get(broker_key!("num.partitions")),
        balance_interval_ms: balance.then(|| {
            settings.get::<u64>(broker_key!("leader.imbalance.check.interval.seconds")).saturating_mul(1000)
        }),
        reconnect_timeout_ms: settings.get(broker_key!("ottla.broker.reconnect.timeout.ms")),
        suspect_timeout_ms: SUSPECT_TIMEOUT_MS,
        unclean_recovery_timeout_ms: settings.get(broker_key!("ottla.unclean.recovery.timeout.ms")),
        permit_policy: PermitPolicy {
            single_replica: match settings.get::<String>(broker_key!("ottla.permit.single.replica")).as_str()
            {
                "refuse" => SingleReplicaPolicy::Refuse,
                "move-away" => SingleReplicaPolicy::MoveAway,
                _ => SingleReplicaPolicy::Allow,
            },
            ..PermitPolicy::default()
        },
        mutation_window: Window {
            samples: settings.get(broker_key!("controller.quota.window.num")),
            sample_ms: settings.get::<u64>(broker_key!("controller.quota.window.size.seconds")) * 1_000,
        },
        file: config.static_settings.clone(),
        deletes_topics: config.delete_topics || config.controller_listener.is_none(),
        configured_brokers: if config.role() == NodeRole::Controller {
            1
        } else {
            config.quorum.founders(config.quorum.servers.len(), 0)
        },
        node: config.node_id,
        memory: config.memory.ledger.clone(),
        ..ControllerConfig::new(rand::random())
    }
}
