//! Background work on the local replicas: retention, checkpoints and the leaders' timers.

use crate::replicas::Replicas;
use crate::replicas::flush_rounds::FlushRequest;
use crate::replicas::tasks::Suspect;
use crate::replicas::{IsrProposal, Outbox, Partition, ReplicaLocation, flush};
use ottla_metadata::memory::{Claimant, Use};
use ottla_node::config::BrokerConfig;
use ottla_node::network::RepeatLimit;
use ottla_node::process::clock::Clock;
use ottla_runtime::pooled;
use ottla_storage::{LogDirs, verify_range};
use ottla_types::settings::BrokerKey;
use ottla_types::{TopicIdPartition, TopicPartition, broker_key, fail_point};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};

/// The resolution of the replicas' timers.
const TICK: Duration = Duration::from_millis(500);
/// The interval at which idle files are closed and full disks are checked for free space.
const DIRECTORY_CHECK: Duration = Duration::from_secs(2);
/// The interval at which logs are checked for a due checkpoint.
const CHECKPOINT_CHECK: Duration = Duration::from_secs(5);
/// The number of suspect ranges, each the size of one fetch, that are verified per tick.
const SUSPECTS_PER_TICK: usize = 8;
/// The longest interval between checks for idle producers.
const PRODUCER_EXPIRATION_CHECK: Duration = Duration::from_secs(60);
/// The estimated memory of a producer in a partition, with an open transaction and a pending batch.
const PRODUCER_BYTES: usize = 512;

/// The receiving end of the partitions' [`Outbox`].
#[derive(Debug)]
pub struct Inbox {
    pub proposals: mpsc::UnboundedReceiver<IsrProposal>,
    pub locations: mpsc::UnboundedReceiver<(TopicIdPartition, ReplicaLocation)>,
    pub flush: mpsc::UnboundedReceiver<FlushRequest>,
    pub unconfirmed_locations: watch::Sender<usize>,
}

/// Creates the queues through which partitions hand work to the background tasks.
pub fn channels() -> (Outbox, Inbox) {
    let (proposals, proposal_receiver) = mpsc::unbounded_channel();
    let (locations, locations_receiver) = mpsc::unbounded_channel();
    let (flush, flush_receiver) = mpsc::unbounded_channel();
    let unconfirmed_locations = watch::Sender::new(0);
    let inbox = Inbox {
        proposals: proposal_receiver,
        locations: locations_receiver,
        flush: flush_receiver,
        unconfirmed_locations: unconfirmed_locations.clone(),
    };
    (Outbox { proposals, locations, flush, unconfirmed_locations, tier: Arc::default() }, inbox)
}

/// Schedules the disk work of the local replicas.
#[derive(Debug)]
pub struct Maintenance {
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub replicas: Arc<Replicas>,
    pub dirs: Arc<LogDirs>,
    /// The ranges that await verification, at most one for each replica.
    pub suspects: Mutex<BTreeMap<TopicIdPartition, Suspect>>,
    pub rounds: Rounds,
}

/// Counts towards the work whose cost grows with the number of idle replicas.
#[derive(Debug, Default)]
pub struct Rounds {
    ticks: AtomicUsize,
    checkpoints: AtomicUsize,
    /// The growth of the producer state since it was last limited.
    new_producers: AtomicUsize,
}

impl Maintenance {
    /// Spawns the periodic jobs into `tasks`.
    pub fn schedule(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        let retention = self.setting_ms(broker_key!("log.retention.check.interval.ms"));
        let checkpoint =
            self.setting_ms(broker_key!("log.flush.offset.checkpoint.interval.ms")).min(CHECKPOINT_CHECK);
        let high_watermarks = self.setting_ms(broker_key!("replica.high.watermark.checkpoint.interval.ms"));
        let producers = (self.setting_ms(broker_key!("producer.id.expiration.ms")) / 10)
            .clamp(TICK, PRODUCER_EXPIRATION_CHECK);
        let mut every =
            |interval, job: fn(&Self)| _ = tasks.spawn(pooled(self.clone().repeat(interval, |_| true, job)));
        every(TICK, Self::tick);
        every(retention, Self::enforce_retention);
        every(checkpoint, Self::checkpoint);
        every(high_watermarks, Self::save_high_watermarks);
        every(producers, |this| this.dirs.expire_producers(this.clock.wall_ms()));
        every(DIRECTORY_CHECK, Self::check_directories);
        let has_suspects = |this: &Self| !this.suspects.lock().is_empty();
        tasks.spawn(pooled(self.clone().repeat(TICK, has_suspects, Self::verify_suspects)));
    }

    /// A full volume does not wait for `log.retention.check.interval.ms`.
    fn check_directories(&self) {
        let now = self.clock.now();
        if !self.dirs.full_dirs().is_empty() {
            let replicas = self.responsive_replicas();
            replicas
                .iter()
                .filter(|replica| replica.is_on_full_disk())
                .for_each(|replica| replica.clean(now));
        }
        self.dirs.maintain(now.wall_ms);
    }

    fn verify_suspects(&self) {
        for _ in 0..SUSPECTS_PER_TICK {
            let Some((_, (log, offsets))) = self.suspects.lock().pop_first() else { return };
            verify_range(&log, offsets, self.clock.wall_ms());
        }
    }

    fn tick(&self) {
        fail_point!("panic-in-blocking-job", panic!("a planted panic"));
        let now = self.clock.now();
        let max_transaction_timeout_ms = self.config.settings.get(broker_key!("transaction.max.timeout.ms"));
        let is_full = self.rounds.ticks.fetch_add(1, Relaxed).is_multiple_of(self.replicas.idle_rounds());
        let mut new_producers = self.rounds.new_producers.swap(0, Relaxed);
        let replicas = if is_full { self.replicas.partitions() } else { self.replicas.active_partitions() };
        for replica in replicas {
            if let Some(suspect) = replica.tick(now, max_transaction_timeout_ms, &mut new_producers) {
                self.suspects.lock().insert(replica.id, suspect);
            }
        }
        let ledger = &self.config.memory.ledger;
        let max_producers = ledger.limit_of(Use::Producers, Claimant::New) / PRODUCER_BYTES;
        if !is_full && new_producers < max_producers / 32 {
            return self.rounds.new_producers.store(new_producers, Relaxed);
        }
        let ceiling = max_producers.max(ledger.limit_bytes() / 4 / PRODUCER_BYTES);
        let totals = self.dirs.limit_producers(max_producers, ceiling);
        ledger.set(Use::Producers, totals.kept * PRODUCER_BYTES);
        if totals.evicted > 0 {
            ledger.count_refusal(Use::Producers);
            tracing::warn!(
                forgotten = totals.evicted,
                "producer state exceeds its memory limit; the least recent producer ids were expired early"
            );
        }
    }

    fn enforce_retention(&self) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        if self.replicas.topics().iter().any(|topic| topic.settings.load().is_cleanup_paused)
            && LIMIT.pass(()).is_some()
        {
            tracing::warn!(
                "retention and compaction are paused by ottla.cleanup.paused; see docs/troubleshoot/recovery.md"
            );
        }
        let now = self.clock.now();
        for replica in self.responsive_replicas() {
            replica.clean(now);
        }
    }

    fn checkpoint(&self) {
        flush::checkpoint_due(self.responsive_replicas(), self.clock.now());
        let interval = self.setting_ms(broker_key!("log.flush.offset.checkpoint.interval.ms"));
        let rounds =
            self.replicas.idle_rounds().min(interval.div_duration_f64(CHECKPOINT_CHECK) as usize).max(1);
        if self.rounds.checkpoints.fetch_add(1, Relaxed).is_multiple_of(rounds) {
            self.dirs.checkpoint();
        }
    }

    /// The replicas whose directories do not hang.
    fn responsive_replicas(&self) -> Vec<Arc<Partition>> {
        let mut replicas = self.replicas.partitions();
        if self.replicas.dirs.all().iter().any(|dir| dir.is_hung()) {
            replicas.retain(|replica| !replica.is_hung());
        }
        replicas
    }

    fn setting_ms(&self, key: BrokerKey<u64>) -> Duration {
        Duration::from_millis(self.config.settings.get(key).max(1))
    }

    /// Runs `job` on a blocking thread, pausing for `interval` before each run. A run that may be stuck in
    /// one directory is left behind, and the following ones skip that directory.
    async fn repeat(self: Arc<Self>, interval: Duration, is_due: fn(&Self) -> bool, job: fn(&Self)) {
        let (dirs, mut left_behind) = (&self.replicas.dirs, Vec::new());
        loop {
            ottla_runtime::beat::sleep(interval).await;
            if !is_due(&self) {
                continue;
            }
            let this = self.clone();
            let mut run = ottla_runtime::spawn_blocking(move || job(&this));
            left_behind.retain(|run: &JoinHandle<()>| !run.is_finished());
            tokio::select! {
                _ = &mut run => {}
                () = dirs.until_one_hangs(), if left_behind.len() + 1 < dirs.all().len() => left_behind.push(run),
            }
        }
    }

    /// Writes the high watermark checkpoint of each log directory.
    pub fn save_high_watermarks(&self) {
        let of = |replica: Arc<Partition>| {
            let offset = replica.lock_unless_hung()?.high_watermark();
            Some((TopicPartition::new(&*replica.topic, replica.id.partition), offset))
        };
        self.dirs.save_high_watermarks(&self.replicas.partitions().into_iter().filter_map(of).collect());
    }
}
