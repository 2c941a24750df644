//! The faults and the administrator's operations from which a run draws.

use crate::bucket::BucketFault;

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
    /// All brokers lose power while topics have the default `flush.messages=1`.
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
    /// Every established connection is reset at once, as by the restart of a proxy.
    CloseConnections,
    /// A leader in a calm cluster receives no metadata for several sessions, while its heartbeats arrive.
    StarveLeader,
    /// All nodes of a rack are killed, lose their power or are cut off, among other faults.
    LoseRack,
    /// As `LoseRack`, but in a calm cluster, which must then serve its clients without the rack.
    RackOutage,
    /// Some replicas of a partition in a healthy cluster suffer for several session timeouts.
    Lasting(Cause),
    Disaster(Disaster),
    Bucket(BucketFault),
    /// The bucket loses, shortens or changes some objects, until they are repaired or put back.
    DamageObjects,
}

/// Why the clients of a partition keep failing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    Killed,
    Paused,
    /// The brokers are separated from all others, but not from clients.
    Isolated,
    WithoutMetadata,
    /// The brokers reach each other, but clients do not reach them.
    HiddenFromClients,
    /// The brokers are separated from some others, but not from the controller.
    BrokenLinks,
    FullDisks,
    FailedDirectories,
    NoDescriptors,
}

impl Cause {
    pub(super) const ALL: [Self; 9] = [
        Self::Killed,
        Self::Paused,
        Self::Isolated,
        Self::WithoutMetadata,
        Self::HiddenFromClients,
        Self::BrokenLinks,
        Self::FullDisks,
        Self::FailedDirectories,
        Self::NoDescriptors,
    ];

    /// Whether the cause lies in the broker that it strikes, so that other replicas can take over.
    pub fn is_local(self) -> bool {
        !matches!(self, Self::HiddenFromClients | Self::BrokenLinks)
    }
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
    pub(super) const ALL: [Self; 6] = [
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
    /// Creates a lasting topic if a broker is fenced, so that the controller has a placement to repair.
    CreateTopicDuringOutage,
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
    /// Tiers the main topic, if it was created without tiering.
    EnableTiering,
    /// Tiers the trimmed topic, or tries to end its tiering while its replicas change.
    ToggleTiering,
}
