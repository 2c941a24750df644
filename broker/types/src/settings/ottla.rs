//! Broker settings that Kafka does not have. All start with `ottla.`.

use super::{Setting, tables};

/// Every Ottla setting, ordered by key.
pub fn all() -> impl Iterator<Item = &'static Setting> {
    tables::ottla::ROWS.iter()
}

#[must_use]
pub fn lookup(key: &str) -> Option<&'static Setting> {
    all().find(|setting| setting.key == key)
}

/// Finds a setting that can have the prefix of a listener.
#[must_use]
pub fn per_listener(key: &str) -> Option<&'static Setting> {
    lookup(key)
        .filter(|_| ["ottla.tls.crl.", "ottla.oauthbearer.jwks."].iter().any(|start| key.starts_with(start)))
}

/// The settings that can be changed while the broker runs.
pub fn dynamic() -> impl Iterator<Item = &'static Setting> {
    all().filter(|setting| setting.update != super::UpdateMode::ReadOnly)
}
