//! Visits the tiered replicas once a second, applies their local retention, and starts their jobs.

use super::access::Rights;
use super::leader::Duties;
use super::offload::Confirmation;
use super::remote_log::{RemoteLog, Status};
use super::volumes::{Surplus, Volume, Volumes};
use super::{Tier, UPLOADS};
use ottla_bucket::TierError;
use ottla_bucket::manifest::Entry;
use ottla_metadata::memory::Use;
use ottla_metadata::record::RestoreStage;
use ottla_node::network::LogLimit;
use ottla_replication::replicas::remote::Rebuild;
use ottla_replication::replicas::topic_settings::TopicSettings;
use ottla_replication::replicas::{Partition, lock_log};
use ottla_runtime::pooled;
use ottla_storage::names::TIER_CACHE_DIR;
use ottla_storage::{LocalRetention, Log};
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
enum Task {
    Lead(Duties),
    PrepareFollower,
    Resume,
    CheckDamage,
}

#[derive(Debug)]
struct Job {
    log: Arc<RemoteLog>,
    task: Task,
    /// The job includes the work that is due once in `remote.log.manager.task.interval.ms`.
    is_round: bool,
}

/// The work that a survey has found.
#[derive(Debug, Default)]
struct Due {
    jobs: Vec<Job>,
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
        self.clear_cache_dirs().await;
        loop {
            routine.forget_finished();
            urgent.forget_finished();
            confirmations.forget_finished();
            let tier = self.clone();
            let surveyed = ottla_runtime::spawn_blocking(move || (tier.survey(&mut volumes), volumes));
            let Ok((due, measured)) = surveyed.await else { return };
            volumes = measured;
            for log in due.unconfirmed {
                if confirmations.busy.insert(log.replica.id) {
                    let job = self.clone().run_confirmation(log, confirmations.permits.clone());
                    confirmations.jobs.spawn(pooled(job));
                }
            }
            for job in due.jobs {
                let is_urgent = matches!(job.task, Task::PrepareFollower | Task::Resume);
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
        let mut status = job.log.status.lock();
        status.failure.record(now_ms, &result);
        status.retry_ms = now_ms + status.failure.pause_ms(now_ms);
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
        if self.rights() == Rights::Unknown {
            return Err(TierError::unavailable("the bucket has not passed its check"));
        }
        match job.task {
            Task::Lead(duties) => self.lead(&job.log, duties).await?,
            Task::PrepareFollower => return self.prepare_follower(&job.log).await,
            Task::Resume => return self.resume(job.log.clone()).await,
            Task::CheckDamage => self.tell_leader(&job.log).await?,
        }
        if job.is_round { self.check_damage(&job.log).await } else { Ok(()) }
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
        for topic in image.tiered_topics().filter_map(|id| broker.replicas.topic_by_id(id)) {
            let settings = topic.settings.load_full();
            for replica in topic.partitions() {
                let volume = volumes.of(&replica.dir.load().path);
                let surplus_end_offset = surplus.get(&replica.id).copied().unwrap_or(0);
                let retention = LocalRetention { surplus_end_offset, ..settings.local_retention };
                due.jobs.extend(self.visit(
                    &replica,
                    &settings,
                    retention,
                    volume.unwrap_or(&mut Volume::default()),
                ));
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
            let may_offload = settings.uploads && !state.tier.keeps_records;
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

    fn visit(
        &self,
        replica: &Arc<Partition>,
        settings: &TopicSettings,
        retention: LocalRetention,
        volume: &mut Volume,
    ) -> Option<Job> {
        let now_ms = self.broker.clock.now_ms();
        let rights = self.rights();
        let is_reachable = !self.has_failed_check();
        let has_current_metadata = self.has_current_metadata();
        let mut guard = replica.lock_unless_hung()?;
        let state = &mut *guard;
        let mut local = lock_log(&state.log).ok()?;
        let log = self.current_log(replica, state, &local)?;
        let remote_bytes = log.view().map(|view| view.data_bytes());
        let mut status = log.status.lock();

        let local_bytes = local.size_bytes();
        let pending_bytes = local.estimated_bytes_from(local.tiered_end_offset());
        let grown_bytes =
            status.local_bytes.replace(local_bytes).map_or(0, |before| local_bytes.saturating_sub(before));
        if status.has_lost_owner(rights) && !status.is_in_doubt {
            status.is_in_doubt = true;
            status.next_collection_ms = 0;
        }
        volume.count_growth(grown_bytes);
        let stable_offset = local.last_stable_offset(state.high_watermark());
        let ready_bytes = pending_bytes.saturating_sub(local.estimated_bytes_from(stable_offset));
        if has_current_metadata {
            state.tier.hold.expire(now_ms);
        }
        state.tier.has_working_bucket = is_reachable && status.failure.0.is_none();
        state.tier.keeps_records = status.confirmation.failure.damage().is_some();
        state.tier.has_damage = status.damage().is_some();
        state.tier.only_reads_bucket = matches!(rights, Rights::ReadOnly(_));
        state.tier.is_backlogged =
            volume.is_tight() && settings.uploads && ready_bytes > self.settings.object_bytes;
        status.led = self.describe_led(replica, state, &local, &mut status, remote_bytes);

        let has_suspicion = status.suspect_offset.is_some() && rights.owner().is_some();
        let is_round = now_ms >= status.next_round_ms;
        let task = if state.tier.must_resume {
            Some(Task::Resume)
        } else if matches!(state.tier.rebuild.as_deref(), Some(Rebuild::Wanted { .. })) {
            Some(Task::PrepareFollower)
        } else if status.led.is_some()
            && local.log_end_offset() > 0
            && (rights.owner().is_some() || !status.is_open)
        {
            let is_urgent =
                volume.is_tight() && (local.awaits_upload() || local.log_dir().is_full()) && ready_bytes > 0;
            let is_due = is_urgent || is_round && self.is_tail_due(&local, &status);
            let duties = Duties {
                may_upload: settings.uploads,
                due_offset: if is_due { stable_offset } else { 0 },
                cleans: is_round || has_suspicion,
            };
            let has_work = duties.cleans
                || status.failure.0.is_some()
                || settings.uploads && (is_urgent || ready_bytes > self.settings.object_bytes);
            has_work.then_some(Task::Lead(duties))
        } else {
            status.failure.0 = None;
            (has_suspicion || is_round && status.unreadable.is_some()).then_some(Task::CheckDamage)
        };
        let task = task.filter(|_| now_ms >= status.retry_ms && rights != Rights::Unknown);
        if rights.owner().is_none() {
            status.confirmation = Confirmation::default();
        }
        let confirmed_end = status.confirmation.found_end_offset.take();
        // A confirmation that has failed has set the time of the next attempt.
        let wants_room = (volume.is_tight() || retention.surplus_end_offset > 0)
            && status.confirmation.failure.0.is_none();
        let is_offload_due = now_ms >= status.next_offload_ms || wants_room || confirmed_end.is_some();
        drop(status);
        drop(local);
        drop(guard);
        if is_offload_due && rights.owner().is_some() {
            self.offload(&log, retention, volume, confirmed_end);
        }
        Some(Job { log, task: task?, is_round })
    }

    /// True if the records that do not fill an object should be uploaded too.
    fn is_tail_due(&self, local: &Log, status: &Status) -> bool {
        let waited_ms = status.backlog.waiting_since().map_or(0, |since| self.broker.clock.wall_ms() - since);
        // A follower may have left the ISR with a full disk, which only the upload of all its records can free.
        let frees_follower = status.shrank_at.is_some_and(|offset| local.tiered_end_offset() < offset);
        local.awaits_upload() || frees_follower || waited_ms >= self.settings.upload_interval_ms
    }
}
