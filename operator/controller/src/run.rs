//! Starts and stops the HTTP server, leader election, and the Cluster, Topic and User controllers.

use crate::args::Args;
use crate::brokers::{CredentialCache, KafkaConnector};
use crate::cluster;
use crate::context::{Context, Object, ReconcileError, key};
use crate::dependents::DependentContext;
use crate::events::Events;
use crate::http;
use crate::lease::{Candidate, Leadership};
use crate::metrics::Metrics;
use crate::release::guard::{self, Guard};
use crate::results::{drive, retry};
use crate::topics::{self, TopicContext};
use crate::users::{self, UserContext};
use anyhow::Context as _;
use futures::future::{BoxFuture, Shared};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::Api;
use kube::core::PartialObjectMeta;
use kube::runtime::controller::{Action, Config as ControllerConfig};
use kube::runtime::predicates;
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::watcher::{self, watcher};
use kube::runtime::{Controller, Predicate, PredicateConfig, WatchStreamExt};
use kube::{Client, Resource, ResourceExt};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::dependent::Dependent;
use ottla_operator_core::names;
use ottla_operator_core::topic::Topic;
use ottla_operator_core::user::User;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

/// The number of clusters that one controller reconciles concurrently.
const CONCURRENCY: u16 = 4;
/// Watch events within this period trigger a single reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// The time that running reconciliations get to finish at shutdown.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(10);

/// The longest time by which releasing the Lease may delay the exit.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// Resolves when the process has received SIGTERM or SIGINT.
pub type Stop = Shared<BoxFuture<'static, ()>>;

/// Runs the operator until `stop` resolves.
///
/// # Errors
/// If the Kubernetes client cannot be configured, the HTTP address is in use, or the Lease is lost.
pub async fn run(args: Args, stop: Stop) -> anyhow::Result<()> {
    #[cfg(feature = "fault-injection")]
    crate::fault::init();
    let default_image =
        args.broker_image.clone().context("set --broker-image or OTTLA_OPERATOR_BROKER_IMAGE")?;
    let client =
        Client::try_default().await.context("cannot load a kubeconfig or the in-cluster configuration")?;
    let identity = args.identity();
    let leadership = Arc::new(Leadership::default());
    let context = Arc::new(Context {
        connector: Arc::new(KafkaConnector::default()),
        credentials: CredentialCache::default(),
        leadership: leadership.clone(),
        metrics: Metrics::new()?,
        events: Events::new(client.clone(), identity.clone()),
        pull_secrets: ottla_operator_core::objects::PullSecrets::new(
            &default_image,
            &args.broker_pull_secrets,
        ),
        default_image,
        read_nodes: args.read_nodes,
        resync: Duration::from_secs(args.resync_seconds),
        cache: std::sync::Mutex::default(),
        client: client.clone(),
    });
    if let Some(address) = args.http() {
        let listener = bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
        tokio::spawn(http::serve(listener, context.clone()));
    }
    if let Some(certificates) = args.rollback_guard_certificates.clone() {
        let address = &args.rollback_guard_address;
        let listener = bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
        let guard = Guard { client: client.clone(), namespaces: args.namespaces(), certificates };
        tokio::spawn(guard::serve(listener, guard));
    }
    let mut candidate = args.leader_elect.then(|| {
        let leases = Api::namespaced(client, &args.lease_namespace);
        Candidate::new(leases, args.lease_name.clone(), identity.clone())
    });
    if let Some(candidate) = &mut candidate {
        tracing::info!(identity, "acquiring the leader election Lease");
        tokio::select! {
            () = candidate.acquire(&leadership) => {}
            () = stop.clone() => return Ok(()),
        }
    }
    context.metrics.leader.set(1);
    tracing::info!(identity, namespaces = ?args.namespaces(), "starting controllers");
    let namespaces = args.namespaces();
    let run_controllers = run_controllers(&context, &namespaces, &stop);
    let lost = async {
        match &mut candidate {
            Some(candidate) => candidate.renew_until_lost(&leadership).await,
            None => std::future::pending().await,
        }
    };
    let ended = tokio::select! {
        () = run_controllers => Ok(()),
        () = lost => Err(anyhow::anyhow!("leader election lost: the Lease was not renewed in time")),
    };
    context.metrics.leader.set(0);
    if let Some(candidate) = candidate.as_mut().filter(|_| ended.is_ok()) {
        // A Lease that cannot be released expires.
        let _ = tokio::time::timeout(RELEASE_TIMEOUT, candidate.release()).await;
    }
    ended
}

/// Binds `host:port`. An empty host means every address, of IPv6 too if the kernel has it.
async fn bind(address: &str) -> std::io::Result<TcpListener> {
    if !address.starts_with(':') {
        return TcpListener::bind(address).await;
    }
    match TcpListener::bind(format!("[::]{address}")).await {
        Ok(listener) => Ok(listener),
        Err(_) => TcpListener::bind(format!("0.0.0.0{address}")).await,
    }
}

/// Installs the signal handlers on the current runtime. Until then, PID 1 of a container ignores both
/// signals.
///
/// # Errors
/// If the operating system refuses a handler.
pub fn stop_signal() -> std::io::Result<Stop> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!("stopping");
    }
    .boxed()
    .shared())
}

/// Runs all controllers for each namespace, until at most [`SHUTDOWN_GRACE`] after `stop`.
async fn run_controllers(context: &Arc<Context>, namespaces: &[String], stop: &Stop) {
    let all = [None];
    let scopes: Vec<Option<&String>> =
        if namespaces.is_empty() { all.to_vec() } else { namespaces.iter().map(Some).collect() };
    let each = scopes.into_iter().map(|namespace| {
        let namespace = namespace.map(String::as_str);
        futures::future::join3(
            clusters(context, namespace, stop),
            topics(context, namespace, stop),
            users(context, namespace, stop),
        )
    });
    let deadline = async {
        stop.clone().await;
        tokio::time::sleep(SHUTDOWN_GRACE).await;
    };
    tokio::select! {
        _ = futures::future::join_all(each) => {}
        () = deadline => tracing::warn!("shutdown timed out, cancelling running reconciliations"),
    }
}

fn scoped<K>(client: &Client, namespace: Option<&str>) -> Api<K>
where
    K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
{
    match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    }
}

/// A predicate on generation, annotations and finalizers, so that status updates trigger no reconciliation.
fn spec_changes<K: Resource>(object: &K) -> Option<u64> {
    predicates::generation
        .combine(predicates::annotations)
        .combine(predicates::finalizers)
        .hash_property(object)
}

/// The last state of a deleted object equals the one before it, so [`spec_changes`] would hide the deletion.
fn mark_deletion<K: Resource>(mut event: watcher::Event<K>) -> watcher::Event<K> {
    if let watcher::Event::Delete(object) = &mut event {
        object.meta_mut().generation = Some(-1);
    }
    event
}

/// Returns a store of all Clusters, and a stream of those that are deleted or whose spec changes.
fn changed_clusters(
    context: &Context,
    namespace: Option<&str>,
) -> (Store<Cluster>, impl Stream<Item = watcher::Result<Cluster>> + Send + use<>) {
    let (reader, writer) = reflector::store();
    let stream = watcher(scoped::<Cluster>(&context.client, namespace), watcher::Config::default())
        .default_backoff()
        .modify(|cluster| cluster.managed_fields_mut().clear())
        .reflect(writer)
        .map_ok(mark_deletion)
        .touched_objects()
        .predicate_filter(spec_changes, PredicateConfig::default());
    (reader, stream)
}

fn clusters(
    context: &Arc<Context>,
    namespace: Option<&str>,
    stop: &Stop,
) -> impl Future<Output = ()> + use<> {
    let (reader, stream) = changed_clusters(context, namespace);
    let known = reader.clone();
    let results = Controller::for_stream(stream, reader)
        .with_config(ControllerConfig::default().debounce(DEBOUNCE).concurrency(CONCURRENCY))
        .reconcile_on(watch_children::<Pod>(context, namespace))
        .reconcile_on(watch_children::<StatefulSet>(context, namespace))
        .graceful_shutdown_on(stop.clone())
        .run(cluster::reconcile, |_, error, _| retry(error, DEBOUNCE), context.clone());
    let (context, last) = (context.clone(), context.clone());
    let results = drive(results, stop.clone(), move |namespace, name| {
        let context = context.clone();
        async move {
            context.forget(&key(&namespace, &name));
            cluster::cleanup_deleted(&context, &namespace, &name).await
        }
    });
    // The cleanup does not wait for running reconciliations, because they can outlast the shutdown.
    let cleanup =
        stop.clone().then(|()| async move { cluster::shutdown_cleanup(&last, known.state()).await });
    futures::future::join(results, cleanup).map(drop)
}

/// Maps changes of broker objects to their Cluster by label. Only metadata is watched, and nothing is cached.
fn watch_children<K>(
    context: &Arc<Context>,
    namespace: Option<&str>,
) -> impl Stream<Item = ObjectRef<Cluster>> + Send + use<K>
where
    K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>
        + Clone
        + std::fmt::Debug
        + serde::de::DeserializeOwned
        + Send
        + 'static,
{
    let ours =
        watcher::Config::default().labels("app.kubernetes.io/name=ottla,app.kubernetes.io/component=broker");
    let stream = watcher(scoped::<PartialObjectMeta<K>>(&context.client, namespace), ours)
        .default_backoff()
        .touched_objects();
    stream.filter_map(|touched| async move {
        let child: PartialObjectMeta<K> =
            touched.inspect_err(|error| tracing::debug!(%error, "watch failed")).ok()?;
        let cluster = child.labels().get(names::CLUSTER_LABEL)?;
        Some(ObjectRef::new(cluster).within(&child.namespace()?))
    })
}

fn topics(context: &Arc<Context>, namespace: Option<&str>, stop: &Stop) -> impl Future<Output = ()> + use<> {
    let (shared, changed) = watch_dependents::<Topic>(context, namespace);
    let reconcile = |shared: Arc<TopicContext>, namespace: String, name: String| {
        async move { topics::reconcile_all(&shared, &namespace, &name).await }.boxed()
    };
    run_dependents(shared, namespace, changed.boxed(), stop, reconcile)
}

fn users(context: &Arc<Context>, namespace: Option<&str>, stop: &Stop) -> impl Future<Output = ()> + use<> {
    let (shared, changed) = watch_dependents::<User>(context, namespace);
    let known = shared.store.clone();
    // Only the metadata of Secrets is watched, and nothing is cached.
    let secrets =
        watcher(scoped::<PartialObjectMeta<Secret>>(&context.client, namespace), watcher::Config::default())
            .default_backoff()
            .touched_objects()
            .flat_map(move |touched| {
                let secret = touched.inspect_err(|error| tracing::debug!(%error, "watch failed"));
                stream::iter(
                    secret
                        .map(|secret| users::clusters_of_secret(&secret.metadata, &known))
                        .unwrap_or_default(),
                )
            });
    let reconcile = |shared: Arc<UserContext>, namespace: String, name: String| {
        async move { users::reconcile_all(&shared, &namespace, &name).await }.boxed()
    };
    run_dependents(shared, namespace, stream::select(changed, secrets).boxed(), stop, reconcile)
}

/// Caches all resources of a kind, and yields the Cluster of each that is deleted or whose spec changes.
fn watch_dependents<K: Object + Dependent + Send + Sync + 'static>(
    context: &Arc<Context>,
    namespace: Option<&str>,
) -> (Arc<DependentContext<K>>, impl Stream<Item = ObjectRef<Cluster>> + Send + use<K>) {
    let (store, writer) = reflector::store();
    let changed = watcher(scoped::<K>(&context.client, namespace), watcher::Config::default())
        .default_backoff()
        .modify(|resource| resource.managed_fields_mut().clear())
        .reflect(writer)
        .map_ok(mark_deletion)
        .touched_objects()
        .predicate_filter(spec_changes, PredicateConfig::default())
        .filter_map(|touched| async move {
            let resource = touched.inspect_err(|error| tracing::debug!(%error, "watch failed")).ok()?;
            Some(ObjectRef::new(resource.cluster_name()).within(&resource.namespace()?))
        });
    (Arc::new(DependentContext::new(context.clone(), store)), changed)
}

/// Reconciles the resources of the Cluster with the given namespace and name.
type ReconcileAll<K> =
    fn(Arc<DependentContext<K>>, String, String) -> BoxFuture<'static, Result<Action, ReconcileError>>;

/// Runs `reconcile` for each Cluster that changes or that `changed` yields.
fn run_dependents<K: Object + Dependent + Send + Sync + 'static>(
    shared: Arc<DependentContext<K>>,
    namespace: Option<&str>,
    changed: BoxStream<'static, ObjectRef<Cluster>>,
    stop: &Stop,
    reconcile: ReconcileAll<K>,
) -> impl Future<Output = ()> + use<K> {
    let (reader, stream) = changed_clusters(&shared.context, namespace);
    let of_cluster = move |cluster: Arc<Cluster>, shared| {
        reconcile(shared, cluster.namespace().unwrap_or_default(), cluster.name_any())
    };
    let results = Controller::for_stream(stream, reader)
        .with_config(ControllerConfig::default().debounce(DEBOUNCE).concurrency(CONCURRENCY))
        .reconcile_on(changed)
        .graceful_shutdown_on(stop.clone())
        .run(of_cluster, |_, error, _| retry(error, DEBOUNCE), shared.clone());
    let last = shared.clone();
    // Resources of a missing Cluster still need a status update and the removal of their finalizer.
    let results = drive(results, stop.clone(), move |namespace, name| {
        reconcile(shared.clone(), namespace, name).map(|result| result.map(drop))
    });
    results.then(move |()| async move { last.shutdown_cleanup().await })
}
