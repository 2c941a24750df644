//! Derives the cluster, the workload and the faults of a run from its seed.

use crate::network::Site;
use crate::system::now_ms;
use clap::ValueEnum;
use rand::{random_bool, random_range};
use std::ops::Range;

/// Faults are injected during this part of a run.
pub const FAULT_PHASE_MS: Range<u64> = 3_000..30_000;
/// Producers continue for longer than any timeout after the faults, which exposes stuck followers.
pub const WORKLOAD_END_MS: u64 = 35_000;
/// The cluster must have recovered by this time.
pub const DEADLINE_MS: u64 = 70_000;

/// A broker uses the first of these or several. Each further one is a file system of its own.
pub const LOG_DIRS: [&str; 3] = ["/data", "/data2", "/data3"];

/// Whether clients and brokers may still misbehave.
pub fn is_before_recovery() -> bool {
    now_ms() < FAULT_PHASE_MS.end
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The process is killed and the page cache survives.
    Kill,
    KillLeader,
    KillController,
    /// The next transaction coordinator that commits a decision is killed before it can complete it.
    KillCoordinator,
    /// As `KillCoordinator`, but the broker is separated from the others and keeps running.
    IsolateCoordinator,
    /// As `KillCoordinator`, but the broker only stops receiving metadata, and so misses its replacement.
    DelayCoordinatorMetadata,
    /// The next leader of the main topic that is about to be replaced stops receiving metadata.
    DelayLeaderMetadata,
    /// A coordinator is separated from the other brokers for several session timeouts, and clients still reach it.
    StrandCoordinator,
    /// The process is killed in the middle of one of its next disk operations.
    KillDuringWrite,
    /// The process or the machine stops within the next compaction pass, or while it completes a move.
    CrashDuringMaintenance,
    /// A controlled shutdown under a restart permit.
    Restart,
    /// The process is suspended, as by SIGSTOP.
    Pause,
    /// Unsynced data is lost or torn, and the peers receive no reset.
    PowerLoss,
    /// After the power loss the broker cannot reach a leader.
    PowerLossAndPartition,
    /// A leader is killed soon after the broker has restarted.
    PowerLossAndKill,
    /// All brokers lose power while topics have `flush.messages=1`.
    PowerLossOfAll,
    /// As `PowerLossOfAll`, in the millisecond of the next metadata commit.
    PowerLossAtCommit,
    /// All brokers lose power while topics are not flushed, and one may return much later.
    Blackout,
    /// The kernel writes its page cache back, so that the disks differ in a blackout.
    Writeback,
    /// The broker restarts with an empty disk.
    Wipe,
    WipeAndKill,
    SlowDisk,
    FullDisk,
    FailingSyncs,
    NoDescriptors,
    /// A log directory other than the first returns I/O errors, until it is repaired with a restart.
    FailingDirectory,
    /// Two brokers are separated in one direction or both.
    Partition,
    PartitionFromController,
    PartitionFromLeader,
    /// The next follower that a leader proposes for the ISR stops fetching before the leader has the response.
    StallJoiningFollower,
    /// A broker is separated from the others, but not from clients.
    Isolate,
    DelayMetadata,
    DelayControllerRequests,
    /// Verifications and markers overtake each other.
    DelayTransactionRequests,
    /// Writes of share state and of dead letters arrive after their retries.
    DelayShareRequests,
    Jitter,
    JitterAndResets,
    /// The wall clock jumps forward or back by up to two hours.
    StepClock,
    Disaster(Disaster),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disaster {
    /// One volume returns to an earlier snapshot without a reboot, sometimes while all brokers are down.
    RollBack,
    /// A second process starts from a snapshot of a running broker's volume.
    Clone,
    /// All volumes are replaced by snapshots that were taken after a clean shutdown.
    ColdRestore,
    /// All brokers restart at new addresses.
    ChangeAddresses,
    FlipBit,
    RemoveSegment,
}

impl Disaster {
    const ALL: [Self; 6] = [
        Self::RollBack,
        Self::Clone,
        Self::ColdRestore,
        Self::ChangeAddresses,
        Self::FlipBit,
        Self::RemoveSegment,
    ];
}

/// An operation of the simulated administrator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    CreateOrDeleteTopic,
    CreateLargeTopic,
    AddPartition,
    Reassign,
    ChangeReplicationFactor,
    ElectPreferredLeaders,
    ChangeMinInsyncReplicas,
    ToggleFlush,
    ChangeTransactionVersion,
    /// Hands a partition of `__transaction_state` to another of its replicas.
    MoveTransactionCoordinator,
    MoveShareCoordinator,
    /// Hands a partition of the main topic to another of its replicas.
    MoveLeader,
    /// Submits, pauses, resumes, limits or cancels a plan that the controller executes.
    MovePlan,
    Drain,
    /// Drains and removes the last broker, down to three.
    Decommission,
    /// Requests, forces or releases permits without stopping a broker, or unregisters a running one.
    Misuse,
    DeleteRecords,
    /// Moves replicas to another log directory of their broker.
    MoveReplicas,
    /// Removes a replica of the compacted topic from a fenced broker, and adds it again seconds later.
    RemoveAndReturnReplica,
}

/// The area that a run concentrates on. Consecutive seeds take the profiles in turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Profile {
    Mixed,
    MixedFlushed,
    Power,
    Network,
    Restarts,
    Isr,
    Groups,
    Scaling,
    Disks,
    Controller,
    Reconfiguration,
    Blackout,
    Overload,
    LargeTopics,
    Latency,
    Transactions,
    Retention,
    Compaction,
    LogDirs,
    Disasters,
    Queues,
    Mirror,
}

impl Profile {
    pub fn of(seed: u64) -> Self {
        let all = Self::value_variants();
        all[(seed % all.len() as u64) as usize]
    }

    /// Each round of seeds has one of every profile.
    pub fn round(seed: u64) -> u64 {
        seed / Self::value_variants().len() as u64
    }

    /// The seed of this profile in a round.
    pub fn seed(self, round: u64) -> u64 {
        round * Self::value_variants().len() as u64 + self as u64
    }

    /// The source of a seed's random numbers. It depends only on the profile and the round, so a further profile
    /// does not change the runs of the others.
    pub fn entropy(seed: u64) -> u64 {
        const STRIDE: u64 = 20;
        let index = Self::of(seed) as u64;
        (Self::round(seed) * STRIDE + index % STRIDE) ^ ((index / STRIDE) << 56)
    }

    /// The faults and the milliseconds between two of them. A fault that is listed twice is twice as likely.
    #[rustfmt::skip]
    fn faults(self) -> (Vec<Fault>, Range<u64>) {
        use Fault::*;
        let mixed = [
            Kill, KillLeader, KillController, KillDuringWrite, Restart, Pause, PowerLoss, PowerLossOfAll, Wipe,
            SlowDisk, FullDisk, FailingSyncs, NoDescriptors, Partition, PartitionFromController,
            PartitionFromLeader, Isolate, DelayMetadata, DelayControllerRequests, JitterAndResets, StepClock,
        ];
        let (often, seldom) = (150..1_500, 300..3_000);
        match self {
            Self::Mixed | Self::MixedFlushed => (subset(&mixed, 0.5), seldom),
            Self::Power => (vec![PowerLoss, PowerLossOfAll, PowerLossAtCommit, SlowDisk, FailingSyncs], seldom),
            Self::Network => (vec![Kill, Partition, Isolate, JitterAndResets, Pause, DelayControllerRequests], often),
            Self::Restarts => (vec![Kill, Restart, Restart, JitterAndResets], often),
            Self::Isr => (vec![
                Kill, KillLeader, PartitionFromController, PartitionFromLeader, DelayMetadata, FullDisk,
                FullDisk, StallJoiningFollower, StallJoiningFollower,
            ], often),
            Self::Groups => (vec![Kill, KillLeader, Pause, Isolate, StrandCoordinator, JitterAndResets], seldom),
            Self::Scaling => (vec![Kill, Restart, Partition], 500..4_000),
            Self::Disks => (vec![
                Wipe, WipeAndKill, WipeAndKill, PowerLoss, PowerLossAndPartition, PowerLossAndKill,
                PowerLossAndKill, FailingSyncs, KillDuringWrite, StepClock,
            ], 1_000..5_000),
            Self::Controller => (vec![Kill, DelayMetadata, KillController, JitterAndResets, DelayControllerRequests], seldom),
            Self::Reconfiguration => (vec![
                Kill, KillLeader, PartitionFromLeader, DelayMetadata, SlowDisk, DelayControllerRequests,
                NoDescriptors,
            ], seldom),
            Self::Blackout => (vec![Blackout, Writeback, Writeback, Writeback, Writeback], 100..800),
            Self::Overload => (vec![PartitionFromLeader], 2_000..6_000),
            Self::LargeTopics => (vec![], seldom),
            Self::Disasters => (self::Disaster::ALL.map(Fault::Disaster).into(), 100..600),
            Self::Latency => (vec![Jitter], seldom),
            Self::Transactions => ([
                vec![KillCoordinator, DelayTransactionRequests, DelayTransactionRequests],
                subset(&[IsolateCoordinator, StrandCoordinator], 0.5),
                vec![DelayCoordinatorMetadata; 3],
                subset(&mixed, 0.1),
            ].concat(), seldom),
            Self::Retention => ([vec![Kill, PartitionFromLeader], subset(&mixed, 0.4)].concat(), seldom),
            Self::Compaction => ([
                vec![Kill, Isolate, PartitionFromLeader, CrashDuringMaintenance], subset(&mixed, 0.3),
            ].concat(), seldom),
            // A delay follows the wall clock, so a step would postpone records beyond the end of the run.
            Self::Queues => ([
                vec![KillLeader, DelayLeaderMetadata, DelayLeaderMetadata, DelayShareRequests],
                subset(&[StrandCoordinator], 0.2),
                subset(&mixed, 0.2).into_iter().filter(|fault| *fault != StepClock).collect(),
            ].concat(), seldom),
            Self::Mirror => ([
                vec![KillLeader, PowerLoss, Partition],
                subset(&[
                    KillController, KillDuringWrite, Restart, Pause, PowerLossOfAll, SlowDisk, FullDisk, Isolate,
                    PartitionFromLeader, DelayMetadata, DelayControllerRequests, JitterAndResets,
                ], 0.4),
            ].concat(), 500..4_000),
            Self::LogDirs => ([
                vec![FailingDirectory, CrashDuringMaintenance, PowerLoss], subset(&mixed, 0.3),
            ].concat(), seldom),
        }
    }

    fn operations(self) -> Vec<Operation> {
        use Operation::*;
        let routine = [CreateOrDeleteTopic, AddPartition, Reassign, ElectPreferredLeaders];
        match self {
            Self::Mixed | Self::MixedFlushed => {
                [subset(&routine, 0.4), subset(&[Drain, Misuse], 0.2)].concat()
            }
            Self::Restarts => vec![Misuse],
            Self::Isr => vec![Reassign, Reassign, ElectPreferredLeaders],
            Self::Scaling => {
                [subset(&routine, 0.5), subset(&[Decommission], 0.6), vec![Drain, MovePlan, MovePlan]]
                    .concat()
            }
            Self::Controller => routine.into(),
            Self::Reconfiguration => {
                vec![ChangeMinInsyncReplicas, ChangeMinInsyncReplicas, ToggleFlush, ChangeReplicationFactor]
            }
            Self::LargeTopics => vec![CreateLargeTopic, ToggleFlush],
            Self::Latency => vec![ToggleFlush, Reassign, ElectPreferredLeaders],
            Self::Transactions => [subset(&routine, 0.3), vec![MoveTransactionCoordinator; 2]].concat(),
            Self::Retention => [subset(&routine, 0.3), vec![DeleteRecords, ElectPreferredLeaders]].concat(),
            Self::Compaction => {
                [subset(&routine, 0.4), vec![ElectPreferredLeaders, RemoveAndReturnReplica]].concat()
            }
            Self::Queues => [subset(&routine, 0.2), vec![MoveLeader, MoveShareCoordinator]].concat(),
            Self::Disasters => vec![ElectPreferredLeaders],
            Self::LogDirs => {
                [subset(&routine, 0.4), vec![MoveReplicas, MoveReplicas, DeleteRecords]].concat()
            }
            Self::Power
            | Self::Network
            | Self::Groups
            | Self::Disks
            | Self::Blackout
            | Self::Overload
            | Self::Mirror => {
                vec![]
            }
        }
    }

    fn producers(self) -> Vec<ProducerConfig> {
        let backoff_ms = if self == Self::Isr { 5 } else { 50 };
        let plain = |acks| ProducerConfig {
            acks,
            is_idempotent: false,
            record_bytes: 8,
            max_pause_ms: 1_000,
            backoff_ms,
        };
        if self == Self::Overload {
            let large = |acks| ProducerConfig { record_bytes: 50_000, max_pause_ms: 3_000, ..plain(acks) };
            return vec![large(-1), large(-1), large(1)];
        }
        if matches!(self, Self::Transactions | Self::Queues) {
            return vec![ProducerConfig { is_idempotent: true, ..plain(-1) }];
        }
        // A blackout may lose committed records, which leaves gaps in a producer's sequence.
        let safe = ProducerConfig { is_idempotent: self != Self::Blackout, ..plain(-1) };
        [vec![safe, ProducerConfig { max_pause_ms: 300, ..safe }], subset(&[-1, 1, 0].map(plain), 0.4)]
            .concat()
    }
}

fn subset<T: Copy>(items: &[T], probability: f64) -> Vec<T> {
    items.iter().copied().filter(|_| random_bool(probability)).collect()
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

/// The values of `retention.ms` and `retention.bytes`.
#[derive(Debug, Clone, Copy)]
pub struct RetentionLimits {
    pub ms: i64,
    pub bytes: u64,
}

#[derive(Debug, Clone)]
pub struct Scenario {
    pub profile: Profile,
    pub site: Site,
    pub brokers: i32,
    /// Each broker starts at a random time before this one.
    pub max_start_ms: u64,
    /// The initial number of partitions of the main topic.
    pub partitions: i32,
    pub min_insync_replicas: usize,
    pub max_replica_lag_ms: u64,
    /// Whether topics have `flush.messages=1` initially.
    pub is_flushed: bool,
    /// Each of these producers writes to every partition.
    pub producers: Vec<ProducerConfig>,
    pub has_consumers: bool,
    /// Whether a classic group and a KIP-848 group consume the main topic.
    pub has_groups: bool,
    /// Whether transactional members consume and produce, and `read_committed` consumers read their output.
    pub has_transactions: bool,
    /// Whether a share group consumes the main topic, some of whose records are then delayed.
    pub has_queue: bool,
    /// The limits of the trimmed topic, if the run has one.
    pub retention: Option<RetentionLimits>,
    /// Whether the cleaner runs, on the internal topics and, without a queue, on a topic of the workload.
    pub has_compaction: bool,
    /// The number of log directories of each broker.
    pub log_dirs: usize,
    /// Whether moves between them are throttled, so that faults interrupt the copy.
    pub are_moves_slow: bool,
    pub operations: Vec<Operation>,
    pub faults: Vec<Fault>,
    pub fault_interval_ms: Range<u64>,
}

impl Scenario {
    pub fn random(profile: Profile) -> Self {
        use Profile::*;
        let hazards = if profile == Queues && random_bool(0.15) { Disasters } else { profile };
        let (faults, fault_interval_ms) = hazards.faults();
        // Transactions are not atomic if a blackout loses committed records.
        let has_transactions = matches!(profile, Transactions | Queues)
            || !matches!(profile, Blackout | Overload | LargeTopics)
                && random_bool(if profile == Compaction { 0.6 } else { 0.25 });
        let mut operations = hazards.operations();
        operations
            .extend((has_transactions && random_bool(0.5)).then_some(Operation::ChangeTransactionVersion));
        Self {
            profile,
            site: Site::East,
            brokers: if profile == Scaling || profile != Mirror && random_bool(0.25) { 5 } else { 3 },
            max_start_ms: if profile == Scaling && random_bool(0.5) { 8_000 } else { 50 },
            partitions: match profile {
                Overload => 1,
                Mirror => 2,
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
            has_groups: profile == Groups || !matches!(profile, Blackout | Overload) && random_bool(0.3),
            has_transactions,
            has_queue: profile == Queues,
            retention: (profile == Retention || profile == LogDirs && random_bool(0.5)).then(|| {
                RetentionLimits { ms: random_range(2_000..9_000), bytes: random_range(1_000..12_000) }
            }),
            has_compaction: matches!(profile, Compaction | Queues)
                || matches!(profile, LogDirs | Disasters) && random_bool(0.5),
            log_dirs: if profile == LogDirs { random_range(2..=LOG_DIRS.len()) } else { 1 },
            are_moves_slow: profile == LogDirs && random_bool(0.5),
            operations,
            faults,
            fault_interval_ms,
        }
    }

    /// Whether anything but replication changes the logs, which are then checked after every such change.
    pub fn has_log_maintenance(&self) -> bool {
        self.retention.is_some() || self.has_compaction || self.log_dirs > 1
    }
}
