//! [Visits](super::visit) the replicas that have a folder once a second, and starts their jobs.

use super::access::Rights;
use super::leader::Duties;
use super::remote_log::RemoteLog;
use super::visit::Visit;
use super::volumes::{Surplus, Volume, Volumes};
use super::{Tier, UPLOADS};
use ottla_backup::pace::{Pace, Urgency};
use ottla_bucket::TierError;
use ottla_bucket::manifest::Entry;
use ottla_metadata::memory::Use;
use ottla_metadata::record::RestoreStage;
use ottla_node::network::LogLimit;
use ottla_replication::replicas::Partition;
use ottla_runtime::pooled;
use ottla_storage::LocalRetention;
use ottla_storage::names::TIER_CACHE_DIR;
use ottla_types::{TopicIdPartition, broker_key};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The jobs of a lane that run at a time.
const JOBS: usize = 24;
/// A confirmation downloads at full speed, beside the live traffic.
const CONFIRMATIONS: usize = 8;
/// Thousands of replicas can ask for a visit at once.
const MIN_PAUSE: Duration = Duration::from_millis(20);
/// A remote log and its waiting job, without the manifest.
const LOG_BYTES: usize = 2 << 10;

#[derive(Debug, Clone, Copy)]
pub(super) enum Task {
    Lead(Duties),
    PrepareFollower,
    Resume,
    /// Leads after an unclean election, although the bucket is absent.
    ResumeAlone,
    CheckDamage,
}

#[derive(Debug)]
pub(super) struct Job {
    pub log: Arc<RemoteLog>,
    pub task: Task,
    /// The job includes the work that is due once in `remote.log.manager.task.interval.ms`.
    pub is_round: bool,
}

/// The work that a survey has found.
#[derive(Debug, Default)]
pub(super) struct Due {
    pub jobs: Vec<Job>,
    /// The leaders that wait for a turn to upload an unfilled object.
    pub turns: Vec<(Urgency, Arc<RemoteLog>)>,
    /// The logs whose local retention waits for a confirmation.
    unconfirmed: Vec<Arc<RemoteLog>>,
}

/// Has at most one job for each partition.
struct Lane {
    busy: BTreeSet<TopicIdPartition>,
    jobs: JoinSet<TopicIdPartition>,
    permits: Arc<Semaphore>,
}

impl Lane {
    fn new(jobs: usize) -> Self {
        Self { busy: BTreeSet::new(), jobs: JoinSet::new(), permits: Arc::new(Semaphore::new(jobs)) }
    }

    fn forget_finished(&mut self) {
        while let Some(Ok(id)) = self.jobs.try_join_next() {
            self.busy.remove(&id);
        }
    }
}

impl Tier {
    pub(super) async fn supervise(self: Arc<Self>) {
        let mut volumes = Volumes::default();
        // A replica that cannot serve yet does not wait behind uploads, not even those of its own earlier leadership.
        let mut routine = Lane::new(JOBS);
        let mut urgent = Lane::new(JOBS);
        let mut confirmations = Lane::new(CONFIRMATIONS);
        let mut pace = Pace::new(self.settings.backup_interval_ms);
        self.clear_cache_dirs().await;
        loop {
            routine.forget_finished();
            urgent.forget_finished();
            confirmations.forget_finished();
            let tier = self.clone();
            let surveyed = ottla_runtime::spawn_blocking(move || (tier.survey(&mut volumes), volumes));
            let Ok((due, measured)) = surveyed.await else { return };
            volumes = measured;
            let tick_ms = self.settings.tick().as_millis() as u64;
            for log in pace.admit(self.broker.clock.now_ms(), tick_ms, due.turns) {
                log.status.lock().has_turn = true;
                self.has_work.notify_one();
            }
            for log in due.unconfirmed {
                if confirmations.busy.insert(log.replica.id) {
                    let job = self.clone().run_confirmation(log, confirmations.permits.clone());
                    confirmations.jobs.spawn(pooled(job));
                }
            }
            for job in due.jobs {
                let is_urgent = matches!(job.task, Task::PrepareFollower | Task::Resume | Task::ResumeAlone);
                let lane = if is_urgent { &mut urgent } else { &mut routine };
                if lane.busy.insert(job.log.replica.id) {
                    lane.jobs.spawn(pooled(self.clone().run_job(job, lane.permits.clone())));
                }
            }
            if self.broker.metadata.image().restore_stage() == RestoreStage::Running {
                for replica in self.coordinators_to_restore() {
                    if urgent.busy.insert(replica.id) {
                        urgent.jobs.spawn(pooled(self.clone().restore_coordinator(replica)));
                    }
                }
            }
            tokio::time::sleep(MIN_PAUSE).await;
            let _ = tokio::time::timeout(self.settings.tick() - MIN_PAUSE, self.has_work.notified()).await;
        }
    }

    /// The files of an earlier run were never synced, so they cannot be trusted.
    async fn clear_cache_dirs(&self) {
        let dirs: Vec<PathBuf> =
            self.broker.dirs.partition_dirs().map(|(_, dir)| dir.join(TIER_CACHE_DIR)).collect();
        let disk = self.broker.disk.clone();
        // Usually there is none. A file that remains is replaced before it is read.
        let _ =
            ottla_runtime::spawn_blocking(move || dirs.iter().for_each(|dir| _ = disk.remove_dir_all(dir)))
                .await;
    }

    async fn run_job(self: Arc<Self>, job: Job, permits: Arc<Semaphore>) -> TopicIdPartition {
        static LIMIT: LogLimit = LogLimit::new();
        let _permit = permits.acquire().await;
        // The work is large, and is allocated only when its turn has come.
        let result = Box::pin(self.perform(&job)).await;
        if let Err(error) = &result
            && *error != TierError::Fenced
            && let Some(suppressed) = LIMIT.pass()
        {
            tracing::warn!(replica = %job.log.replica, %error, suppressed, "tiered storage has failed for a partition; retrying");
        }
        let now_ms = self.broker.clock.now_ms();
        // A replica that has emptied its log to resume has another remote log, which takes over the failures.
        let successor = self.logs.lock().get(&job.log.replica.id).cloned();
        let log = successor.filter(|_| matches!(job.task, Task::Resume)).unwrap_or_else(|| job.log.clone());
        let earlier = job.log.status.lock().failure.clone();
        let mut status = log.status.lock();
        status.failure = earlier;
        status.failure.record(now_ms, &result);
        status.retry_ms = now_ms + status.failure.pause_ms(now_ms);
        if matches!(job.task, Task::Lead(Duties { has_turn: true, .. })) {
            status.has_turn = false;
        }
        if job.is_round && result.is_ok() {
            status.next_round_ms = now_ms + self.settings.round_ms;
        }
        job.log.replica.id
    }

    async fn run_confirmation(
        self: Arc<Self>,
        log: Arc<RemoteLog>,
        permits: Arc<Semaphore>,
    ) -> TopicIdPartition {
        let _permit = permits.acquire().await;
        Box::pin(self.confirm_uploads(&log)).await;
        log.replica.id
    }

    async fn perform(self: &Arc<Self>, job: &Job) -> Result<(), TierError> {
        if self.rights() == Rights::Unknown && !matches!(job.task, Task::ResumeAlone) {
            return Err(TierError::unavailable("the bucket has not passed its check"));
        }
        match job.task {
            Task::Lead(duties) => self.lead(&job.log, duties).await?,
            Task::PrepareFollower => return self.prepare_follower(&job.log).await,
            Task::Resume => return self.resume(job.log.clone()).await,
            Task::ResumeAlone => return self.resume_alone(&job.log).await,
            Task::CheckDamage => self.tell_leader(&job.log).await?,
        }
        if !job.is_round {
            return Ok(());
        }
        self.check_refusal(&job.log).await;
        self.check_damage(&job.log).await
    }

    fn survey(&self, volumes: &mut Volumes) -> Due {
        let broker = &self.broker;
        let image = broker.metadata.image();
        let now_ms = broker.clock.now_ms();
        let rate = |key| image.broker_config(key, broker.config.node_id, &broker.config.static_settings);
        self.upload_quota.set(now_ms, rate(broker_key!("remote.log.manager.copy.max.bytes.per.second")));
        self.cache.quota.set(now_ms, rate(broker_key!("remote.log.manager.fetch.max.bytes.per.second")));
        volumes.measure(broker.dirs.describe_without_logs(), now_ms);
        let configured_bytes = broker.config.settings.get(broker_key!("ottla.tier.cache.bytes"));
        match volumes.place_cache(configured_bytes, self.cache.disk_bytes(), |dir| broker.disk.is_hung(dir)) {
            Some((dir, bytes)) => self.cache.resize(dir.join(TIER_CACHE_DIR), bytes),
            None => self.cache.resize(PathBuf::new(), 0),
        }

        let surplus = self.find_surplus(volumes);
        let mut due = Due::default();
        let moment = self.published_moment();
        for topic_id in image.tiered_topics() {
            let Some((topic, folder)) = broker.replicas.topic_by_id(topic_id).zip(image.folder_of(topic_id))
            else {
                continue;
            };
            let settings = topic.settings.load_full();
            let moment = moment.as_deref().filter(|moment| moment.covers(topic_id, folder.backed_up_since));
            for replica in topic.partitions() {
                let surplus_end_offset = surplus.get(&replica.id).copied().unwrap_or(0);
                let retention = LocalRetention { surplus_end_offset, ..settings.local_retention };
                let visit = Visit { settings: &settings, folder, moment, retention };
                let volume = volumes.of(&replica.dir.load().path);
                self.visit(&replica, &visit, volume.unwrap_or(&mut Volume::default()), &mut due);
            }
        }
        *self.seconds_until_full.lock() = volumes.seconds_until_full();

        let mut memory_bytes = 0;
        for log in self.all_logs() {
            if log.lock().is_err_and(|error| error == TierError::Fenced) {
                let id = log.replica.id;
                self.logs.lock().extract_if(id..=id, |_, known| Arc::ptr_eq(known, &log)).for_each(drop);
            }
            memory_bytes +=
                LOG_BYTES + log.view().map_or(0, |view| view.entries.capacity() * size_of::<Entry>());
            if log.status.lock().confirmation.wanted.is_some() {
                due.unconfirmed.push(log);
            }
        }
        if memory_bytes > 0 {
            memory_bytes += UPLOADS * self.settings.object_bytes as usize + self.cache.memory_bytes;
        }
        broker.config.memory.ledger.set(Use::Tier, memory_bytes);
        due
    }

    /// Must precede the deletions of a survey, because the free space was measured before them.
    fn find_surplus(&self, volumes: &Volumes) -> Surplus {
        let now = self.broker.clock.wall_ms();
        let spare_segments = |replica: &Arc<Partition>| {
            let settings = self.broker.replicas.topic_by_id(replica.id.topic_id)?.settings.load_full();
            let state = replica.lock_unless_hung()?;
            let local = state.log().ok()?;
            let may_offload = settings.is_tiered && settings.uploads && !state.tier.keeps_records;
            may_offload.then(|| (replica.id, local.spare_segments(settings.local_retention, now)))
        };
        let mut surplus = Surplus::new();
        for (path, volume) in volumes.filling() {
            let replicas = self.tiered_replicas();
            let on_volume = replicas.iter().filter(|replica| replica.dir.load().path == **path);
            surplus.extend(volume.surplus(on_volume.filter_map(spare_segments).collect()));
        }
        surplus
    }
}
