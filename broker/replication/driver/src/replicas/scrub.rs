//! The scrub: reads every local log again and again, so that damage is found while another replica is intact.
//!
//! A pass visits the logs in order, and continues after a restart. The log takes itself offline when a step finds
//! damage, and its replica is then copied again.

use super::scrub_position::{Position, PositionFile};
use super::{Partition, Replicas};
use ottla_node::config::BrokerConfig;
use ottla_node::metrics::Exposition;
use ottla_node::process::clock::Clock;
use ottla_storage::cache_only;
use ottla_storage::{LogDirs, Verified};
use ottla_types::{Offset, TimestampMs, broker_key};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const STEP_BYTES: u64 = 1 << 20;
/// A smaller step is charged this much, for the seek and the file that it opens.
const MIN_STEP_BYTES: u64 = 64 << 10;
const MIN_PAUSE: Duration = Duration::from_secs(10);
/// The pause after a pass as a multiple of its duration, which keeps the disk idle for most of the time.
const PAUSE_FACTOR: u32 = 9;
/// A restart repeats at most this much of a pass.
const STORE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
struct Pace {
    bytes_per_second: u64,
    max_pause: Duration,
}

impl Pace {
    fn after_step(self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes.max(MIN_STEP_BYTES) as f64 / self.bytes_per_second as f64)
    }

    fn after_pass(self, elapsed: Duration) -> Duration {
        (elapsed * PAUSE_FACTOR).max(MIN_PAUSE).min(self.max_pause)
    }
}

/// A pass in progress.
struct Pass<'a> {
    pace: Pace,
    file: &'a PositionFile,
    next_store: Instant,
    /// The file has a position within this pass.
    is_stored: bool,
}

impl Pass<'_> {
    fn reached(&mut self, replica: &Partition, offset: Offset) {
        if Instant::now() >= self.next_store {
            self.file.store(&Position {
                topic: replica.topic.to_string(),
                partition: replica.id.partition,
                offset,
            });
            self.next_store = Instant::now() + STORE_INTERVAL;
            self.is_stored = true;
        }
    }
}

#[derive(Debug)]
pub struct Scrubber {
    /// `None` if the scrub is disabled.
    pace: Option<Pace>,
    clock: Clock,
    replicas: Arc<Replicas>,
    dirs: Arc<LogDirs>,
    verified_bytes: AtomicU64,
    passes: AtomicU64,
    last_pass_unix_seconds: AtomicU64,
}

impl Scrubber {
    pub fn new(
        config: &BrokerConfig,
        clock: Clock,
        replicas: Arc<Replicas>,
        dirs: Arc<LogDirs>,
    ) -> Arc<Self> {
        let is_enabled: bool = config.settings.get(broker_key!("ottla.scrub.enable"));
        let pace = is_enabled.then(|| Pace {
            bytes_per_second: config.settings.get(broker_key!("ottla.scrub.bytes.per.second")),
            max_pause: config.settings.get(broker_key!("ottla.scrub.interval.ms")),
        });
        let [verified_bytes, passes, last_pass_unix_seconds] = Default::default();
        Arc::new(Self { pace, clock, replicas, dirs, verified_bytes, passes, last_pass_unix_seconds })
    }

    /// Runs one pass after another until the task is aborted.
    pub async fn run(self: Arc<Self>) {
        let Some(pace) = self.pace else { return };
        let Some((dir, _)) = self.dirs.metadata_dir() else { return };
        let file = PositionFile::new(dir.disk().clone(), dir.path());
        let mut position = file.load();
        let mut elapsed = Duration::ZERO;
        loop {
            sleep(pace.after_pass(elapsed)).await;
            let started = Instant::now();
            let is_stored = position != Position::default();
            let mut pass = Pass { pace, file: &file, next_store: started + STORE_INTERVAL, is_stored };
            for replica in self.replicas.partitions() {
                if let Some(offset) = position.start_in(&replica.topic, replica.id.partition) {
                    self.scrub(replica, offset, &mut pass).await;
                }
            }
            position = Position::default();
            if pass.is_stored {
                file.store(&position);
            }
            elapsed = started.elapsed();
            self.last_pass_unix_seconds.store(self.clock.wall_ms().unsigned_abs() / 1_000, Relaxed);
            self.passes.fetch_add(1, Relaxed);
        }
    }

    /// Verifies the records that the replica has now. Later ones are left to the next pass.
    async fn scrub(&self, replica: Arc<Partition>, mut offset: Offset, pass: &mut Pass<'_>) {
        let Ok(end) = replica.lock().log().map(|log| log.log_end_offset()) else { return };
        let pace = pass.pace;
        while offset < end {
            pass.reached(&replica, offset);
            let (replica, now) = (replica.clone(), self.clock.wall_ms());
            let max_bytes = STEP_BYTES.min(pace.bytes_per_second);
            let step = ottla_runtime::spawn_blocking(move || replica.verify_step(offset, max_bytes, now));
            let Ok(Some(verified)) = step.await else { return };
            self.verified_bytes.fetch_add(verified.bytes, Relaxed);
            sleep(pace.after_step(verified.bytes)).await;
            // A log that was truncated meanwhile ends earlier.
            offset = if verified.next_offset > offset { verified.next_offset } else { end };
        }
    }

    pub fn write_metrics(&self, out: &mut Exposition) {
        let mut write = |name, kind, help, value: u64| {
            out.family(name, kind, help);
            out.sample(name, &[], value);
        };
        let (bytes, passes) = (self.verified_bytes.load(Relaxed), self.passes.load(Relaxed));
        write("ottla_scrub_verified_bytes_total", "counter", "Bytes that the scrub found intact.", bytes);
        write("ottla_scrub_passes_total", "counter", "Completed passes over all local logs.", passes);
        write(
            "ottla_scrub_last_pass_timestamp_seconds",
            "gauge",
            "Time at which the last pass ended, or 0.",
            self.last_pass_unix_seconds.load(Relaxed),
        );
        let damaged = self.dirs.damaged_logs();
        write("ottla_damaged_logs_total", "counter", "Logs that were found damaged or missing.", damaged);
        let offline = self.replicas.partitions().iter().filter(|replica| replica.is_offline()).count();
        write("ottla_offline_replicas", "gauge", "Local replicas without a usable log.", offline as u64);
    }
}

impl Partition {
    fn verify_step(&self, offset: Offset, max_bytes: u64, now: TimestampMs) -> Option<Verified> {
        // Under the replica's lock, a deletion or a move cannot make the files appear to be missing.
        let (plan, log) = cache_only::retry(|| {
            let state = self.lock();
            let log = state.log.clone().ok()?;
            let plan = log.lock().verify_plan(offset, now)?;
            Some((plan, log))
        })?;
        plan.run(&log, max_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACE: Pace = Pace { bytes_per_second: 1 << 20, max_pause: Duration::from_secs(3_600) };

    #[test]
    fn a_step_is_charged_its_bytes_and_at_least_a_seek() {
        assert_eq!(PACE.after_step(2 << 20), Duration::from_secs(2));
        assert_eq!(PACE.after_step(1), Duration::from_secs(1) / 16);
    }

    #[test]
    fn the_pause_grows_with_the_pass_up_to_the_interval() {
        let pauses = [0, 100, 1_000].map(|seconds| PACE.after_pass(Duration::from_secs(seconds)).as_secs());
        assert_eq!(pauses, [10, 900, 3_600]);
    }
}
