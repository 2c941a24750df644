//! Builds the Kubernetes objects of a cluster.
//!
//! They are sent with server-side apply, so fields that are not set here are left to other field managers.
//! The restart hash is computed from the Cluster rather than from the pod template, so an operator upgrade
//! that builds pods differently restarts no broker.

mod budgets;
mod certificates;
mod external;
mod image_check;
mod managed_metadata;
mod network;
mod ownership;
mod pod;
mod pull_secrets;
mod recovery;
mod scheduling_check;
mod schema_registry;
mod start_check;
mod stateful_set;
#[cfg(test)]
mod tests;
mod tiered_storage;

pub use budgets::{budget_of_all_pods, disruption_budgets};
pub use certificates::{Certificate, ca_bundle, listener_bundle, listener_certificate, secret};
pub use external::{ExternalObjects, Route, TlsRoute, listener_type};
pub use image_check::{checked_levels, image_check};
pub use managed_metadata::ManagedMetadata;
pub use network::{network_policy, services, strimzi_bootstrap, web_service};
pub use ownership::{is_managed, is_owned, volume_owner};
pub use pod::restart_hash;
pub use pull_secrets::PullSecrets;
pub use recovery::RecoveryTask;
pub use scheduling_check::{SchedulingQuestion, scheduling_check};
pub use start_check::{has_reached_command, start_check};
pub use stateful_set::{ClaimTemplate, StatefulSetShape, first_pod, next_claim, stateful_set};

use crate::cluster::Cluster;
use crate::config::{self, ClusterConfig};
use crate::names;
use k8s_openapi::api::core::v1::{ConfigMap, ServiceAccount};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{Resource, ResourceExt};
use std::hash::Hasher;

/// The 64-bit FNV-1a hash in hexadecimal. Unlike `DefaultHasher`, it is stable across Rust releases.
#[must_use]
pub fn stable_hash(bytes: &[u8]) -> String {
    let mut hasher = fnv::FnvHasher::default();
    hasher.write(bytes);
    format!("{:016x}", hasher.finish())
}

/// The controller owner reference to a Cluster.
#[must_use]
pub fn owner(cluster: &Cluster) -> OwnerReference {
    OwnerReference {
        api_version: Cluster::api_version(&()).into_owned(),
        kind: Cluster::kind(&()).into_owned(),
        name: cluster.name_any(),
        uid: cluster.uid().unwrap_or_default(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

fn meta(cluster: &Cluster, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: cluster.namespace(),
        labels: Some(names::labels(&cluster.name_any())),
        owner_references: Some(vec![owner(cluster)]),
        ..ObjectMeta::default()
    }
}

/// The ConfigMap that holds the brokers' configuration files.
#[must_use]
pub fn config_map(cluster: &Cluster, config: &ClusterConfig) -> ConfigMap {
    let name = names::config_map(&cluster.name_any());
    let files = config.files.iter().map(|(name, file)| (name.clone(), config::properties(file)));
    ConfigMap { metadata: meta(cluster, name), data: Some(files.collect()), ..ConfigMap::default() }
}

/// The brokers' ServiceAccount, which has no permissions and no mounted token.
#[must_use]
pub fn service_account(cluster: &Cluster) -> ServiceAccount {
    let annotations =
        cluster.spec.tiered_storage.as_ref().map(|tier| tier.service_account_annotations.clone());
    ServiceAccount {
        metadata: ObjectMeta { annotations, ..meta(cluster, names::service_account(&cluster.name_any())) },
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    }
}
