//! Counts how often a run takes the paths that a change of timing could make unreachable. The summary of a seed
//! lists the counts, and `tests/seeds.rs` requires the fixed seeds to reach every path.

use crate::scenario::Shape;
use clap::ValueEnum;
use std::collections::BTreeMap;
use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Path {
    ExpiredByTime,
    ExpiredBySize,
    /// DeleteRecords succeeded, and the in-sync replicas were examined.
    DeletionAcknowledged,
    DeletionRefused,
    /// A consumer's position was below the log start offset.
    ConsumerOvertaken,
    /// A consumer passed offsets that compaction had removed.
    ConsumerSkippedGap,
    CompactedValue,
    CompactedTombstone,
    CompactedAbortedRecord,
    CompactedMarker,
    CompactedInternalTopic,
    /// A broker opened a log outside of its first directory.
    LogInFurtherDirectory,
    LogMoved,
    DirectoryFailed,
    /// A broker lost its process or its power within a compaction pass or the end of a move.
    CrashedDuringMaintenance,
    VolumeRolledBack,
    VolumeCloned,
    ColdBackupRestored,
    AddressesChanged,
    ChangedByteHealed,
    MissingSegmentHealed,
    /// A replica was removed from a fenced broker and assigned to it again.
    ReplicaReturned,
    /// The controller completed a move of a plan.
    PlannedMoveDone,
    /// The controller accepted moves that the balancer had proposed.
    PlannedMoveApproved,
    AcknowledgementConfirmed,
    Redelivered,
    DeliveredAfterDelay,
    DeliveredAfterReturn,
    DeadLetterRejected,
    DeadLetterAtLimit,
    /// A record was given up after a close, a crash or an expired lock, and its member held nothing else.
    DeadLetterAfterIsolation,
    DeadLetterRemoved,
    DeliveredInKeyOrder,
    AcknowledgementLate,
    QueueLimitReached,
    QueueCountedWithoutWorkers,
    CompactedShareState,
    /// The cluster has ten or more brokers.
    ShapeLarge,
    /// One rack has at least two brokers more than another.
    ShapeUnevenRacks,
    /// The brokers are in racks and have several log directories.
    ShapeSeveralDirectories,
    ShapeDedicatedControllers,
    /// A round trip between two racks takes 100 ms.
    ShapeSlowLinks,
    RackKilled,
    RackLostPower,
    RackCutOff,
    /// A rack was lost while other faults were injected.
    RackLostAmongFaults,
    /// The cluster served its clients in time without a rack.
    RackOutageSurvived,
    /// As `RackOutageSurvived`, and the active controller was in that rack.
    RackOutageOfControllerSurvived,
    /// The controller moved a partition that it had placed in too few racks.
    RackPlacementRepaired,
    /// All connections were closed in a cluster with slow links.
    DistantReconnect,
    /// A leader that received no metadata lost its partitions in time.
    StarvedLeaderReplaced,
    /// The health check named the cause of a lasting outage while a client failed at this work.
    HealthExplainedWrite,
    HealthExplainedRead,
    HealthExplainedGroup,
    HealthExplainedTransaction,
    QueueFailureExplained,
    /// Writes went on in spite of a lasting fault of one broker.
    HealthyReplicasTookOver,
    /// The leader of a mirror partition lost its process or its power in this state.
    MirrorCrashedFailed,
    MirrorCrashedAligning,
    MirrorCrashedPaused,
    MirrorCrashedMirroring,
    MirrorCrashedDraining,
    MirrorCrashedStopping,
    MirrorCrashedStopped,
    MirrorPromoted,
    MirrorSwitched,
    MirrorDrilled,
    MirrorCallerReplaced,
    MirrorMovedPositions,
    MirrorPromotionCancelled,
    MirrorStopAbortedTransaction,
    MirrorFailbackTruncated,
    MirrorRecoveryTruncated,
    /// The copy continued after offsets that the source had deleted.
    MirrorOvertaken,
    MirrorRefusedWrite,
    MirrorCopiedOffset,
    MirrorKeptLocalOffset,
    MirrorCompactedCopy,
    MirrorMissedTombstone,
    MirrorRevokedAcl,
    MirrorMovedWaitingJobs,
    /// A consumer received records that were only in the bucket.
    TierRead,
    TierSearchedByTime,
    /// A new leader took over a manifest with objects.
    TierClaimed,
    /// A leader uploaded the records of a damaged object again.
    TierRepaired,
    /// A replica that had to skip records kept those of a damaged object in a stray log.
    TierSetAside,
    TierExpiredByTime,
    TierExpiredBySize,
    /// An object of a deleted topic was removed.
    TierPurged,
    /// The tiering of a partition with uploaded records was turned off.
    TieringEnded,
    /// A new cluster was restored from a copy of the bucket, and compared with the history.
    BackupRestored,
    /// The restore ended a transaction that was open at its moment.
    BackupAbortedTransaction,
    BackupCommittedTransaction,
    BackupOfCompactedLog,
    BackupOfTrimmedLog,
}

#[derive(Debug, Default)]
pub struct Coverage(BTreeMap<Path, u64>);

impl Coverage {
    pub fn count(&mut self, path: Path) {
        *self.0.entry(path).or_default() += 1;
    }

    pub fn count_shape(&mut self, shape: &Shape) {
        let traits = [
            (Path::ShapeLarge, shape.brokers >= 10),
            (Path::ShapeUnevenRacks, shape.has_uneven_racks()),
            (Path::ShapeSeveralDirectories, shape.has_racks() && shape.log_dirs > 1),
            (Path::ShapeDedicatedControllers, shape.controllers > 0),
            (Path::ShapeSlowLinks, shape.has_slow_links()),
        ];
        for (path, is_present) in traits {
            if is_present {
                self.count(path);
            }
        }
    }
}

impl fmt::Display for Coverage {
    /// Writes a field such as `LogMoved=3` for each path that was taken.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(path, count)| write!(f, "{path:?}={count} "))
    }
}
