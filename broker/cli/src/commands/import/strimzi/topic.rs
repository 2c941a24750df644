//! Converts a KafkaTopic, and notes what the result assumes.

use ottla_strimzi::manifest::{Converted, Manifest, scalar};
use ottla_strimzi::settings;
use serde_json::Value;

pub(super) fn convert(topic: &mut Manifest, kafka: &Value) -> Converted<Value> {
    let default = scalar(&kafka["spec"]["kafka"]["config"]["num.partitions"]);
    let assumed = default.and_then(|text| text.parse().ok()).unwrap_or(1);
    if topic.peek("/spec/partitions").is_null() {
        topic.note(format!("spec.partitions is missing; check that the topic has {assumed}"));
    }
    if topic.take("/metadata/annotations/strimzi.io~1managed") == "false" {
        topic.note("Strimzi does not apply this spec, but Ottla will; compare it with the topic");
    }
    ottla_strimzi::topic::convert(topic, assumed, settings::of_topic)
}
