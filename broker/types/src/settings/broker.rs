//! Kafka's broker-level settings. Ottla's additions are in [`super::ottla`].

use super::tables::{cluster, coordinators, network, security, storage};
use super::{InvalidSetting, Setting};

pub(super) const TABLES: &[&[Setting]] =
    &[storage::ROWS, network::ROWS, coordinators::ROWS, security::ROWS, cluster::ROWS];

/// Every broker setting, ordered by subject and then by key.
pub fn all() -> impl Iterator<Item = &'static Setting> {
    TABLES.iter().flat_map(|rows| rows.iter())
}

/// Also finds those of Ottla's additions that the admin API can change.
#[must_use]
pub fn lookup(key: &str) -> Option<&'static Setting> {
    let of_kafka = TABLES.iter().find_map(|rows| {
        let found = rows.binary_search_by(|row| row.key.cmp(key)).ok()?;
        rows.get(found)
    });
    of_kafka.or_else(|| super::ottla::dynamic().find(|setting| setting.key == key))
}

/// The start of a key that applies to one listener, as in `listener.name.external.ssl.client.auth`.
pub const LISTENER_PREFIX: &str = "listener.name.";

/// Splits `listener.name.<scope>.<key>` into the scope and the definition of the key. The scope is the name of
/// a listener, optionally followed by a SASL mechanism.
#[must_use]
pub fn lookup_prefixed(key: &str) -> Option<(&str, &'static Setting)> {
    let rest = key.strip_prefix(LISTENER_PREFIX)?;
    let find = |key| lookup(key).or_else(|| super::ottla::per_listener(key));
    rest.match_indices('.').find_map(|(dot, _)| Some((&rest[..dot], find(&rest[dot + 1..])?)))
}

/// Checks that `key` is a broker setting and that `value` is valid for it.
pub fn validate(key: &str, value: &str) -> Result<(), InvalidSetting> {
    lookup(key).ok_or_else(|| InvalidSetting::UnknownKey { key: key.to_owned() })?.validate(value)
}

/// The beginnings of the keys that are dynamic in Kafka, but that Ottla reads only at startup.
const READ_AT_STARTUP: [&str; 6] =
    ["config.providers", "listener", "max.connections", "principal.builder.class", "sasl.", "ssl."];

/// The only setting that can be changed for one listener while the broker runs.
pub const CONNECTION_RATE: &str = "max.connection.creation.rate";

/// True if a dynamic value of `key` would feign a protection, whatever its update mode in Kafka.
#[must_use]
pub fn needs_restart(key: &str) -> bool {
    READ_AT_STARTUP.iter().any(|start| key.starts_with(start))
        && lookup_prefixed(key)
            .is_none_or(|(_, setting)| ![CONNECTION_RATE, "num.network.threads"].contains(&setting.key))
}
