//! Translates Strimzi's KafkaTopic and KafkaUser into the specs of a Topic and a User.
//!
//! `ottla import strimzi` prints the results, and the operator keeps them up to date for a Cluster with
//! `spec.strimzi`. The crate works on JSON, so that the CLI needs no Kubernetes libraries.

pub mod manifest;
pub mod settings;
pub mod topic;
pub mod user;

/// Argo CD and Flux would prune an object that has their labels and is not in their manifests.
pub fn foreign_label(key: &str, _value: &str) -> Option<String> {
    let owners = ["strimzi.io/", "app.kubernetes.io/", "argoproj.io/", "fluxcd.io/", "helm.sh/"];
    owners
        .iter()
        .any(|owner| key.contains(owner))
        .then(|| "it belongs to the owner of the original".to_owned())
}
