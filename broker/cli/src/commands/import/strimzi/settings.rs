//! Gives the reason why a setting cannot be in the `config` of a Cluster or a Topic.

use ottla_types::settings::{Effect, Setting, broker, topic, unkept_promise};

/// The beginnings of the keys that describe identities, addresses, directories and logins.
const MANAGED: &str = "advertised. authorizer. broker.id broker.rack config.providers controller. inter.broker.listener \
    listener log.dir metadata.log.dir node.id principal. process.roles sasl.enabled. sasl.mechanism. security. \
    ssl.client.auth ssl.keystore. ssl.principal. ssl.truststore. super.users";

pub(super) fn of_broker(key: &str, value: &str) -> Option<String> {
    if MANAGED.split(' ').any(|start| key.starts_with(start)) {
        return Some("the operator manages it".to_owned());
    }
    objection(broker::lookup(key), value)
}

pub(super) fn of_topic(key: &str, value: &str) -> Option<String> {
    if key.ends_with(".throttled.replicas") {
        return Some("it names the brokers of the original".to_owned());
    }
    objection(topic::lookup(key), value)
}

fn objection(setting: Option<&Setting>, value: &str) -> Option<String> {
    let why = match setting {
        None => "Ottla has no such setting",
        Some(setting) if setting.is_sensitive() || value.contains("${") => "it is a secret or a placeholder",
        Some(setting) => match unkept_promise(setting.key, value) {
            Some(why) => why,
            None if setting.effect != Effect::Applied => "it has no effect in Ottla",
            None => return setting.violation(value).map(|reason| format!("it {reason}")),
        },
    };
    Some(why.to_owned())
}
