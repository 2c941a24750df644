//! Checks the settings of the brokers, which a mirror does not copy, and the time that compacted topics allow.

use super::Check;
use super::Level::{Note, Warning};
use crate::{Admin, ClientError, ConfigEntry, ConfigResource, ResourceKind};
use std::cmp::Ordering;
use std::collections::BTreeMap;

const THROTTLE: &str = "mirror.replication.throttled.rate";
/// The rate that a copy keeps beside local producers.
const BYTES_PER_SECOND: u64 = 20_000_000;
/// A tombstone that is kept for less time does not outlast an ordinary interruption.
const SHORT_RETENTION_MS: u64 = 60_000;

/// An application can fail if the value here compares in this way with the source's.
const LIMITS: [(&str, Ordering); 9] = [
    ("group.max.session.timeout.ms", Ordering::Less),
    ("group.max.size", Ordering::Less),
    ("group.min.session.timeout.ms", Ordering::Greater),
    ("message.max.bytes", Ordering::Less),
    ("offset.metadata.max.bytes", Ordering::Less),
    ("offsets.retention.minutes", Ordering::Less),
    ("producer.id.expiration.ms", Ordering::Less),
    ("transaction.max.timeout.ms", Ordering::Less),
    ("transactional.id.expiration.ms", Ordering::Less),
];

const TOPIC_DEFAULTS: [&str; 10] = [
    "auto.create.topics.enable",
    "compression.type",
    "default.replication.factor",
    "log.cleanup.policy",
    "log.message.timestamp.type",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
    "num.partitions",
];

type Settings = BTreeMap<String, String>;

impl Check<'_> {
    pub(super) async fn broker_settings(&mut self) {
        let ours = self.report.checked(Note, "this cluster's broker settings", read_own(self.here).await);
        let theirs = read(self.source.admin()).await;
        let theirs = self.report.checked(Note, "the source's broker settings, which are not copied", theirs);
        if let Some((ours, theirs)) = ours.as_ref().zip(theirs.as_ref()) {
            self.compare(ours, theirs);
        }
        let throttle = ours.and_then(|ours| number(&ours, THROTTLE));
        self.compaction(throttle.unwrap_or(u64::MAX).clamp(1, BYTES_PER_SECOND));
    }

    fn compare(&mut self, ours: &Settings, theirs: &Settings) {
        let both = |key: &str| {
            let [here, there] =
                [ours, theirs].map(|settings| settings.get(key).map_or("not set", String::as_str));
            format!("{key} ({here} here, {there} at the source)")
        };
        for (key, stricter) in LIMITS {
            if number(ours, key)
                .zip(number(theirs, key))
                .is_some_and(|(here, there)| here.cmp(&there) == stricter)
            {
                self.report.add(Warning, "broker limits that are stricter here").push(both(key));
            }
        }
        for key in TOPIC_DEFAULTS.into_iter().filter(|key| ours.get(*key) != theirs.get(*key)) {
            self.report.add(Warning, "defaults for new topics that differ").push(both(key));
        }
    }

    fn compaction(&mut self, bytes_per_second: u64) {
        // All topics share the rate, so any of them may finish last.
        let bytes: u64 = self.report.topics.iter().filter_map(|topic| topic.bytes).sum();
        let copy_ms = (bytes / bytes_per_second).saturating_mul(1_000).max(SHORT_RETENTION_MS);
        for topic in self.report.topics.clone() {
            let is_compacted =
                topic.settings.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
            if is_compacted && number(&topic.settings, "delete.retention.ms").is_some_and(|ms| ms < copy_ms) {
                let message = "compacted topics whose copy may outlast their delete.retention.ms, and then fails if keys \
                               are deleted meanwhile; raise it at the source";
                self.report.add(Warning, message).push(topic.name);
            }
        }
    }
}

fn number(settings: &Settings, key: &str) -> Option<u64> {
    settings.get(key)?.parse().ok()
}

/// Offsets expire here only if their retention is set, so its default is no limit.
async fn read_own(admin: &Admin) -> Result<Settings, ClientError> {
    let mut entries = describe(admin).await?;
    entries.retain(|entry| entry.key != "offsets.retention.minutes" || entry.source != "DEFAULT_CONFIG");
    Ok(values(entries))
}

async fn read(admin: &Admin) -> Result<Settings, ClientError> {
    describe(admin).await.map(values)
}

fn values(entries: Vec<ConfigEntry>) -> Settings {
    entries.into_iter().filter_map(|entry| Some((entry.key, entry.value?))).collect()
}

/// The settings of the first broker.
async fn describe(admin: &Admin) -> Result<Vec<ConfigEntry>, ClientError> {
    let broker = admin.client().broker_ids().await?.first().copied().unwrap_or_default();
    let resource = ConfigResource { kind: ResourceKind::Broker, name: broker.to_string() };
    admin.describe_configs(&resource, None, false).await
}
