//! Holds and releases the Topics or Groups of a Cluster, with a finalizer or with a [`cleanup`] record.

use super::{
    BLOCKED_REQUEUE, CHANGED_REQUEUE, DependentContext, Snapshot, concurrently, list_pages, read_cluster,
    set_finalizer, write_status,
};
use crate::cluster::terminating_namespaces;
use crate::context::{Context, Object, ReconcileError, ignore_not_found};
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::runtime::controller::Action;
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::decoding::Lenient;
use ottla_operator_core::names;
use ottla_operator_core::teams::cleanup::{self, Cleanup};
use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The state of one reconciliation. All collections are by uid.
pub(crate) struct Finalizers<'a, K> {
    pub context: &'a Context,
    /// The owner of the records, unless it is missing or in a namespace that is not watched.
    cluster: Option<Cluster>,
    is_cluster_wide: bool,
    records: Mutex<HashMap<String, K>>,
    /// The resources whose finalizer exists only for the planner.
    recorded: HashSet<String>,
    tombstones: HashSet<String>,
    has_changed: AtomicBool,
    /// A step for one resource has failed, and has to be repeated.
    is_incomplete: bool,
}

fn uid(resource: &impl ResourceExt) -> String {
    resource.uid().unwrap_or_default()
}

impl<'a, K: Object + Cleanup + Send + Sync + 'static> Finalizers<'a, K> {
    /// Also returns the resources of the Cluster as their planner must see them.
    pub(crate) async fn read(
        shared: &'a DependentContext<K>,
        namespace: &str,
        name: &str,
    ) -> Result<(Self, Snapshot<K>), ReconcileError> {
        let mut snapshot = shared.of_cluster(namespace, name).await?;
        let present: HashSet<String> = snapshot.resources.iter().map(|resource| uid(&**resource)).collect();
        let mut last_versions = shared.deletions.of_cluster(namespace, name);
        last_versions.retain(|uid, _| !present.contains(uid));
        let mut finalizers = Self {
            context: &shared.context,
            cluster: None,
            is_cluster_wide: snapshot.is_cluster_wide(),
            records: Mutex::default(),
            recorded: HashSet::new(),
            tombstones: HashSet::new(),
            has_changed: AtomicBool::new(false),
            is_incomplete: false,
        };
        if snapshot.is_complete(namespace) {
            finalizers.cluster = read_cluster(&shared.context.client, namespace, name).await?;
        }
        if let Some(cluster) = finalizers.cluster.clone() {
            let params = ListParams::default().labels(&cleanup::selector::<K>(name));
            let decode = |map: ConfigMap| cleanup::from_config_map::<K>(&map, &cluster);
            let mut records = list_pages(&shared.context.api(&cluster), params, decode).await?;
            *finalizers.records() = records.iter().map(|record| (uid(record), record.clone())).collect();
            finalizers.replace_finalizers(&cluster, &mut snapshot.resources).await;
            records.retain(|record| !present.contains(&uid(record)));
            let lookups = records
                .iter()
                .map(|record| finalizers.tombstone_of(&cluster, record, last_versions.get(&uid(record))));
            let results = concurrently(lookups.collect()).await;
            let tombstones = results.into_iter().filter_map(|result| finalizers.keep(result)?).collect();
            finalizers.show_records(&mut snapshot, tombstones);
        }
        // A last version is needed until its record says that the resource was deleted.
        last_versions
            .retain(|uid, _| finalizers.tombstones.contains(uid) || !finalizers.records().contains_key(uid));
        shared.deletions.forget(last_versions.keys());
        Ok((finalizers, snapshot))
    }

    fn records(&self) -> MutexGuard<'_, HashMap<String, K>> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn keep<T>(&mut self, result: Result<T, ReconcileError>) -> Option<T> {
        if let Err(error) = &result {
            self.is_incomplete = true;
            if !error.is_conflict() {
                tracing::warn!(%error, kind = &*K::kind(&()), "failed to update a cleanup record, retrying");
                self.context.metrics.failed(&K::kind(&()), error);
            }
        }
        result.ok()
    }

    /// Replaces the finalizers that an older operator has set, and those that hold up a team's namespace.
    async fn replace_finalizers(&mut self, cluster: &Cluster, resources: &mut [Arc<K>]) {
        let mut held: Vec<&mut Arc<K>> = resources.iter_mut().collect();
        held.retain(|resource| resource.is_of_team() && resource.has_finalizer());
        let deleted = held.iter().filter(|resource| resource.is_deleted());
        let namespaces = deleted.map(|resource| resource.own_namespace().to_owned()).collect();
        let terminating = terminating_namespaces(self.context, namespaces).await;
        held.retain(|resource| {
            let holds_namespace = resource.is_deleted() && terminating.contains(resource.own_namespace());
            holds_namespace || cleanup::uses_record::<K>(resource, self.is_cluster_wide)
        });
        let writes = held.into_iter().map(|resource| self.replace_finalizer(cluster, resource));
        let results = concurrently(writes.collect()).await;
        for result in results {
            self.keep(result);
        }
    }

    async fn replace_finalizer(
        &self,
        cluster: &Cluster,
        resource: &mut Arc<K>,
    ) -> Result<(), ReconcileError> {
        if !cleanup::is_dismissed(&**resource, cluster) {
            self.store(resource).await?;
        }
        if let Some(released) = set_finalizer(self.context, &**resource, false).await? {
            *resource = Arc::new(released);
        }
        Ok(())
    }

    /// Stores and returns the tombstone for a record whose resource is not in the cache, if a cleanup is due.
    async fn tombstone_of(
        &self,
        cluster: &Cluster,
        record: &K,
        last_version: Option<&K>,
    ) -> Result<Option<K>, ReconcileError> {
        if cleanup::is_dismissed(record, cluster) {
            return self.delete(record).await.map(|()| None);
        }
        let is_known_deleted = last_version.is_some() || record.is_deleted();
        if !is_known_deleted && self.may_exist(record).await? {
            return Ok(None);
        }
        let Some(tombstone) = cleanup::tombstone(record, last_version, Timestamp::now()) else {
            let note = format!(
                "Topic {} was deleted while the operator was not watching, so its last deletionPolicy is unknown \
                 and its topic is kept",
                record.qualified_name()
            );
            self.context.events.warning(cluster, "TopicKept", &note).await;
            return self.delete(record).await.map(|()| None);
        };
        self.store(&tombstone).await?;
        Ok(Some(tombstone))
    }

    /// The cache also lacks the resources of a namespace that the operator may not read.
    async fn may_exist(&self, record: &K) -> Result<bool, ReconcileError> {
        let found = self.context.api::<Lenient<K>>(record).get_opt(&record.name_any()).await;
        match found.map_err(ReconcileError::from) {
            Ok(found) => Ok(found.is_some_and(|found| found.uid() == record.uid())),
            Err(error) if error.is_refusal() => Ok(true),
            Err(error) => Err(error),
        }
    }

    fn show_records(&mut self, snapshot: &mut Snapshot<K>, tombstones: Vec<K>) {
        for resource in &mut snapshot.resources {
            if !resource.has_finalizer() && self.records().contains_key(&uid(&**resource)) {
                self.recorded.insert(uid(&**resource));
                *resource = Arc::new(cleanup::with_finalizer(K::clone(resource)));
            }
        }
        self.tombstones.extend(tombstones.iter().map(uid));
        self.recorded.extend(tombstones.iter().map(uid));
        // A finalizer would keep a resource of the same name from being created. One that already has a status
        // is in use, as after a time under an older operator.
        let taken: HashSet<String> = tombstones.iter().map(K::qualified_name).collect();
        let must_wait = |resource: &mut Arc<K>| {
            !resource.has_status()
                && !resource.cancels_cleanup()
                && taken.contains(&resource.qualified_name())
        };
        snapshot.waiting = snapshot.resources.extract_if(.., must_wait).collect();
        snapshot.resources.extend(tombstones.into_iter().map(Arc::new));
    }

    /// Adds or removes the finalizer or the record. Returns the resource, or `None` if it no longer exists.
    pub(crate) async fn set(&self, resource: &K, present: bool) -> Result<Option<K>, ReconcileError> {
        if present && cleanup::uses_record(resource, self.is_cluster_wide) {
            self.store(resource).await?;
            return Ok(Some(resource.clone()));
        }
        if !present {
            self.delete(resource).await?;
        }
        if self.recorded.contains(&uid(resource)) {
            return Ok(Some(resource.clone()));
        }
        set_finalizer(self.context, resource, present).await
    }

    /// Stores the status in the resource and in its record. Returns like [`Self::set`].
    pub(crate) async fn write_status(&self, resource: &K) -> Result<Option<K>, ReconcileError> {
        if self.tombstones.contains(&uid(resource)) {
            if let Some(refusal) =
                resource.conditions().iter().find(|condition| condition.reason == "Refused")
            {
                let resource = resource.qualified_name();
                tracing::warn!(
                    kind = &*K::kind(&()),
                    resource,
                    error = refusal.message,
                    "the cleanup was refused, retrying"
                );
            }
            return Ok(Some(resource.clone()));
        }
        let stored = write_status(self.context, resource).await?;
        let has_record = self.records().contains_key(&uid(resource));
        if stored.is_some() && has_record {
            self.store(resource).await?;
        }
        Ok(stored)
    }

    /// Shortens `delay` after a failure, and after a record was created or deleted. Unlike a finalizer, a record
    /// triggers no reconciliation.
    pub(crate) fn shorten(&self, delay: Duration) -> Duration {
        if self.has_changed.load(Ordering::Relaxed) {
            delay.min(CHANGED_REQUEUE)
        } else if self.is_incomplete {
            delay.min(BLOCKED_REQUEUE)
        } else {
            delay
        }
    }

    /// The result of a reconciliation without resources.
    pub(crate) fn idle(&self) -> Action {
        if self.records().is_empty() {
            return Action::await_change();
        }
        Action::requeue(self.shorten(self.context.resync))
    }

    async fn store(&self, resource: &K) -> Result<(), ReconcileError> {
        let cluster = self.cluster.as_ref().ok_or_else(|| resource.missing_cluster_message())?;
        let record = resource.to_record();
        if self.records().get(&uid(resource)) == Some(&record) {
            return Ok(());
        }
        let api = self.context.api::<ConfigMap>(cluster);
        let name = cleanup::object_name(resource);
        let params = PatchParams::apply(names::MANAGER).force();
        let patch = Patch::Apply(cleanup::to_config_map(&record, cluster));
        self.context.write("cleanup record", api.patch(&name, &params, &patch)).await?;
        let before = self.records().insert(uid(resource), record);
        self.has_changed.fetch_or(before.is_none(), Ordering::Relaxed);
        Ok(())
    }

    async fn delete(&self, resource: &K) -> Result<(), ReconcileError> {
        let has_record = self.records().contains_key(&uid(resource));
        let Some(cluster) = self.cluster.as_ref().filter(|_| has_record) else { return Ok(()) };
        let api = self.context.api::<ConfigMap>(cluster);
        let name = cleanup::object_name(resource);
        ignore_not_found(
            self.context.write("cleanup record", api.delete(&name, &DeleteParams::default())).await,
        )?;
        self.records().remove(&uid(resource));
        self.has_changed.store(true, Ordering::Relaxed);
        Ok(())
    }
}
