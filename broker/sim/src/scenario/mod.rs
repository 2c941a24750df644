//! Derives the cluster, the workload and the faults of a run from its seed.

mod events;
mod jobs;
mod profile;
mod shape;
mod tiering;

pub use events::{Cause, Disaster, Fault, Operation};
pub use jobs::JobQueue;
pub use profile::Profile;
pub use shape::{Rack, Shape};
pub use tiering::Tiering;

use crate::network::Site;
use crate::system::now_ms;
use crate::workload::{MAIN_TOPIC, TRIMMED_TOPIC};
use ottla_metadata::StaticSettings;
use rand::{random_bool, random_range};
use std::ops::Range;

/// Faults are injected during this part of a run.
pub const FAULT_PHASE_MS: Range<u64> = 3_000..30_000;
/// Producers continue for longer than any timeout after the faults, which exposes stuck followers.
pub const WORKLOAD_END_MS: u64 = 35_000;
/// The cluster must have recovered by this time.
pub const DEADLINE_MS: u64 = 70_000;

/// The value of `broker.session.timeout.ms`.
pub const SESSION_TIMEOUT_MS: u64 = 3_000;

/// A broker uses the first of these or several. Each further one is a file system of its own.
pub const LOG_DIRS: [&str; 3] = ["/data", "/data2", "/data3"];

/// Whether clients and brokers may still misbehave.
pub fn is_before_recovery() -> bool {
    now_ms() < FAULT_PHASE_MS.end
}

#[derive(Debug, Clone, Copy)]
pub struct ProducerConfig {
    pub acks: i16,
    pub is_idempotent: bool,
    /// The size of a record's value; at least 8.
    pub record_bytes: usize,
    /// The longest pause between two bursts of batches.
    pub max_pause_ms: u64,
    pub backoff_ms: u64,
}

/// The values of `retention.ms`, `retention.bytes` and `ottla.retention.arrival.enable`.
#[derive(Debug, Clone, Copy)]
pub struct RetentionLimits {
    pub ms: i64,
    pub bytes: u64,
    pub counts_arrival: bool,
}

impl RetentionLimits {
    const fn new(ms: i64, bytes: u64) -> Self {
        Self { ms, bytes, counts_arrival: true }
    }
}

#[derive(Debug, Clone)]
pub struct Scenario {
    pub profile: Profile,
    pub site: Site,
    pub shape: Shape,
    /// Each broker starts at a random time before this one.
    pub max_start_ms: u64,
    /// The initial number of partitions of the main topic.
    pub partitions: i32,
    pub min_insync_replicas: usize,
    pub max_replica_lag_ms: u64,
    /// Whether the brokers have the default `flush.messages=1`, rather than a file that opts out of it.
    pub is_flushed: bool,
    /// Each of these producers writes to every partition.
    pub producers: Vec<ProducerConfig>,
    pub has_consumers: bool,
    /// Whether a classic group and a KIP-848 group consume the main topic.
    pub has_groups: bool,
    /// Whether transactional members consume and produce, and `read_committed` consumers read their output.
    pub has_transactions: bool,
    /// Whether a share group consumes [`Self::queue_topic`], some of whose records are then delayed.
    pub has_queue: bool,
    /// Present if that group is a declared queue with job rules.
    pub jobs: Option<JobQueue>,
    /// The limits of the trimmed topic, if the run has one.
    pub retention: Option<RetentionLimits>,
    /// Whether the cleaner runs, on the internal topics and, without a queue, on a topic of the workload.
    pub has_compaction: bool,
    /// Whether moves between log directories are throttled, so that faults interrupt the copy.
    pub are_moves_slow: bool,
    /// Present if the brokers have a bucket, and the topics of the workload are tiered.
    pub tiering: Option<Tiering>,
    pub operations: Vec<Operation>,
    pub faults: Vec<Fault>,
    pub fault_interval_ms: Range<u64>,
}

impl Scenario {
    pub fn random(profile: Profile) -> Self {
        match profile {
            Profile::Tiers => return Self::tiered(),
            Profile::TieringOff => return Self::with_tiering_off(),
            Profile::Backup => return Self::with_backup(),
            _ => {}
        }
        let mut scenario = Self::without_jobs(profile);
        if scenario.has_queue && random_bool(0.5) {
            scenario.declare_job_queue();
        }
        scenario
    }

    /// The flush settings in the brokers' files.
    pub fn flush_settings(&self) -> StaticSettings {
        let opt_out = ("log.flush.interval.messages".to_owned(), i64::MAX.to_string());
        (!self.is_flushed).then_some(opt_out).into_iter().collect()
    }

    fn without_jobs(profile: Profile) -> Self {
        use Profile::*;
        let hazards = match profile {
            Queues if random_bool(0.15) => Disasters,
            Queues if random_bool(0.15) => Outages,
            _ => profile,
        };
        let shape = Shape::random(profile);
        let (mut faults, fault_interval_ms) = hazards.faults();
        // Transactions are not atomic if a blackout loses committed records.
        let has_transactions = matches!(profile, Transactions | Queues)
            || !matches!(profile, Blackout | Overload | LargeTopics)
                && random_bool(if matches!(profile, Compaction | Outages) { 0.6 } else { 0.25 });
        let mut operations = hazards.operations();
        operations
            .extend((has_transactions && random_bool(0.5)).then_some(Operation::ChangeTransactionVersion));
        if shape.has_racks() && !matches!(profile, Racks | Outages) && !profile.keeps_brokers_healthy() {
            faults.extend([Fault::LoseRack, Fault::LoseRack, Fault::CloseConnections]);
            operations.push(Operation::CreateTopicDuringOutage);
        }
        Self {
            profile,
            site: Site::East,
            shape,
            max_start_ms: if profile == Scaling && random_bool(0.5) { 8_000 } else { 50 },
            partitions: match profile {
                Overload => 1,
                Mirror => 2,
                Racks | Distance => random_range(3..6),
                // The flush journal is used only if several logs are flushed together.
                Power => random_range(4..12),
                Retention | Compaction | LogDirs | Disasters | Queues => 1 + i32::from(has_transactions),
                _ if has_transactions => random_range(2..5),
                _ => random_range(1..5),
            },
            min_insync_replicas: if profile == Blackout { random_range(1..4) } else { 2 },
            max_replica_lag_ms: if profile == Isr { 800 } else { 3_000 },
            is_flushed: matches!(profile, MixedFlushed | Power)
                || matches!(profile, Disks | Retention | Compaction | LogDirs | Queues | Mirror)
                    && random_bool(0.5),
            producers: profile.producers(),
            has_consumers: profile != Blackout,
            has_groups: matches!(profile, Groups | Outages)
                || !matches!(profile, Blackout | Overload) && random_bool(0.3),
            has_transactions,
            has_queue: profile == Queues,
            jobs: None,
            tiering: None,
            retention: (profile == Retention || profile == LogDirs && random_bool(0.5)).then(|| {
                let limits = RetentionLimits::new(random_range(2_000..9_000), random_range(1_000..12_000));
                // The arrivals of replayed records would hide a mistake about timestamps.
                RetentionLimits { counts_arrival: random_bool(0.5), ..limits }
            }),
            has_compaction: matches!(profile, Compaction | Queues)
                || matches!(profile, LogDirs | Disasters) && random_bool(0.5)
                || profile == Mirror && random_bool(0.35),
            are_moves_slow: profile == LogDirs && random_bool(0.5),
            operations,
            faults,
            fault_interval_ms,
        }
    }

    pub fn queue_topic(&self) -> &'static str {
        if self.has_queue && self.retention.is_some() { TRIMMED_TOPIC } else { MAIN_TOPIC }
    }

    pub fn first_fault_ms(&self) -> u64 {
        self.jobs.as_ref().map_or(FAULT_PHASE_MS.start, |jobs| jobs.first_fault_ms)
    }

    /// Whether two clusters hand over a compacted topic with a queue and ACLs, instead of the main topic.
    pub fn has_service(&self) -> bool {
        self.profile == Profile::Mirror && self.has_compaction
    }

    /// Whether the brokers have a bucket in which they back up all topics, none of which is tiered.
    pub fn has_backup(&self) -> bool {
        self.profile == Profile::Backup
    }

    /// Whether anything but replication changes the logs, which are then checked after every such change.
    pub fn has_log_maintenance(&self) -> bool {
        self.retention.is_some() || self.has_compaction || self.shape.log_dirs > 1
    }
}
