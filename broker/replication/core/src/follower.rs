//! The state machine of a follower replica: fetch position, truncation and high watermark.
//!
//! The caller owns the log and reports its offsets.
//!
//! Invariants:
//! - The fetch offset is the log end offset, unless the log is short. It is durable if `flush.messages` is 1.
//! - Only a response to the latest fetch position has an effect.
//! - The high watermark lies between the log start offset and the log end offset.

use super::partition_state::EpochEnd;
use crate::fetch_session::FetchPartition;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, fail_point};

/// No log has this offset, so a fetch for it acknowledges nothing, and is answered with OFFSET_OUT_OF_RANGE.
const OUTSIDE_ANY_LOG: Offset = -1;

/// The offsets of the follower's local log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerLog {
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    /// Everything below is on disk.
    pub flushed_offset: Offset,
    /// The epoch of the last record; `LeaderEpoch::NONE` for an empty log without history.
    pub latest_epoch: LeaderEpoch,
    /// If above the log end offset: the purged offset of the leader's log when the copy began.
    pub purged_offset: Offset,
    /// The log lacks its first records, and the bucket has given them up. It must not join the ISR like this.
    pub is_short: bool,
}

/// The state in which a replica starts to follow a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InitialFetchState {
    pub leader_epoch: LeaderEpoch,
    pub log: FollowerLog,
    /// The last known high watermark of this replica.
    pub high_watermark: Offset,
    /// Set for `flush.messages=1`. A fetch acknowledges all earlier records, so they are flushed first.
    pub flush_first: bool,
}

/// One partition of a Fetch response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchResult {
    pub error: ErrorCode,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The first offset of the leader's log.
    pub log_start_offset: Offset,
    /// If the logs diverge, the leader's end of the last epoch that they may share.
    pub diverging: Option<EpochEnd>,
    /// The leader may have removed tombstones and transaction markers below this offset; 0 if not reported.
    pub purged_offset: Offset,
    /// The size of the records; 0 if there are none.
    pub records_bytes: usize,
}

/// The first and the end offset of the leader's log (ListOffsets with -2 and -1 from a follower).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderOffsets {
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
}

/// An action that the caller must perform for a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowerEffect {
    /// Append the records of the response, then call `handle_appended`.
    Append,
    /// Truncate to [`truncation_offset`] of this end, then call `handle_log_reset`.
    Truncate {
        leader_end: EpochEnd,
    },
    /// The leader's log ends before ours: truncate to this offset, then call `handle_log_reset`.
    TruncateTo(Offset),
    /// The leader's log starts after the local end: delete the log, restart it at this offset, then call
    /// `handle_log_reset`.
    StartAt(Offset),
    /// The leader may lack the tombstones and markers of local records: restart the log at its start offset,
    /// store its purged offset, then call `handle_log_reset`.
    Recopy {
        log_start_offset: Offset,
        purged_offset: Offset,
    },
    /// Make a short log start at this offset of the leader or earlier, which may empty it. Then call
    /// `handle_log_reset`.
    Refill(Offset),
    /// Send ListOffsets to the leader, then call `handle_leader_offsets`.
    ListOffsets,
    /// Sync the log, then call `handle_flushed`.
    Flush,
    HighWatermarkAdvanced(Offset),
    /// Advance the log start offset to follow the leader's, sync it, then call `handle_log_start_synced`. The
    /// follower keeps fetching meanwhile.
    LogStartAdvanced(Offset),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Fetching,
    /// An append, a truncation or a ListOffsets request is in progress.
    Busy,
    /// Records are appended, but not on disk.
    Flushing,
    /// Backing off until this time, in milliseconds.
    Delayed(u64),
    /// Fenced by a newer leader epoch, and waiting for the metadata update.
    Stopped,
}

/// A follower replica during one leader epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Follower {
    leader_epoch: LeaderEpoch,
    log: FollowerLog,
    /// The log start offset that fetches will confirm once it is durable; at least that of `log`.
    next_start_offset: Offset,
    high_watermark: Offset,
    flush_first: bool,
    stage: Stage,
    /// The position in the last request that included this partition.
    requested: Option<FetchPartition>,
    /// The position for which the leader last reported a diverging epoch.
    diverged: Option<FetchPartition>,
    /// The number of consecutive errors.
    failures: u32,
    lag: Option<Offset>,
}

impl Follower {
    pub(super) fn new(follow: InitialFetchState) -> Self {
        let mut follower = Self {
            leader_epoch: follow.leader_epoch,
            log: follow.log,
            next_start_offset: follow.log.log_start_offset,
            high_watermark: follow
                .high_watermark
                .clamp(follow.log.log_start_offset, follow.log.log_end_offset),
            flush_first: follow.flush_first,
            stage: Stage::Fetching,
            requested: None,
            diverged: None,
            failures: 0,
            lag: None,
        };
        if follower.must_flush() {
            follower.stage = Stage::Flushing;
        }
        follower
    }

    /// The position to fetch from, or `None` if the follower must not fetch now.
    pub(super) fn fetch_position(&self, max_bytes: i32) -> Option<FetchPartition> {
        (self.stage == Stage::Fetching).then_some(FetchPartition {
            fetch_offset: self.fetch_offset(),
            log_start_offset: self.log.log_start_offset,
            max_bytes,
            current_leader_epoch: self.leader_epoch,
            last_fetched_epoch: if self.log.is_short { LeaderEpoch::NONE } else { self.log.latest_epoch },
        })
    }

    fn fetch_offset(&self) -> Offset {
        if self.log.is_short { OUTSIDE_ANY_LOG } else { self.log.log_end_offset }
    }

    pub(super) fn set_requested(&mut self, position: FetchPartition) {
        self.requested = Some(position);
    }

    /// Forgets the request and the sync whose results would reach another fetcher.
    pub(super) fn forget_pending(&mut self) {
        self.requested = None;
        self.next_start_offset = self.log.log_start_offset;
    }

    /// Handles a fetch result. `backoff_ms` maps the number of consecutive failures to a delay.
    pub(super) fn handle_fetched(
        &mut self,
        now_ms: u64,
        fetched: &FetchResult,
        backoff_ms: impl Fn(u32) -> u64,
        effects: &mut Vec<FollowerEffect>,
    ) {
        let current = self.requested.filter(|requested| {
            self.stage == Stage::Fetching
                && requested.fetch_offset == self.fetch_offset()
                && requested.current_leader_epoch == self.leader_epoch
        });
        fail_point!("accept-stale-fetch-response", let current = self.fetch_position(0));
        if current.is_none() {
            return;
        }
        match fetched.error {
            // The last truncation made no progress, so back off instead of spinning.
            ErrorCode::None if fetched.diverging.is_some() && self.diverged == self.requested => {
                self.diverged = None;
                self.delay(now_ms, backoff_ms);
            }
            ErrorCode::None => self.handle_success(fetched, effects),
            ErrorCode::OffsetOutOfRange => {
                self.stage = Stage::Busy;
                effects.push(FollowerEffect::ListOffsets);
            }
            ErrorCode::FencedLeaderEpoch => self.stage = Stage::Stopped,
            _ => self.delay(now_ms, backoff_ms),
        }
    }

    fn handle_success(&mut self, fetched: &FetchResult, effects: &mut Vec<FollowerEffect>) {
        if let Some(leader_end) = fetched.diverging {
            // Ignore the leader's offsets until the logs agree: they refer to different records.
            self.stage = Stage::Busy;
            self.diverged = self.requested;
            effects.push(FollowerEffect::Truncate { leader_end });
            return;
        }
        let FetchResult { log_start_offset, purged_offset, .. } = *fetched;
        fail_point!("continue-stale-log", let purged_offset = 0);
        // Copying the log again would hide this bug of the cleaner.
        fail_point!("drop-unreplicated-tombstones", let purged_offset = 0);
        if purged_offset > self.log.log_end_offset && purged_offset != self.log.purged_offset {
            self.stage = Stage::Busy;
            effects.push(FollowerEffect::Recopy { log_start_offset, purged_offset });
            return;
        }
        if fetched.records_bytes == 0 {
            self.failures = 0;
        }
        self.lag = Some((fetched.high_watermark - self.log.log_end_offset).max(0));
        if fetched.records_bytes > 0 {
            self.stage = Stage::Busy;
            effects.push(FollowerEffect::Append);
        }
        self.advance(fetched.high_watermark, fetched.log_start_offset, effects);
    }

    /// Adopts the leader's high watermark and log start offset, within the bounds of the local log.
    pub(super) fn advance(
        &mut self,
        high_watermark: Offset,
        log_start: Offset,
        effects: &mut Vec<FollowerEffect>,
    ) {
        let committed = high_watermark.min(self.log.log_end_offset);
        if committed > self.high_watermark {
            self.high_watermark = committed;
            effects.push(FollowerEffect::HighWatermarkAdvanced(committed));
        }
        let start = log_start.min(self.high_watermark);
        if start > self.next_start_offset {
            self.next_start_offset = start;
            effects.push(FollowerEffect::LogStartAdvanced(start));
        }
    }

    pub(super) fn delay(&mut self, now_ms: u64, backoff_ms: impl Fn(u32) -> u64) {
        self.stage = Stage::Delayed(now_ms + backoff_ms(self.failures));
        self.failures = self.failures.saturating_add(1);
    }

    pub(super) fn handle_appended(
        &mut self,
        log_end_offset: Offset,
        latest_epoch: LeaderEpoch,
        effects: &mut Vec<FollowerEffect>,
    ) {
        self.failures = 0;
        self.log.log_end_offset = log_end_offset;
        self.log.latest_epoch = latest_epoch;
        self.resume(effects);
    }

    pub(super) fn handle_log_start_synced(&mut self, durable_offset: Offset) {
        self.log.log_start_offset = durable_offset.clamp(self.log.log_start_offset, self.next_start_offset);
    }

    /// The log start offset that has yet to become durable.
    #[must_use]
    pub fn unsynced_start_offset(&self) -> Option<Offset> {
        (self.next_start_offset > self.log.log_start_offset).then_some(self.next_start_offset)
    }

    pub(super) fn stop(&mut self) {
        self.stage = Stage::Stopped;
    }

    pub(super) fn handle_log_reset(&mut self, log: FollowerLog, effects: &mut Vec<FollowerEffect>) {
        self.log = log;
        self.next_start_offset = log.log_start_offset;
        self.high_watermark = self.high_watermark.clamp(log.log_start_offset, log.log_end_offset);
        self.lag = None;
        self.resume(effects);
    }

    /// A sync has ended with everything below `flushed_offset` on disk. Another is requested if that is not
    /// enough.
    pub(super) fn handle_flushed(&mut self, flushed_offset: Offset, effects: &mut Vec<FollowerEffect>) {
        self.log.flushed_offset = self.log.flushed_offset.max(flushed_offset.min(self.log.log_end_offset));
        if self.stage == Stage::Flushing {
            self.resume(effects);
        }
    }

    pub(super) fn set_flush_first(&mut self, flush_first: bool, effects: &mut Vec<FollowerEffect>) {
        let changed = std::mem::replace(&mut self.flush_first, flush_first) != flush_first;
        if changed && matches!(self.stage, Stage::Fetching | Stage::Flushing) {
            self.resume(effects);
        }
    }

    /// Recovers from an out-of-range fetch offset (Kafka's `fetchOffsetAndTruncate`).
    pub(super) fn handle_leader_offsets(&mut self, leader: LeaderOffsets, effects: &mut Vec<FollowerEffect>) {
        if self.stage != Stage::Busy {
            return;
        }
        let end = self.log.log_end_offset;
        if self.log.is_short {
            effects.push(FollowerEffect::Refill(leader.log_start_offset));
        } else if leader.log_end_offset < end {
            effects.push(FollowerEffect::TruncateTo(leader.log_end_offset));
        } else if leader.log_start_offset > end {
            effects.push(FollowerEffect::StartAt(leader.log_start_offset));
        } else {
            self.resume(effects);
        }
    }

    pub(super) fn handle_list_offsets_failure(&mut self, now_ms: u64, backoff_ms: impl Fn(u32) -> u64) {
        if self.stage == Stage::Busy {
            self.delay(now_ms, backoff_ms);
        }
    }

    fn resume(&mut self, effects: &mut Vec<FollowerEffect>) {
        if self.stage == Stage::Stopped {
            return;
        }
        self.stage = if self.must_flush() { Stage::Flushing } else { Stage::Fetching };
        if self.stage == Stage::Flushing {
            effects.push(FollowerEffect::Flush);
        }
    }

    /// Asserts the invariants. In debug builds, the fetcher calls this after every event that it delivers.
    pub(super) fn check(&self) {
        let FollowerLog { log_start_offset: start, log_end_offset: end, .. } = self.log;
        assert!((start..=end).contains(&self.high_watermark), "high watermark outside the log: {self:?}");
        assert!(
            (start..=self.high_watermark).contains(&self.next_start_offset),
            "deleting uncommitted records: {self:?}"
        );
        assert!(
            self.requested.is_none_or(|position| position.current_leader_epoch == self.leader_epoch),
            "fetch in another leader epoch: {self:?}"
        );
        match self.stage {
            Stage::Fetching => assert!(!self.must_flush(), "fetch acknowledges unflushed records: {self:?}"),
            Stage::Flushing => assert!(self.must_flush(), "waiting for an unnecessary flush: {self:?}"),
            Stage::Busy | Stage::Delayed(_) | Stage::Stopped => {}
        }
    }

    fn must_flush(&self) -> bool {
        fail_point!("fetch-before-flush", return false);
        self.flush_first && self.log.flushed_offset < self.log.log_end_offset
    }

    pub(super) fn is_flushing(&self) -> bool {
        self.stage == Stage::Flushing
    }

    /// Resumes if the backoff has expired.
    pub(super) fn tick(&mut self, now_ms: u64, effects: &mut Vec<FollowerEffect>) {
        if self.delayed_until().is_some_and(|until| now_ms >= until) {
            self.resume(effects);
        }
    }

    pub(super) fn delayed_until(&self) -> Option<u64> {
        match self.stage {
            Stage::Delayed(until) => Some(until),
            _ => None,
        }
    }

    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Everything below is committed, as far as this replica knows.
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    #[must_use]
    pub fn log_end_offset(&self) -> Offset {
        self.log.log_end_offset
    }

    /// The number of offsets behind the leader's high watermark; `None` before the first response.
    #[must_use]
    pub fn lag(&self) -> Option<Offset> {
        self.lag
    }

    /// True if the follower was fenced and waits for a new leader epoch.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.stage == Stage::Stopped
    }
}

/// Returns the offset to truncate a diverging log to (KIP-279). `local_end` is the local end of
/// `leader_end.epoch`. If the local log lacks that epoch, it is truncated to the end of the preceding one,
/// and the next fetch checks again.
#[must_use]
pub fn truncation_offset(leader_end: EpochEnd, local_end: EpochEnd, log_end_offset: Offset) -> Offset {
    if local_end.epoch.is_none() || local_end.end_offset < 0 {
        return leader_end.end_offset.clamp(0, log_end_offset);
    }
    if local_end.epoch == leader_end.epoch {
        return local_end.end_offset.min(leader_end.end_offset).min(log_end_offset);
    }
    local_end.end_offset.min(log_end_offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(epoch: i32, end_offset: Offset) -> EpochEnd {
        EpochEnd { epoch: LeaderEpoch(epoch), end_offset }
    }

    #[test]
    fn a_shared_epoch_is_cut_at_the_lower_end() {
        assert_eq!(truncation_offset(end(3, 50), end(3, 60), 80), 50);
        assert_eq!(truncation_offset(end(3, 70), end(3, 60), 80), 60);
    }

    #[test]
    fn an_epoch_that_only_the_leader_has_cuts_back_to_the_one_before() {
        assert_eq!(truncation_offset(end(3, 70), end(2, 40), 80), 40);
    }

    #[test]
    fn without_local_epochs_the_leaders_end_counts() {
        assert_eq!(truncation_offset(end(3, 70), end(-1, -1), 80), 70);
        assert_eq!(truncation_offset(end(3, 90), end(-1, -1), 80), 80);
    }
}
