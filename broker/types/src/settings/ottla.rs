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

/// The settings that can be changed while the broker runs.
pub fn dynamic() -> impl Iterator<Item = &'static Setting> {
    all().filter(|setting| setting.update != super::UpdateMode::ReadOnly)
}
