//! Validates the settings of share groups and dead-letter topics beyond their types.

use super::error::ApiError;
use super::topics::names;
use super::validate_configs::invalid;
use crate::metadata::feature::{DEAD_LETTERS, SHARE_GROUPS, SHARE_VERSION};
use crate::metadata::{Image, StaticSettings};
use crate::share::OffsetReset;
use ottla_types::share::DEAD_LETTER_TOPIC;
use ottla_types::{BrokerId, broker_key};

/// Checks a new value of any setting. Older brokers do not know some keys, so these need a feature level.
pub(super) fn check(image: &Image, file: &StaticSettings, key: &str, value: &str) -> Result<(), ApiError> {
    let levels = [
        ("errors.deadletterqueue.", DEAD_LETTERS),
        ("ottla.share.", SHARE_GROUPS),
        ("ottla.delivery.", SHARE_GROUPS),
    ];
    if let Some((_, level)) =
        levels.iter().find(|(prefix, level)| key.starts_with(prefix) && image.feature(SHARE_VERSION) < *level)
    {
        return Err(invalid(format!(
            "{key} requires {SHARE_VERSION} {level}. Once all brokers are upgraded, run \
             `ottla cluster features --set {SHARE_VERSION}={level}`."
        )));
    }
    match (key, value.trim()) {
        ("share.auto.offset.reset", value) if OffsetReset::parse(value).is_none() => {
            Err(invalid(format!("{key} must be latest, earliest or by_duration:PnDTnHnMnS, not {value}")))
        }
        (DEAD_LETTER_TOPIC, name) if !name.is_empty() => check_topic_name(image, file, name),
        _ => Ok(()),
    }
}

fn check_topic_name(image: &Image, file: &StaticSettings, name: &str) -> Result<(), ApiError> {
    let prefix: String =
        image.broker_config(broker_key!("errors.deadletterqueue.topic.name.prefix"), BrokerId::NONE, file);
    if name.starts_with("__") {
        return Err(invalid(format!("{DEAD_LETTER_TOPIC} must not start with __")));
    }
    if !name.starts_with(&prefix) {
        return Err(invalid(format!(
            "{DEAD_LETTER_TOPIC} must start with {prefix} (errors.deadletterqueue.topic.name.prefix)"
        )));
    }
    names::check(name)
        .map_err(|error| invalid(format!("{DEAD_LETTER_TOPIC}: {}", error.message.unwrap_or_default())))
}
