//! Validates a group's settings against each other and the broker's bounds (Kafka's `GroupConfig`).

use super::validate_configs::invalid;
use ottla_metadata::{Image, StaticSettings};
use ottla_types::settings::group;
use ottla_types::share::{BACKOFF, MAX_BACKOFF};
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
        let [least, most] = group::bounds(key).map(|bound| Some((bound?, broker_value(bound?)?)));
        let allowed = || match (least, most) {
            (Some((_, least)), Some((_, most))) => format!("from {least} to {most}"),
            (Some((_, least)), None) => format!("at least {least}"),
            (None, most) => format!("at most {}", most.map_or(i64::MAX, |(_, most)| most)),
        };
        if let Some((bound, _)) = least.filter(|(_, least)| value < *least) {
            let allowed = allowed();
            return Err(invalid(format!(
                "{key} must be greater than or equal to {bound}; it can be {allowed}"
            )));
        }
        if let Some((bound, _)) = most.filter(|(_, most)| value > *most) {
            let allowed = allowed();
            return Err(invalid(format!("{key} must be less than or equal to {bound}; it can be {allowed}")));
        }
    }
    let effective = |key: &str| match after.get(key) {
        Some(value) => number(value),
        None => group::synonym(key).map_or_else(|| number(group::lookup(key)?.default?), broker_value),
    };
    if let Some(most) = effective(MAX_BACKOFF).filter(|most| effective(BACKOFF) > Some(*most)) {
        return Err(invalid(format!(
            "{BACKOFF} must be less than or equal to {MAX_BACKOFF}; it can be from 0 to {most} until you raise that"
        )));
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
