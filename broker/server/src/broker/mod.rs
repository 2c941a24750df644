//! Builds a broker from its components, and stops them again. No other module knows all of them.
//!
//! The order of startup matters:
//! 1. Listeners are bound first, so that a port conflict is reported before any slow step.
//! 2. Discovery determines the cluster id, with which the log directories are locked and formatted.
//! 3. Logs are loaded before the metadata that assigns their roles is applied.
//! 4. Clients are served only after the controller has unfenced the broker.

mod backup;
mod check;
mod components;
mod console;
mod container;
mod sizing;
mod sqs;

pub use check::{Checked, check, check_dirs};

use crate::api::inter_broker::InterBrokerApi;
use crate::api::services::Services;
use crate::api::startup_gate::StartupGate;
use crate::bootstrap::discovery::{self, BootstrapMode};
use crate::bootstrap::error::StartError;
use crate::bootstrap::founding_state::FoundingState;
use crate::bootstrap::seed_probes;
use crate::bootstrap::{quorum, rack};
use crate::observability::http::{HttpServer, HttpState};
use crate::observability::logging::{self, Banner, Levels};
use components::{Background, Base};
use ottla_access::authentication::{Authenticator, bootstrap_users};
use ottla_access::gateway::Start;
use ottla_metadata::NodeId;
use ottla_node::authorization::Authorization;
use ottla_node::config::{BrokerConfig, NodeRole, Origin};
use ottla_node::disk::{DirActivities, WatchedDisk};
use ottla_node::file_modes;
use ottla_node::metrics::{Metrics, MetricsOptions};
use ottla_node::network::delegation::LocalConnector;
use ottla_node::network::{BindError, BoundListener, BoxFuture, NetConfig, Server};
use ottla_node::process::signals::StopSignals;
use ottla_node::process::{Host, memory};
use ottla_node::rpc::Peers;
use ottla_node::tls::Tls;
use ottla_replication::fetcher::{self, ReplicaFetcherManager};
use ottla_replication::membership::controlled_shutdown::Departure;
use ottla_replication::membership::identity::Identity;
use ottla_replication::membership::introductions;
use ottla_replication::membership::lifecycle::Lifecycle;
use ottla_replication::membership::poller::Poller;
use ottla_replication::membership::registration::Registration;
use ottla_replication::replicas::{Replicas, maintenance};
use ottla_runtime::Pool;
use ottla_runtime::pooled;
use ottla_storage::{DirsError, DirsOptions, Disk, LogDirs, find_metadata_dir};
use ottla_types::fail_point;
use parking_lot::Mutex;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// A task that waits for one log directory must not keep the others from being synced.
const TASK_END_TIMEOUT: Duration = Duration::from_secs(5);

/// The listeners whose crates this one does not depend on.
#[derive(Debug, Clone, Copy)]
pub struct Extensions {
    pub console: Start,
    pub sqs: sqs::StartSqs,
}

/// Runs a broker as this process, blocking until a stop signal or a fatal error.
pub fn run(mut config: BrokerConfig, extensions: Option<Extensions>) -> Result<(), StartError> {
    memory::tune_allocator(config.worker_threads);
    let levels = logging::init_with_audit(config.log_format, &config.log_level, &config.audit)?;
    match ottla_node::network::raise_descriptor_limit() {
        Ok(limit) => {
            config.descriptor_limit = Some(limit);
            config.net.max_connections =
                config.net.max_connections.min(ottla_node::network::connections_within(limit))
        }
        Err(error) => tracing::warn!(%error, "cannot raise the open file limit; check ulimit -n"),
    }
    file_modes::close_data_dirs(&config);
    Pool::run(config.worker_threads, serve(config, levels, extensions))?
}

#[expect(clippy::disallowed_methods, reason = "the task only waits for signals")]
async fn serve(
    config: BrokerConfig,
    levels: Levels,
    extensions: Option<Extensions>,
) -> Result<(), StartError> {
    let mut signals = StopSignals::install()?;
    let stop = Arc::new(Notify::new());
    let notifier = stop.clone();
    tokio::spawn(async move {
        loop {
            signals.recv().await;
            notifier.notify_one();
        }
    });
    let starting = async {
        let console = console::bind_explicit(config.console.as_ref())?;
        let sqs = sqs::bind(&config)?;
        let mut broker = Broker::start(config, levels, Host::local()).await?;
        if let Some(cluster_id) = broker.peers.cluster_id() {
            file_modes::close_bucket(&broker.services.config, cluster_id);
        }
        broker.services.mirrors.connect_in_process(LocalConnector::new(&broker.server));
        let sqs = extensions.map_or(Ok(None), |start| broker.start_sqs(sqs, start.sqs))?;
        let console = extensions.and_then(|start| broker.start_console(console, start.console));
        broker.print_banner(console.as_deref(), sqs.as_deref());
        ottla_runtime::spawn(container::follow(broker.services.config.clone()));
        memory::drop_startup_pages();
        Ok(broker)
    };
    Broker::serve(starting, stop).await
}

/// A broker that is registered and serves clients.
pub struct Broker {
    services: Arc<Services>,
    lifecycle: Arc<Lifecycle>,
    peers: Arc<Peers>,
    fetchers: Arc<ReplicaFetcherManager>,
    background: Background,
    node: quorum::RunningNode,
    server: Server,
    http: Option<HttpServer>,
    /// The lock only lets the broker be shared between threads.
    stop_sqs: Mutex<Option<BoxFuture<()>>>,
}

fn new_metrics(config: &BrokerConfig) -> Arc<Metrics> {
    let options =
        MetricsOptions { topics_max: config.metrics_topics_max, partitions: config.partition_metrics };
    Arc::new(Metrics::new(options).with_memory(config.memory.ledger.clone()))
}

impl Broker {
    /// Starts a broker on the current runtime and returns once it serves clients.
    pub async fn start(config: BrokerConfig, levels: Levels, host: Host) -> Result<Self, StartError> {
        config.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
        ottla_runtime::hand_off();
        refuse_wrong_dirs(&config, &host)?;
        config.check_message_size(&*host.disk)?;
        let partition_dirs = config.log_dirs.clone();
        let config = with_metadata_dir_first(config, &*host.disk);
        let (host, activities) = watch_disks(&config, host);
        let config = rack::resolve(config, &*host.disk).await?;
        let clock = host.clock;
        let tls = Tls::start(&config, clock)?;
        let listeners = bind_all(&config)?;
        let http = bind_http(&config)?;
        let config = Arc::new(config.with_bound_ports(&listeners));

        let metrics = new_metrics(&config);
        let (peers, peer_failures) = Peers::new(&config, &tls);
        let registration = Arc::new(Registration::new(config.node_id));
        let replicas = Arc::new(Replicas::new(activities));
        let founding = Arc::new(FoundingState::default());
        let authorization = Authorization::new(&config, &metrics);
        let inter_broker = InterBrokerApi::new(
            peers.clone(),
            founding.clone(),
            registration.clone(),
            replicas.clone(),
            authorization.clone(),
        );
        let mut tasks = JoinSet::new();
        let authenticator =
            Authenticator::start(&config, tls.clone(), clock, &authorization, &registration, &mut tasks)?;
        let gate = StartupGate::new(&config, authenticator.clone(), inter_broker.clone());
        let net = NetConfig { tls: tls.listeners(), ..config.net.clone() };
        let server = Server::start(net, listeners, gate.clone(), metrics.clone())?;
        authenticator.report_to(&metrics);
        let help = "Bytes of the budget for request frames that are free.";
        metrics.add_gauge("ottla_request_memory_available_bytes", help, server.budget_gauge());
        tls.report_to(&metrics);
        let http = http.map(|http| start_http(http, &config, &metrics, &gate, &levels)).transpose()?;

        tasks.spawn(pooled(tls.clone().watch(server.connections(), peers.clone(), registration.tls.clone())));
        tasks.spawn(pooled(config.quorum.clone().report_unresolved()));
        let mode = discovery::discover(&config, &host.disk, &peers, &founding).await?;
        let dirs = Arc::new(open_dirs(&config, partition_dirs, &host, &mode)?);
        replicas.dirs.probe(&*host.disk);
        rack::cache(&config, &*host.disk);
        if let Some(late_rack) = rack::cache_late(config.clone(), host.disk.clone()) {
            tasks.spawn(pooled(late_rack));
        }
        peers.set_cluster_id(dirs.cluster_id());

        let identity = Identity::new(&dirs);
        let (outbox, inbox) = maintenance::channels();
        let fetchers = fetcher::start(&config, clock, replicas.clone(), registration.clone(), peers.clone());
        let dependencies = quorum::NodeDependencies {
            config: &config,
            clock,
            dirs: &dirs,
            replicas: &replicas,
            metrics: &metrics,
            outbox: &outbox,
            fetchers: &fetchers,
            peers: (!config.quorum.is_empty()).then(|| peers.clone()),
        };
        let mut node = quorum::start(&dependencies, &identity, &mode).await?;
        let metadata = node.metadata.clone();
        inter_broker.attach(metadata.clone());
        authenticator.attach(metadata.clone());
        founding.finish();
        tasks.spawn(pooled(metadata.clone().report_peer_failures(peer_failures)));
        tasks.spawn(pooled(seed_probes::probe_seeds(config.quorum.clone(), peers.clone(), metadata.clone())));
        if tls.has_links() {
            tasks.spawn(pooled(introductions::run(config.node_id, tls, peers.clone(), metadata.clone())));
        }
        if config.role() == NodeRole::Broker {
            let (peers, metadata, registration) = (peers.clone(), metadata.clone(), registration.clone());
            let node = NodeId::new(config.node_id, identity.metadata_directory);
            tasks.spawn(pooled(Poller { node, peers, metadata, registration }.run()));
        }

        let base = Base { config, clock, metrics, peers, registration, replicas, dirs, metadata, tier: None }
            .with_tier(&host, &outbox)?;
        let services =
            base.services(levels, node.events.clone(), authorization, authenticator, server.connections());
        let health = base.health(services.diagnostics.clone());
        tasks.spawn(pooled(sizing::run(services.clone(), server.resizer())));
        let background = base.start_background(&services, inbox, tasks);
        let lifecycle =
            Lifecycle::new(identity, base.config, base.metadata, base.registration, base.replicas, base.dirs);
        tokio::select! {
            registered = lifecycle.register(&outbox) => registered?,
            error = lifecycle.replaced() => return Err(error.into()),
            error = node.failure.wait() => return Err(error),
        }
        bootstrap_users::create(&services.config.sasl.bootstrap_users, &services.metadata).await;
        ottla_node::authorization::warn_of_idle_acls(services.metadata.image().acls());
        backup::before_start(&services).await;
        gate.open(services.clone(), health);
        services.dir_mover.resume();
        let (peers, stop_sqs) = (base.peers, Mutex::default());
        Ok(Self { services, lifecycle, peers, fetchers, background, node, server, http, stop_sqs })
    }

    /// Runs the broker that `starting` yields until a fatal error or until `stop` is notified. The first
    /// notification begins a controlled shutdown, and a second one abandons it.
    pub async fn serve(
        starting: impl Future<Output = Result<Self, StartError>>,
        stop: Arc<Notify>,
    ) -> Result<(), StartError> {
        let mut broker = tokio::select! {
            biased;
            started = starting => started?,
            () = stop.notified() => {
                tracing::info!("stopped during startup");
                return Ok(());
            }
        };
        fail_point!("exit-unasked", stop.notify_one());
        let result = tokio::select! {
            () = stop.notified() => Ok(()),
            error = broker.node.failure.wait() => Err(error),
            error = broker.lifecycle.replaced() => Err(error.into()),
        };
        if result.is_ok() {
            let earlier = broker.services.metadata.image().moments().published;
            let clearance = &broker.services.shutdown_clearance;
            if broker.lifecycle.leave(&broker.peers, clearance, stop.notified()).await == Departure::WithAll {
                backup::before_stop(&broker.services, earlier, stop.notified()).await;
            }
        }
        broker.stop().await;
        result
    }

    /// Stops accepting requests, completes those in flight, and syncs and closes the logs.
    async fn stop(self) {
        let Self { services, fetchers, mut background, node, server, stop_sqs, .. } = self;
        sqs::stop(stop_sqs.into_inner()).await;
        services.diagnostics.flush();
        tracing::info!("stopping");
        for replica in services.replicas.partitions() {
            if let Some(mut state) = replica.lock_unless_hung() {
                state.fail_waiters(ottla_types::ErrorCode::NotLeaderOrFollower);
            }
        }
        server.shutdown(services.config.shutdown_timeout.min(Duration::from_millis(500))).await;
        fetchers.stop();
        background.cleaner.stop();
        background.tasks.shutdown().await;
        if tokio::time::timeout(TASK_END_TIMEOUT, ottla_runtime::until_cancelled_tasks_end()).await.is_err() {
            tracing::warn!(
                "a background task has not ended, probably because a disk hangs; closing the logs anyway"
            );
        }
        services.metadata.stop();
        // The publisher may still be creating logs, so it has to end before they are closed.
        for thread in node.threads {
            thread.join().await;
        }
        let _ = ottla_runtime::spawn_blocking(move || {
            background.maintenance.save_high_watermarks();
            services.dirs.shutdown(4);
        })
        .await;
        tracing::info!("stopped");
    }

    fn print_banner(&self, console: Option<&str>, sqs: Option<&str>) {
        let banner = Banner {
            config: &self.services.config,
            cluster_id: self.services.dirs.cluster_id(),
            http: self.http.as_ref().map(HttpServer::address),
            console,
            sqs,
        };
        // A closed stdout is no reason to stop.
        let _ = std::io::stdout().write_all(format!("{}\n", logging::banner(&banner)).as_bytes());
    }
}

fn watch_disks(config: &BrokerConfig, host: Host) -> (Host, DirActivities) {
    let activities = DirActivities::new(&config.log_dirs);
    activities.open_files.set_available(sizing::file_descriptors(config, 0));
    let disk = Arc::new(WatchedDisk { inner: host.disk, dirs: activities.clone() });
    (Host { disk, ..host }, activities)
}

fn refuse_wrong_dirs(config: &BrokerConfig, host: &Host) -> Result<(), StartError> {
    ottla_storage::refuse_kafka_dirs(&*host.disk, &config.data_dirs())?;
    ottla_storage::refuse_unmounted_dirs(&*host.disk, &config.data_dirs())?;
    Ok(())
}

/// Kafka's files do not name an HTTP port, so several nodes on one machine compete for the default.
fn bind_http(config: &BrokerConfig) -> Result<Option<BoundListener>, BindError> {
    match config.http.as_ref().map(|at| BoundListener::bind("HTTP", &at.host, at.port, 128)).transpose() {
        Err(error) if *config.settings.origin("ottla.http.listener") == Origin::Default => {
            tracing::warn!(%error, "running without metrics and health endpoints; set ottla.http.listener to a free address");
            Ok(None)
        }
        bound => bound,
    }
}

fn start_http(
    listener: BoundListener,
    config: &BrokerConfig,
    metrics: &Arc<Metrics>,
    gate: &Arc<StartupGate>,
    levels: &Levels,
) -> std::io::Result<HttpServer> {
    let state = HttpState {
        metrics: metrics.clone(),
        health: gate.clone(),
        levels: levels.clone(),
        is_read_only: config.restricts_access(),
    };
    HttpServer::start(listener, state)
}

fn bind_all(config: &BrokerConfig) -> Result<Vec<BoundListener>, BindError> {
    let backlog = config.net.backlog;
    config.listeners.iter().map(|at| BoundListener::bind(&at.name, &at.host, at.port, backlog)).collect()
}

/// The files that describe the broker as a whole are kept beside the metadata log, in the first directory.
fn with_metadata_dir_first(mut config: BrokerConfig, disk: &dyn Disk) -> BrokerConfig {
    let configured = config.metadata_log_dir.clone();
    let found = find_metadata_dir(disk, &config.log_dirs, configured.as_deref());
    if let Some(found) = found.as_ref().filter(|_| configured.is_some() && configured != found) {
        tracing::warn!(
            dir = %found.display(),
            "the metadata log stays where it is; metadata.log.dir only places a new one"
        );
    }
    if let Some(home) = found.or(configured) {
        config.log_dirs.retain(|dir| *dir != home);
        config.log_dirs.insert(0, home);
    }
    config
}

fn open_dirs(
    config: &BrokerConfig,
    dirs: Vec<PathBuf>,
    host: &Host,
    mode: &BootstrapMode,
) -> Result<LogDirs, DirsError> {
    let cluster_id = match mode {
        BootstrapMode::Standalone => config.cluster_id.clone(),
        BootstrapMode::Rejoin(id) | BootstrapMode::Join(id) | BootstrapMode::Found(id) => Some(id.clone()),
    };
    let options = DirsOptions { dirs, node_id: config.node_id, cluster_id, boot_id: host.boot_id.clone() };
    let dirs =
        LogDirs::open_with_metadata_dir(host.disk.clone(), &options, config.metadata_log_dir.as_deref())?;
    dirs.record_mounts();
    Ok(dirs)
}
