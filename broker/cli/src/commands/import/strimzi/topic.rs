//! Converts a KafkaTopic to the spec of a Topic.

use super::settings;
use crate::commands::import::manifest::{Converted, Manifest, scalar};
use serde_json::{Value, json};

pub(super) fn is_internal(topic: &Manifest) -> bool {
    topic.peek("/spec/topicName").as_str().is_some_and(|name| name.starts_with("__"))
}

pub(super) fn convert(topic: &mut Manifest, kafka: &Value) -> Converted<Value> {
    let partitions = topic.integer("/spec/partitions", 1..=10_000)?.unwrap_or_else(|| {
        let default = scalar(&kafka["spec"]["kafka"]["config"]["num.partitions"]);
        let assumed = default.and_then(|text| text.parse().ok()).unwrap_or(1);
        topic.note(format!("spec.partitions is missing; check that the topic has {assumed}"));
        assumed
    });
    if topic.take("/metadata/annotations/strimzi.io~1managed") == "false" {
        topic.note("Strimzi does not apply this spec, but Ottla will; compare it with the topic");
    }
    Ok(json!({
        "topicName": topic.text("/spec/topicName")?,
        "partitions": partitions,
        "replicationFactor": topic.integer("/spec/replicas", 1..=15)?,
        "config": topic.strings("/spec/config", settings::of_topic)?,
        "deletionPolicy": "Retain",
    }))
}
