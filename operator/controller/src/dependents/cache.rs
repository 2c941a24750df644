//! The Topics, Users, Groups or Mirrors of all watched namespaces.

use super::{Deletions, concurrently, set_finalizer};
use crate::cluster::terminating_namespaces;
use crate::context::{Context, Object, ReconcileError};
use futures::future::{BoxFuture, FutureExt, Shared};
use kube::ResourceExt;
use kube::runtime::reflector::Store;
use ottla_operator_core::dependent::Dependent;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// After the start, Clusters wait this long for the lists of other namespaces, which may never succeed.
const LIST_WAIT: Duration = Duration::from_secs(10);

/// The shared [`Context`] and the cache of all watched resources of one kind.
pub struct DependentContext<K: Object + 'static> {
    pub context: Arc<Context>,
    caches: Vec<Cache<K>>,
    pub(super) deletions: Arc<Deletions<K>>,
    started: Instant,
}

struct Cache<K: Object + 'static> {
    /// `None` stands for all namespaces.
    namespace: Option<String>,
    store: Store<K>,
    /// Resolves when `store` holds the initial list. [`Store::wait_until_ready`] wakes only the task that
    /// polled it last, so all reconciles share one call.
    synced: Shared<BoxFuture<'static, Result<(), String>>>,
}

/// The resources that refer to a Cluster at one moment.
pub(crate) struct Snapshot<K> {
    /// The oldest comes first.
    pub resources: Vec<Arc<K>>,
    /// These are not planned until the cleanup for a deleted resource of their name is done.
    pub waiting: Vec<Arc<K>>,
    listed: Vec<Option<String>>,
}

impl<K> Snapshot<K> {
    pub(super) fn is_cluster_wide(&self) -> bool {
        self.listed.contains(&None)
    }

    /// True if no resource of this namespace is missing.
    pub(crate) fn is_complete(&self, namespace: &str) -> bool {
        self.listed.iter().any(|listed| covers(listed.as_deref(), namespace))
    }
}

fn covers(scope: Option<&str>, namespace: &str) -> bool {
    scope.is_none_or(|scope| scope == namespace)
}

impl<K: Object + Dependent + Send + Sync + 'static> DependentContext<K> {
    /// Creates the context for all namespaces. `store` may still be waiting for its initial list.
    pub fn new(context: Arc<Context>, store: Store<K>) -> Self {
        Self::with_namespaces(context, vec![(None, store)], Arc::default())
    }

    pub(crate) fn with_namespaces(
        context: Arc<Context>,
        stores: Vec<(Option<String>, Store<K>)>,
        deletions: Arc<Deletions<K>>,
    ) -> Self {
        let caches = stores.into_iter().map(|(namespace, store)| {
            let reader = store.clone();
            let synced = async move { reader.wait_until_ready().await.map_err(|error| error.to_string()) };
            Cache { namespace, store, synced: synced.boxed().shared() }
        });
        Self { context, caches: caches.collect(), deletions, started: Instant::now() }
    }

    pub(crate) fn filter(&self, is_wanted: impl Fn(&K) -> bool) -> Vec<Arc<K>> {
        self.caches.iter().flat_map(|cache| cache.store.state_filter(&is_wanted)).collect()
    }

    /// Waits for the initial list of the Cluster's namespace. If that is not watched, another operator may serve
    /// the Cluster, so only resources without a status are returned.
    pub(crate) async fn of_cluster(
        &self,
        namespace: &str,
        cluster: &str,
    ) -> Result<Snapshot<K>, ReconcileError> {
        let mut listed = Vec::new();
        for cache in &self.caches {
            if covers(cache.namespace.as_deref(), namespace) {
                cache.synced.clone().await?;
            } else if tokio::time::timeout_at(self.started + LIST_WAIT, cache.synced.clone()).await
                != Ok(Ok(()))
            {
                continue;
            }
            listed.push(cache.namespace.clone());
        }
        let is_watched = listed.iter().any(|listed| covers(listed.as_deref(), namespace));
        let mut resources =
            self.filter(|it| it.refers_to(namespace, cluster) && (is_watched || !it.has_status()));
        resources.sort_by_cached_key(|it| (it.creation_timestamp(), it.name_any(), it.namespace()));
        Ok(Snapshot { resources, waiting: Vec::new(), listed })
    }

    /// Removes the finalizers of resources whose Cluster is in a terminating namespace, before the operator exits.
    pub async fn shutdown_cleanup(&self) {
        let held = self.filter(K::has_finalizer);
        let namespaces = held.iter().map(|resource| resource.cluster_namespace().to_owned()).collect();
        let terminating = terminating_namespaces(&self.context, namespaces).await;
        let held = held.iter().filter(|it| terminating.contains(it.cluster_namespace()));
        let writes = held.map(|resource| set_finalizer(&self.context, &**resource, false)).collect();
        if let Some(error) = concurrently(writes).await.into_iter().find_map(Result::err) {
            tracing::warn!(%error, kind = &*K::kind(&()), "failed to remove finalizers in a terminating namespace");
        }
    }
}
