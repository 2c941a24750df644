//! Validates a group's settings against each other and the broker's bounds (Kafka's `GroupConfig`).

use super::validate_configs::invalid;
use ottla_metadata::{Image, StaticSettings};
use ottla_types::settings::group;
use ottla_types::{ApiError, BrokerId};
use std::collections::BTreeMap;

/// Checks the complete new settings of a group, each of which is already valid by itself.
pub(super) fn check(
    image: &Image,
    file: &StaticSettings,
    group_id: &str,
    after: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let number = |text: &str| text.trim().parse::<i64>().ok();
    let broker_value = |key: &str| number(&image.broker_value(key, BrokerId::NONE, file)?);
    for (key, value) in after {
        let Some(value) = number(value) else { continue };
        let [least, most] = group::bounds(key);
        if let Some(bound) = least.filter(|bound| broker_value(bound).is_some_and(|least| value < least)) {
            return Err(invalid(format!("{key} must be greater than or equal to {bound}")));
        }
        if let Some(bound) = most.filter(|bound| broker_value(bound).is_some_and(|most| value > most)) {
            return Err(invalid(format!("{key} must be less than or equal to {bound}")));
        }
    }
    let effective = |key: &str| match after.get(key) {
        Some(value) => number(value),
        None => group::synonym(key).map_or_else(|| number(group::lookup(key)?.default?), broker_value),
    };
    let (backoff, max_backoff) = ("ottla.share.retry.backoff.ms", "ottla.share.retry.backoff.max.ms");
    if effective(backoff) > effective(max_backoff) {
        return Err(invalid(format!("{backoff} must be less than or equal to {max_backoff}")));
    }
    for kind in ["consumer", "share", "streams"] {
        let (session, heartbeat) =
            (format!("{kind}.session.timeout.ms"), format!("{kind}.heartbeat.interval.ms"));
        let touched = after.contains_key(&session) || after.contains_key(&heartbeat);
        if touched && effective(&session) <= effective(&heartbeat) {
            return Err(invalid(format!("{session} must be greater than {heartbeat} (group {group_id})")));
        }
    }
    Ok(())
}
