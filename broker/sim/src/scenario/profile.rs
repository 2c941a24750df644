//! The profiles, and the faults, operations and producers of each.

use super::{Fault, Operation, ProducerConfig};
use clap::ValueEnum;
use rand::random_bool;
use std::ops::Range;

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
    Racks,
    Distance,
    Outages,
    Tiers,
    TieringOff,
    Backup,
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

    /// The share of the runs that have a [production shape](super::Shape), which costs more to simulate.
    pub(super) fn production_share(self) -> f64 {
        use Profile::*;
        match self {
            Racks | Distance => 1.0,
            Outages => 0.6,
            Mixed | MixedFlushed | Scaling | Controller => 0.3,
            Power | Network | Restarts | Groups | Disks | Reconfiguration | Latency | Transactions
            | LogDirs => 0.15,
            Isr | Blackout | Overload | LargeTopics | Retention | Compaction | Disasters | Queues
            | Mirror | Tiers | TieringOff | Backup => 0.0,
        }
    }

    /// Whether no fault of this profile gives the controller a reason to fence a broker that follows the metadata.
    pub fn keeps_brokers_healthy(self) -> bool {
        matches!(self, Self::LargeTopics | Self::Latency | Self::Distance)
    }

    /// The faults and the milliseconds between two of them. A fault that is listed twice is twice as likely.
    #[rustfmt::skip]
    pub(super) fn faults(self) -> (Vec<Fault>, Range<u64>) {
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
            Self::Disasters => (super::Disaster::ALL.map(Fault::Disaster).into(), 100..600),
            Self::Outages => (super::Cause::ALL.map(Lasting).into(), 100..600),
            Self::Latency => (vec![Jitter], seldom),
            Self::Racks => (vec![RackOutage], 100..600),
            // The brokers have reconnected before the next fault.
            Self::Distance => (vec![CloseConnections, CloseConnections, StarveLeader], 1_500..2_500),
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
            // An object expires by the clock of its uploader too, which the invariants do not follow.
            Self::Tiers => ([
                vec![KillLeader, KillDuringWrite, Isolate, PowerLoss, Wipe, DelayLeaderMetadata],
                subset(&mixed, 0.3).into_iter().filter(|fault| *fault != StepClock).collect(),
            ].concat(), 200..2_000),
            Self::TieringOff => ([
                vec![Kill, Kill, Wipe, DelayMetadata, DelayControllerRequests, DelayControllerRequests],
                subset(&mixed, 0.2),
            ].concat(), seldom),
            // A moment needs a leader for every partition, so the faults leave pauses.
            Self::Backup => ([
                vec![KillLeader, KillCoordinator, DelayTransactionRequests, DelayTransactionRequests, StepClock],
                subset(&mixed, 0.2),
            ].concat(), 1_000..4_000),
            Self::LogDirs => ([
                vec![FailingDirectory, CrashDuringMaintenance, PowerLoss], subset(&mixed, 0.3),
            ].concat(), seldom),
        }
    }

    pub(super) fn operations(self) -> Vec<Operation> {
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
            Self::Tiers => [
                subset(&[CreateOrDeleteTopic, DeleteRecords], 0.5),
                vec![Reassign, MoveLeader, ElectPreferredLeaders, EnableTiering],
            ]
            .concat(),
            Self::TieringOff => [vec![ToggleTiering; 4], vec![DeleteRecords, ElectPreferredLeaders]].concat(),
            Self::Backup => [subset(&routine, 0.4), vec![DeleteRecords, MoveLeader]].concat(),
            Self::Disasters | Self::Outages => vec![ElectPreferredLeaders],
            Self::Racks => vec![CreateTopicDuringOutage, CreateTopicDuringOutage, ElectPreferredLeaders],
            Self::Distance => vec![CreateOrDeleteTopic, ElectPreferredLeaders],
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

    pub(super) fn producers(self) -> Vec<ProducerConfig> {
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
        if matches!(self, Self::Racks | Self::Distance | Self::Outages) {
            return vec![ProducerConfig { is_idempotent: true, max_pause_ms: 600, ..plain(-1) }];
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
