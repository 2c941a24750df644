//! Starts this broker's member of the metadata quorum: recovers its log, loads the replicas' logs, and
//! launches the node and the publisher.

use super::error::StartError;
use crate::bootstrap::discovery::BootstrapMode;
use crate::config::BrokerConfig;
use crate::fetcher::ReplicaFetcherManager;
use crate::membership::identity::Identity;
use crate::metadata::controller_config;
use crate::metadata::node::{self, Node, NodeError};
use crate::metadata::publisher::{self, Publication, Publisher};
use crate::metadata::recovery;
use crate::metadata::{Metadata, QuorumLeader};
use crate::observability::metrics::Metrics;
use crate::process::clock::Clock;
use crate::replicas::apply::{ApplierTargets, ReplicaApplier};
use crate::replicas::{Outbox, Replicas};
use crate::rpc::Peers;
use bytes::Bytes;
use ottla_core::diagnostics::ClusterEvents;
use ottla_core::metadata::{Image, ImageDelta, NodeId};
use ottla_core::quorum::{Quorum, QuorumConfig, SNAPSHOT_AFTER_BYTES};
use ottla_storage::{LogDir, LogDirs, MetadataLog, MetadataLogError, OpenError};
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

/// Fails rather than start from a metadata log that has lost committed state.
pub async fn start(
    parts: &NodeDependencies<'_>,
    identity: &Identity,
    mode: &BootstrapMode,
) -> Result<RunningNode, StartError> {
    let NodeDependencies { config, dirs, replicas, metrics, outbox, fetchers, .. } = *parts;
    let (clock, peers) = (parts.clock, &parts.peers);
    let (log_dir, trust_written) =
        dirs.metadata_dir().ok_or(StartError::Node("no data directory".to_owned()))?;
    let me = NodeId::new(config.node_id, identity.metadata_directory);
    let (mut log, found) =
        MetadataLog::open(log_dir.clone(), trust_written, clock.wall_ms()).map_err(open_error)?;
    if found.hard_state.is_none() && log.applied_index() > 0 && peers.is_some() {
        // A voter that has forgotten its vote could help to elect two leaders in one term.
        return Err(StartError::MetadataLost("quorum-state is missing or unreadable".to_owned()));
    }
    let founds = matches!(mode, BootstrapMode::Standalone | BootstrapMode::Found(_));
    if founds
        && found.snapshot.is_none()
        && let Some(partition) = dirs.any_partition_dir()
    {
        let (dir, partition) = (log_dir.path().display(), partition.display());
        return Err(StartError::MetadataLost(format!("{dir} has no metadata, but {partition} exists")));
    }
    let recovered = recovery::recovered(found, me, dirs.cluster_id(), &mut log, founds, clock)?;
    let image = match recovered.image().map_err(|error| StartError::Snapshot(error.to_string()))? {
        None => Image::default(),
        Some((index, members, data)) => {
            let mut image =
                Image::from_snapshot(data).map_err(|error| StartError::Snapshot(error.to_string()))?;
            image.set_membership(members);
            image.set_offset(index);
            image
        }
    };
    // Recovery may take long, and the caller must be able to abandon it for a signal.
    let loading = (config.clone(), dirs.clone(), image.clone());
    let loaded =
        ottla_runtime::spawn_blocking(move || load_replicas(&loading.0, clock, &loading.1, &loading.2));
    loaded.await.map_err(std::io::Error::other)?;
    let quorum_config = quorum_config(config, me);
    let tick_ms = quorum_config.tick_ms;
    let quorum = Quorum::start(quorum_config, recovered)?;
    let (leader, watch_leader) = watch::channel(QuorumLeader::default());
    let (events, event_receiver) = tokio::sync::mpsc::unbounded_channel();
    let metadata = Metadata::new(config.node_id, watch_leader, events, peers.clone());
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
        recorded.lock().record(old, &new.image, &new.delta, &config.static_settings)
    };
    let run_publisher = publisher::run(publications, published, applier, report);
    let threads = vec![
        ottla_runtime::spawn_thread("ottla-metadata", run_node)?,
        ottla_runtime::spawn_thread("ottla-publisher", run_publisher)?,
    ];
    Ok(RunningNode { metadata, events, threads, failure: Failure { node: failed, log_dir } })
}

fn open_error(error: MetadataLogError) -> StartError {
    match error {
        MetadataLogError::Damaged { .. }
        | MetadataLogError::Batch(_)
        | MetadataLogError::Open(OpenError::Corrupt { .. } | OpenError::Truncated { .. }) => {
            StartError::MetadataLost(error.to_string())
        }
        error => error.into(),
    }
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

    fn update_addresses(&mut self, image: &Image) {
        if let Some(peers) = &self.peers {
            peers.update_addresses(image);
        }
    }

    fn is_down(&self, peer: BrokerId) -> bool {
        self.peers.as_ref().is_some_and(|peers| peers.is_down(peer))
    }
}

fn load_replicas(config: &BrokerConfig, clock: Clock, dirs: &LogDirs, image: &Image) {
    use crate::replicas::topic_settings::TopicSettings;
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get) * 2;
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
