//! Derives the controller's configuration from the broker's.

use crate::config::BrokerConfig;
use ottla_core::controller::Rules;
use ottla_core::permit::{Policy, Unsparable};

/// How long a broker whose connection broke has to prove with a heartbeat that it is alive.
const SUSPECT_TIMEOUT_MS: u64 = 200;

pub fn of(config: &BrokerConfig) -> Rules {
    let settings = &config.settings;
    let balance = settings.boolean("auto.leader.rebalance.enable");
    Rules {
        session_timeout_ms: settings.count("broker.session.timeout.ms"),
        default_partitions: i32::try_from(settings.number("num.partitions")).unwrap_or(1),
        default_replication_factor: i16::try_from(settings.number("default.replication.factor")).unwrap_or(1),
        balance_interval_ms: balance
            .then(|| settings.count("leader.imbalance.check.interval.seconds").saturating_mul(1000)),
        suspect_timeout_ms: SUSPECT_TIMEOUT_MS,
        unclean_recovery_timeout_ms: settings.count("ottla.unclean.recovery.timeout.ms"),
        permit_policy: Policy {
            single_replica: match settings.text("ottla.permit.single.replica") {
                "refuse" => Unsparable::Refuse,
                "move-away" => Unsparable::MoveAwayFirst,
                _ => Unsparable::Allow,
            },
            ..Policy::default()
        },
        file: config.static_settings.clone(),
        configured_brokers: config.quorum.founders(config.quorum.servers.len(), 0),
        max_replicas: config.memory.replicas(),
        ..Rules::new(rand::random())
    }
}
