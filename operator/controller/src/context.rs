//! The state and the error type that all reconcilers share.

use crate::brokers::{Connector, CredentialCache};
use crate::events::Events;
use crate::health::Health;
use crate::lease::Leadership;
use crate::marks::Marks;
use crate::metrics::Metrics;
use k8s_openapi::NamespaceResourceScope;
use kube::Resource;
use kube::api::{Api, Patch, PatchParams};
use ottla_client::activity::{ManagedKind, ManagedResources};
use ottla_operator_core::cluster::Strimzi;
use ottla_operator_core::names;
use ottla_operator_core::strimzi::Report;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Clients, options and caches of one operator process.
pub struct Context {
    pub client: kube::Client,
    pub connector: Arc<dyn Connector>,
    pub credentials: CredentialCache,
    pub leadership: Arc<Leadership>,
    pub health: Arc<Health>,
    pub metrics: Metrics,
    pub events: Events,
    /// The broker image of new Clusters that do not set `spec.image`.
    pub default_image: String,
    pub pull_secrets: ottla_operator_core::objects::PullSecrets,
    /// The operator has permission to read Nodes and PersistentVolumes.
    pub read_nodes: bool,
    /// The operator has permission to serve Strimzi's resources.
    pub serves_strimzi: bool,
    /// The requeue interval of a healthy, unchanged resource.
    pub resync: Duration,
    /// Cached state by cluster [`key`].
    pub cache: Mutex<HashMap<String, ClusterCache>>,
}

/// A kind of namespaced object that the operator can read and write.
pub trait Object:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Serialize + DeserializeOwned + Clone + Debug
{
}

impl<K> Object for K where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Serialize
        + DeserializeOwned
        + Clone
        + Debug
{
}

/// Per-cluster state that saves requests, and feeds metrics and marks. The next reconciliations rebuild it.
#[derive(Default)]
pub struct ClusterCache {
    /// The hash of the supporting objects that were last applied, and the time of that.
    pub applied: Option<(String, Instant)>,
    /// The generation that is being rolled out, and when it was first observed.
    pub changing: Option<(i64, Instant)>,
    /// When a partition was last below `min.insync.replicas`.
    pub unsafe_at: Option<Instant>,
    /// When the configs of all topics were last checked for drift.
    pub drift_checked_at: Option<Instant>,
    /// When the StatefulSet controller was last prompted to create missing pods.
    pub retried_at: Option<Instant>,
    /// By the uid of each unready Topic: its generation, and when that was first observed.
    pub topics: HashMap<String, (i64, Instant)>,
    /// The result of the last pass over Strimzi's resources, and the Cluster's `spec.strimzi` in it.
    pub strimzi: Option<(Strimzi, Report)>,
    pub(crate) marks: Marks,
}

impl Context {
    /// Runs `action` on a cluster's cache entry, which is created if it is missing.
    pub fn with_cache<T>(&self, key: &str, action: impl FnOnce(&mut ClusterCache) -> T) -> T {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        action(cache.entry(key.to_owned()).or_default())
    }

    /// Replaces the names that a cluster's console shows as managed by a resource.
    pub(crate) fn mark(&self, key: &str, kind: ManagedKind, names: ManagedResources) {
        self.with_cache(key, |cache| cache.marks.set_names(kind, names));
    }

    /// Drops the cache entry, connections and metrics of a deleted cluster.
    pub fn forget(&self, key: &str) {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
        self.connector.forget(key);
        self.connector.forget(&format!("{key}/topics"));
        self.connector.forget(&format!("{key}/users"));
        self.connector.forget(&format!("{key}/groups"));
        self.connector.forget(&format!("{key}/mirrors"));
        self.connector.forget(&format!("{key}/cleanup"));
        self.metrics.forget(key);
    }

    /// The objects of one kind in the namespace of `beside`.
    pub(crate) fn api<K>(&self, beside: &impl Resource) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.client.clone(), beside.meta().namespace.as_deref().unwrap_or_default())
    }

    /// Sends a JSON merge patch as the operator's field manager. An object that no longer exists is not an
    /// error.
    pub(crate) async fn merge<K: Object>(
        &self,
        api: &Api<K>,
        name: &str,
        patch: serde_json::Value,
    ) -> Result<(), ReconcileError> {
        let params = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
        ignore_not_found(self.write(&K::kind(&()), api.patch(name, &params, &Patch::Merge(patch))).await)
            .map(drop)
    }

    /// Sends a mutating request to the API server or the brokers, provided that this replica is the leader.
    ///
    /// # Errors
    /// If the Lease was not renewed in time, or the request fails.
    pub async fn write<T, E: Into<ReconcileError>>(
        &self,
        what: &str,
        write: impl Future<Output = Result<T, E>>,
    ) -> Result<T, ReconcileError> {
        let result = self.leadership.guard(write).await?;
        tracing::debug!(what, "sent write request");
        #[cfg(feature = "fault-injection")]
        crate::fault::after_write(what);
        result.map_err(Into::into)
    }
}

/// An error that ends a reconciliation or one of its steps.
#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    #[error("{}", kube_message(.0))]
    Kube(#[from] kube::Error),
    #[error("{0}")]
    Brokers(String),
    #[error("{0}")]
    MovesRefused(String),
    #[error("this replica no longer holds the leader election Lease")]
    NotLeader,
}

impl From<String> for ReconcileError {
    fn from(error: String) -> Self {
        Self::Brokers(error)
    }
}

impl ReconcileError {
    /// Every value that [`Self::reason`] can return.
    pub(crate) const REASONS: [&'static str; 5] =
        ["conflict", "forbidden", "kubernetes", "brokers", "not_leading"];

    /// The value of the `reason` label of the error metric.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Kube(kube::Error::Api(status)) if status.code == 409 => "conflict",
            Self::Kube(kube::Error::Api(status)) if status.code == 403 => "forbidden",
            Self::Kube(_) => "kubernetes",
            Self::Brokers(_) | Self::MovesRefused(_) => "brokers",
            Self::NotLeader => "not_leading",
        }
    }

    /// True if the API server refused the request, so that repeating it does not help. A failing admission
    /// webhook causes status 500.
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        let Self::Kube(kube::Error::Api(status)) = self else { return false };
        matches!(status.code, 400 | 401 | 403 | 413 | 422)
            || status.message.contains("webhook")
            || status.message.contains("typed patch")
    }

    /// True if the API server responded with 404 Not Found.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Kube(kube::Error::Api(status)) if status.code == 404)
    }

    /// True if the object was modified concurrently (409 Conflict).
    #[must_use]
    pub fn is_conflict(&self) -> bool {
        self.reason() == "conflict"
    }
}

/// Maps 404 Not Found to `None`, because a deleted object needs no update.
pub(crate) fn ignore_not_found<T>(written: Result<T, ReconcileError>) -> Result<Option<T>, ReconcileError> {
    match written {
        Ok(written) => Ok(Some(written)),
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => Err(error),
    }
}

/// True if a list of `kind` failed because its CRD or the right to read it is missing, and the kind is optional.
/// Groups and Mirrors are, so that the operator runs with the definitions and roles of chart 0.3.
pub(crate) fn is_optional_kind_missing(kind: &str, error: &kube::Error) -> bool {
    matches!(kind, "Group" | "Mirror")
        && matches!(error, kube::Error::Api(status) if matches!(status.code, 403 | 404))
}

pub(crate) fn kube_message(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        kube::Error::Service(cause) => format!("Kubernetes: {cause}"),
        other => format!("Kubernetes: {other}"),
    }
}

/// The key of a cluster in caches and metrics.
#[must_use]
pub fn key(namespace: &str, name: &str) -> String {
    format!("{namespace}/{name}")
}
