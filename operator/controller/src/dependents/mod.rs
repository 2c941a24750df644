//! The parts that the Topic, User, Group and Mirror reconcilers share.
//! Each handles all resources of a Cluster at once.

mod cache;
mod deletions;
mod finalizers;

pub use cache::DependentContext;
pub(crate) use cache::Snapshot;
pub(crate) use deletions::Deletions;
pub(crate) use finalizers::Finalizers;

use crate::cluster::is_namespace_terminating;
use crate::context::{Context, Object, ReconcileError, ignore_not_found, is_optional_kind_missing};
use futures::StreamExt;
use kube::ResourceExt;
use kube::api::{Api, ListParams, Patch, PatchParams, PostParams};
use kube::runtime::controller::Action;
use kube::runtime::reflector::ObjectRef;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::decoding::{self, Lenient};
use ottla_operator_core::dependent::{ClusterState, Dependent, is_plain_name};
use ottla_operator_core::{conditions, names};
use serde_json::json;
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
/// Keeps each response of the API server to a few megabytes.
const OBJECTS_PER_PAGE: u32 = 500;

pub(crate) fn cluster_of(resource: &impl Dependent) -> ObjectRef<Cluster> {
    ObjectRef::new(resource.cluster_name()).within(resource.cluster_namespace())
}

/// The writes of single resources that failed in one reconciliation, which goes on for the others.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    /// A write met a newer version of its object.
    has_conflict: bool,
    error: Option<ReconcileError>,
}

impl Failures {
    pub(crate) fn keep<T>(&mut self, result: Result<T, ReconcileError>) -> Option<T> {
        let note = |error: ReconcileError| {
            self.has_conflict |= error.is_conflict();
            if self.error.as_ref().is_none_or(ReconcileError::is_conflict) {
                self.error = Some(error);
            }
        };
        result.map_err(note).ok()
    }

    /// Shortens `delay` for another attempt. Without a Cluster there is no requeue, so the error is returned.
    pub(crate) fn requeue<T>(
        self,
        context: &Context,
        kind: &str,
        observed: &Observed<T>,
        delay: Duration,
    ) -> Result<Action, ReconcileError> {
        let Some(error) = self.error else { return Ok(Action::requeue(delay)) };
        if matches!(observed, Observed::Missing | Observed::Unwatched) {
            return Err(error);
        }
        if !error.is_conflict() {
            tracing::warn!(%error, kind, "failed to update a resource, retrying");
            context.metrics.failed(kind, &error);
        }
        Ok(Action::requeue(delay.min(if self.has_conflict { CHANGED_REQUEUE } else { BLOCKED_REQUEUE })))
    }
}

/// The result of querying the brokers of a Cluster, or the reason why they were not queried.
pub(crate) enum Observed<T> {
    Missing,
    Unwatched,
    Terminating,
    Paused(&'static str),
    Queried(Result<T, String>),
}

impl<T> Observed<T> {
    /// Reads a Cluster and, if its brokers should be running, calls `query`. A failure drops the admin client
    /// that is cached for `purpose`.
    pub(crate) async fn read<K, F: Future<Output = Result<T, String>>>(
        context: &Context,
        snapshot: &Snapshot<K>,
        namespace: &str,
        name: &str,
        purpose: &str,
        query: impl FnOnce(Cluster) -> F,
    ) -> Result<Self, ReconcileError> {
        if !snapshot.is_complete(namespace) {
            return Ok(Self::Unwatched);
        }
        let Some(cluster) = read_cluster(&context.client, namespace, name).await? else {
            return Ok(Self::Missing);
        };
        if cluster.metadata.deletion_timestamp.is_some() || is_namespace_terminating(context, namespace).await
        {
            return Ok(Self::Terminating);
        }
        if decoding::spec_error(&cluster).is_some() {
            return Ok(Self::Queried(Err(
                "the spec of the Cluster cannot be read; see its status".to_owned()
            )));
        }
        if cluster.spec.hibernate && !is_serving(&cluster) {
            return Ok(Self::Paused("the cluster is hibernating"));
        }
        if cluster.spec.paused {
            return Ok(Self::Paused("the cluster is paused"));
        }
        if cluster.awaits_restore() {
            return Ok(Self::Paused("the cluster waits for its restore"));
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
            Self::Unwatched => {
                ClusterState::Unreachable("the operator does not watch the namespace in spec.clusterRef")
            }
            Self::Terminating => ClusterState::Terminating,
            Self::Paused(why) => ClusterState::Paused(why),
            Self::Queried(Err(message)) => ClusterState::Unreachable(message),
            Self::Queried(Ok(response)) => ClusterState::Up(view(response)),
        }
    }
}

/// The operator may postpone a hibernation, and the Cluster then stays ready.
fn is_serving(cluster: &Cluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| {
        status.observed_generation == cluster.metadata.generation
            && conditions::is_true(&status.conditions, "Ready")
    })
}

/// Runs requests to the API server with bounded concurrency, and returns their results in order.
pub(crate) async fn concurrently<F: Future>(requests: Vec<F>) -> Vec<F::Output> {
    futures::stream::iter(requests).buffered(MAX_CONCURRENT_REQUESTS).collect().await
}

/// Reads a Cluster whose namespace and name may be any text.
pub(crate) async fn read_cluster(
    client: &kube::Client,
    namespace: &str,
    name: &str,
) -> Result<Option<Cluster>, ReconcileError> {
    if !is_plain_name(namespace) || !is_plain_name(name) {
        return Ok(None);
    }
    Ok(Api::namespaced(client.clone(), namespace).get_opt(name).await?.map(|Lenient(cluster)| cluster))
}

/// The same objects, for requests whose responses must not fail to decode.
pub(crate) fn lenient<K: Object>(api: &Api<K>) -> Api<Lenient<K>> {
    let client = api.clone().into_client();
    match api.namespace() {
        Some(namespace) => Api::namespaced(client, namespace),
        None => Api::all(client),
    }
}

/// Lists all resources of a kind in a namespace. There are none if its CRD is not installed.
pub(crate) async fn list<K: Object>(api: &Api<K>) -> Result<Vec<K>, ReconcileError> {
    match list_pages(api, ListParams::default(), Some).await {
        Err(ReconcileError::Kube(error)) if is_optional_kind_missing(&K::kind(&()), &error) => Ok(Vec::new()),
        listed => Ok(ignore_not_found(listed)?.unwrap_or_default()),
    }
}

/// Keeps only what `extract` returns from each page.
pub(crate) async fn list_pages<K: Object, T>(
    api: &Api<K>,
    params: ListParams,
    extract: impl Fn(K) -> Option<T>,
) -> Result<Vec<T>, ReconcileError> {
    let (api, mut params, mut all) = (lenient(api), params.limit(OBJECTS_PER_PAGE), Vec::new());
    loop {
        let page = api.list(&params).await?;
        all.extend(page.items.into_iter().filter_map(|Lenient(object)| extract(object)));
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(all);
        }
    }
}

/// Removes the operator's finalizer from the resources of a kind that share a namespace with their Cluster.
pub(crate) async fn remove_finalizers<K: Object + Dependent>(
    context: &Context,
    namespace: &str,
) -> Result<(), ReconcileError> {
    let all = list(&Api::<K>::namespaced(context.client.clone(), namespace)).await?;
    let mut writes = Vec::new();
    for resource in all.iter().filter(|resource| resource.has_finalizer() && !resource.is_of_team()) {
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
    let (api, patch) = (context.api::<Lenient<K>>(resource), finalizers_patch(resource, present));
    let params = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
    ignore_not_found(
        context.write("finalizer", api.patch(&resource.name_any(), &params, &patch)).await.map(|it| it.0),
    )
}

/// Stores the status of `resource`, unless another write has outdated it. Returns like [`set_finalizer`].
pub(crate) async fn write_status<K: Object>(
    context: &Context,
    resource: &K,
) -> Result<Option<K>, ReconcileError> {
    let (api, what) =
        (context.api::<Lenient<K>>(resource), format!("{} status", K::kind(&()).to_lowercase()));
    let (name, params) = (resource.name_any(), PostParams::default());
    ignore_not_found(
        context
            .write(&what, api.replace_status(&name, &params, &Lenient(resource.clone())))
            .await
            .map(|it| it.0),
    )
}
