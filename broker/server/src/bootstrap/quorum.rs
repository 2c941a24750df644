//! Starts this broker's member of the metadata quorum: recovers its log, loads the replicas' logs, and
//! launches the node and the publisher.

use super::error::StartError;
use super::stored_log;
use crate::bootstrap::discovery::BootstrapMode;
use crate::observability::diagnostics::unapplied;
use bytes::Bytes;
use ottla_metadata::diagnostics::ClusterEvents;
use ottla_metadata::quorum::{self, Quorum, QuorumConfig, Recovered, SNAPSHOT_AFTER_BYTES};
use ottla_metadata::recovery::{Generation, LogSummary};
use ottla_metadata::{Image, ImageDelta, NodeId};
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::log_report::LoadedLogs;
use ottla_node::metadata::node::{self, Node, NodeError};
use ottla_node::metadata::publisher::{self, Publication, Publisher};
use ottla_node::metadata::{Metadata, QuorumLeader, controller_config, notes, recovery};
use ottla_node::metrics::Metrics;
use ottla_node::process::clock::Clock;
use ottla_node::rpc::Peers;
use ottla_replication::fetcher::ReplicaFetcherManager;
use ottla_replication::membership::identity::Identity;
use ottla_replication::replicas::apply::{ApplierTargets, ReplicaApplier};
use ottla_replication::replicas::{Outbox, Replicas};
use ottla_storage::MetadataLogError;
use ottla_storage::{LogDir, LogDirs, MetadataLog};
use ottla_types::{BrokerId, broker_key};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The handles of a started metadata node and its publisher.
pub struct RunningNode {
    /// The changes of the local controller that have not been logged yet.
    pub events: Arc<Mutex<ClusterEvents>>,
    pub metadata: Arc<Metadata>,
    pub threads: Vec<ottla_runtime::Thread>,
    pub failure: Failure,
}

/// How often the log directory of the metadata log is checked for a failure.
const DIRECTORY_CHECK: Duration = Duration::from_secs(1);

/// The failures after which the broker cannot work and has to exit.
pub struct Failure {
    node: tokio::sync::oneshot::Receiver<NodeError>,
    log_dir: Arc<LogDir>,
}

impl Failure {
    /// Waits for the first failure. Cancel safe.
    pub async fn wait(&mut self) -> StartError {
        loop {
            match (tokio::time::timeout(DIRECTORY_CHECK, &mut self.node).await, self.log_dir.offline_reason())
            {
                (_, Some(reason)) => return StartError::DirectoryOffline(reason.to_owned()),
                (Ok(Ok(error)), _) => return StartError::Node(error.to_string()),
                (Ok(Err(_)), _) => return StartError::Node("its thread panicked".to_owned()),
                (Err(_), None) => {}
            }
        }
    }
}

/// The components that the node and the publisher act on.
pub struct NodeDependencies<'a> {
    pub config: &'a Arc<BrokerConfig>,
    pub clock: Clock,
    pub dirs: &'a Arc<LogDirs>,
    pub replicas: &'a Arc<Replicas>,
    pub metrics: &'a Arc<Metrics>,
    pub outbox: &'a Outbox,
    pub fetchers: &'a Arc<ReplicaFetcherManager>,
    /// `None` for a standalone broker.
    pub peers: Option<Arc<Peers>>,
}

/// The state of the quorum node and of the logs, as loaded and checked against the other brokers.
struct Loaded {
    quorum: Quorum,
    tick_ms: u64,
    log: MetadataLog,
    /// The metadata of the log's snapshot.
    image: Image,
    logs: LoadedLogs,
}

async fn load(parts: &NodeDependencies<'_>, me: NodeId, mode: &BootstrapMode) -> Result<Loaded, StartError> {
    let NodeDependencies { config, dirs, clock, .. } = *parts;
    let (log_dir, trust_written) =
        dirs.metadata_dir().ok_or(StartError::Node("no data directory".to_owned()))?;
    let (mut log, found) = stored_log::open(parts, (&log_dir, trust_written), me).await?;
    let founds = matches!(mode, BootstrapMode::Standalone | BootstrapMode::Found(_));
    if founds
        && found.snapshot.is_none()
        && let Some(partition) = dirs.any_partition_dir().map_err(MetadataLogError::from)?
    {
        let (dir, partition) = (log_dir.path().display(), partition.display());
        return Err(StartError::MetadataLost(format!("{dir} has no metadata, but {partition} exists")));
    }
    let recovered = recovery::recovered(found, me, dirs.cluster_id(), &mut log, founds, clock)?;
    let mut image = snapshot_image(&recovered).map_err(|error| {
        let dir = log_dir.path().join(ottla_storage::names::METADATA_DIR);
        StartError::Snapshot(format!("{} is unreadable: {error}", dir.display()))
    })?;
    let stored = ottla_metadata::recovery::replay(&recovered).image;
    let quorum_config = QuorumConfig { applied_before: log.applied_index(), ..quorum_config(config, me) };
    let tick_ms = quorum_config.tick_ms;
    let mut quorum = Quorum::start(quorum_config, recovered).map_err(|error| match error {
        quorum::StartError::OtherNode { found, expected } if found.broker() == expected.broker() => {
            StartError::MetadataMoved(log_dir.path().join(ottla_storage::names::METADATA_DIR))
        }
        error => error.into(),
    })?;
    if let Some(generation) = stored_log::confirm(parts, mode, &mut quorum, &log_dir, &stored).await?
        && stored.offset() > 0
    {
        log = notes::start_over(&log_dir, clock.wall_ms())?;
        (quorum, image) = (quorum.start_over(generation)?, Image::default());
        parts.peers.iter().for_each(|peers| peers.describe_log(quorum.summary()));
    }
    config.memory.check_state_fits(stored.memory_on(me.broker()).into_iter().map(|(_, bytes)| bytes).sum());
    // Recovery may take long, and the caller must be able to abandon it for a signal.
    let loading = (config.clone(), dirs.clone(), stored.clone());
    let loaded =
        ottla_runtime::spawn_blocking(move || load_replicas(&loading.0, clock, &loading.1, &loading.2));
    loaded.await.map_err(std::io::Error::other)?;
    if quorum.generation() > Generation(0)
        && quorum.summary().is_sole_voter
        && stored.broker(me.broker()).is_none()
    {
        commit_all_records(dirs);
    }
    let mut logs =
        LoadedLogs::new(me.broker(), dirs, &log_dir, &stored, clock.wall_ms()).map_err(NodeError::from)?;
    // An older metadata log opens only after the applied offset was removed.
    logs.are_ahead |= log.applied_index() == 0;
    if config.quorum.names_other_than(me.broker()) {
        logs.comparison_delay =
            Duration::from_millis(config.settings.get(broker_key!("ottla.unclean.recovery.timeout.ms")));
    }
    Ok(Loaded { quorum, tick_ms, log, image, logs })
}

fn snapshot_image(recovered: &Recovered) -> Result<Image, NodeError> {
    let Some((index, members, data)) = recovered.image()? else { return Ok(Image::default()) };
    let mut image = Image::from_snapshot(data)?;
    image.set_membership(members);
    image.set_offset(index);
    Ok(image)
}

/// Makes the records of a recovered broker readable, although it alone may not satisfy `min.insync.replicas`.
fn commit_all_records(dirs: &LogDirs) {
    let ends =
        dirs.logs().into_iter().map(|(partition, hosted)| (partition, hosted.log.lock().log_end_offset()));
    dirs.save_high_watermarks(&ends.collect());
}

/// Fails rather than start from a metadata log that has lost committed state.
pub async fn start(
    parts: &NodeDependencies<'_>,
    identity: &Identity,
    mode: &BootstrapMode,
) -> Result<RunningNode, StartError> {
    let NodeDependencies { config, dirs, replicas, metrics, outbox, fetchers, .. } = *parts;
    let (clock, peers) = (parts.clock, &parts.peers);
    let me = NodeId::new(config.node_id, identity.metadata_directory);
    let Loaded { quorum, tick_ms, log, image, logs } = load(parts, me, mode).await?;
    let log_dir = log.log_dir().clone();
    let (leader, watch_leader) = watch::channel(QuorumLeader::default());
    let (events, event_receiver) = tokio::sync::mpsc::unbounded_channel();
    let metadata = Metadata::new(config, watch_leader, events, peers.clone());
    metadata.set_loaded_logs(logs);
    let (mut publisher, publications) = Publisher::new();
    if image.offset() > 0 {
        // The quorum replays only the entries after the snapshot.
        let delta = ImageDelta::everything(&image);
        publisher.publish(Publication {
            image: image.clone(),
            delta,
            is_decided_here: false,
            replies: Vec::new(),
        });
    }
    let targets = ApplierTargets {
        dirs: dirs.clone(),
        replicas: replicas.clone(),
        metrics: metrics.clone(),
        outbox: outbox.clone(),
        fetchers: fetchers.clone(),
    };
    let applier = ReplicaApplier::new(config.clone(), identity.incarnation_id, clock, targets);
    let mut transport = PeerTransport { peers: peers.clone() };
    node::Transport::update_addresses(&mut transport, &image);
    let node = Node {
        quorum,
        log,
        image,
        rules: controller_config::of(config),
        clock,
        transport: Box::new(transport),
        publisher,
        leader,
        full_directories: metadata.full_directories.clone(),
        tick_ms,
    };
    let (report, failed) = tokio::sync::oneshot::channel();
    let run_node = async move {
        if let Err(error) = node::run(node, event_receiver).await {
            tracing::error!(%error, "the metadata node failed; the broker will exit");
            let _ = report.send(error);
        }
    };
    let published = metadata.clone();
    let events = Arc::new(Mutex::new(ClusterEvents::default()));
    let (recorded, config) = (events.clone(), config.clone());
    let report = move |old: &Image, new: &Publication| {
        unapplied::warn_of_changes(old, &new.image, &new.delta);
        recorded.lock().record(old, &new.image, &new.delta, &config.static_settings)
    };
    let run_publisher = publisher::run(publications, published, applier, report);
    let threads = vec![
        ottla_runtime::spawn_thread("ottla-metadata", run_node)?,
        ottla_runtime::spawn_thread("ottla-publisher", run_publisher)?,
    ];
    Ok(RunningNode { metadata, events, threads, failure: Failure { node: failed, log_dir } })
}

/// The snapshot interval is capped, because the entries since the last snapshot are held in memory. Kafka's
/// timeout settings apply only if set explicitly, because Ottla's defaults differ.
fn quorum_config(config: &BrokerConfig, me: NodeId) -> QuorumConfig {
    let wanted: usize = config.settings.get(broker_key!("metadata.log.max.record.bytes.between.snapshots"));
    let set = |key| config.settings.get_explicit(key);
    QuorumConfig {
        snapshot_after_bytes: wanted.min(SNAPSHOT_AFTER_BYTES),
        ..QuorumConfig::new(me, rand::random()).with_timeouts(
            set(broker_key!("controller.quorum.fetch.timeout.ms")),
            set(broker_key!("controller.quorum.election.timeout.ms")),
        )
    }
}

/// Sends Raft messages over the inter-broker links; does nothing on a standalone broker.
struct PeerTransport {
    peers: Option<Arc<Peers>>,
}

impl node::Transport for PeerTransport {
    fn send(&mut self, to: NodeId, message: Bytes) {
        if let Some(peers) = &self.peers {
            peers.send_quorum(to, &message);
        }
    }

    fn connect(&mut self, voter: BrokerId) {
        if let Some(peers) = &self.peers {
            peers.connect(voter);
        }
    }

    fn reconnect(&mut self, peer: BrokerId) {
        if let Some(peers) = &self.peers {
            peers.control.drop_quorum_link(peer);
        }
    }

    fn update_addresses(&mut self, image: &Image) {
        if let Some(peers) = &self.peers {
            peers.update_addresses(image);
        }
    }

    fn describe_log(&mut self, log: LogSummary) {
        if let Some(peers) = &self.peers {
            peers.describe_log(log);
        }
    }

    fn has_exited(&self, peer: BrokerId) -> bool {
        self.peers.as_ref().is_some_and(|peers| peers.has_exited(peer))
    }

    fn probe(&mut self, peer: BrokerId) {
        if let Some(peers) = &self.peers {
            peers.probe(peer);
        }
    }

    fn is_down(&self, peer: BrokerId) -> bool {
        self.peers.as_ref().is_some_and(|peers| peers.is_down(peer))
    }
}

fn load_replicas(config: &BrokerConfig, clock: Clock, dirs: &LogDirs, image: &Image) {
    use ottla_replication::replicas::topic_settings::TopicSettings;
    let threads = config.worker_threads * 2;
    let settings_of = |partition: &ottla_types::TopicPartition, _: Option<ottla_types::TopicId>| {
        TopicSettings::resolve(image, &partition.topic, config.node_id, config).log
    };
    let report = dirs.load(threads, clock.wall_ms(), &settings_of);
    if report.logs + report.failed.len() > 0 {
        tracing::info!(
            logs = report.logs,
            failed = report.failed.len(),
            verified_bytes = report.verified_bytes,
            walked_bytes = report.walked_bytes,
            truncated_bytes = report.truncated_bytes,
            ms = clock.now_ms(),
            "logs loaded"
        );
    }
}
