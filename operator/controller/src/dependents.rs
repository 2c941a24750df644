//! The parts that the Topic and User reconcilers share. Each reconciles all resources of a Cluster together.

use crate::cluster::{is_namespace_terminating, terminating_namespaces};
use crate::context::{Context, Object, ReconcileError, ignore_not_found};
use futures::StreamExt;
use futures::future::{BoxFuture, FutureExt, Shared};
use kube::ResourceExt;
use kube::api::{Api, ListParams, Patch, PatchParams, PostParams};
use kube::runtime::reflector::Store;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::dependent::{ClusterState, Dependent};
use ottla_operator_core::names;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// The requeue interval while a change is in progress.
pub(crate) const BUSY_REQUEUE: Duration = Duration::from_secs(1);
/// The requeue interval while the brokers do not respond.
pub(crate) const UNREACHABLE_REQUEUE: Duration = Duration::from_secs(3);
/// The delay before a change that was just sent is observed.
pub(crate) const CHANGED_REQUEUE: Duration = Duration::from_millis(200);
/// The requeue interval while a resource is unready or a change is refused.
pub(crate) const BLOCKED_REQUEUE: Duration = Duration::from_secs(10);
/// Bounds all requests of one observation together.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of concurrent requests to the API server.
const MAX_CONCURRENT_REQUESTS: usize = 16;

/// The shared [`Context`] and the cache of all watched resources of one kind.
pub struct DependentContext<K: Object + 'static> {
    pub context: Arc<Context>,
    pub store: Store<K>,
    /// Resolves when `store` holds the initial list. [`Store::wait_until_ready`] wakes only the task that
    /// polled it last, so all reconciles share one call.
    synced: Shared<BoxFuture<'static, Result<(), String>>>,
}

impl<K: Object + Dependent + Send + Sync + 'static> DependentContext<K> {
    /// Creates the context. `store` may still be waiting for its initial list.
    pub fn new(context: Arc<Context>, store: Store<K>) -> Self {
        let reader = store.clone();
        let synced = async move { reader.wait_until_ready().await.map_err(|error| error.to_string()) };
        Self { context, store, synced: synced.boxed().shared() }
    }

    /// The resources that refer to a Cluster, once the initial list is complete.
    pub(crate) async fn of_cluster(
        &self,
        namespace: &str,
        cluster: &str,
    ) -> Result<Vec<Arc<K>>, ReconcileError> {
        self.synced.clone().await?;
        Ok(self.store.state_filter(|resource| {
            resource.meta().namespace.as_deref() == Some(namespace) && resource.cluster_name() == cluster
        }))
    }

    /// Removes the finalizers of resources in terminating namespaces before the operator exits.
    pub async fn shutdown_cleanup(&self) {
        let held = self.store.state_filter(K::has_finalizer);
        let namespaces = held.iter().filter_map(|resource| resource.namespace()).collect();
        let terminating = terminating_namespaces(&self.context, namespaces).await;
        let held =
            held.iter().filter(|it| it.namespace().is_some_and(|namespace| terminating.contains(&namespace)));
        let writes = held.map(|resource| set_finalizer(&self.context, &**resource, false)).collect();
        if let Some(error) = concurrently(writes).await.into_iter().find_map(Result::err) {
            tracing::warn!(%error, kind = &*K::kind(&()), "failed to remove finalizers in a terminating namespace");
        }
    }
}

/// The result of querying the brokers of a Cluster, or the reason why they were not queried.
pub(crate) enum Observed<T> {
    Missing,
    Terminating,
    Paused(&'static str),
    Queried(Result<T, String>),
}

impl<T> Observed<T> {
    /// Reads a Cluster and, if its brokers should be running, calls `query`. A failure drops the admin client
    /// that is cached for `purpose`.
    pub(crate) async fn read<F: Future<Output = Result<T, String>>>(
        context: &Context,
        namespace: &str,
        name: &str,
        purpose: &str,
        query: impl FnOnce(Cluster) -> F,
    ) -> Result<Self, ReconcileError> {
        let api: Api<Cluster> = Api::namespaced(context.client.clone(), namespace);
        let Some(cluster) = api.get_opt(name).await? else { return Ok(Self::Missing) };
        if cluster.metadata.deletion_timestamp.is_some() || is_namespace_terminating(context, namespace).await
        {
            return Ok(Self::Terminating);
        }
        if cluster.spec.hibernate {
            return Ok(Self::Paused("the cluster is hibernating"));
        }
        if cluster.spec.paused {
            return Ok(Self::Paused("the cluster is paused"));
        }
        let response = tokio::time::timeout(OBSERVE_TIMEOUT, query(cluster)).await;
        let response = response
            .unwrap_or_else(|_| Err(format!("the brokers did not respond within {OBSERVE_TIMEOUT:?}")));
        if response.is_err() {
            context.connector.forget(&format!("{}/{purpose}", crate::context::key(namespace, name)));
        }
        Ok(Self::Queried(response))
    }

    pub(crate) fn response(&self) -> Option<&T> {
        if let Self::Queried(Ok(response)) = self { Some(response) } else { None }
    }

    /// The input for a planner, which sees the response through `view`.
    pub(crate) fn state<'a, V>(&'a self, view: impl FnOnce(&'a T) -> V) -> ClusterState<'a, V> {
        match self {
            Self::Missing => ClusterState::Missing,
            Self::Terminating => ClusterState::Terminating,
            Self::Paused(why) => ClusterState::Paused(why),
            Self::Queried(Err(message)) => ClusterState::Unreachable(message),
            Self::Queried(Ok(response)) => ClusterState::Up(view(response)),
        }
    }
}

/// Runs requests to the API server with bounded concurrency, and returns their results in order.
pub(crate) async fn concurrently<F: Future>(requests: Vec<F>) -> Vec<F::Output> {
    futures::stream::iter(requests).buffered(MAX_CONCURRENT_REQUESTS).collect().await
}

/// Lists all resources of a kind. There are none if its CRD is not installed.
pub(crate) async fn list<K: Object>(api: &Api<K>) -> Result<Vec<K>, ReconcileError> {
    let listed = ignore_not_found(api.list(&ListParams::default()).await.map_err(ReconcileError::from))?;
    Ok(listed.map(|list| list.items).unwrap_or_default())
}

/// Removes the operator's finalizer from all resources of a kind in a namespace.
pub(crate) async fn remove_finalizers<K: Object + Dependent>(
    context: &Context,
    namespace: &str,
) -> Result<(), ReconcileError> {
    let all = list(&Api::<K>::namespaced(context.client.clone(), namespace)).await?;
    let mut writes = Vec::new();
    for resource in all.iter().filter(|resource| resource.has_finalizer()) {
        writes.push(set_finalizer(context, resource, false));
    }
    concurrently(writes).await.into_iter().try_for_each(|result| result.map(drop))
}

/// A patch that adds or removes the operator's finalizer. A merge patch replaces the whole list, so it is
/// conditional on the `resourceVersion`.
pub(crate) fn finalizers_patch<K: Dependent>(resource: &K, present: bool) -> Patch<serde_json::Value> {
    let others = resource.finalizers().iter().map(String::as_str).filter(|name| *name != K::FINALIZER);
    let all: Vec<&str> = others.chain(present.then_some(K::FINALIZER)).collect();
    Patch::Merge(json!({"metadata": {"finalizers": all, "resourceVersion": resource.resource_version()}}))
}

/// Returns the updated resource, or `None` if it no longer exists.
pub(crate) async fn set_finalizer<K: Object + Dependent>(
    context: &Context,
    resource: &K,
    present: bool,
) -> Result<Option<K>, ReconcileError> {
    let (api, patch) = (context.api::<K>(resource), finalizers_patch(resource, present));
    let params = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
    ignore_not_found(context.write("finalizer", api.patch(&resource.name_any(), &params, &patch)).await)
}

/// Stores the status of `resource`, unless another write has outdated it. Returns like [`set_finalizer`].
pub(crate) async fn write_status<K: Object>(
    context: &Context,
    resource: &K,
) -> Result<Option<K>, ReconcileError> {
    let (api, what) = (context.api::<K>(resource), format!("{} status", K::kind(&()).to_lowercase()));
    let (name, params) = (resource.name_any(), PostParams::default());
    ignore_not_found(context.write(&what, api.replace_status(&name, &params, resource)).await)
}
