//! Translates the spec of a Group into the settings of its group.

use crate::config::Properties;
use crate::group::{Group, Queue};
use crate::validate;
use ottla_types::share::{
    self, DEAD_LETTER_TOPIC, FILTER, KEY_ORDER, MAX_IN_FLIGHT, PAUSED, PREFETCH, QUEUE_DEFAULTS, TOPICS,
};
use std::collections::BTreeSet;

const MAX_TOPIC_NAME_BYTES: usize = 249;

/// Returns all settings that the resource manages, or all mistakes in them.
pub(super) fn wanted(group: &Group) -> Result<Properties, String> {
    let mut wanted = group.spec.config.clone();
    let mut mistakes: Vec<_> = validate::group_config(&wanted).iter().map(ToString::to_string).collect();
    if let Some(queue) = &group.spec.queue {
        for (field, key, value) in fields(queue, group.group_id()) {
            if wanted.contains_key(key) {
                mistakes
                    .push(format!("spec.config[{key}]: conflicts with spec.queue; use spec.queue.{field}"));
            }
            wanted.extend(value.map(|value| (key.to_owned(), value)));
        }
        for (key, value) in QUEUE_DEFAULTS {
            wanted.entry(key.to_owned()).or_insert_with(|| value.to_owned());
        }
        mistakes.extend(dead_letter_mistake(&wanted));
    }
    if mistakes.is_empty() { Ok(wanted) } else { Err(mistakes.join("; ")) }
}

/// The name, the setting and the value of each field.
fn fields(queue: &Queue, group_id: &str) -> [(&'static str, &'static str, Option<String>); 7] {
    let topics: BTreeSet<&str> = queue.topics.iter().map(String::as_str).collect();
    let dead_letter_topic = queue.dead_letter_topic.clone().unwrap_or_else(|| format!("dlq.{group_id}"));
    [
        ("topics", TOPICS, Some(Vec::from_iter(topics).join(","))),
        ("deadLetterTopic", DEAD_LETTER_TOPIC, Some(dead_letter_topic)),
        ("paused", PAUSED, queue.paused.as_ref().map(bool::to_string)),
        ("maxInFlight", MAX_IN_FLIGHT, queue.max_in_flight.as_ref().map(i32::to_string)),
        ("filter", FILTER, queue.filter.clone()),
        ("orderByKey", KEY_ORDER, queue.order_by_key.as_ref().map(bool::to_string)),
        ("prefetch", PREFETCH, queue.prefetch.as_ref().map(i32::to_string)),
    ]
}

/// The brokers would refuse these names too, but only after the operator has tried to create the topic.
fn dead_letter_mistake(wanted: &Properties) -> Option<String> {
    let name = dead_letter_topic(wanted)?;
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let mistake = if name.len() > MAX_TOPIC_NAME_BYTES || !name.bytes().all(is_legal) {
        "is not a valid topic name"
    } else if name.starts_with("__") {
        "is reserved for internal topics"
    } else if declared_topics(wanted).any(|topic| topic == name) {
        "is one of the queue's own topics"
    } else {
        return None;
    };
    Some(format!("spec.queue.deadLetterTopic: {name:?} {mistake}; choose another name"))
}

/// The dead-letter topic in the settings of a group. The brokers trim the name too.
#[must_use]
pub fn dead_letter_topic(config: &Properties) -> Option<&str> {
    config.get(DEAD_LETTER_TOPIC).map(|name| name.trim()).filter(|name| !name.is_empty())
}

pub(super) fn declared_topics(config: &Properties) -> impl Iterator<Item = &str> {
    share::topic_names(config.get(TOPICS).map_or("", String::as_str))
}
