//! Locates the records and offsets that a fetch returns for one partition.

use super::partition::{Partition, ReplicaState, Role, lock_log};
use super::residency::Source;
use bytes::Bytes;
use ottla_protocol::fetch_response::{Replicated, Tiered};
use ottla_replication_core::{
    EpochEnd, FollowerFetch, FollowerProgress, Leader, check_leader_epoch, diverging,
};
use ottla_storage::{AbortedTransaction, Log, LogSlice, ReadError, SliceCheck, cache_only};
use ottla_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, TimestampMs, fail_point};

/// The kind of fetcher, which determines the last visible offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    /// Reads up to the high watermark.
    Consumer,
    /// Reads up to the last stable offset (`read_committed`).
    CommittedConsumer,
    /// Reads up to the log end offset.
    Follower {
        broker: BrokerId,
        /// `NONE` in Fetch versions that predate KIP-903.
        epoch: BrokerEpoch,
    },
}

/// A reader's claim to the cache of the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CachePriority {
    /// A search or an export of the console, which may pass through months of records.
    Search,
    Normal,
}

/// One partition of a fetch.
#[derive(Debug, Clone, Copy)]
pub struct ReadRequest {
    pub reader: Reader,
    pub fetch_offset: Offset,
    pub max_bytes: u64,
    /// Returns the first batch even if it exceeds `max_bytes`.
    pub min_one_batch: bool,
    /// The leader epoch known to the fetcher; `NONE` skips the fencing check.
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch of the fetcher's last record; `NONE` skips the divergence check.
    pub last_fetched_epoch: LeaderEpoch,
    /// The follower's own log start offset.
    pub log_start_offset: Offset,
    /// Whether a follower may serve this read (KIP-392).
    pub any_replica: bool,
    pub priority: CachePriority,
}

impl ReadRequest {
    pub fn without_records(&self) -> Self {
        Self { max_bytes: 0, min_one_batch: false, ..*self }
    }
}

/// The result of reading one partition. After an error, unknown offsets are -1.
#[derive(Debug)]
pub struct ReadResult {
    pub error: ErrorCode,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    /// The file range to send, or `None` if there are no records.
    pub slice: Option<LogSlice>,
    /// A copy of `slice`, which is sent in its place.
    pub records: Option<Bytes>,
    /// [`Self::verify`] runs this before the records are used. Records that were just appended have none.
    pub check: Option<Box<SliceCheck>>,
    pub source: Source,
    /// Records are available, but must be read from the disk first.
    pub is_cold: bool,
    /// Records are available, but must be read from the bucket first.
    pub is_remote: bool,
    /// The aborted transactions in `slice` by first offset, for a `read_committed` consumer to skip.
    pub aborted: Vec<AbortedTransaction>,
    /// Records are available, but the first batch exceeds `max_bytes`.
    pub batch_exceeds_limit: bool,
    /// The point at which the fetcher's log diverges from this one.
    pub diverging: Option<EpochEnd>,
    /// The offset that all replicas have reached; only leaders report it.
    pub replicated: Option<Replicated>,
    /// The leader's purged offset, if the fetch is below it.
    pub purged_offset: Option<Offset>,
    /// Only the leader of a tiered partition reports this, to its followers.
    pub tiered: Option<Tiered>,
    /// The log's [`Log::arrival_before`] the end of `slice`.
    pub arrival_ms: Option<TimestampMs>,
    /// The preferred read replica, or `BrokerId::NONE`.
    pub preferred: BrokerId,
}

impl ReadResult {
    pub fn failed(error: ErrorCode) -> Self {
        Self {
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            slice: None,
            records: None,
            check: None,
            source: Source::PageCache,
            is_cold: false,
            is_remote: false,
            tiered: None,
            aborted: Vec::new(),
            batch_exceeds_limit: false,
            diverging: None,
            replicated: None,
            purged_offset: None,
            arrival_ms: None,
            preferred: BrokerId::NONE,
        }
    }

    /// Keeps only the offsets and the error.
    pub fn drop_records(&mut self) {
        self.slice = None;
        self.records = None;
        self.check = None;
        self.arrival_ms = None;
        self.aborted.clear();
        self.is_cold = false;
        self.is_remote = false;
    }

    /// Replaces damaged records with an error, after which their replica goes offline. A partition may be read many
    /// times while its fetch waits, so this is a step of its own.
    pub fn verify(&mut self) {
        if let Some(Err(reason)) = self.check.take().map(|check| check.run()) {
            tracing::debug!(reason, "records that cannot be verified are not sent");
            *self = Self::failed(ErrorCode::KafkaStorageError);
        }
    }

    pub fn bytes(&self) -> u64 {
        self.slice.as_ref().map_or(0, |slice| slice.bytes)
    }

    pub fn copied_bytes(&self) -> u64 {
        self.records.as_ref().map_or(0, |records| records.len() as u64)
    }

    /// Whether the fetch must complete now, regardless of `min_bytes`.
    pub fn is_urgent(&self) -> bool {
        self.error != ErrorCode::None || self.diverging.is_some() || !self.preferred.is_none()
    }
}

impl Partition {
    /// Selects the most caught-up in-sync follower in `candidates` that has `offset`, like Kafka's
    /// `RackAwareReplicaSelector`. Returns `None` unless this replica leads.
    pub fn preferred_read_replica(&self, candidates: &[BrokerId], offset: Offset) -> Option<BrokerId> {
        let state = self.lock_promptly()?;
        let leader = state.leader().ok()?;
        let is_eligible = |follower: &&FollowerProgress| {
            candidates.contains(&follower.broker)
                && leader.isr().contains(&follower.broker)
                && follower.log_end_offset.is_some_and(|end| end >= offset)
                && follower.log_start_offset.is_some_and(|start| start <= offset)
        };
        let found = leader.followers().iter().filter(is_eligible);
        found
            .max_by_key(|follower| (follower.log_end_offset, follower.last_caught_up_ms))
            .map(|best| best.broker)
    }
}

enum Failure {
    Code(ErrorCode),
    OutOfRange { start: Offset, high_watermark: Offset },
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Self {
        Self::Code(code)
    }
}

impl ReplicaState {
    pub(super) fn read(&mut self, request: &ReadRequest, now_ms: u64) -> ReadResult {
        self.try_read(request, now_ms).unwrap_or_else(|error| match error {
            Failure::Code(code) => ReadResult::failed(code),
            // A consumer with an offset from the source waits for the copy, instead of being reset.
            Failure::OutOfRange { high_watermark, .. }
                if self.mirrored.is_some()
                    && request.fetch_offset > high_watermark
                    && !matches!(request.reader, Reader::Follower { .. }) =>
            {
                ReadResult::failed(ErrorCode::OffsetNotAvailable)
            }
            Failure::OutOfRange { start, high_watermark } => ReadResult {
                log_start_offset: start,
                high_watermark,
                ..ReadResult::failed(ErrorCode::OffsetOutOfRange)
            },
        })
    }

    /// The records that [`Self::read`] would return, without its checks and its effect on replication.
    pub(super) fn locate(&self, request: &ReadRequest) -> Option<LogSlice> {
        read_visible(&mut *self.log().ok()?, request, self.high_watermark()).ok()?.slice
    }

    fn try_read(&mut self, request: &ReadRequest, now_ms: u64) -> Result<ReadResult, Failure> {
        check_leader_epoch(self.leader_epoch(), request.current_leader_epoch)
            .map_err(|error| error.code())?;
        let log = &mut *lock_log(&self.log)?;
        let leader = match &mut self.role {
            Role::Leader(leader) => leader,
            Role::Follower { high_watermark, .. } if request.any_replica && !self.tier.must_resume => {
                return match read_visible(log, request, *high_watermark) {
                    // Without an epoch, the consumer may take this replica for the leader, and would reset its offset.
                    Err(Failure::OutOfRange { .. }) if request.current_leader_epoch.is_none() => {
                        Err(ErrorCode::NotLeaderOrFollower.into())
                    }
                    read => read,
                };
            }
            Role::Follower { .. } => return Err(ErrorCode::NotLeaderOrFollower.into()),
        };
        if let Some(end) = divergence(log, request)? {
            let found = read_result(log, leader.high_watermark(), None, Some(end));
            return Ok(ReadResult { replicated: Some(replicated(leader)), ..found });
        }
        let mut tiered = None;
        if let Reader::Follower { broker, epoch } = request.reader {
            if let Some(restart) = self.tier.restart_offset(log, request) {
                let offsets = read_result(log, leader.high_watermark(), None, None);
                return Ok(ReadResult {
                    error: ErrorCode::OffsetMovedToTieredStorage,
                    tiered: Some(restart),
                    ..offsets
                });
            }
            tiered = log.tier_id().map(|tier_id| Tiered { tier_id, offset: log.tiered_end_offset() });
            let fetch = FollowerFetch {
                broker,
                broker_epoch: epoch,
                leader_epoch: request.current_leader_epoch,
                fetch_offset: request.fetch_offset,
                log_start_offset: request.log_start_offset,
            };
            leader.handle_follower_fetch(now_ms, fetch).map_err(|refused| refused.code())?;
            ottla_node::probe!(FollowerFetched { fetch_epoch: request.current_leader_epoch, leader });
        }
        let found = read_visible(log, request, leader.high_watermark())?;
        let purged_offset = Some(log.purged_offset()).filter(|purged| request.fetch_offset < *purged);
        Ok(ReadResult { replicated: Some(replicated(leader)), purged_offset, tiered, ..found })
    }
}

fn replicated(leader: &Leader) -> Replicated {
    Replicated { partition_epoch: leader.partition_epoch().0, offset: leader.replicated_offset() }
}

/// Reads up to the last offset visible to the fetcher.
fn read_visible(log: &mut Log, request: &ReadRequest, high_watermark: Offset) -> Result<ReadResult, Failure> {
    let out_of_range = Failure::OutOfRange { start: log.log_start_offset(), high_watermark };
    let end = match request.reader {
        Reader::Follower { .. } => log.log_end_offset(),
        Reader::Consumer => high_watermark,
        Reader::CommittedConsumer => log.last_stable_offset(high_watermark),
    };
    fail_point!("serve-uncommitted", let end = log.log_end_offset());
    if request.fetch_offset < log.log_start_offset() || request.fetch_offset > log.log_end_offset() {
        return Err(out_of_range);
    }
    if request.fetch_offset >= end || (request.max_bytes == 0 && !request.min_one_batch) {
        return Ok(read_result(log, high_watermark, None, None));
    }
    if request.fetch_offset < log.local_start_offset() {
        return Ok(ReadResult { is_remote: true, ..read_result(log, high_watermark, None, None) });
    }
    match read_slice(log, request, end) {
        _ if cache_only::has_missed() => {
            Ok(ReadResult { is_cold: true, ..read_result(log, high_watermark, None, None) })
        }
        Ok((slice, _)) if slice.is_empty() => {
            let batch_exceeds_limit = !request.min_one_batch;
            Ok(ReadResult { batch_exceeds_limit, ..read_result(log, high_watermark, None, None) })
        }
        Ok((slice, aborted)) => {
            Ok(ReadResult { aborted, ..read_result(log, high_watermark, Some(slice), None) })
        }
        Err(ReadError::OffsetOutOfRange { .. }) => Err(out_of_range),
        Err(error) => {
            tracing::error!(%error, "cannot read from the log");
            Err(error.code().into())
        }
    }
}

fn read_slice(
    log: &mut Log,
    request: &ReadRequest,
    end: Offset,
) -> Result<(LogSlice, Vec<AbortedTransaction>), ReadError> {
    let (offset, max_bytes, min_one) = (request.fetch_offset, request.max_bytes, request.min_one_batch);
    let slice = match request.reader {
        Reader::Follower { .. } => log.read(offset, max_bytes, min_one, end)?,
        Reader::Consumer | Reader::CommittedConsumer => log.read_records(offset, max_bytes, min_one, end)?,
    };
    let mut aborted = match request.reader {
        Reader::CommittedConsumer if !slice.is_empty() => {
            log.aborted_transactions(slice.start, slice.next_offset)?
        }
        _ => Vec::new(),
    };
    aborted.sort_unstable_by_key(|transaction| transaction.first_offset);
    Ok((slice, aborted))
}

fn divergence(log: &Log, request: &ReadRequest) -> Result<Option<EpochEnd>, ErrorCode> {
    if request.last_fetched_epoch.is_none() {
        return Ok(None);
    }
    let known = log.end_offset_for_epoch(request.last_fetched_epoch);
    let (epoch, end_offset) = known.unwrap_or((LeaderEpoch::NONE, -1));
    let leader_end = EpochEnd { epoch, end_offset };
    diverging(request.fetch_offset, request.last_fetched_epoch, leader_end, log.log_start_offset())
}

fn read_result(
    log: &mut Log,
    high_watermark: Offset,
    slice: Option<LogSlice>,
    diverging: Option<EpochEnd>,
) -> ReadResult {
    ReadResult {
        high_watermark,
        last_stable_offset: log.last_stable_offset(high_watermark),
        log_start_offset: log.log_start_offset(),
        arrival_ms: slice.as_ref().and_then(|slice| log.arrival_before(slice.next_offset)),
        slice,
        diverging,
        ..ReadResult::failed(ErrorCode::None)
    }
}
