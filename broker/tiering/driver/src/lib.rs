//! Tiered storage and the backup at one broker (see decisions 0072 and 0074). It exists only with an `ottla.tier.url`.
//!
//! No request to the bucket is made under a replica's lock, or on a thread that waits for disks. Each result is
//! applied only if the replica still has the [`Stamp`] with which the work began.

mod access;
mod backup;
mod backups;
mod cache;
mod checkpoints;
mod confirmation;
mod coordinators;
mod damage;
mod deleted;
mod describe;
mod fill;
mod fork;
mod leader;
mod log_start;
mod manifests;
mod metered;
mod moved;
mod offload;
mod open;
mod purge;
mod reader;
mod remote_log;
mod report;
mod restore;
mod restore_extent;
mod restore_plan;
mod resume;
mod roll_call;
mod rollback;
mod supervisor;
mod takeover;
mod turn_off;
mod unreadable;
mod upload;
mod visit;
mod volumes;

pub use backup::{Committing, WriteGate};

use access::Access;
use cache::Cache;
use metered::MeteredBucket;
use ottla_bucket::manifest::{PageCache, Pages};
use ottla_bucket::names::Folder;
use ottla_bucket::{Bucket, TierError};
use ottla_client::{Admin, Client, ClientError, ClientOptions};
use ottla_controller::{Reply, Request, TierCommand};
use ottla_metadata::Image;
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::process::clock::Clock;
use ottla_node::rpc::Peers;
use ottla_replication::membership::registration::Registration;
use ottla_replication::replicas::partition::ReplicaState;
use ottla_replication::replicas::quota::Quota;
use ottla_replication::replicas::remote::Stamp;
use ottla_replication::replicas::{Partition, Replicas};
use ottla_runtime::pooled;
use ottla_storage::{Disk, Log, LogDirs};
use ottla_types::{BrokerId, TopicIdPartition, broker_key};
use parking_lot::Mutex;
use remote_log::RemoteLog;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;

/// The objects that are in memory for their upload at a time.
const UPLOADS: usize = 3;
/// A failure that lasts this long is reported.
const REPORT_AFTER_MS: u64 = 10_000;
const MAX_RETRY_PAUSE_MS: u64 = 15_000;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Dependencies {
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub registration: Arc<Registration>,
    pub replicas: Arc<Replicas>,
    pub peers: Arc<Peers>,
    pub dirs: Arc<LogDirs>,
    pub disk: Arc<dyn Disk>,
}

#[derive(Debug, Clone, Copy)]
struct Settings {
    object_bytes: u64,
    /// `remote.log.manager.task.interval.ms`.
    round_ms: u64,
    upload_interval_ms: i64,
    backup_interval_ms: u64,
    collection_interval_ms: u64,
    /// The largest backup that is read or written.
    backup_bytes: usize,
}

impl Settings {
    fn of(config: &BrokerConfig) -> Self {
        let limit_bytes = config.memory.limit_bytes();
        let object_bytes: u64 = config.settings.get(broker_key!("ottla.tier.object.bytes"));
        let round_ms: u64 = config.settings.get(broker_key!("remote.log.manager.task.interval.ms"));
        Self {
            object_bytes: object_bytes.min(limit_bytes as u64 / 64),
            round_ms: round_ms.clamp(50, u32::MAX.into()),
            upload_interval_ms: config.settings.get(broker_key!("ottla.tier.upload.interval.ms")),
            backup_interval_ms: config.settings.get(broker_key!("ottla.tier.backup.interval.ms")),
            collection_interval_ms: config.settings.get(broker_key!("ottla.tier.collection.interval.ms")),
            backup_bytes: limit_bytes / 16,
        }
    }

    /// The pause between two checks of a bucket that works.
    fn check_interval_ms(self) -> u64 {
        (2 * self.round_ms).min(60_000)
    }

    /// The pause of the loops that look for work.
    fn tick(self) -> Duration {
        Duration::from_millis(self.round_ms.min(1_000))
    }
}

/// The latest cause of a series of failures.
#[derive(Debug, Clone, Default)]
struct Failure(Option<(u64, TierError)>);

impl Failure {
    fn record(&mut self, now_ms: u64, result: &Result<(), TierError>) {
        let since_ms = self.0.as_ref().map_or(now_ms, |(since_ms, _)| *since_ms);
        self.0 = result.clone().err().map(|error| (since_ms, error));
    }

    fn lasting(&self, now_ms: u64) -> Option<&TierError> {
        self.0.as_ref().filter(|(since_ms, _)| now_ms >= since_ms + REPORT_AFTER_MS).map(|(_, error)| error)
    }

    fn damage(&self) -> Option<&TierError> {
        self.0.as_ref().map(|(_, error)| error).filter(|error| matches!(error, TierError::Damaged(_)))
    }

    /// The pause before the next attempt grows with the time that the failures have lasted.
    fn pause_ms(&self, now_ms: u64) -> u64 {
        self.0
            .as_ref()
            .map_or(0, |(since_ms, _)| (now_ms.saturating_sub(*since_ms) / 4).clamp(200, MAX_RETRY_PAUSE_MS))
    }
}

#[derive(Debug)]
pub struct Tier {
    broker: Dependencies,
    settings: Settings,
    bucket: Arc<MeteredBucket>,
    access: Mutex<Access>,
    /// Two probes at a time would write the same name, which some stores allow only once a second.
    probing: tokio::sync::Mutex<()>,
    cache: Arc<Cache>,
    page_cache: PageCache,
    logs: Mutex<BTreeMap<TopicIdPartition, Arc<RemoteLog>>>,
    next_serial: AtomicU64,
    has_work: Notify,
    uploads: Arc<Semaphore>,
    verifications: Semaphore,
    upload_quota: Quota,
    /// Bounds the readers' requests for manifests, pages and footers.
    lookups: Semaphore,
    waiting_reads: Arc<Semaphore>,
    seconds_until_full: Mutex<Option<u64>>,
    /// The bytes that a leader has downloaded, and has yet to append to its log.
    fill_memory: Semaphore,
    backup: backup::State,
    written: tokio::sync::Mutex<backups::Written>,
    backup_failure: Mutex<Failure>,
    purge_failure: Mutex<Failure>,
    restore: Mutex<Option<restore::Job>>,
}

impl Tier {
    pub fn new(broker: Dependencies, bucket: Arc<dyn Bucket>) -> Arc<Self> {
        let settings = Settings::of(&broker.config);
        Arc::new(Self {
            settings,
            bucket: Arc::new(MeteredBucket::new(bucket)),
            access: Mutex::default(),
            cache: Cache::new(broker.disk.clone(), broker.clock, broker.config.memory.limit_bytes()),
            page_cache: PageCache::default(),
            logs: Mutex::default(),
            next_serial: AtomicU64::new(0),
            probing: tokio::sync::Mutex::default(),
            has_work: Notify::new(),
            uploads: Arc::new(Semaphore::new(UPLOADS)),
            verifications: Semaphore::new(UPLOADS),
            upload_quota: Quota::default(),
            lookups: Semaphore::new(16),
            waiting_reads: Arc::new(Semaphore::new(reader::MAX_WAITING_READS)),
            seconds_until_full: Mutex::default(),
            fill_memory: Semaphore::new(UPLOADS * settings.object_bytes as usize),
            backup: backup::State::default(),
            written: tokio::sync::Mutex::default(),
            backup_failure: Mutex::default(),
            purge_failure: Mutex::default(),
            restore: Mutex::default(),
            broker,
        })
    }

    pub fn schedule(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        tasks.spawn(pooled(self.clone().watch_access()));
        tasks.spawn(pooled(self.clone().answer_roll_calls()));
        tasks.spawn(pooled(self.clone().supervise()));
        tasks.spawn(pooled(self.clone().keep_backups()));
        tasks.spawn(pooled(self.clone().take_moments()));
        tasks.spawn(pooled(self.clone().follow_moments()));
        tasks.spawn(pooled(self.clone().purge_retired()));
        tasks.spawn(pooled(self.clone().settle_moved_logs()));
    }

    /// The state of a replica's remote log, which begins anew with each stamp.
    fn log_of(&self, replica: &Arc<Partition>, stamp: Stamp) -> Arc<RemoteLog> {
        let mut logs = self.logs.lock();
        if let Some(log) =
            logs.get(&replica.id).filter(|log| log.stamp == stamp && Arc::ptr_eq(&log.replica, replica))
        {
            return log.clone();
        }
        let image = self.broker.metadata.image();
        let folder = match logs.get(&replica.id).filter(|earlier| earlier.stamp.tier_id == stamp.tier_id) {
            // It remembers the number of the latest manifest.
            Some(earlier) => earlier.folder.clone(),
            None => self.folder(&image, replica.id, stamp.tier_id),
        };
        let first_claim = image.bucket_claim().map_or(0, |claim| claim.number);
        let serial = self.next_serial.fetch_add(1, Relaxed);
        let log = Arc::new(RemoteLog::new(replica.clone(), stamp, serial, folder, first_claim));
        logs.insert(replica.id, log.clone());
        log
    }

    fn folder(&self, image: &Image, id: TopicIdPartition, tier_id: u64) -> Folder {
        let tier = image.latest_tier(id.topic_id).filter(|tier| tier.tier_id == tier_id);
        let topic_id = tier.map_or(id.topic_id, |tier| tier.folder().0);
        Folder::new(self.bucket.clone(), image.bucket_root(), TopicIdPartition { topic_id, ..id }, tier_id)
    }

    /// Returns `None` unless the replica's log takes part in the present tiering of its topic.
    fn current_log(
        &self,
        replica: &Arc<Partition>,
        state: &ReplicaState,
        local: &Log,
    ) -> Option<Arc<RemoteLog>> {
        let stamp = state.stamp(local).filter(|stamp| Some(stamp.tier_id) == state.tier.id)?;
        Some(self.log_of(replica, stamp))
    }

    fn tiered_replicas(&self) -> Vec<Arc<Partition>> {
        let image = self.broker.metadata.image();
        let topics = image.tiered_topics().filter_map(|id| self.broker.replicas.topic_by_id(id));
        topics.flat_map(|topic| topic.partitions()).collect()
    }

    fn all_logs(&self) -> Vec<Arc<RemoteLog>> {
        self.logs.lock().values().cloned().collect()
    }

    fn pages<'a>(&'a self, log: &'a RemoteLog) -> Pages<'a> {
        Pages { folder: &log.folder, cache: &self.page_cache }
    }

    /// False if the broker may have missed an election or a change of the settings.
    fn has_current_metadata(&self) -> bool {
        let registration = &self.broker.registration;
        let now = tokio::time::Instant::now().into_std();
        registration.isolation.has_session(now, self.broker.config.broker_session_timeout)
            && !registration.isolation.is_isolated()
            && !registration.is_stale(&self.broker.metadata.image())
    }

    /// The active broker with the lowest id that is not locked out of the bucket does the work that concerns the whole
    /// cluster. Two at a time do no harm.
    fn first_broker(&self) -> Option<BrokerId> {
        let image = self.broker.metadata.image();
        image
            .data_brokers()
            .find(|broker| broker.is_active() && !image.is_locked_out(broker.id))
            .map(|broker| broker.id)
    }

    fn is_first_broker(&self) -> bool {
        self.first_broker() == Some(self.broker.config.node_id) && self.has_current_metadata()
    }

    /// Connects to the brokers with this broker's own login.
    async fn own_cluster(&self) -> Result<Admin, ClientError> {
        let config = &self.broker.config;
        let address =
            config.endpoint(&config.inter_broker_listener).map(|at| at.address()).unwrap_or_default();
        let options = self.broker.peers.data.connector.secure(&ClientOptions::default());
        Ok(Admin::new(Client::connect(&address, options).await?))
    }

    async fn submit(&self, command: TierCommand) -> Result<(), TierError> {
        match self.broker.metadata.submit(Request::Tier(command)).await {
            Ok(Reply::Tier(result)) => result.map_err(|error| {
                TierError::Unavailable(error.message.unwrap_or_else(|| error.code.to_string()))
            }),
            _ => Err(TierError::unavailable("no active controller has answered")),
        }
    }
}

/// Limits a request to another replica of a partition.
async fn within_timeout<T>(call: impl Future<Output = Result<T, ClientError>>) -> Result<T, TierError> {
    match tokio::time::timeout(ANSWER_TIMEOUT, call).await {
        Ok(answer) => answer.map_err(TierError::unavailable),
        Err(_) => Err(TierError::unavailable("the other broker has not answered")),
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, TierError> + Send + 'static,
) -> Result<T, TierError> {
    ottla_runtime::spawn_blocking(work).await.map_err(TierError::unavailable)?
}

/// Waits until a quota allows another transfer, and counts it.
async fn pace(quota: &Quota, clock: Clock, bytes: u64) {
    while let Some(wait) = quota.wait(clock.now_ms()) {
        // The rate may be raised meanwhile.
        tokio::time::sleep(wait.min(Duration::from_secs(1))).await;
    }
    quota.record(clock.now_ms(), bytes);
}
