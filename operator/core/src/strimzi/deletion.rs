//! Decides whether the deletion of a KafkaTopic deletes its topic. [`super::revocation`] does so for users.
//!
//! A finalizer holds the deleted source, so that the decision is made on the last state of the source and the Cluster.
//! With an owner reference, the garbage collector would miss a change that was made just before the deletion.

use super::counterpart::exemption;
use super::ownership::refers_to;
use super::status::is_observed;
use super::{CLUSTER_LABEL, COUNTERPART_LABEL, Claim, Kind};
use crate::dependent::Dependent;
use crate::topic::{DeletionPolicy, Topic};
use crate::user::User;
use kube::ResourceExt;
use kube::core::DynamicObject;
use serde_json::{Value, json};

const OWN_FINALIZER: &str = "ottla.dev/strimzi";
/// Nobody else would remove this finalizer once Strimzi is gone.
const STRIMZI_FINALIZER: &str = "strimzi.io/topic-operator";

/// The patches are merge patches. Each step must fail if its object has changed.
#[derive(Debug, PartialEq, Eq)]
pub enum DeletionStep {
    /// Changes the finalizers of the source.
    PatchSource(Value),
    /// Changes the deletion policy of the counterpart.
    PatchCounterpart(Value),
    /// Applies only if the spec of the Cluster is still the same.
    DeleteCounterpart,
}

/// `sources` are all of this kind. A KafkaUser only loses the finalizer that an earlier release has added.
#[must_use]
pub fn deletion_step(
    kind: Kind,
    source: &DynamicObject,
    existing: Option<&DynamicObject>,
    claim: &Claim<'_>,
    sources: &[DynamicObject],
) -> Option<DeletionStep> {
    let counterpart = existing.filter(|it| it.labels().contains_key(COUNTERPART_LABEL));
    let propagates = kind == Kind::Topic && propagates(source, counterpart, claim);
    let is_held = source.finalizers().iter().any(|name| name == OWN_FINALIZER);
    if let Some(counterpart) = counterpart.filter(|_| is_held && kind == Kind::Topic) {
        if propagates && is_deleted(source) {
            let is_handed_over = has_successor(source, sources);
            return delete(
                kind,
                counterpart,
                if is_handed_over { DeletionPolicy::Retain } else { DeletionPolicy::Delete },
            );
        }
        if !propagates && let Some(step) = set_policy(kind, counterpart, DeletionPolicy::Retain) {
            return Some(step);
        }
    }
    let mut finalizers = finalizers_with(source, OWN_FINALIZER, propagates && !is_deleted(source));
    finalizers.retain(|name| *name != STRIMZI_FINALIZER || matches!(claim, Claim::Foreign));
    let patch = json!({"metadata": {"resourceVersion": source.resource_version(), "finalizers": finalizers}});
    (finalizers != source.finalizers()).then_some(DeletionStep::PatchSource(patch))
}

pub(super) const fn is_deleted(object: &DynamicObject) -> bool {
    object.metadata.deletion_timestamp.is_some()
}

/// People pause a KafkaTopic to protect its records.
fn propagates(source: &DynamicObject, counterpart: Option<&DynamicObject>, claim: &Claim<'_>) -> bool {
    let Claim::Served(cluster, strimzi) = claim else { return false };
    // A Topic that an earlier KafkaTopic of this name has left behind may stand for another topic.
    let is_same_topic =
        counterpart.is_none_or(|it| it.data["spec"]["topicName"].as_str() == topic_name(source));
    strimzi.deletion_policy == DeletionPolicy::Delete
        && is_same_topic
        && exemption(Kind::Topic, source).is_none()
        && counterpart.is_none_or(|counterpart| refers_to(counterpart, cluster))
}

fn topic_name(source: &DynamicObject) -> Option<&str> {
    let named = source.data["status"]["topicName"].as_str().or(source.data["spec"]["topicName"].as_str());
    named.or(source.metadata.name.as_deref())
}

/// A KafkaTopic that is new or paused has no Topic yet that could protect the records.
fn has_successor(source: &DynamicObject, sources: &[DynamicObject]) -> bool {
    fn target(it: &DynamicObject) -> [Option<&str>; 3] {
        let cluster = it.labels().get(CLUSTER_LABEL).map(String::as_str);
        [topic_name(it), it.metadata.namespace.as_deref(), cluster]
    }
    let own = target(source);
    sources.iter().any(|other| !is_deleted(other) && target(other) == own)
}

pub(super) fn delete(
    kind: Kind,
    counterpart: &DynamicObject,
    policy: DeletionPolicy,
) -> Option<DeletionStep> {
    // A User applies its policy to its Secret, and to the record that revokes a team's access.
    let is_due = !is_deleted(counterpart) && (kind == Kind::Topic || is_observed(counterpart));
    set_policy(kind, counterpart, policy).or(is_due.then_some(DeletionStep::DeleteCounterpart))
}

fn set_policy(kind: Kind, counterpart: &DynamicObject, policy: DeletionPolicy) -> Option<DeletionStep> {
    if is_deleted(counterpart) || counterpart.data["spec"]["deletionPolicy"] == json!(policy) {
        return None;
    }
    // The reconcilers add their finalizers only while they reach the brokers.
    let name = if kind == Kind::Topic { Topic::FINALIZER } else { User::FINALIZER };
    let finalizers = finalizers_with(counterpart, name, policy == DeletionPolicy::Delete);
    Some(DeletionStep::PatchCounterpart(json!({
        "metadata": {"resourceVersion": counterpart.resource_version(), "finalizers": finalizers},
        "spec": {"deletionPolicy": policy},
    })))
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
