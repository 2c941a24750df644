//! Validation that the CRD schema cannot express. All errors of a resource are reported together.

mod authorities;
pub mod bucket_secrets;
mod listeners;
mod metadata;
mod pod_template;
mod pools;
mod schema_registry;
mod strimzi;
mod text;
mod tiered_storage;
mod web_ports;

use crate::cluster::{Cluster, ClusterSpec, RestartUnit};
use crate::config::{PERMIT_SAME_RACK, QUORUM_ONLY};
use ottla_types::settings::{InvalidSetting, broker, group, ottla, topic};
use ottla_types::share::{FILTER, TOPICS};
use std::collections::BTreeMap;

/// A validation error in one field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct FieldError {
    /// The field path, such as `spec.config[num.partitions]`.
    pub field: String,
    pub reason: String,
}

/// Validates the config, the listeners and the pod template of a Cluster.
#[must_use]
pub fn cluster(cluster: &Cluster) -> Vec<FieldError> {
    let spec = &cluster.spec;
    let mut config = spec.config.clone();
    let mut invalid = Vec::new();
    // These are reported without their values, which the errors below would quote.
    config.retain(|key, _| {
        let Some(reason) = forbidden_setting(spec, key) else { return true };
        invalid.push(FieldError { field: format!("spec.config[{key}]"), reason: reason.to_owned() });
        false
    });
    invalid.extend(settings(&config, |key, value| {
        // The broker validates `ottla.*` settings itself at startup.
        let name = broker::lookup_prefixed(key).map_or(key, |(_, setting)| setting.key);
        if key.starts_with("ottla.") || ottla::per_listener(name).is_some() {
            Ok(())
        } else {
            broker::validate(key, value)
        }
    }));
    invalid.extend(listeners::check(spec));
    invalid.extend(listeners::check_choices(cluster));
    invalid.extend(web_ports::check(spec));
    invalid.extend(schema_registry::check(spec));
    invalid.extend(tiered_storage::check(spec));
    invalid.extend(metadata::check(spec));
    invalid.extend(authorities::check(cluster));
    invalid.extend(pools::check(spec));
    invalid.extend(strimzi::check(cluster));
    invalid.extend(text::check(spec));
    invalid.extend(pod_template::check(cluster));
    invalid
}

fn forbidden_setting(spec: &ClusterSpec, key: &str) -> Option<&'static str> {
    const MANAGED: [&str; 14] = [
        "allow.everyone.if.no.acl.found",
        "authorizer.",
        "config.providers",
        "listener.security.protocol.map",
        "ottla.inter.broker.",
        "ottla.tls.crl.",
        "sasl.enabled.mechanisms",
        "sasl.mechanism.",
        "security.inter.broker.protocol",
        "ssl.client.auth",
        "ssl.keystore.",
        "ssl.principal.mapping.rules",
        "ssl.truststore.",
        "super.users",
    ];
    if key == PERMIT_SAME_RACK && spec.rollout.restart_by == RestartUnit::Zone {
        return Some("the operator derives this from spec.rollout.restartBy");
    }
    if tiered_storage::is_managed(spec, key) {
        return Some("the operator derives this from spec.tieredStorage");
    }
    if key == QUORUM_ONLY {
        return Some("the operator derives this from the roles in spec.pools");
    }
    // The mechanism may follow the name of the listener, as in `listener.name.a.plain.sasl.jaas.config`.
    let unprefixed = key.strip_prefix("listener.name.").unwrap_or(key);
    let mut keys = std::iter::successors(Some(unprefixed), |key| Some(key.split_once('.')?.1));
    if keys
        .clone()
        .any(|key| broker::lookup(key).or(ottla::lookup(key)).is_some_and(|setting| setting.is_sensitive()))
    {
        return Some("secrets cannot be set here, because the settings are stored in a ConfigMap");
    }
    let is_managed = keys.any(|key| MANAGED.iter().any(|managed| key.starts_with(managed)));
    (is_managed && (spec.listeners.is_some() || spec.needs_certificates()))
        .then_some("the operator derives this from spec.listeners, spec.tls and spec.authorization")
}

/// Validates a topic config with the same rules as the brokers.
#[must_use]
pub fn topic_config(config: &BTreeMap<String, String>) -> Vec<FieldError> {
    settings(config, topic::validate)
}

/// Validates a group config. Only the brokers know the bounds that their own settings add.
pub(crate) fn group_config(config: &BTreeMap<String, String>) -> Vec<FieldError> {
    /// One Group must not make a request too large for the others in its batch.
    const MAX_VALUE_BYTES: usize = 255;
    const MAX_LIST_BYTES: usize = 16_000;
    settings(config, |key, value| {
        let setting = group::lookup(key).ok_or_else(|| InvalidSetting::UnknownKey { key: key.to_owned() })?;
        let max_bytes = if matches!(key, FILTER | TOPICS) { MAX_LIST_BYTES } else { MAX_VALUE_BYTES };
        if value.len() > max_bytes {
            let value = value.chars().take(20).chain("...".chars()).collect();
            let reason = format!("has more than {max_bytes} bytes");
            return Err(InvalidSetting::InvalidValue { key: setting.key, value, reason });
        }
        setting.validate(value)
    })
}

fn settings(
    config: &BTreeMap<String, String>,
    check: impl Fn(&str, &str) -> Result<(), InvalidSetting>,
) -> Vec<FieldError> {
    let invalid = |(key, value): (&String, &String)| {
        let error = check(key, value).err()?;
        let reason = match error {
            InvalidSetting::UnknownKey { .. } => "there is no such setting".to_owned(),
            InvalidSetting::InvalidValue { value, reason, .. } => format!("{value:?} {reason}"),
        };
        Some(FieldError { field: format!("spec.config[{key}]"), reason })
    };
    config.iter().filter_map(invalid).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_errors_are_reported_together() {
        let spec = serde_json::json!({
            "config": {"num.partitions": "many", "no.such.key": "1", "log.retention.ms": "5", "ottla.x": "y"}
        });
        let found = cluster(&Cluster::new("a", serde_json::from_value(spec).unwrap()));
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        assert_eq!(
            found,
            [
                "spec.config[no.such.key]: there is no such setting",
                "spec.config[num.partitions]: \"many\" is not a whole number"
            ]
        );
    }

    #[test]
    fn secrets_and_managed_security_settings_are_refused_without_their_values() {
        let errors = |spec| {
            let found = cluster(&Cluster::new("a", serde_json::from_value(spec).unwrap()));
            found.iter().map(ToString::to_string).collect::<String>()
        };
        for key in ["ssl.key.password", "listener.name.a.plain.sasl.jaas.config"] {
            let error = errors(serde_json::json!({"config": {key: "hunter2"}}));
            assert!(error.contains("secrets cannot be set here") && !error.contains("hunter2"), "{error}");
        }
        for key in ["super.users", "listener.name.a.ssl.principal.mapping.rules"] {
            let error = errors(serde_json::json!({"tls": {}, "config": {key: "DEFAULT"}}));
            assert!(error.contains("the operator derives this"), "{error}");
        }
        assert_eq!(errors(serde_json::json!({"tls": {}, "config": {"connections.max.reauth.ms": "5"}})), "");
    }

    #[test]
    fn a_topic_accepts_the_settings_of_queues() {
        let config = [
            ("errors.deadletterqueue.group.enable", "true"),
            ("ottla.delivery.max.delay.ms", "60000"),
            ("ottla.delivery.ttl.enable", "true"),
        ];
        assert_eq!(topic_config(&config.map(|(key, value)| (key.to_owned(), value.to_owned())).into()), []);
    }

    #[test]
    fn a_topics_settings_are_checked_as_the_brokers_do() {
        let config = [("retention.ms".to_owned(), "-5".to_owned())].into();
        assert_eq!(topic_config(&config)[0].field, "spec.config[retention.ms]");
        assert!(topic_config(&[("retention.ms".to_owned(), "5".to_owned())].into()).is_empty());
    }
}
