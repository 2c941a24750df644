//! One broker's connection to the source of a mirror, and what it has seen there.

use super::Dependencies;
use super::offsets::{CopiedPositions, LastRound};
use super::supervisor::Findings;
use ottla_client::ClientError;
use ottla_client::mirror::{MirrorConfig, Patterns, Properties, Source, SourceMetadata};
use ottla_controller::MirrorCommand;
use ottla_metadata::Image;
use ottla_metadata::memory::Use;
use ottla_metadata::record::Mirror;
use ottla_mirror_core::{Gate, Progress, other_cluster};
use ottla_node::process::response_memory::response_memory;
use ottla_node::rpc::connector::SILENCE_TIMEOUT;
use ottla_replication::replicas::mirror::LocalCopy;
use ottla_types::{ApiError, ErrorCode, LeaderEpoch, TopicIdPartition, broker_key};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::Notify;

#[derive(Debug)]
pub(super) struct Link {
    pub broker: Arc<Dependencies>,
    pub name: String,
    pub config: MirrorConfig,
    /// Empty until the mirror is created.
    pub cluster_id: String,
    pub observed: Arc<Observed>,
    pub since: tokio::time::Instant,
    /// A fetcher doubts that its broker still leads a partition.
    pub reroute: Notify,
    /// A handover waits for the next copy of positions.
    pub wants_positions: Notify,
    /// The started patterns, and their compiled form.
    pub patterns: Mutex<(Vec<String>, Patterns)>,
    source: Mutex<Option<Source>>,
}

/// Outlives changes of the settings.
#[derive(Debug, Default)]
pub(super) struct Observed {
    /// Each entry belongs to the leadership that began in its epoch.
    pub progress: Mutex<BTreeMap<TopicIdPartition, (LeaderEpoch, Progress)>>,
    /// Present on the supervisor.
    pub findings: Mutex<Option<Findings>>,
    pub gate: Mutex<Gate>,
    pub last_round: Mutex<LastRound>,
    pub positions: Mutex<CopiedPositions>,
    /// The reason why the keys of each doubted partition have not been compared yet.
    pub key_comparisons: Mutex<BTreeMap<TopicIdPartition, String>>,
    pub copied_bytes: AtomicU64,
    pub skipped_offsets: AtomicU64,
}

/// The error has a code that no client mistakes for one of this cluster's own.
pub(super) fn source_error(error: ClientError) -> ApiError {
    let message = match error {
        ClientError::Connect { address, reason } => format!("cannot connect to {address}: {reason}"),
        error => error.to_string(),
    };
    ApiError::new(ErrorCode::NetworkException, format!("the source: {message:.500}"))
}

pub(super) fn text(error: ApiError) -> String {
    error.message.unwrap_or_else(|| error.code.to_string())
}

impl Link {
    pub fn new(
        broker: Arc<Dependencies>,
        mirror: &Mirror,
        observed: Arc<Observed>,
    ) -> Result<Self, ApiError> {
        let config = MirrorConfig::parse(&Properties(mirror.config.clone()));
        let mut config = config.map_err(|reason| ApiError::new(ErrorCode::InvalidConfig, reason))?;
        let client = &mut config.client;
        (client.retry_timeout, client.silence_timeout) = (Duration::ZERO, Some(SILENCE_TIMEOUT * 2));
        client.max_response_bytes = broker.config.memory.mirror_response_bytes();
        client.response_memory = Some(response_memory(&broker.config.memory.ledger, Use::Mirrors));
        client.write_timeout = Some(client.request_timeout);
        let (name, cluster_id) = (mirror.name.clone(), mirror.source_cluster_id.clone());
        Ok(Self {
            broker,
            name,
            config,
            cluster_id,
            observed,
            since: tokio::time::Instant::now(),
            reroute: Notify::new(),
            wants_positions: Notify::new(),
            patterns: Mutex::default(),
            source: Mutex::default(),
        })
    }

    /// Reads the metadata of `topics`, or of all. Only this yields a [`Source`], so its identity is always checked.
    pub async fn open(&self, topics: Option<&[String]>) -> Result<(Source, SourceMetadata), ApiError> {
        let known = self.source.lock().clone();
        let source = match known {
            Some(source) => source,
            None => Source::connect(&self.config).await.map_err(source_error)?,
        };
        let metadata = source.metadata(topics).await.map_err(source_error)?;
        let checked = self.check_cluster(&metadata);
        *self.source.lock() = checked.is_ok().then(|| source.clone());
        checked.map(|()| (source, metadata))
    }

    pub fn check_cluster(&self, metadata: &SourceMetadata) -> Result<(), ApiError> {
        if metadata.brokers.is_empty() || metadata.cluster_id.is_empty() {
            return Err(ApiError::new(
                ErrorCode::BrokerNotAvailable,
                "the source: it reports no cluster id or no broker",
            ));
        }
        let expected = [Some(&self.cluster_id), self.config.source_cluster_id.as_ref()];
        match expected.into_iter().flatten().find(|id| !id.is_empty() && **id != metadata.cluster_id) {
            Some(id) => Err(ApiError::new(
                ErrorCode::InconsistentClusterId,
                other_cluster(id, &metadata.cluster_id).message,
            )),
            None => Ok(()),
        }
    }

    pub fn now_ms(&self) -> u64 {
        self.broker.clock.now_ms()
    }

    pub fn is_source_silent(&self) -> bool {
        self.observed.gate.lock().is_silent(self.now_ms())
    }

    pub fn refresh_interval(&self, image: &Image) -> Duration {
        let (config, key) = (&self.broker.config, broker_key!("mirror.metadata.refresh.interval.ms"));
        Duration::from_millis(image.broker_config(key, config.node_id, &config.static_settings))
    }

    pub async fn submit(&self, command: MirrorCommand) -> Result<Vec<String>, ApiError> {
        self.broker.submit(&self.name, command).await
    }

    pub fn with_progress<R>(&self, copy: &LocalCopy, action: impl FnOnce(&mut Progress) -> R) -> R {
        let (mut all, partition) = (self.observed.progress.lock(), &copy.mirrored.partition);
        let new = || (copy.since_epoch, Progress::from_checkpoint(partition.complete_ms));
        let known = all.entry(partition.id()).or_insert_with(new);
        if known.0 != copy.since_epoch {
            *known = new();
        }
        action(&mut known.1)
    }

    pub fn set_waiting(&self, id: TopicIdPartition, reason: &str) {
        if let Some(copy) = self.broker.replicas.get(id).and_then(|replica| replica.local_copy()) {
            self.with_progress(&copy, |progress| progress.waiting_for = Some(reason.to_owned()));
        }
    }
}
