//! Gives the reason why a setting cannot be in the `config` of a Cluster or a Topic.

use ottla_types::settings::{Effect, Setting, broker, topic, unkept_promise};

/// The beginnings of the keys that describe identities, addresses, directories and logins.
const MANAGED: &str = "advertised. authorizer. broker.id broker.rack config.providers controller. inter.broker.listener \
    listener log.dir metadata.log.dir node.id principal. process.roles sasl.enabled. sasl.mechanism. security. \
    ssl.client.auth ssl.keystore. ssl.principal. ssl.truststore. super.users";

pub fn of_broker(key: &str, value: &str) -> Option<String> {
    if MANAGED.split(' ').any(|start| key.starts_with(start)) {
        return Some("the operator manages it".to_owned());
    }
    objection(broker::lookup(key), value)
}

pub fn of_topic(key: &str, value: &str) -> Option<String> {
    if key.ends_with(".throttled.replicas") {
        return Some("it names the brokers of the original".to_owned());
    }
    objection(topic::lookup(key), value)
}

/// Like [`of_topic`], but keeps a mistyped key or value, so that its Topic is refused. Leaving it out would reset
/// the setting of a live topic, and could thus delete records.
pub fn of_served_topic(key: &str, value: &str) -> Option<String> {
    const REMOVED_FROM_KAFKA: [&str; 3] =
        ["message.downconversion.enable", "message.format.version", "message.timestamp.difference.max.ms"];
    let is_valid = REMOVED_FROM_KAFKA.contains(&key)
        || topic::lookup(key).is_some_and(|setting| {
            setting.violation(value).is_none() && !value.contains("${")
                || unkept_promise(setting.key, value).is_some()
        });
    of_topic(key, value).filter(|_| is_valid)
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
