//! Validates the settings of share groups and dead-letter topics beyond their types.

use super::topics::names;
use super::validate_configs::invalid;
use ottla_metadata::{Image, StaticSettings};
use ottla_queues_core::{Filter, OffsetReset, dead_letter, declared_topics, groups_with, is_fifo};
use ottla_types::share::{DEAD_LETTER_TOPIC, FILTER, TOPICS, topic_names};
use ottla_types::{ApiError, BrokerId, ErrorCode, broker_key, is_internal_topic};
use std::collections::BTreeMap;

const MAX_DECLARED_TOPICS: usize = 100;

/// Checks a new value of any setting.
pub(super) fn check(image: &Image, file: &StaticSettings, key: &str, value: &str) -> Result<(), ApiError> {
    match (key, value.trim()) {
        ("share.auto.offset.reset", value) if OffsetReset::parse(value).is_none() => {
            Err(invalid(format!("{key} must be latest, earliest or by_duration:PnDTnHnMnS, not {value}")))
        }
        (DEAD_LETTER_TOPIC, name) if !name.is_empty() => check_topic_name(image, file, name),
        (FILTER, text) => {
            Filter::parse(text).map(drop).map_err(|error| invalid(format!("{FILTER}: {error}")))
        }
        (TOPICS, list) => check_declared_topics(list),
        _ => Ok(()),
    }
}

/// More partitions would move the message groups of a FIFO queue away from their order and their deduplication ids.
pub(super) fn check_growth(image: &Image, topic: &str) -> Result<(), ApiError> {
    let reads_it = |group| declared_topics(image, group).any(|name| name == topic);
    let Some(queue) = groups_with(image, TOPICS).find(|group| is_fifo(image, group) && reads_it(*group))
    else {
        return Ok(());
    };
    let message =
        format!("More partitions would break the order of the FIFO queue {queue}; create a new queue.");
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

fn check_declared_topics(list: &str) -> Result<(), ApiError> {
    if topic_names(list).count() > MAX_DECLARED_TOPICS {
        return Err(invalid(format!("{TOPICS} can name at most {MAX_DECLARED_TOPICS} topics")));
    }
    for name in topic_names(list) {
        if is_internal_topic(name) {
            return Err(invalid(format!("{TOPICS} must not name the internal topic {name}")));
        }
        names::check(name)
            .map_err(|error| invalid(format!("{TOPICS}: {}", error.message.unwrap_or_default())))?;
    }
    Ok(())
}

/// A declared queue needs a dead-letter topic that works. Other groups may name theirs before it exists, and a topic
/// that has become unusable does not prevent other changes, such as a pause.
pub(super) fn check_queue(
    image: &Image,
    file: &StaticSettings,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let text = |key| after.get(key).map_or("", |value| value.trim());
    let letters = text(DEAD_LETTER_TOPIC);
    let is_unchanged = [TOPICS, DEAD_LETTER_TOPIC].iter().all(|key| before.get(*key) == after.get(*key));
    if is_unchanged || letters.is_empty() || text(TOPICS).is_empty() {
        return Ok(());
    }
    if topic_names(text(TOPICS)).any(|name| name == letters) {
        return Err(invalid(format!("{DEAD_LETTER_TOPIC} must not be one of {TOPICS}")));
    }
    dead_letter::check_topic(image, file, letters)
        .map_err(|reason| invalid(format!("{DEAD_LETTER_TOPIC} cannot be {letters}: {reason}")))
}

fn check_topic_name(image: &Image, file: &StaticSettings, name: &str) -> Result<(), ApiError> {
    let prefix: String =
        image.broker_config(broker_key!("errors.deadletterqueue.topic.name.prefix"), BrokerId::NONE, file);
    if name.starts_with("__") {
        return Err(invalid(format!("{DEAD_LETTER_TOPIC} must not start with __")));
    }
    // Under an SQS redrive policy, any queue can take the dead jobs of another.
    let is_queue =
        || groups_with(image, TOPICS).any(|group| declared_topics(image, group).any(|own| own == name));
    if !name.starts_with(&prefix) && !is_queue() {
        return Err(invalid(format!(
            "{DEAD_LETTER_TOPIC} must start with {prefix} (errors.deadletterqueue.topic.name.prefix), or be a queue's topic"
        )));
    }
    names::check(name)
        .map_err(|error| invalid(format!("{DEAD_LETTER_TOPIC}: {}", error.message.unwrap_or_default())))
}
