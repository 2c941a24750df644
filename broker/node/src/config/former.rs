//! Keys that are not in the table of Kafka 4, but in the files of other versions and distributions.

use super::RawSettings;
use super::error::{ConfigError, ConfigProblem};

pub(super) const ZOOKEEPER: &str = "zookeeper.connect";
pub(super) const QUORUM_ADVICE: &str = "For several brokers, replace zookeeper.connect on each with \
    controller.quorum.voters=ID@HOST:PORT,... naming every broker's id and inter-broker address";

/// A name that ends with a dot stands for all keys that begin with it.
const REMOVED: [&str; 29] = [
    "advertised.host.name",
    "advertised.port",
    "auto.include.jmx.reporter",
    "broker.id.generation.enable",
    "control.plane.listener.name",
    "controlled.shutdown.max.retries",
    "controlled.shutdown.retry.backoff.ms",
    "controller.message.queue.size",
    "delegation.token.master.key",
    "eligible.leader.replicas.enable",
    "group.coordinator.new.enable",
    "group.share.enable",
    "group.share.max.groups",
    "host.name",
    "inter.broker.protocol.version",
    "leader.imbalance.per.broker.percentage",
    "log.message.downconversion.enable",
    "log.message.format.version",
    "log.message.timestamp.difference.max.ms",
    "offsets.commit.required.acks",
    "password.encoder.",
    "port",
    "quota.consumer.default",
    "quota.producer.default",
    "replica.lag.max.messages",
    "reserved.broker.max.id",
    "share.fetch.max.fetch.records",
    "unstable.metadata.versions.enable",
    "kafka.csv.metrics.",
];

/// Kafka reads these without documenting them, or passes them to plugins.
const UNDOCUMENTED: [&str; 18] = [
    "confluent.",
    "controller.performance.",
    "cruise.control.",
    "group.share.persister.class.name",
    "internal.",
    "log.initial.task.delay.ms",
    "metadata.log.segment.min.bytes",
    "metrics.context.",
    "metrics.jmx.",
    "producer.id.expiration.check.interval.ms",
    "remote.log.",
    "rlmm.config.",
    "rsm.config.",
    "server.max.startup.time.ms",
    "share.coordinator.",
    "unclean.leader.election.interval.ms",
    "unstable.api.versions.enable",
    "unstable.feature.versions.enable",
];

/// Settings of clients, which Kafka's brokers ignore.
const OF_CLIENTS: [&str; 2] = ["max.partition.fetch.bytes", "max.request.size"];

/// Why `key`, which is in no table, is accepted without effect.
pub(super) fn reason(key: &str) -> Option<&'static str> {
    let is_in = |names: &[&str]| {
        names.iter().any(|name| key == *name || (name.ends_with('.') && key.starts_with(name)))
    };
    let groups: [(&[&str], _); 4] = [
        (&["zookeeper."], "Ottla does not use ZooKeeper"),
        (&REMOVED, "Kafka 4 no longer has it"),
        (&UNDOCUMENTED, "it belongs to Kafka's internals or to a plugin"),
        (&OF_CLIENTS, "it is a setting of clients"),
    ];
    groups.into_iter().find(|(names, _)| is_in(names)).map(|(_, reason)| reason)
}

/// Replaces the keys that have a successor.
pub(super) fn translate(settings: &mut RawSettings) -> Result<(), ConfigError> {
    let successors: [(_, &[_]); 2] = [
        ("delegation.token.master.key", &["delegation.token.secret.key"]),
        (
            "log.message.timestamp.difference.max.ms",
            &["log.message.timestamp.before.max.ms", "log.message.timestamp.after.max.ms"],
        ),
    ];
    for (old, new) in successors {
        if let Some((value, origin)) = settings.former.remove(old) {
            new.iter().try_for_each(|key| settings.imply(key, &value, &origin))?;
        }
    }
    if settings.is_set("listeners") || settings.is_set("advertised.listeners") {
        return Ok(());
    }
    let (mut host, mut port) = (String::new(), "9092".to_owned());
    for (key, prefix) in [("listeners", ""), ("advertised.listeners", "advertised.")] {
        let mut origin = None;
        for (part, name) in [(&mut host, "host.name"), (&mut port, "port")] {
            if let Some((value, at)) = settings.former.remove(&format!("{prefix}{name}")) {
                (*part, origin) = (value, Some(at));
            }
        }
        if let Some(origin) = origin {
            settings.imply(key, &format!("PLAINTEXT://{host}:{port}"), &origin)?;
            if !settings.is_set("listeners") {
                settings.imply("listeners", "PLAINTEXT://:9092", &origin)?;
            }
        }
    }
    Ok(())
}

/// Refuses the file of a ZooKeeper cluster of several brokers, each of which would become a cluster of its own.
pub(super) fn check_zookeeper(settings: &RawSettings) -> Result<(), ConfigError> {
    const REPLICAS: [&str; 4] = [
        "default.replication.factor",
        "min.insync.replicas",
        "offsets.topic.replication.factor",
        "transaction.state.log.replication.factor",
    ];
    let needs_several = |key: &&str| {
        settings.explicit_value(key).is_some_and(|value| value.parse().is_ok_and(|count: i32| count > 1))
    };
    let Some(((hosts, origin), key)) =
        settings.former.get(ZOOKEEPER).zip(REPLICAS.into_iter().find(needs_several))
    else {
        return Ok(());
    };
    let reason = format!("Ottla does not use ZooKeeper, and {key} needs other brokers. {QUORUM_ADVICE}");
    Err(ConfigProblem::bad_value(ZOOKEEPER, hosts, reason).at(origin))
}
