//! Starts and stops the HTTP server, leader election, and the controller of each kind.

use crate::args::Args;
use crate::brokers::{Connector, CredentialCache, KafkaConnector};
use crate::cluster;
use crate::context::{Context, Object, ReconcileError, key};
use crate::dependents::{Deletions, DependentContext, cluster_of};
use crate::events::Events;
use crate::groups::{self, GroupContext};
use crate::http;
use crate::lease::{Candidate, Election, Leadership};
use crate::metrics::Metrics;
use crate::mirrors::{self, MirrorContext};
use crate::release::guard::{self, Guard};
use crate::results::{drive, retry};
use crate::topics::{self, TopicContext};
use crate::users::{self, UserContext};
use crate::{api_client, watch};
use anyhow::Context as _;
use futures::channel::mpsc;
use futures::future::{BoxFuture, Shared};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, SinkExt, Stream, StreamExt};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use kube::api::Api;
use kube::core::PartialObjectMeta;
use kube::runtime::controller::{Action, Config as ControllerConfig};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{Controller, watcher};
use kube::{Client, ResourceExt};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::dependent::{Dependent, is_plain_name};
use ottla_operator_core::group::Group;
use ottla_operator_core::mirror::Mirror;
use ottla_operator_core::names;
use ottla_operator_core::topic::Topic;
use ottla_operator_core::user::User;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

/// The number of clusters that one controller reconciles concurrently.
const CONCURRENCY: u16 = 4;
/// Watch events within this period trigger a single reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// The triggers that can wait for the controller of one namespace before the watches pause.
const TRIGGER_QUEUE: usize = 1024;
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
    anyhow::ensure!(args.broker_image.is_some(), "set --broker-image or OTTLA_OPERATOR_BROKER_IMAGE");
    let client =
        api_client::connect().await.context("cannot load a kubeconfig or the in-cluster configuration")?;
    let context = context(&args, client.clone(), Arc::new(KafkaConnector::default()))?;
    let client = api_client::resilient(client);
    if let Some(address) = args.http() {
        let listener = bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
        tokio::spawn(http::serve(listener, context.clone()));
    }
    if let Some(certificates) = args.rollback_guard_certificates.clone() {
        let address = &args.rollback_guard_address;
        let listener = bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
        let guard = Guard { client, namespaces: args.namespaces(), certificates };
        tokio::spawn(guard::serve(listener, guard));
    }
    lead(&args, Election::on_own_thread().await?, context, stop).await
}

/// Creates the state of the process, whose writes depend on the election in [`lead`]. `client` must not repeat
/// requests.
///
/// # Errors
/// If the metrics cannot be registered.
pub fn context(args: &Args, client: Client, connector: Arc<dyn Connector>) -> anyhow::Result<Arc<Context>> {
    let default_image = args.broker_image.clone().unwrap_or_default();
    let leadership = Arc::new(Leadership::default());
    let client = api_client::resilient(api_client::fenced(client, leadership.clone()));
    Ok(Arc::new(Context {
        connector,
        credentials: CredentialCache::default(),
        leadership,
        health: Arc::default(),
        metrics: Metrics::new()?,
        events: Events::new(client.clone(), args.identity()),
        pull_secrets: ottla_operator_core::objects::PullSecrets::new(
            &default_image,
            &args.broker_pull_secrets,
        ),
        default_image,
        read_nodes: args.read_nodes,
        serves_strimzi: args.strimzi,
        resync: Duration::from_secs(args.resync_seconds),
        cache: std::sync::Mutex::default(),
        client,
    }))
}

/// Acquires the Lease, and runs the controllers until `stop` resolves.
///
/// # Errors
/// If the Lease is lost.
pub async fn lead(args: &Args, election: Election, context: Arc<Context>, stop: Stop) -> anyhow::Result<()> {
    let (identity, leadership) = (args.identity(), context.leadership.clone());
    let mut candidate = args.leader_elect.then(|| {
        let leases = Api::namespaced(election.client, &args.lease_namespace);
        Candidate::new(leases, args.lease_name.clone(), identity.clone())
    });
    // A connection is served by the runtime that opened it, so the first request is sent from there too.
    let mut requests = JoinSet::new();
    if let Some(mut candidate) = candidate.clone() {
        tracing::info!(identity, "acquiring the leader election Lease");
        let context = context.clone();
        let acquire = async move { candidate.acquire(&context.leadership, &context.health).await };
        requests.spawn_on(acquire, &election.runtime);
        tokio::select! {
            Some(acquired) = requests.join_next() => acquired?,
            () = stop.clone() => return Ok(()),
        }
    }
    context.metrics.leader.set(1);
    tracing::info!(identity, namespaces = ?args.namespaces(), "starting controllers");
    if let Some(release) = args.release.clone() {
        tokio::spawn(crate::release::stuck_hooks::watch(
            context.clone(),
            args.lease_namespace.clone(),
            release,
        ));
    }
    let namespaces = args.namespaces();
    let run_controllers = run_controllers(&context, &namespaces, &stop);
    if let Some(mut candidate) = candidate.clone() {
        requests.spawn_on(async move { candidate.renew_until_lost(&leadership).await }, &election.runtime);
    }
    let ended = tokio::select! {
        () = run_controllers => Ok(()),
        // An uninstall deletes the Role for the Lease while the operator is stopping.
        Some(_) = requests.join_next() => stop.clone().now_or_never().context("leader election lost: the Lease was not renewed in time"),
    };
    requests.shutdown().await;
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

/// A watched namespace, or `None` for all.
type Scope<'a> = Option<&'a str>;

/// Runs all controllers for each namespace, until at most [`SHUTDOWN_GRACE`] after `stop`.
async fn run_controllers(context: &Arc<Context>, namespaces: &[String], stop: &Stop) {
    let mut scopes: Vec<Scope<'_>> = namespaces.iter().map(|namespace| Some(namespace.as_str())).collect();
    scopes.sort_unstable();
    scopes.dedup();
    if scopes.is_empty() {
        scopes.push(None);
    }
    let clusters = futures::future::join_all(scopes.iter().map(|scope| clusters(context, *scope, stop)));
    let (known_users, changed_users) = watch_dependents::<User>(context, &scopes, |_, _| {});
    let (known_topics, changed_topics) = watch_dependents::<Topic>(context, &scopes, Deletions::note);
    let all = futures::future::join5(
        clusters,
        topics(known_topics.clone(), changed_topics, &scopes, stop),
        users(known_users.clone(), changed_users, &scopes, stop),
        mirrors(known_users, &scopes, stop),
        groups(known_topics, &scopes, stop),
    );
    let deadline = async {
        stop.clone().await;
        tokio::time::sleep(SHUTDOWN_GRACE).await;
    };
    tokio::select! {
        _ = all => {}
        () = crate::strimzi::run(context, &scopes), if context.serves_strimzi => {}
        () = deadline => tracing::warn!("shutdown timed out, cancelling running reconciliations"),
    }
}

/// A controller that is triggered by Clusters that are deleted or whose spec changes.
fn controller(context: &Context, scope: Scope<'_>, purpose: &str, stop: &Stop) -> Controller<Cluster> {
    let (store, changed) = watch::cached::<Cluster>(context, scope, purpose, Box::new(|_| {}));
    Controller::for_stream(changed.map(|cluster| Ok(Arc::unwrap_or_clone(cluster))), store)
        .with_config(ControllerConfig::default().debounce(DEBOUNCE).concurrency(CONCURRENCY))
        .graceful_shutdown_on(stop.clone())
}

fn clusters(
    context: &Arc<Context>,
    namespace: Option<&str>,
    stop: &Stop,
) -> impl Future<Output = ()> + use<> {
    let controller = controller(context, namespace, "", stop);
    let known = controller.store();
    let results = controller
        .reconcile_on(watch_children::<Pod>(context, namespace))
        .reconcile_on(watch_children::<PersistentVolumeClaim>(context, namespace))
        .reconcile_on(watch_children::<StatefulSet>(context, namespace))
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
fn watch_children<K: Object + Send + 'static>(
    context: &Context,
    scope: Scope<'_>,
) -> impl Stream<Item = ObjectRef<Cluster>> + Send + use<K> {
    let ours =
        watcher::Config::default().labels("app.kubernetes.io/name=ottla,app.kubernetes.io/component=broker");
    watch::touched::<PartialObjectMeta<K>>(context, scope, ours).filter_map(|child| async move {
        let cluster = child.labels().get(names::CLUSTER_LABEL).filter(|name| is_plain_name(name))?;
        Some(ObjectRef::new(cluster).within(&child.namespace()?))
    })
}

/// The Clusters whose Topics, Users, Groups or Mirrors have to be reconciled.
type Triggers = BoxStream<'static, ObjectRef<Cluster>>;

async fn topics(shared: Arc<TopicContext>, changed: Vec<Triggers>, scopes: &[Scope<'_>], stop: &Stop) {
    let reconcile = |shared: Arc<TopicContext>, namespace: String, name: String| {
        async move { topics::reconcile_all(&shared, &namespace, &name).await }.boxed()
    };
    run_dependents(shared, scopes, changed, stop, &reconcile).await;
}

async fn groups(topics: Arc<TopicContext>, scopes: &[Scope<'_>], stop: &Stop) {
    let (shared, changed) = watch_dependents::<Group>(&topics.context, scopes, Deletions::note);
    let reconcile = move |shared: Arc<GroupContext>, namespace: String, name: String| {
        let topics = topics.clone();
        async move { groups::reconcile_all(&shared, &topics, &namespace, &name).await }.boxed()
    };
    run_dependents(shared, scopes, changed, stop, &reconcile).await;
}

async fn mirrors(users: Arc<UserContext>, scopes: &[Scope<'_>], stop: &Stop) {
    let (shared, changed) = watch_dependents::<Mirror>(&users.context, scopes, |_, _| {});
    let reconcile = move |shared: Arc<MirrorContext>, namespace: String, name: String| {
        let users = users.clone();
        async move { mirrors::reconcile_all(&shared, &users, &namespace, &name).await }.boxed()
    };
    run_dependents(shared, scopes, changed, stop, &reconcile).await;
}

async fn users(shared: Arc<UserContext>, mut changed: Vec<Triggers>, scopes: &[Scope<'_>], stop: &Stop) {
    let context = &shared.context;
    for scope in scopes {
        let known = shared.clone();
        let secrets =
            watch::touched::<PartialObjectMeta<Secret>>(context, *scope, watcher::Config::default());
        changed.push(
            secrets
                .flat_map(move |secret| stream::iter(users::clusters_of_secret(&secret.metadata, &known)))
                .boxed(),
        );
    }
    let reconcile = |shared: Arc<UserContext>, namespace: String, name: String| {
        async move { users::reconcile_all(&shared, &namespace, &name).await }.boxed()
    };
    run_dependents(shared, scopes, changed, stop, &reconcile).await;
}

/// Caches all resources of a kind, and yields the Cluster of each that is deleted or whose spec changes.
fn watch_dependents<K: Object + Dependent + Send + Sync + 'static>(
    context: &Arc<Context>,
    scopes: &[Scope<'_>],
    on_delete: fn(&Deletions<K>, &K),
) -> (Arc<DependentContext<K>>, Vec<Triggers>) {
    let deletions: Arc<Deletions<K>> = Arc::default();
    let each = scopes.iter().map(|scope| {
        let deletions = deletions.clone();
        let on_delete = Box::new(move |resource: &K| on_delete(&deletions, resource));
        let (store, changed) = watch::cached::<K>(context, *scope, "", on_delete);
        ((scope.map(str::to_owned), store), changed.map(|resource| cluster_of(&*resource)).boxed())
    });
    let (stores, triggers) = each.unzip();
    (Arc::new(DependentContext::with_namespaces(context.clone(), stores, deletions)), triggers)
}

/// Reconciles the resources of the Cluster with the given namespace and name.
type ReconcileAll<K> = dyn Fn(Arc<DependentContext<K>>, String, String) -> BoxFuture<'static, Result<Action, ReconcileError>>
    + Sync;

/// Runs `reconcile` for each Cluster that changes or that `changed` yields. Each scope has a controller for its
/// Clusters, and the first also takes those in namespaces that are not watched.
async fn run_dependents<K: Object + Dependent + Send + Sync + 'static>(
    shared: Arc<DependentContext<K>>,
    scopes: &[Scope<'_>],
    changed: Vec<Triggers>,
    stop: &Stop,
    reconcile: &ReconcileAll<K>,
) {
    let (mut queues, mut controllers) = (Vec::new(), Vec::new());
    for scope in scopes {
        let (queue, triggers) = mpsc::channel(TRIGGER_QUEUE);
        queues.push(queue);
        let of_cluster = move |cluster: Arc<Cluster>, shared| {
            reconcile(shared, cluster.namespace().unwrap_or_default(), cluster.name_any())
        };
        let results = controller(&shared.context, *scope, &format!(" for {}", K::plural(&())), stop)
            .reconcile_on(triggers)
            .run(of_cluster, |_, error, _| retry(error, DEBOUNCE), shared.clone());
        // Resources of a missing Cluster still need a status update and the removal of their finalizer.
        controllers.push(drive(results, stop.clone(), |namespace, name| {
            reconcile(shared.clone(), namespace, name).map(|result| result.map(drop))
        }));
    }
    let route = async {
        let mut changed = stream::select_all(changed);
        while let Some(cluster) = changed.next().await {
            let index = scopes.iter().position(|scope| *scope == cluster.namespace.as_deref());
            if let Some(queue) = queues.get_mut(index.unwrap_or(0)) {
                // A queue closes only at shutdown.
                let _ = queue.feed(cluster).await;
            }
        }
    };
    tokio::select! {
        _ = futures::future::join_all(controllers) => {}
        () = route => {}
    }
    shared.shutdown_cleanup().await;
}
