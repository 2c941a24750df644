//! The log cleaner: compacts the logs that are dirty enough, the dirtiest first.
//!
//! Cleaning runs on at most `log.cleaner.threads` blocking threads, and occupies none while idle. A log that
//! cannot be read is marked uncleanable until the broker restarts.
//!
//! Invariant: a log is cleaned by one thread at a time.

mod selection;
mod settings;
mod stats;
mod throttle;

pub use settings::CleanerSettings;

use crate::replicas::Partition;
use crate::replicas::Replicas;
use ottla_metadata::Image;
use ottla_metadata::memory::{Claimant, Use};
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::process::clock::Clock;
use ottla_storage::compaction::{CleanError, CleanOptions, CleanReport, LogToClean, clean};
use ottla_storage::{LogDirs, LogHandle};
use ottla_types::{Offset, TopicIdPartition, fail_point};
use parking_lot::Mutex;
use stats::{Progress, Stats};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use throttle::Throttle;

/// The interval between progress messages during a long pass.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// A throttled pass notices a shutdown within this time.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Schedules compaction, like Kafka's `LogCleaner` and `LogCleanerManager`.
#[derive(Debug)]
pub struct Cleaner {
    config: Arc<BrokerConfig>,
    clock: Clock,
    metadata: Arc<Metadata>,
    replicas: Arc<Replicas>,
    dirs: Arc<LogDirs>,
    state: Mutex<State>,
    throttle: Throttle,
    stats: Stats,
    stopping: AtomicBool,
    /// A secret seed for hashing record keys, so that producers cannot craft collisions.
    hash_key: (u64, u64),
}

#[derive(Debug, Default)]
struct State {
    workers: usize,
    busy: BTreeSet<TopicIdPartition>,
    /// Logs whose last pass hit a transient error, with the monotonic time of their next attempt.
    retry_at_ms: BTreeMap<TopicIdPartition, u64>,
    /// Logs that cannot be cleaned, and their dirty bytes.
    uncleanable: BTreeMap<TopicIdPartition, u64>,
}

/// A compacted log with the offsets that bound its next pass.
struct Candidate {
    partition: Arc<Partition>,
    log: LogHandle,
    cleanable: LogToClean,
    high_watermark: Offset,
    replicated_offset: Offset,
}

/// An exclusive claim to clean one log, released on drop.
struct Job {
    cleaner: Arc<Cleaner>,
    candidate: Candidate,
}

impl Cleaner {
    pub fn new(
        config: Arc<BrokerConfig>,
        clock: Clock,
        metadata: Arc<Metadata>,
        replicas: Arc<Replicas>,
        dirs: Arc<LogDirs>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config,
            clock,
            metadata,
            replicas,
            dirs,
            state: Mutex::default(),
            throttle: Throttle::new(Instant::now()),
            stats: Stats::default(),
            stopping: AtomicBool::new(false),
            hash_key: rand::random(),
        })
    }

    pub fn write_metrics(&self, out: &mut ottla_node::metrics::Exposition) {
        self.stats.write(out);
    }

    /// Aborts the running passes at their next step.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Sleeps as long as the throttle demands for `bytes`. Returns false if the cleaner is stopping.
    fn pace(&self, bytes: u64) -> bool {
        let wait = self.throttle.record(bytes, Instant::now());
        let until = Instant::now() + wait;
        while !self.is_stopping() {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return true;
            }
            std::thread::sleep(left.min(STOP_CHECK_INTERVAL));
        }
        false
    }

    /// Starts workers every `log.cleaner.backoff.ms` until the task is aborted.
    pub async fn run(self: Arc<Self>) {
        let mut configs = Image::default().configs().clone();
        let mut settings = CleanerSettings::of(&self.config, &Image::default());
        loop {
            let image = self.metadata.image();
            if !image.configs().ptr_eq(&configs) {
                configs = image.configs().clone();
                settings = CleanerSettings::of(&self.config, &image);
            }
            fail_point!("panic-in-task", assert!(image.topics().is_empty(), "a planted panic"));
            // Holding the image during the sleep would keep obsolete metadata in memory.
            drop(image);
            self.throttle.set(settings.bytes_per_second);
            while self.reserve_worker(settings.threads) {
                ottla_runtime::spawn(self.clone().work(settings));
            }
            tokio::time::sleep(settings.backoff).await;
        }
    }

    fn reserve_worker(&self, max_workers: usize) -> bool {
        let mut state = self.state.lock();
        let is_free = state.workers < max_workers;
        state.workers += usize::from(is_free);
        is_free
    }

    /// Cleans one log after another until none is due.
    async fn work(self: Arc<Self>, settings: CleanerSettings) {
        let worker = self.clone();
        let done = ottla_runtime::spawn_blocking(move || {
            while let Some(job) = worker.next_job() {
                ottla_runtime::with_long_slices(|| job.run(&settings));
            }
        });
        _ = done.await;
        self.state.lock().workers -= 1;
    }
}

impl Job {
    fn run(&self, settings: &CleanerSettings) {
        let LogToClean { first_dirty_offset, end_offset, dirty_bytes, clean_bytes, .. } =
            self.candidate.cleanable;
        let partition = &*self.candidate.partition;
        tracing::info!(
            %partition, first_dirty_offset, end_offset, clean_bytes, dirty_bytes,
            ratio = self.candidate.cleanable.dirty_ratio(), "cleaning a log"
        );
        ottla_node::probe!(Compacting { id: partition.id, end_offset });
        let started = Instant::now();
        let ledger = &self.cleaner.config.memory.ledger;
        let free_bytes = ledger.limit_of(Use::Cleaner, Claimant::New) / settings.threads;
        let (key_bytes, mark_bytes) =
            settings.pass_bytes(end_offset.abs_diff(first_dirty_offset), free_bytes);
        let _charge = ledger.charge(Use::Cleaner, key_bytes + mark_bytes);
        let options = CleanOptions {
            high_watermark: self.candidate.high_watermark,
            replicated_offset: self.candidate.replicated_offset,
            now: self.cleaner.clock.wall_ms(),
            key_bytes,
            mark_bytes,
            load_factor: settings.load_factor,
            buffer_bytes: settings.buffer_bytes,
            hash_key: self.cleaner.hash_key,
        };
        let reporter = Reporter::new(self, started);
        match clean(&self.candidate.log, &options, &|bytes| {
            reporter.record(bytes) && self.cleaner.pace(bytes)
        }) {
            Ok(report) => self.cleaned(&report.unwrap_or_default(), started.elapsed()),
            Err(error) => self.failed(&error, settings),
        }
    }

    fn cleaned(&self, report: &CleanReport, elapsed: Duration) {
        self.cleaner.stats.cleaned(report, elapsed);
        if report.records_kept < report.records_seen {
            self.candidate.partition.compactions.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        }
        tracing::info!(
            partition = %self.candidate.partition,
            first_dirty_offset = report.first_dirty_offset,
            end_offset = report.end_offset,
            read_bytes = report.key_bytes_read + report.read_bytes,
            bytes_before = report.read_bytes,
            bytes_after = report.written_bytes + report.unchanged_bytes,
            records_before = report.records_seen,
            records_after = report.records_kept,
            segments_before = report.segments_before,
            segments_after = report.segments_after,
            buffer_utilization = report.buffer_utilization,
            complete = report.complete,
            ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
            "log cleaned"
        );
    }

    fn failed(&self, error: &CleanError, settings: &CleanerSettings) {
        let partition = &*self.candidate.partition;
        if matches!(error, CleanError::Stopped) {
            return;
        }
        // The failure of an offline or deleted log has already been reported.
        if error.is_transient() || self.candidate.log.lock().offline_reason().is_some() {
            tracing::warn!(%partition, %error, "log cleaning was interrupted; retrying");
            let retry_ms = self.cleaner.clock.now_ms() + settings.backoff.as_millis() as u64;
            self.cleaner.state.lock().retry_at_ms.insert(partition.id, retry_ms);
            return;
        }
        self.cleaner.stats.failed();
        tracing::error!(
            %partition, %error,
            "the log cannot be cleaned: it keeps its old records until this is repaired and the broker restarts"
        );
        self.mark_uncleanable();
    }

    fn mark_uncleanable(&self) {
        self.candidate.partition.is_uncleanable.store(true, Ordering::Relaxed);
        self.cleaner
            .state
            .lock()
            .uncleanable
            .insert(self.candidate.partition.id, self.candidate.cleanable.dirty_bytes);
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.cleaner.state.lock().busy.remove(&self.candidate.partition.id);
        self.cleaner.stats.progress(
            &self.candidate.partition.topic,
            self.candidate.partition.id.partition,
            None,
        );
    }
}

/// Reports the progress of a pass to the metrics and, periodically, to the log.
struct Reporter<'a> {
    job: &'a Job,
    state: Mutex<(Progress, Instant)>,
}

impl<'a> Reporter<'a> {
    fn new(job: &'a Job, started: Instant) -> Self {
        let LogToClean { clean_bytes, dirty_bytes, .. } = job.candidate.cleanable;
        // Dirty bytes are read twice; what is written is not known yet.
        let expected_bytes = 2 * clean_bytes + 2 * dirty_bytes;
        let progress = Progress { done_bytes: 0, expected_bytes };
        Self { job, state: Mutex::new((progress, started)) }
    }

    fn record(&self, bytes: u64) -> bool {
        let mut state = self.state.lock();
        let (progress, reported) = &mut *state;
        progress.done_bytes += bytes;
        let partition = &*self.job.candidate.partition;
        self.job.cleaner.stats.progress(&partition.topic, partition.id.partition, Some(*progress));
        if reported.elapsed() >= PROGRESS_INTERVAL {
            *reported = Instant::now();
            let percent = (progress.ratio() * 100.0) as u32;
            tracing::info!(%partition, percent, done_bytes = progress.done_bytes, "cleaning a log");
        }
        true
    }
}
