//! Decides whether the deletion of a KafkaTopic deletes its records.
//!
//! The Topic has the policy `Retain` and no owner. A finalizer holds the deleted KafkaTopic, so that the decision is made
//! on its last state. The garbage collector would miss an annotation that was added just before the deletion.

use super::counterpart::exemption;
use super::{COUNTERPART_LABEL, Claim, Kind};
use crate::dependent::Dependent;
use crate::topic::{DeletionPolicy, Topic};
use kube::ResourceExt;
use kube::core::DynamicObject;
use serde_json::{Value, json};

const OWN_FINALIZER: &str = "ottla.dev/strimzi-topic";
/// Nobody else would remove this finalizer once Strimzi is gone.
const STRIMZI_FINALIZER: &str = "strimzi.io/topic-operator";

/// Each step has a merge patch, which fails if its object has changed.
#[derive(Debug, PartialEq, Eq)]
pub enum DeletionStep {
    /// Changes the finalizers of the KafkaTopic.
    PatchSource(Value),
    /// Patches the Topic, and then deletes it.
    DeleteTopic(Value),
    /// Undoes the patch of a deletion that was interrupted, and is no longer wanted.
    RetainTopic(Value),
}

#[must_use]
pub fn deletion_step(
    source: &DynamicObject,
    existing: Option<&DynamicObject>,
    claim: &Claim<'_>,
) -> Option<DeletionStep> {
    let topic = existing.filter(|topic| topic.labels().contains_key(COUNTERPART_LABEL));
    let is_deleted = source.metadata.deletion_timestamp.is_some();
    let deletes_records = deletes_records(source, topic, claim);
    let is_held = source.finalizers().iter().any(|name| name == OWN_FINALIZER);
    if let Some(topic) = topic.filter(|_| is_held && is_deleted) {
        if deletes_records {
            let step = DeletionStep::DeleteTopic(policy_patch(topic, DeletionPolicy::Delete));
            return topic.metadata.deletion_timestamp.is_none().then_some(step);
        }
        if topic.data["spec"]["deletionPolicy"] == json!(DeletionPolicy::Delete) {
            return Some(DeletionStep::RetainTopic(policy_patch(topic, DeletionPolicy::Retain)));
        }
    }
    let mut finalizers = finalizers_with(source, OWN_FINALIZER, deletes_records && !is_deleted);
    finalizers.retain(|name| *name != STRIMZI_FINALIZER || matches!(claim, Claim::Foreign));
    let patch = json!({"metadata": {"resourceVersion": source.resource_version(), "finalizers": finalizers}});
    (finalizers != source.finalizers()).then_some(DeletionStep::PatchSource(patch))
}

fn deletes_records(source: &DynamicObject, topic: Option<&DynamicObject>, claim: &Claim<'_>) -> bool {
    let Claim::Served(cluster, strimzi) = claim else { return false };
    strimzi.deletion_policy == DeletionPolicy::Delete
        && exemption(Kind::Topic, source).is_none()
        && topic.is_none_or(|topic| super::ownership::refers_to(topic, cluster))
}

fn policy_patch(topic: &DynamicObject, policy: DeletionPolicy) -> Value {
    let finalizers = finalizers_with(topic, Topic::FINALIZER, policy == DeletionPolicy::Delete);
    json!({
        "metadata": {"resourceVersion": topic.resource_version(), "finalizers": finalizers},
        "spec": {"deletionPolicy": policy},
    })
}

fn finalizers_with<'a>(object: &'a DynamicObject, name: &'a str, is_wanted: bool) -> Vec<&'a str> {
    let mut all = Vec::from_iter(object.finalizers().iter().map(String::as_str));
    if !is_wanted {
        all.retain(|other| *other != name);
    } else if !all.contains(&name) {
        all.push(name);
    }
    all
}
