//! What a replica knows of tiered storage, and the interface through which it reads from the bucket.

use super::comparison_hold::ComparisonHold;
use super::partition::{Partition, ReplicaState, Role, lock_log};
use super::read::{CachePriority, ReadRequest, ReadResult, Reader};
use super::residency::Source;
use ottla_protocol::fetch_response::Tiered;
use ottla_records::BatchHeader;
use ottla_runtime::simulated::BoxFuture;
use ottla_storage::{
    AbortedTransaction, Log, LogSlice, RemoteBase, SliceCheck, StagedStray, TimestampOffset,
};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TimestampMs};
use std::ops::Range;
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct TierState {
    /// The tier id of the topic, as of the same metadata as the replica's role.
    pub id: Option<u64>,
    /// The metadata has elected this replica, but see [`ottla_controller::restore::must_resume`].
    pub must_resume: bool,
    /// With both of these, a new follower leaves out all that is uploaded, and not only what this leader has deleted.
    pub relies_on_bucket: bool,
    pub has_working_bucket: bool,
    /// Another cluster may delete records from the bucket, of which this one learns only by asking.
    pub only_reads_bucket: bool,
    /// The bucket has lost records of the partition, so a new follower copies all that this leader has.
    pub has_damage: bool,
    /// The bucket lacks the next records that this replica would delete, so it cannot make room.
    pub keeps_records: bool,
    /// Uploads are behind and the volume is filling up, so a mirror must wait.
    pub is_backlogged: bool,
    /// Set while the topic is backed up. Compaction may act only on the records below this offset, which every later
    /// restore has too.
    pub compaction_limit: Option<Offset>,
    /// The topic is about to be deleted, so the backup would miss any record that is accepted before this time.
    pub closed_until_ms: u64,
    pub mark: PendingMark,
    pub hold: ComparisonHold,
    /// The steps by which a follower skips the records in the bucket.
    pub rebuild: Option<Box<Rebuild>>,
}

/// A leader's part in the moment that the backup is working on.
#[derive(Debug, Default)]
pub struct PendingMark {
    /// The moment needs the records below this offset.
    pub end_offset: Offset,
    /// A deletion waits for their upload.
    pub is_awaited: bool,
    /// Some of them were deleted before their upload.
    pub is_lost: bool,
    /// A coordinator's partition is compacted only below this offset until its state is in the bucket.
    pub compaction_limit: Option<Offset>,
}

#[derive(Debug)]
pub enum Rebuild {
    /// The leader has told the follower to start at `offset`. The manifest may lag behind its `log_start_offset`.
    Wanted { offset: Offset, log_start_offset: Offset },
    /// The fetcher applies this when the leader next says so. The stray log has records that the bucket may lack.
    Ready(RemoteBase, Option<StagedStray>),
}

/// For as long as a replica keeps its stamp, each of its committed offsets stands for the same record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    pub tier_id: u64,
    pub leader_epoch: LeaderEpoch,
    truncations: u64,
}

/// Offsets of a replica that only the bucket has.
#[derive(Debug, Clone)]
pub struct RemoteRange {
    pub stamp: Stamp,
    pub offsets: Range<Offset>,
}

#[derive(Debug)]
pub enum RemoteRead {
    Found(LogSlice, Vec<AbortedTransaction>),
    /// No batch ends before this offset.
    Gap(Offset),
    /// The replica's readers are woken when they should try again.
    Pending,
    Failed,
}

#[derive(Debug, Clone, Copy)]
pub enum TimeQuery {
    /// The first record with at least this timestamp.
    From(TimestampMs),
    /// The first record with the greatest timestamp, if that is at least this one.
    Greatest(TimestampMs),
    /// The timestamp at the beginning of the range, to the precision of an object's index.
    AtStart,
}

pub trait RemoteTier: std::fmt::Debug + Send + Sync {
    /// Returns at least one batch if the first is cached. It never waits for the bucket.
    fn read(
        self: Arc<Self>,
        replica: &Arc<Partition>,
        range: RemoteRange,
        max_bytes: u64,
        priority: CachePriority,
    ) -> RemoteRead;

    fn find(
        self: Arc<Self>,
        replica: &Arc<Partition>,
        range: RemoteRange,
        query: TimeQuery,
    ) -> BoxFuture<Result<Option<TimestampOffset>, ErrorCode>>;

    /// The log start offset after the deletions of the bucket's owner, or `None` if the replica has lost its stamp.
    /// If the bucket fails, the known offset stands for a round, and a read from there reports the failure.
    fn log_start(
        self: Arc<Self>,
        replica: &Arc<Partition>,
        stamp: Stamp,
    ) -> BoxFuture<Option<TimestampOffset>>;

    /// Announces that a replica waits for a [`Rebuild`], or must resume.
    fn wake(&self);
}

impl TierState {
    /// True if the pending moment needs records of `log` below `offset` that are not uploaded yet.
    pub fn backup_needs(&self, log: &Log, offset: Offset) -> bool {
        self.compaction_limit.is_some() && log.tiered_end_offset() < offset.min(self.mark.end_offset)
    }

    /// The offset at which a follower must restart its log instead of fetching.
    pub(super) fn restart_offset(&self, log: &Log, request: &ReadRequest) -> Option<Tiered> {
        let tier_id = log.tier_id()?;
        let skips_uploaded = self.relies_on_bucket && self.has_working_bucket && !self.has_damage;
        let offset = if skips_uploaded { log.tiered_end_offset() } else { log.local_start_offset() };
        let is_new = request.last_fetched_epoch.is_none();
        let skipped = log.log_start_offset()..if is_new { offset } else { log.local_start_offset() };
        skipped.contains(&request.fetch_offset).then_some(Tiered { tier_id, offset })
    }
}

impl ReplicaState {
    /// `log` must be this replica's. Returns `None` unless the replica is tiered.
    pub fn stamp(&self, log: &Log) -> Option<Stamp> {
        let tier_id = log.tier_id().max(self.tier.id)?;
        Some(Stamp { tier_id, leader_epoch: self.leader_epoch(), truncations: log.truncations() })
    }

    /// The offsets from `offset` on that precede the local ones, if there are any.
    pub fn remote_range(&self, log: &Log, offset: Offset) -> Option<RemoteRange> {
        let offsets = offset.max(log.log_start_offset())..log.local_start_offset();
        self.stamp(log).filter(|_| !offsets.is_empty()).map(|stamp| RemoteRange { stamp, offsets })
    }
}

impl Partition {
    fn remote_tier(&self) -> Option<Arc<dyn RemoteTier>> {
        self.outbox.tier.get()?.upgrade()
    }

    pub fn wake_tier(&self) {
        if let Some(tier) = self.remote_tier() {
            tier.wake();
        }
    }

    pub async fn find_remote(
        self: &Arc<Self>,
        range: RemoteRange,
        query: TimeQuery,
    ) -> Result<Option<TimestampOffset>, ErrorCode> {
        self.remote_tier().ok_or(ErrorCode::KafkaStorageError)?.find(self, range, query).await
    }

    pub async fn remote_log_start(self: &Arc<Self>, stamp: Stamp) -> Option<TimestampOffset> {
        self.remote_tier()?.log_start(self, stamp).await
    }

    /// The header of the first batch of `range`. This fails until its object has arrived.
    pub(super) fn remote_header(
        self: &Arc<Self>,
        range: RemoteRange,
    ) -> Result<Option<BatchHeader>, ErrorCode> {
        let tier = self.remote_tier().ok_or(ErrorCode::OffsetMovedToTieredStorage)?;
        match tier.read(self, range, 1, CachePriority::Normal) {
            RemoteRead::Found(slice, _) => {
                let header = slice.read().ok().and_then(|bytes| BatchHeader::parse(&bytes).ok());
                header.map(Some).ok_or(ErrorCode::KafkaStorageError)
            }
            RemoteRead::Gap(_) => Ok(None),
            RemoteRead::Pending | RemoteRead::Failed => Err(ErrorCode::OffsetMovedToTieredStorage),
        }
    }

    /// Completes a result that [`ReadResult::is_remote`]. Returns the offset to read instead, if a gap begins here.
    pub(super) fn read_remote(
        self: &Arc<Self>,
        range: Option<RemoteRange>,
        request: &ReadRequest,
        result: &mut ReadResult,
    ) -> Option<Offset> {
        let source = self.remote_tier().zip(range);
        let read = source.map(|(tier, range)| tier.read(self, range, request.max_bytes, request.priority));
        match read.unwrap_or(RemoteRead::Failed) {
            RemoteRead::Found(slice, _) if slice.bytes > request.max_bytes && !request.min_one_batch => {
                result.is_remote = false;
                result.batch_exceeds_limit = true;
            }
            RemoteRead::Found(slice, aborted) => {
                result.is_remote = false;
                result.check = Some(Box::new(SliceCheck::of_copy(&slice, "the cache of the bucket")));
                result.arrival_ms = self.arrival_before(slice.next_offset);
                result.slice = Some(slice);
                result.source = Source::Bucket;
                if request.reader == Reader::CommittedConsumer {
                    result.aborted = aborted;
                }
            }
            RemoteRead::Gap(next_offset) => return Some(next_offset),
            RemoteRead::Pending => {}
            RemoteRead::Failed => *result = ReadResult::failed(ErrorCode::KafkaStorageError),
        }
        None
    }

    fn arrival_before(&self, end_offset: Offset) -> Option<ottla_types::TimestampMs> {
        self.lock_unless_hung()?.log().ok()?.arrival_before(end_offset)
    }

    /// Tells the leader's state machine and all readers that the log start offset may have risen.
    pub fn publish_log_start(self: &Arc<Self>, state: &mut ReplicaState) {
        let Ok(start) = lock_log(&state.log).map(|log| log.log_start_offset()) else { return };
        match &mut state.role {
            Role::Leader(leader) => leader.handle_log_start_change(start),
            Role::Follower { high_watermark, .. } => *high_watermark = start.max(*high_watermark),
        }
        self.run_effects(state);
        state.data.wake_all();
        state.followers.wake_all();
    }
}
