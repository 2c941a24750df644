//! The behaviour that Topics and Users share: both are applied to the brokers of a Cluster in their namespace.

use kube::{KubeSchema, Resource, ResourceExt};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A Cluster in the same namespace.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRef {
    /// Name of the Cluster resource.
    #[schemars(length(min = 1, max = 40))]
    pub name: String,
}

/// A resource that refers to a Cluster.
pub trait Dependent: Resource + Sized {
    /// The finalizer that keeps the resource until the operator has removed its counterpart from the brokers.
    const FINALIZER: &'static str;

    fn cluster_name(&self) -> &str;

    fn has_finalizer(&self) -> bool {
        self.finalizers().iter().any(|name| name == Self::FINALIZER)
    }

    fn is_deleted(&self) -> bool {
        self.meta().deletion_timestamp.is_some()
    }
}

/// The state of the Cluster that resources refer to.
#[derive(Debug, Clone, Copy)]
pub enum ClusterState<'a, T> {
    /// The Cluster does not exist.
    Missing,
    /// The Cluster or its namespace is being deleted.
    Terminating,
    /// Admin requests fail with this error.
    Unreachable(&'a str),
    /// The Cluster is paused or hibernating, as the message explains.
    Paused(&'a str),
    /// The brokers responded with this.
    Up(T),
}

/// Returns the index of the owner for each name that `resources` claim: the claimant with the lowest `rank`, and
/// among those the oldest. Creation times have a resolution of one second, so `rank` must favour the current owner.
pub(crate) fn owners<'a, K: Resource, N: Ord, R: Ord>(
    resources: &[&'a K],
    claim: impl Fn(&'a K) -> N,
    rank: impl Fn(&K) -> R,
) -> BTreeMap<N, usize> {
    let order =
        |resource: &K| (rank(resource), resource.creation_timestamp(), resource.name_any(), resource.uid());
    let mut owners = BTreeMap::new();
    for (index, resource) in resources.iter().enumerate() {
        let owner = owners.entry(claim(resource)).or_insert(index);
        if resources.get(*owner).is_some_and(|before| order(resource) < order(before)) {
            *owner = index;
        }
    }
    owners
}
