//! Checks the labels and annotations of claims, of running pods and of the disruption budget.
//!
//! Kubernetes accepts a claim template with an invalid label, and refuses only the claim of the next broker.

use super::FieldError;
use crate::cluster::ClusterSpec;
use crate::names;
use std::collections::BTreeMap;

/// The operator and the volume controllers of Kubernetes keep their state under these prefixes.
const RESERVED: [&str; 4] =
    ["ottla.dev/", "pv.kubernetes.io/", "volume.kubernetes.io/", "volume.beta.kubernetes.io/"];
/// Half of Kubernetes' limit, which leaves room for the annotations of others.
const MAX_ANNOTATION_BYTES: usize = 128 << 10;

type Entries = BTreeMap<String, String>;

pub(super) fn check(spec: &ClusterSpec) -> Vec<FieldError> {
    let storage = &spec.storage;
    let mut invalid = object("spec.storage", &storage.labels, &storage.annotations);
    if storage.ephemeral && !(storage.labels.is_empty() && storage.annotations.is_empty()) {
        let reason = "ephemeral storage has no claims to label or annotate".to_owned();
        invalid.push(FieldError { field: "spec.storage".to_owned(), reason });
    }
    if let Some(budget) = &spec.disruption_budget {
        invalid.extend(object("spec.disruptionBudget", &budget.labels, &budget.annotations));
    }
    invalid.extend(pod_annotations(spec));
    invalid
}

fn pod_annotations(spec: &ClusterSpec) -> Vec<FieldError> {
    let error = |key: &String| {
        let reason = if spec.pod_template.annotations.contains_key(key) {
            "spec.podTemplate.annotations has this key too"
        } else if key == names::RESTARTED_AT {
            "this key is reserved for kubectl rollout restart"
        } else {
            key_error(key)?
        };
        Some(FieldError { field: format!("spec.podAnnotations[{key}]"), reason: reason.to_owned() })
    };
    let size = size_error(&spec.pod_annotations)
        .map(|reason| FieldError { field: "spec.podAnnotations".to_owned(), reason: reason.to_owned() });
    spec.pod_annotations.keys().filter_map(error).chain(size).collect()
}

pub(super) fn size_error(annotations: &Entries) -> Option<&'static str> {
    let bytes: usize = annotations.iter().map(|(key, value)| key.len() + value.len()).sum();
    (bytes > MAX_ANNOTATION_BYTES).then_some("must not exceed 128 KiB")
}

pub(super) fn object(path: &str, labels: &Entries, annotations: &Entries) -> Vec<FieldError> {
    let size = ("annotations".to_owned(), size_error(annotations));
    let labels = labels.iter().map(|(key, value)| (format!("labels[{key}]"), label_error(key, value)));
    let annotations = annotations.keys().map(|key| (format!("annotations[{key}]"), key_error(key)));
    let all = labels.chain(annotations).chain([size]);
    all.filter_map(|(field, reason)| {
        Some(FieldError { field: format!("{path}.{field}"), reason: reason?.to_owned() })
    })
    .collect()
}

fn label_error(key: &str, value: &str) -> Option<&'static str> {
    if names::labels("").contains_key(key) {
        return Some("this label is set by the operator");
    }
    key_error(key).or((!value.is_empty() && !is_label_name(value))
        .then_some("the value must have at most 63 letters and digits, with '-', '_' or '.' between them"))
}

pub(super) fn key_error(key: &str) -> Option<&'static str> {
    if RESERVED.iter().any(|prefix| key.starts_with(prefix)) {
        return Some("this prefix is reserved for the operator or for Kubernetes");
    }
    let is_valid = key
        .split_once('/')
        .map_or(is_label_name(key), |(domain, name)| is_domain(domain) && is_label_name(name));
    (!is_valid).then_some("the key must be a name of at most 63 characters, such as team or example.com/team")
}

pub(super) fn is_label_name(text: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    text.len() <= 63
        && text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|c| is_alphanumeric(c) || matches!(c, '-' | '_' | '.'))
}

fn is_domain(text: &str) -> bool {
    text.len() <= 253
        && !text.contains(|c: char| c == '_' || c.is_uppercase())
        && text.split('.').all(is_label_name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_pod_annotation_must_not_be_set_by_anything_else() {
        for (key, errors) in [
            ("karpenter.sh/do-not-disrupt", 0),
            ("both", 1),
            (names::RESTART_HASH, 1),
            (names::RESTARTED_AT, 1),
        ] {
            let spec = json!({"podAnnotations": {key: "true"}, "podTemplate": {"annotations": {"both": ""}}});
            assert_eq!(check(&serde_json::from_value(spec).unwrap()).len(), errors, "{key}");
        }
    }

    #[test]
    fn metadata_that_would_block_or_rebind_a_claim_is_refused() {
        let errors = |storage| check(&serde_json::from_value(json!({"storage": storage})).unwrap());
        for (storage, expected) in [
            (json!({"labels": {"team": "a b"}}), "the value"),
            (json!({"labels": {"a/b/c": ""}}), "the key"),
            (json!({"labels": {"app.kubernetes.io/name": "x"}}), "set by the operator"),
            (json!({"annotations": {"volume.kubernetes.io/selected-node": "x"}}), "reserved"),
            (json!({"annotations": {"a": "x".repeat(MAX_ANNOTATION_BYTES)}}), "128 KiB"),
            (json!({"ephemeral": true, "labels": {"a": "b"}}), "no claims"),
        ] {
            assert!(errors(storage)[0].reason.contains(expected), "{expected}");
        }
        assert_eq!(errors(json!({"labels": {"example.com/Team": ""}, "annotations": {"a": "b c"}})), []);
    }
}
