//! Decides whether an object belongs to a Cluster. A matching name alone is never sufficient.

use crate::cluster::{Cluster, RetentionPolicy};
use crate::names;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::ResourceExt;

/// True if Kubernetes garbage-collects the object when the Cluster is deleted.
#[must_use]
pub fn is_owned(object: &ObjectMeta, cluster: &Cluster) -> bool {
    let uid = cluster.uid();
    object.owner_references.iter().flatten().any(|owner| Some(&owner.uid) == uid.as_ref())
}

/// True if the operator may change the object: the cluster owns it, or the operator created it for an earlier
/// Cluster of the same name, as after `kubectl delete --cascade=orphan` or a restore from a backup.
#[must_use]
pub fn is_managed(object: &ObjectMeta, cluster: &Cluster) -> bool {
    let ours = super::owner(cluster);
    let label = |key: &str| object.labels.as_ref()?.get(key).map(String::as_str);
    let mut controllers =
        object.owner_references.iter().flatten().filter(|owner| owner.controller == Some(true));
    is_owned(object, cluster)
        || label("app.kubernetes.io/managed-by") == Some(names::MANAGER)
            && label(names::CLUSTER_LABEL) == Some(&ours.name)
            && controllers.all(|owner| owner.api_version == ours.api_version && owner.name == ours.name)
}

/// The owner of the objects that must last as long as the volumes: the CAs that clients trust, and the records of
/// Users. They have none if the volumes outlive the Cluster.
#[must_use]
pub fn volume_owner(cluster: &Cluster) -> Option<OwnerReference> {
    let storage = &cluster.spec.storage;
    (storage.ephemeral || storage.retention.when_deleted == RetentionPolicy::Delete)
        .then(|| super::owner(cluster))
}
