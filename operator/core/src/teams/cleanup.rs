//! Cleanup records, which do the work of a finalizer for the Topics and Groups of teams.
//!
//! A record is a ConfigMap beside the Cluster, so it does not hold up the deletion of the team's namespace. The
//! planners do not know of records: they see a resource with a record as one with the finalizer, and a record that
//! has outlived its resource as a terminating resource, the tombstone. See
//! `docs/decisions/0060-cleanup-records.md`.

use super::Admission;
use crate::cluster::Cluster;
use crate::dependent::Dependent;
use crate::group::{Group, GroupSpec, GroupStatus};
use crate::topic::{DeletionPolicy, Topic, TopicSpec, TopicStatus};
use crate::{decoding, names, objects};
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

const KEY: &str = "resource.json";

/// A kind whose finalizer can be replaced by a record.
pub trait Cleanup: Dependent<DynamicType = ()> + Clone + PartialEq + Serialize + DeserializeOwned {
    /// Data is deleted only for the last version of a resource, because any earlier one may have been revoked.
    const DELETES_DATA: bool;

    /// A copy with only the fields that the cleanup reads.
    #[must_use]
    fn to_record(&self) -> Self;

    /// True if this resource cancels the cleanup for a deleted one of its name. Otherwise it waits for that.
    fn cancels_cleanup(&self) -> bool;
}

impl Cleanup for Topic {
    const DELETES_DATA: bool = true;

    fn to_record(&self) -> Self {
        let topic_id = self.status.as_ref().and_then(|status| status.topic_id.clone());
        Self {
            metadata: identity(&self.metadata),
            spec: TopicSpec { config: BTreeMap::new(), ..self.spec.clone() },
            status: Some(TopicStatus { topic_id, ..TopicStatus::default() }),
        }
    }

    fn cancels_cleanup(&self) -> bool {
        self.spec.deletion_policy == DeletionPolicy::Retain
    }
}

impl Cleanup for Group {
    const DELETES_DATA: bool = false;

    fn to_record(&self) -> Self {
        Self {
            metadata: identity(&self.metadata),
            spec: GroupSpec { queue: None, config: BTreeMap::new(), ..self.spec.clone() },
            status: Some(GroupStatus { config_keys: self.managed_keys().to_vec(), ..GroupStatus::default() }),
        }
    }

    fn cancels_cleanup(&self) -> bool {
        false
    }
}

fn identity(metadata: &ObjectMeta) -> ObjectMeta {
    ObjectMeta {
        name: metadata.name.clone(),
        namespace: metadata.namespace.clone(),
        uid: metadata.uid.clone(),
        creation_timestamp: metadata.creation_timestamp.clone(),
        deletion_timestamp: metadata.deletion_timestamp.clone(),
        ..ObjectMeta::default()
    }
}

/// True if the resource gets a record from the start. Only a finalizer guarantees that the operator sees the last
/// version, but only a cluster-wide operator keeps the right to remove it from a terminating namespace.
#[must_use]
pub fn uses_record<K: Cleanup>(resource: &K, is_cluster_wide: bool) -> bool {
    let prefers_finalizer = K::DELETES_DATA && is_cluster_wide;
    resource.is_of_team() && !prefers_finalizer
}

/// True if the team of the resource is known to have no entry in the Cluster, so that nothing is cleaned up for it.
#[must_use]
pub fn is_dismissed(resource: &impl Cleanup, cluster: &Cluster) -> bool {
    decoding::spec_error(cluster).is_none()
        && Admission::find(&cluster.spec.teams, resource.own_namespace()).is_none()
}

/// The tombstone of a resource that no longer exists. Returns `None` if the cleanup would delete data, and the
/// operator has missed the `last_version`.
#[must_use]
pub fn tombstone<K: Cleanup>(record: &K, last_version: Option<&K>, now: Timestamp) -> Option<K> {
    if K::DELETES_DATA && last_version.is_none() && !record.is_deleted() {
        return None;
    }
    let mut tombstone = last_version.unwrap_or(record).to_record();
    tombstone.meta_mut().deletion_timestamp.get_or_insert(Time(now));
    Some(with_finalizer(tombstone))
}

/// A resource that has a record, as its planner sees it.
#[must_use]
pub fn with_finalizer<K: Cleanup>(mut resource: K) -> K {
    if !resource.has_finalizer() {
        resource.finalizers_mut().push(K::FINALIZER.to_owned());
    }
    resource
}

/// The name of the ConfigMap. The API server chooses the uid, so no team can make two names collide.
#[must_use]
pub fn object_name(resource: &impl Cleanup) -> String {
    format!("{}-cleanup-{}", resource.cluster_name(), resource.uid().unwrap_or_default())
}

/// The record is deleted with the Cluster, whose deletion also releases finalizers.
#[must_use]
pub fn to_config_map<K: Cleanup>(record: &K, cluster: &Cluster) -> ConfigMap {
    let metadata = ObjectMeta {
        name: Some(object_name(record)),
        labels: Some(labels::<K>(record.cluster_name()).into()),
        owner_references: Some(vec![objects::owner(cluster)]),
        ..ObjectMeta::default()
    };
    let data = [(KEY.to_owned(), serde_json::json!(record).to_string())].into();
    ConfigMap { metadata, data: Some(data), ..ConfigMap::default() }
}

/// Returns `None` for a damaged record, which its resource then replaces, and for that of an earlier Cluster.
#[must_use]
pub fn from_config_map<K: Cleanup>(map: &ConfigMap, cluster: &Cluster) -> Option<K> {
    let record: K = serde_json::from_str(map.data.as_ref()?.get(KEY)?).ok()?;
    let labels = labels::<K>(record.cluster_name());
    let is_of_kind = labels.iter().all(|(key, value)| map.labels().get(key) == Some(value));
    let is_of_cluster = map.owner_references().contains(&objects::owner(cluster));
    (is_of_kind && is_of_cluster && object_name(&record) == map.name_any()).then_some(record)
}

/// Selects a Cluster's records of one kind.
#[must_use]
pub fn selector<K: Cleanup>(cluster: &str) -> String {
    labels::<K>(cluster).map(|(key, value)| format!("{key}={value}")).join(",")
}

fn labels<K: Cleanup>(cluster: &str) -> [(String, String); 3] {
    [
        ("app.kubernetes.io/managed-by".to_owned(), names::MANAGER.to_owned()),
        ("app.kubernetes.io/component".to_owned(), format!("{}-cleanup", K::kind(&()).to_lowercase())),
        (names::CLUSTER_LABEL.to_owned(), cluster.to_owned()),
    ]
}
