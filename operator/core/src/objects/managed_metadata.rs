//! The labels and annotations that the spec puts on existing claims and pods.
//!
//! The StatefulSet controller copies them to new objects and becomes their field manager, so server-side apply
//! could not remove them. An annotation lists their keys instead, and all other keys are left alone.

use crate::cluster::{ClusterSpec, Storage};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The annotation whose value is [`Keys`] as JSON.
const MANAGED_KEYS: &str = "ottla.dev/managed-keys";

type Entries = BTreeMap<String, String>;

#[derive(Default, Deserialize)]
struct Keys {
    labels: Vec<String>,
    annotations: Vec<String>,
}

/// The labels and annotations of a claim or a pod that stem from the spec.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ManagedMetadata {
    labels: Entries,
    annotations: Entries,
}

impl ManagedMetadata {
    #[must_use]
    pub fn of_claims(storage: &Storage) -> Self {
        Self { labels: storage.labels.clone(), annotations: storage.annotations.clone() }
    }

    #[must_use]
    pub fn of_pods(spec: &ClusterSpec) -> Self {
        Self { labels: Entries::new(), annotations: spec.pod_annotations.clone() }
    }

    /// Reads the managed entries of an object or a template.
    #[must_use]
    pub fn observed(object: &ObjectMeta) -> Self {
        let listed = object.annotations.as_ref().and_then(|all| all.get(MANAGED_KEYS));
        let keys: Keys = listed.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let pick = |all: &Option<Entries>, keys: &[String]| {
            all.clone().into_iter().flatten().filter(|(key, _)| keys.contains(key)).collect()
        };
        Self {
            labels: pick(&object.labels, &keys.labels),
            annotations: pick(&object.annotations, &keys.annotations),
        }
    }

    /// The JSON merge patch that gives an object these entries in place of `current`.
    #[must_use]
    pub fn patch(&self, current: &Self) -> Value {
        let replace = |old: Entries, new: Entries| -> BTreeMap<String, Option<String>> {
            let removed = old.into_keys().map(|key| (key, None));
            removed.chain(new.into_iter().map(|(key, value)| (key, Some(value)))).collect()
        };
        json!({"metadata": {
            "labels": replace(current.labels.clone(), self.labels.clone()),
            "annotations": replace(current.stored_annotations(), self.stored_annotations()),
        }})
    }

    pub(super) fn template(&self, selector: Entries) -> ObjectMeta {
        ObjectMeta {
            labels: Some(self.labels.clone().into_iter().chain(selector).collect()),
            annotations: Some(self.stored_annotations()).filter(|all| !all.is_empty()),
            ..ObjectMeta::default()
        }
    }

    /// The format must never change, because the claim template of a StatefulSet is immutable.
    pub(super) fn stored_annotations(&self) -> Entries {
        let mut all = self.annotations.clone();
        if *self != Self::default() {
            let keys = |entries: &Entries| entries.keys().cloned().collect::<Value>();
            let listed = json!({"annotations": keys(&self.annotations), "labels": keys(&self.labels)});
            all.insert(MANAGED_KEYS.to_owned(), listed.to_string());
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_of_the_spec_are_removed_from_a_claim() {
        let storage = json!({"labels": {"team": "data"}, "annotations": {"backup": "daily"}});
        let wanted = ManagedMetadata::of_claims(&serde_json::from_value(storage).unwrap());
        let observed = ManagedMetadata::observed(&wanted.template([("other".into(), "x".into())].into()));
        assert_eq!(observed, wanted);
        let removal = json!({"labels": {"team": null}, "annotations": {"backup": null, MANAGED_KEYS: null}});
        assert_eq!(ManagedMetadata::default().patch(&observed)["metadata"], removal);
        assert_eq!(ManagedMetadata::default().template(Entries::new()).annotations, None);
    }
}
