//! Resolves the effective value of a setting.
//!
//! The precedence is Kafka's (`ConfigEntry.ConfigSource`): topic override, dynamic broker config, dynamic
//! cluster default, static broker config, built-in default. A topic setting falls back to its broker synonym,
//! such as `retention.ms` to `log.retention.ms`.

use super::image::Image;
use super::replica_defaults::{DEFAULT_MIN_ISR, DEFAULT_REPLICATION_FACTOR};
use super::resource::ConfigResource;
use ottla_types::BrokerId;
use ottla_types::settings::{self, BrokerKey, TopicKey, Value, group, topic};
use ottla_types::{backup, share};
use std::collections::BTreeMap;

/// The key of the setting that leaders and the controller must agree on (KIP-966). Its value is always taken
/// from the metadata, never from a single broker.
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// The origin of a value, with Kafka's `ConfigSource` ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(i8)]
pub enum ConfigSource {
    DynamicTopic = 1,
    DynamicBroker = 2,
    DynamicDefaultBroker = 3,
    /// From this broker's `server.properties`, environment or flags.
    StaticBroker = 4,
    Default = 5,
    ClientMetrics = 7,
    Group = 8,
}

/// The value of a setting in one source, as DescribeConfigs reports it (KIP-226).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub key: String,
    pub value: String,
    pub source: ConfigSource,
}

/// A broker's static configuration, by key.
pub type StaticSettings = BTreeMap<String, String>;

impl Image {
    /// Returns the values of a broker setting in order of precedence. With [`BrokerId::NONE`], per-broker
    /// overrides are ignored.
    #[must_use]
    pub fn broker_setting(&self, key: &str, broker: BrokerId, file: &StaticSettings) -> Vec<ConfigSynonym> {
        let mut synonyms =
            self.broker_level_values(&[topic::Synonym { key: "", factor: 1 }], Some(key), broker, file);
        // The metadata may hold dynamic values from builds that accepted them without applying them.
        synonyms
            .retain(|it| it.source == ConfigSource::StaticBroker || !settings::broker::needs_restart(key));
        // Some applications read these two defaults, and then ask for them when they create a topic.
        let factor = |file: &StaticSettings| self.default_factor(&[], file).replicas;
        let derived = match key {
            DEFAULT_REPLICATION_FACTOR => Some(factor(&StaticSettings::new()).to_string()),
            MIN_INSYNC_REPLICAS => Some(self.default_min_isr(factor(file)).to_string()),
            backup::ENABLE => Some(self.backs_up_by_default.to_string()),
            _ => None,
        };
        let default = derived.as_deref().or_else(|| settings::broker::lookup(key)?.default);
        synonyms.extend(default.map(|value| synonym(key, value, ConfigSource::Default)));
        synonyms
    }

    /// Returns the values of a topic setting in order of precedence, converted to the topic setting's unit.
    #[must_use]
    pub fn topic_setting(
        &self,
        topic: &str,
        key: &str,
        broker: BrokerId,
        file: &StaticSettings,
    ) -> Vec<ConfigSynonym> {
        let own = self.topic_override(topic, key);
        let mut synonyms: Vec<_> =
            own.map(|value| synonym(key, value, ConfigSource::DynamicTopic)).into_iter().collect();
        synonyms.extend(self.broker_level_values(topic::synonyms(key), None, broker, file));
        let derived = match key {
            MIN_INSYNC_REPLICAS => self.topic_override(topic, DEFAULT_MIN_ISR),
            backup::ENABLE if !self.backs_up_by_default => Some("false"),
            _ => None,
        };
        let default = derived.or_else(|| topic::lookup(key)?.default);
        synonyms.extend(default.map(|value| synonym(key, value, ConfigSource::Default)));
        synonyms
    }

    /// Returns the values of a group setting in order of precedence.
    #[must_use]
    pub fn group_setting(
        &self,
        group_id: &str,
        key: &str,
        broker: BrokerId,
        file: &StaticSettings,
    ) -> Vec<ConfigSynonym> {
        let settings = self.config(&ConfigResource::group(group_id));
        let own = settings.and_then(|settings| settings.get(key));
        let mut synonyms: Vec<_> =
            own.map(|value| synonym(key, value, ConfigSource::Group)).into_iter().collect();
        match group::synonym(key) {
            Some(broker_key) => synonyms.extend(self.broker_setting(broker_key, broker, file)),
            None => {
                let default = group::lookup(key).and_then(|setting| setting.default);
                synonyms.extend(default.map(|value| synonym(key, value, ConfigSource::Default)));
            }
        }
        if key == share::DELIVERY_LIMIT
            && let Some(topics) = settings.and_then(|settings| settings.get(share::TOPICS))
            && share::topic_names(topics).next().is_some()
            && let Some(default) = synonyms.last_mut()
        {
            share::QUEUE_DELIVERY_LIMIT.clone_into(&mut default.value);
        }
        synonyms
    }

    /// The effective value of a topic setting.
    #[must_use]
    pub fn topic_value(
        &self,
        topic: &str,
        key: &str,
        broker: BrokerId,
        file: &StaticSettings,
    ) -> Option<String> {
        self.topic_setting(topic, key, broker, file).into_iter().next().map(|winner| winner.value)
    }

    /// The value of a topic setting in a topic without an override.
    #[must_use]
    pub fn topic_default(&self, key: &str, broker: BrokerId, file: &StaticSettings) -> Option<String> {
        // No topic has the empty name.
        self.topic_value("", key, broker, file)
    }

    /// The effective value of a broker setting.
    #[must_use]
    pub fn broker_value(&self, key: &str, broker: BrokerId, file: &StaticSettings) -> Option<String> {
        self.broker_setting(key, broker, file).into_iter().next().map(|winner| winner.value)
    }

    /// The effective value of a topic setting, parsed as `T`.
    #[must_use]
    pub fn topic_config<T: Value>(
        &self,
        topic: &str,
        key: TopicKey<T>,
        broker: BrokerId,
        file: &StaticSettings,
    ) -> T {
        key.parse(self.topic_value(topic, key.name(), broker, file).as_deref())
    }

    /// The effective value of a broker setting, parsed as `T`.
    #[must_use]
    pub fn broker_config<T: Value>(&self, key: BrokerKey<T>, broker: BrokerId, file: &StaticSettings) -> T {
        key.parse(self.broker_value(key.name(), broker, file).as_deref())
    }

    /// The `min.insync.replicas` of the brokers' configuration files, once a controller has recorded it.
    #[must_use]
    pub fn static_min_insync_replicas(&self) -> Option<usize> {
        self.config(&ConfigResource::static_defaults())?.get(MIN_INSYNC_REPLICAS)?.parse().ok()
    }

    /// Returns the broker-level values of `keys` in order of precedence. If set, `only` replaces each key's
    /// name.
    fn broker_level_values(
        &self,
        keys: &[topic::Synonym],
        only: Option<&str>,
        broker: BrokerId,
        file: &StaticSettings,
    ) -> Vec<ConfigSynonym> {
        let mut own = self.config(&ConfigResource::broker(broker)).filter(|_| !broker.is_none());
        let mut file = Some(file);
        if keys.iter().any(|wanted| only.unwrap_or(wanted.key) == MIN_INSYNC_REPLICAS) {
            own = None;
            if let Some(recorded) = self.config(&ConfigResource::static_defaults()) {
                // A 1 is also recorded for files that set nothing, so it leaves the value to the default.
                file = (self.static_min_insync_replicas() != Some(1)).then_some(recorded);
            }
        }
        let all = self.config(&ConfigResource::all_brokers());
        let layers = [
            (own, ConfigSource::DynamicBroker),
            (all, ConfigSource::DynamicDefaultBroker),
            (file, ConfigSource::StaticBroker),
        ];
        let mut synonyms = Vec::new();
        for (settings, source) in layers {
            let Some(settings) = settings else { continue };
            synonyms.extend(keys.iter().filter_map(|wanted| {
                let key = only.unwrap_or(wanted.key);
                Some(synonym(key, &convert_unit(settings.get(key)?, wanted.factor), source))
            }));
        }
        synonyms
    }
}

fn synonym(key: &str, value: &str, source: ConfigSource) -> ConfigSynonym {
    ConfigSynonym { key: key.to_owned(), value: value.to_owned(), source }
}

/// Converts a synonym's value, for example from hours to milliseconds. Negative values mean "unlimited" in
/// every unit.
fn convert_unit(value: &str, factor: i64) -> String {
    if factor == 1 {
        return value.to_owned();
    }
    match value.trim().parse::<i64>() {
        Ok(number) if number >= 0 => number.saturating_mul(factor).to_string(),
        _ => value.to_owned(),
    }
}
