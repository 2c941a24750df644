//! Merges `spec.config` with the operator's settings, and splits the result into static and dynamic settings.

use crate::cluster::{Cluster, ClusterSpec};
use crate::listeners::{self, Listeners, SecretMount};
use crate::names;
use ottla_types::settings::{UpdateMode, broker};
use std::collections::BTreeMap;

/// Kafka configuration values by key.
pub type Properties = BTreeMap<String, String>;

/// The broker setting with which brokers of one rack get restart permits together.
pub(crate) const PERMIT_SAME_RACK: &str = "ottla.permit.same.rack";
/// The setting of a dedicated controller.
pub(crate) const QUORUM_ONLY: &str = "ottla.quorum.only";
/// This exceeds any cluster size, so brokers with empty volumes can never bootstrap a second quorum.
const UNREACHABLE_FOUNDING_BROKERS: i32 = 1000;
/// The part of the termination grace period that is reserved for the shutdown, after the wait for a permit.
const STOP_SECONDS: i64 = 40;

/// The effective broker configuration of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterConfig {
    /// The settings that all brokers share, and read only at startup.
    pub file: Properties,
    /// The static settings that are part of the restart hash.
    pub restart: Properties,
    /// The cluster-wide dynamic settings, which are applied through the admin API.
    pub dynamic: Properties,
    /// The files of the ConfigMap by name.
    pub files: BTreeMap<String, Properties>,
    /// The Secrets to which the settings refer.
    pub secrets: Vec<SecretMount>,
}

impl ClusterConfig {
    /// Adds the listeners. Brokers then differ in their advertised addresses, so each gets its own file.
    ///
    /// With `has_shared_readers`, `server.properties` remains unchanged for the pods that still read it.
    pub fn add_listeners(&mut self, cluster: &Cluster, listeners: &Listeners, has_shared_readers: bool) {
        if listeners::is_plaintext_only(cluster, listeners.inter_broker) {
            let settings = listeners::web::settings(cluster);
            for file in [&mut self.restart, &mut self.file].into_iter().chain(self.files.values_mut()) {
                file.extend(settings.clone());
            }
            return;
        }
        if !has_shared_readers {
            self.files.clear();
        }
        let settings = listeners.settings(cluster);
        self.restart.extend(settings.clone());
        self.file.extend(settings);
        self.secrets = listeners::secret_mounts(cluster, listeners.inter_broker.mode);
        let node_ip = format!("${{env:{}}}", names::NODE_IP_VARIABLE);
        for &broker in &listeners.brokers {
            let Some(advertised) = listeners.advertised(cluster, broker, &node_ip) else { continue };
            let mut file = self.file.clone();
            file.insert("advertised.listeners".to_owned(), advertised);
            self.files.insert(names::broker_config_file(&cluster.pod_name(broker)), file);
        }
        let command = listeners.inter_broker.command_config(cluster);
        self.files.extend(command.map(|file| (names::COMMAND_CONFIG_FILE.to_owned(), file)));
    }
}

/// The inputs of the configuration that are not part of the spec.
#[derive(Debug, Clone, Copy)]
pub struct ConfigInputs<'a> {
    pub cluster: &'a str,
    pub namespace: &'a str,
    /// The number of brokers that must all be empty to found the cluster, or `None` if it already exists.
    pub founders: Option<i32>,
    /// The number of brokers for which the defaults are chosen.
    pub brokers: i32,
}

/// Computes the effective configuration. `spec.config` overrides the operator's defaults.
#[must_use]
pub fn resolve(spec: &ClusterSpec, inputs: ConfigInputs<'_>) -> ClusterConfig {
    let mut config = ClusterConfig::default();
    for (key, value) in defaults(inputs.brokers.max(spec.replicas)).into_iter().chain(spec.config.clone()) {
        if is_dynamic(&key) {
            config.dynamic.insert(key, value);
        } else {
            config.restart.insert(key, value);
        }
    }
    config.file = config.restart.clone();
    // A broker would store this default in the topic, where it could not follow the size of the cluster. It stays
    // in `restart`, because a new hash would restart every broker.
    config.file.retain(|key, _| key != "transaction.state.log.min.isr" || spec.config.contains_key(key));
    config.file.extend(managed_settings(spec, inputs));
    config.files.insert(names::CONFIG_FILE.to_owned(), config.file.clone());
    config
}

/// True if the setting can be updated cluster-wide without a restart.
#[must_use]
pub fn is_dynamic(key: &str) -> bool {
    broker::lookup(key).is_some_and(|setting| setting.update == UpdateMode::ClusterWide)
        && !broker::needs_restart(key)
}

/// The default replication settings for a cluster of `replicas` brokers.
fn defaults(replicas: i32) -> Properties {
    let factor = replicas.clamp(1, 3);
    let in_sync = if factor == 3 { 2 } else { 1 };
    [
        ("default.replication.factor", factor),
        ("min.insync.replicas", in_sync),
        ("offsets.topic.replication.factor", factor),
        ("transaction.state.log.min.isr", in_sync),
        ("transaction.state.log.replication.factor", factor),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_string()))
    .into()
}

fn managed_settings(spec: &ClusterSpec, inputs: ConfigInputs<'_>) -> Properties {
    let ConfigInputs { cluster, namespace, founders, .. } = inputs;
    let kafka = names::KAFKA_PORT;
    let electorate = match founders {
        _ if spec.storage.ephemeral => spec.total_replicas(),
        // Brokers found a cluster with a majority, and the smallest majority of 2n - 1 is n.
        Some(all) => all.saturating_mul(2) - 1,
        None => UNREACHABLE_FOUNDING_BROKERS,
    };
    let permit_timeout_ms = (spec.pod_template.termination_grace_period_seconds - STOP_SECONDS).max(5) * 1000;
    [
        // An empty host means every IPv4 and IPv6 address.
        ("listeners", format!("PLAINTEXT://:{kafka}")),
        ("log.dirs", names::DATA_PATH.to_owned()),
        (
            "controller.quorum.bootstrap.servers",
            format!("{}.{namespace}.svc:{kafka}", names::headless(cluster)),
        ),
        ("ottla.founding.brokers", electorate.to_string()),
        ("ottla.http.listener", format!(":{}", names::HTTP_PORT)),
        ("ottla.shutdown.permit.timeout.ms", permit_timeout_ms.to_string()),
    ]
    .map(|(key, value)| (key.to_owned(), value))
    .into()
}

/// Renders settings in the Java properties format.
#[must_use]
pub fn properties(settings: &Properties) -> String {
    settings.iter().map(|(key, value)| format!("{}={}\n", escape(key, true), escape(value, false))).collect()
}

fn escape(text: &str, is_key: bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        match character {
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            '\\' => escaped.push_str("\\\\"),
            ' ' if is_key || at == 0 => escaped.push_str("\\ "),
            '=' | ':' if is_key => escaped.extend(['\\', character]),
            '#' | '!' if is_key && at == 0 => escaped.extend(['\\', character]),
            other => escaped.push(other),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inputs(is_founded: bool) -> ConfigInputs<'static> {
        ConfigInputs { cluster: "prod", namespace: "shop", founders: (!is_founded).then_some(3), brokers: 0 }
    }

    fn spec(json: serde_json::Value) -> ClusterSpec {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn dynamic_settings_are_not_in_the_file() {
        let spec = spec(serde_json::json!({
            "config": {"log.retention.ms": "1000", "num.partitions": "6", "ottla.log.format": "json"}
        }));
        let config = resolve(&spec, inputs(false));
        assert_eq!(config.dynamic["log.retention.ms"], "1000");
        assert_eq!(config.dynamic["min.insync.replicas"], "2");
        assert_eq!(config.file["num.partitions"], "6");
        assert_eq!(config.file["ottla.log.format"], "json");
        assert!(!config.file.contains_key("log.retention.ms"));
        assert_eq!(config.file["controller.quorum.bootstrap.servers"], "prod-brokers.shop.svc:9092");
    }

    #[test]
    fn the_spec_overrides_the_defaults() {
        let spec = spec(serde_json::json!({"replicas": 1, "config": {"default.replication.factor": "2"}}));
        let config = resolve(&spec, inputs(false));
        assert_eq!(config.file["default.replication.factor"], "2");
        assert_eq!(config.file["offsets.topic.replication.factor"], "1");
        assert_eq!(config.dynamic["min.insync.replicas"], "1");
    }

    #[test]
    fn bootstrapping_is_disabled_after_the_first_time_without_a_restart() {
        let spec = spec(serde_json::json!({}));
        let (new, founded) = (resolve(&spec, inputs(false)), resolve(&spec, inputs(true)));
        assert_eq!(new.file["ottla.founding.brokers"], "5");
        assert_eq!(founded.file["ottla.founding.brokers"], "1000");
        assert_eq!(new.restart, founded.restart);
    }

    #[test]
    fn a_properties_file_keeps_every_character() {
        let settings = [("a b".to_owned(), " x\\y\nz=1".to_owned())].into();
        assert_eq!(properties(&settings), "a\\ b=\\ x\\\\y\\nz=1\n");
    }
}
