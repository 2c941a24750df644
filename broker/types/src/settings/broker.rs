//! Kafka's broker-level settings. Ottla's additions are in [`super::ottla`].

use super::tables::{cluster, coordinators, network, security, storage};
use super::{InvalidSetting, Setting};

pub(super) const TABLES: &[&[Setting]] =
    &[storage::ROWS, network::ROWS, coordinators::ROWS, security::ROWS, cluster::ROWS];

/// Every broker setting, ordered by subject and then by key.
pub fn all() -> impl Iterator<Item = &'static Setting> {
    TABLES.iter().flat_map(|rows| rows.iter())
}

#[must_use]
pub fn lookup(key: &str) -> Option<&'static Setting> {
    TABLES.iter().find_map(|rows| {
        let found = rows.binary_search_by(|row| row.key.cmp(key)).ok()?;
        rows.get(found)
    })
}

/// Checks that `key` is a broker setting and that `value` is valid for it.
pub fn validate(key: &str, value: &str) -> Result<(), InvalidSetting> {
    lookup(key).ok_or_else(|| InvalidSetting::UnknownKey { key: key.to_owned() })?.validate(value)
}
