//! Converts a KafkaTopic to the spec of a Topic.

use crate::manifest::{Converted, Manifest};
use serde_json::{Value, json};

pub fn is_internal(topic: &Manifest) -> bool {
    topic.peek("/spec/topicName").as_str().is_some_and(|name| name.starts_with("__"))
}

/// `objection` gives the reason for leaving out a setting.
pub fn convert(
    topic: &mut Manifest,
    default_partitions: i64,
    objection: fn(&str, &str) -> Option<String>,
) -> Converted<Value> {
    let partitions = topic.integer("/spec/partitions", 1..=10_000)?.unwrap_or(default_partitions);
    Ok(json!({
        "topicName": topic.text("/spec/topicName")?,
        "partitions": partitions,
        "replicationFactor": topic.integer("/spec/replicas", 1..=15)?,
        "config": topic.strings("/spec/config", objection)?,
        "deletionPolicy": "Retain",
    }))
}
