//! From a configuration to a broker that serves, and back.
//!
//! The order matters: the data directories are locked before anything is written, addresses are bound before the
//! slow part so that a busy port is told at once, replicas are loaded before the metadata that gives them roles, and
//! sockets accept only when this broker is registered.

use crate::api::Admission;
use crate::api::inter_broker::Cluster;
use crate::api::services::Broker;
use crate::api::startup_gate::Gate;
use crate::bootstrap::discovery::{self, Beginning, DiscoverError};
use crate::bootstrap::seeds::Targets;
use crate::bootstrap::{quorum, rack};
use crate::cleaner::Cleaner;
use crate::config::BrokerConfig;
use crate::fetcher::ReplicaFetcherManager;
use crate::groups;
use crate::groups::Groups;
use crate::membership::lifecycle;
use crate::metadata::Metadata;
use crate::metadata::node::DAMAGE_ADVICE;
use crate::network::{BindError, BoundListener, Server};
use crate::observability::health;
use crate::observability::http::{HttpServer, HttpState};
use crate::observability::logging::{self, Banner, Levels, LoggingError};
use crate::observability::metrics::{Metrics, MetricsOptions};
use crate::process::clock::Clock;
use crate::process::memory;
use crate::process::signals::StopSignals;
use crate::replicas::Replicas;
use crate::replicas::maintenance;
use crate::rpc::wire::Hello;
use crate::rpc::{Peers, handshake};
use ottla_core::fetch_session::{self, Cache};
use ottla_storage::{DirsError, DirsOptions, FsDisk, LogDirs};
use ottla_types::{BrokerId, broker_key};
use std::sync::Arc;
use std::time::Duration;

/// A session unused for so long may be given up for any other.
const SESSION_EVICTION_MS: u64 = 120_000;

/// How long a greeting waits for its answer, and the next round of greetings for its turn.
const LOOK_AROUND: Duration = Duration::from_millis(200);

/// Why a broker does not start. One line for the user.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log cannot be set up.
    #[error(transparent)]
    Logging(#[from] LoggingError),
    /// The data directories cannot be used.
    #[error(transparent)]
    Dirs(#[from] DirsError),
    /// It comes to no cluster.
    #[error(transparent)]
    Discover(#[from] DiscoverError),
    /// An address cannot be listened on.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The metadata log cannot be used.
    #[error("metadata log: {0}")]
    MetadataLog(#[from] ottla_storage::MetadataLogError),
    /// Committed metadata is damaged or missing.
    #[error("the metadata log is damaged or incomplete: {0}. {DAMAGE_ADVICE}")]
    MetadataLost(String),
    /// The controller will never accept this broker as it is.
    #[error("the controller refused the registration: {0}")]
    Registration(#[from] ottla_core::controller::ApiError),
    /// The log directory that holds the metadata log has failed.
    #[error("the log directory of the metadata log is offline: {0}")]
    DirectoryOffline(String),
    /// What the metadata log holds cannot be used.
    #[error("metadata log: {0}. {DAMAGE_ADVICE}")]
    Quorum(#[from] ottla_core::quorum::StartError),
    /// A snapshot of the metadata cannot be read.
    #[error("metadata snapshot: {0}")]
    Snapshot(String),
    /// The system refused a thread or a socket.
    #[error("cannot start: {0}")]
    System(#[from] std::io::Error),
    /// The metadata node stopped.
    #[error("the metadata node stopped: {0}")]
    Node(String),
}

/// A running broker.
pub struct Running {
    broker: Arc<Broker>,
    dirs: Arc<LogDirs>,
    fetchers: Arc<ReplicaFetcherManager>,
    server: Server,
    _http: Option<HttpServer>,
    tasks: maintenance::Tasks,
    threads: Vec<std::thread::JoinHandle<()>>,
    failure: quorum::Failure,
}

/// Runs a broker until it is told to stop. Blocks.
///
/// # Errors
/// If it does not start, or cannot go on.
pub fn run(mut config: BrokerConfig) -> Result<(), StartError> {
    memory::keep_little();
    let levels = logging::init(config.log_format, &config.log_level)?;
    match crate::network::raise_descriptor_limit() {
        Ok(limit) => {
            config.net.max_connections =
                config.net.max_connections.min(crate::network::connections_within(limit))
        }
        Err(error) => tracing::warn!(%error, "the limit of open files could not be raised"),
    }
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    if let Some(threads) = config.worker_threads {
        runtime.worker_threads(threads);
    }
    let runtime = runtime.enable_all().thread_name("ottla-worker").build()?;
    let stopped = runtime.block_on(serve(config, levels));
    // A name lookup or a sync that hangs must not keep the process alive.
    runtime.shutdown_background();
    stopped
}

async fn serve(config: BrokerConfig, levels: Levels) -> Result<(), StartError> {
    let mut signals = StopSignals::install()?;
    let mut running = tokio::select! {
        biased;
        started = start(config, levels) => started?,
        () = signals.recv() => {
            tracing::info!("stopped during startup");
            return Ok(());
        }
    };
    let stopped = tokio::select! {
        () = signals.recv() => Ok(()),
        error = running.failure.wait() => Err(error),
    };
    if stopped.is_ok() {
        lifecycle::leave(running.broker(), signals.recv()).await;
    }
    running.stop().await;
    stopped
}

/// Starts a broker on the current runtime; it serves when this returns.
///
/// # Errors
/// [`StartError`].
pub async fn start(config: BrokerConfig, levels: Levels) -> Result<Running, StartError> {
    for ignored in config.settings.without_effect() {
        let note = if ignored.planned { "has no effect yet" } else { "has no effect" };
        tracing::warn!("{} is set ({}) and {note}", ignored.key, ignored.origin);
    }
    let config = rack::find(config).await;
    let clock = Clock::start();
    let listeners = bind_all(&config)?;
    let http =
        config.http.as_ref().map(|at| BoundListener::bind("HTTP", &at.host, at.port, 128)).transpose()?;
    let config = Arc::new(config.with_bound_ports(&listeners));
    let metrics = Arc::new(Metrics::new(MetricsOptions {
        topics_max: config.metrics_topics_max,
        partitions: config.partition_metrics,
    }));
    let (peers, broken) = Peers::new(config.node_id, &config.inter_broker_listener);
    let cluster = Arc::new(Cluster::new(config.node_id, &config.inter_broker_listener, peers.clone()));
    let gate = Gate::new(cluster.clone());
    let server = Server::start(config.net.clone(), listeners, gate.clone(), metrics.clone())?;
    server.report_to(&metrics);
    let state = HttpState { metrics: metrics.clone(), health: gate.clone(), levels: levels.clone() };
    let http = http.map(|http| HttpServer::start(http, state)).transpose()?;
    let targets = config.quorum.clone();
    tokio::spawn(targets.clone().report_unresolved());
    let beginning = discovery::begin(&config, &targets, &peers, &cluster.standing).await?;
    let dirs = Arc::new(open_dirs(&config, &beginning)?);
    rack::remember(&config);
    peers.belong_to(dirs.cluster_id());
    let replicas = Arc::new(Replicas::default());
    let (outbox, inbox) = maintenance::channels();
    let fetchers = ReplicaFetcherManager::new(&config, clock, replicas.clone(), cluster.clone());
    let parts = quorum::ForMetadata {
        config: &config,
        clock,
        dirs: &dirs,
        replicas: &replicas,
        metrics: &metrics,
        outbox: &outbox,
        fetchers: &fetchers,
        peers: (!targets.is_empty()).then(|| peers.clone()),
    };
    let mut node = quorum::start(&parts, &beginning).await?;
    cluster.attach(node.metadata.clone());
    cluster.standing.settle();
    tokio::spawn(report_broken(broken, cluster.clone(), node.metadata.clone()));
    tokio::spawn(look_around(config.node_id, targets, cluster.clone(), node.metadata.clone()));
    let limits = fetch_session::CacheLimits {
        slots: config.settings.get(broker_key!("max.incremental.fetch.session.cache.slots")),
        partitions: config.memory.elements(),
        eviction_ms: SESSION_EVICTION_MS,
    };
    let broker = Arc::new(Broker {
        config: config.clone(),
        clock,
        metadata: node.metadata.clone(),
        cluster,
        replicas,
        dirs: dirs.clone(),
        metrics: metrics.clone(),
        diagnostics: node.diagnostics,
        levels: levels.clone(),
        fetch_sessions: parking_lot::Mutex::new(Cache::new(limits, rand::random())),
        cleaner: Cleaner::new(),
        groups: Groups::new(&config),
        admission: Admission::new(&config.memory),
        producer_ids: Default::default(),
    });
    metrics.set_partition_source(broker.clone());
    let scraped = broker.clone();
    metrics.set_cluster_source(move || health::cluster_sample(&scraped));
    groups::show(&broker);
    let cleaner = broker.cleaner.clone();
    metrics.add_source(move |out| cleaner.write_metrics(out));
    let tasks = maintenance::start(&broker, inbox);
    tokio::select! {
        registered = lifecycle::register(&broker, node.identity, &outbox) => registered?,
        error = node.failure.wait() => return Err(error),
    }
    gate.open(broker.clone());
    crate::replicas::move_dirs::resume(&broker);
    let banner = Banner {
        config: &config,
        cluster_id: dirs.cluster_id(),
        http: http.as_ref().map(HttpServer::address),
    };
    // A closed stdout is no reason to stop.
    let _ = std::io::Write::write_all(
        &mut std::io::stdout(),
        format!("{}\n", logging::banner(&banner)).as_bytes(),
    );
    memory::give_code_back();
    let (threads, failure) = (node.threads, node.failure);
    Ok(Running { broker, dirs, fetchers, server, _http: http, tasks, threads, failure })
}

fn bind_all(config: &BrokerConfig) -> Result<Vec<BoundListener>, BindError> {
    let bind =
        |at: &crate::config::Endpoint| BoundListener::bind(&at.name, &at.host, at.port, config.net.backlog);
    config.listeners.iter().map(bind).collect()
}

/// Brokers whose connections broke may be dead.
async fn report_broken(
    mut broken: tokio::sync::mpsc::UnboundedReceiver<BrokerId>,
    cluster: Arc<Cluster>,
    metadata: Arc<Metadata>,
) {
    while let Some(peer) = broken.recv().await {
        tracing::debug!("lost a connection to broker {peer}");
        cluster.suspect(peer);
        metadata.peer_lost(peer);
    }
}

/// While nobody is known to lead, the configured addresses are asked who is there: after a restart of all brokers
/// none may be where it was.
async fn look_around(me: BrokerId, targets: Targets, cluster: Arc<Cluster>, metadata: Arc<Metadata>) {
    if targets.is_empty() {
        return;
    }
    loop {
        if metadata.controller().node.is_none() {
            let hello = Hello::new(me, cluster.peers.cluster_id());
            for (address, answer) in handshake::all(&targets.addresses().await, &hello, LOOK_AROUND).await {
                if answer.cluster_id == hello.cluster_id {
                    discovery::meet(&cluster.peers, me, &address, &answer);
                }
            }
        }
        tokio::time::sleep(LOOK_AROUND).await;
    }
}

fn open_dirs(config: &BrokerConfig, beginning: &Beginning) -> Result<LogDirs, DirsError> {
    let cluster_id = match beginning {
        Beginning::Alone => config.cluster_id.clone(),
        Beginning::Member(id) | Beginning::Joins(id) | Beginning::Founds(id) => Some(id.clone()),
    };
    let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let options = DirsOptions {
        dirs: config.log_dirs.clone(),
        node_id: config.node_id,
        cluster_id,
        boot_id: boot_id.trim().to_owned(),
    };
    LogDirs::open(Arc::new(FsDisk), &options)
}

impl Running {
    /// The broker's parts.
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Stops: no new requests, answers for those in flight, logs closed.
    pub async fn stop(self) {
        let Self { broker, dirs, fetchers, server, tasks, threads, .. } = self;
        broker.diagnostics.flush();
        tracing::info!("stopping");
        for replica in broker.replicas.partitions() {
            replica.lock().fail_waiters(replica.id, ottla_types::ErrorCode::NotLeaderOrFollower);
        }
        server.shutdown(broker.config.shutdown_timeout.min(Duration::from_millis(500))).await;
        fetchers.stop();
        broker.cleaner.stop();
        tasks.stop().await;
        broker.metadata.stop();
        let _ = tokio::task::spawn_blocking(move || {
            maintenance::save_high_watermarks(&broker);
            for thread in threads {
                let _ = thread.join();
            }
            dirs.shutdown(4);
        })
        .await;
        tracing::info!("stopped");
    }
}
