//! The state machine of a partition leader: high watermark and ISR (Kafka's `Partition`).
//!
//! The machine sees offsets and epochs, never records. The server reports appends, flushes, follower fetches
//! and metadata changes, and executes the resulting [`Effect`]s.
//!
//! Invariants:
//! - The high watermark never decreases, and advances only to an offset that the whole maximal ISR has
//!   reached.
//! - The high watermark does not advance while the ISR is smaller than `min.insync.replicas` (KIP-966).
//! - Nor does it while the controller counts a replica outside the ISR as complete.
//! - At most one ISR proposal is pending, and newer metadata supersedes it (KIP-497).

mod acks;
mod fetch;
mod follower_progress;
mod invariants;
mod isr;
mod metadata;
#[cfg(test)]
mod tests;

pub use acks::{Ack, AckState, AppendRefused};
pub use fetch::{FetchRefused, FollowerFetch};
pub use follower_progress::FollowerProgress;
pub use isr::{AlterPartition, IsrMember};

use super::partition_state::{Brokers, InvalidEpoch, check_leader_epoch};
use isr::{FormerMembers, PendingProposal};
use ottla_metadata::PartitionImage;
use ottla_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, fail_point};

/// An action that the caller must perform for a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Complete the requests that wait for records below this offset.
    HighWatermarkAdvanced(Offset),
    /// Every live replica's log starts at or after this offset (answers DeleteRecords).
    LowWatermarkAdvanced(Offset),
    /// The ISR has fallen below `min.insync.replicas`. Fail the waiting produce requests with
    /// `NOT_ENOUGH_REPLICAS_AFTER_APPEND`.
    UnderMinIsr,
    /// Send this to the controller and pass the result, including any failure, to
    /// [`Leader::handle_alter_partition_response`].
    AlterPartition(AlterPartition),
}

/// The topic and broker settings that affect a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderConfig {
    pub min_insync_replicas: usize,
    pub replica_lag_time_max_ms: u64,
    /// `flush.messages=1`: the leader's own copy counts only as far as it is on disk. (Followers with this
    /// setting fetch only from where they have flushed.)
    pub count_flushed_only: bool,
}

/// The offsets of the local log when leadership begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogPosition {
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    /// Everything below is on disk.
    pub flushed_offset: Offset,
    /// The last known high watermark of this replica.
    pub high_watermark: Offset,
}

/// The leader of one partition, for as long as this broker leads it without interruption.
#[derive(Debug)]
pub struct Leader {
    local: BrokerId,
    local_epoch: BrokerEpoch,
    config: LeaderConfig,
    leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    /// The leader epoch at which this unbroken leadership began.
    since_epoch: LeaderEpoch,
    /// The end of the log when `leader_epoch` began.
    epoch_start_offset: Offset,
    log_start_offset: Offset,
    log_end_offset: Offset,
    flushed_offset: Offset,
    high_watermark: Offset,
    low_watermark: Offset,
    replicas: Vec<BrokerId>,
    /// The ISR as committed by the controller.
    isr: Vec<BrokerId>,
    former_members: FormerMembers,
    /// All replicas but this one.
    followers: Vec<FollowerProgress>,
    pending: Option<Box<PendingProposal>>,
    next_proposal: u64,
    /// No new proposal before this time: the controller refused the last one.
    propose_not_before_ms: u64,
    /// The time at which a follower outside the ISR stops holding back the high watermark.
    held_until_ms: Option<u64>,
    /// True if [`Effect::UnderMinIsr`] was emitted since the ISR last had its minimum size.
    under_min_isr_reported: bool,
    effects: Vec<Effect>,
}

impl Leader {
    /// Starts leading a partition.
    ///
    /// # Panics
    /// If `state.leader` is not the local broker.
    pub fn new(
        now_ms: u64,
        local: (BrokerId, BrokerEpoch),
        config: LeaderConfig,
        state: &PartitionImage,
        log: LogPosition,
        brokers: &impl Brokers,
    ) -> Self {
        assert_eq!(state.leader, local.0, "a leader machine is started on the broker that was elected");
        let mut leader = Self {
            local: local.0,
            local_epoch: local.1,
            config,
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            since_epoch: state.leader_epoch,
            epoch_start_offset: log.log_end_offset,
            log_start_offset: log.log_start_offset,
            log_end_offset: log.log_end_offset,
            flushed_offset: log.flushed_offset,
            high_watermark: log.high_watermark.clamp(log.log_start_offset, log.log_end_offset),
            low_watermark: -1,
            replicas: Vec::new(),
            isr: Vec::new(),
            former_members: FormerMembers::None,
            followers: Vec::new(),
            pending: None,
            // Each leadership has its own range of numbers, so that a late response matches no later
            // proposal.
            next_proposal: u64::from(state.leader_epoch.0.unsigned_abs()) << 32,
            propose_not_before_ms: 0,
            held_until_ms: None,
            under_min_isr_reported: false,
            effects: Vec::new(),
        };
        leader.update_assignment(state, brokers);
        for follower in &mut leader.followers {
            follower.begin_epoch(now_ms, log.log_end_offset, state.isr.contains(&follower.broker));
        }
        leader.advance_high_watermark(now_ms);
        leader.maybe_confirm_isr(now_ms);
        leader.check();
        leader
    }

    /// Records the new log end offset. Runs for every produce request.
    #[inline]
    pub fn handle_append(&mut self, now_ms: u64, log_end_offset: Offset) {
        debug_assert!(log_end_offset >= self.log_end_offset, "a leader never truncates");
        for follower in &mut self.followers {
            follower.before_leader_append(now_ms, self.log_end_offset);
        }
        self.log_end_offset = log_end_offset;
        if !self.config.count_flushed_only {
            self.advance_high_watermark(now_ms);
        }
        self.check();
    }

    /// Everything below `flushed_offset` is on disk.
    #[inline]
    pub fn handle_flushed(&mut self, now_ms: u64, flushed_offset: Offset) {
        self.flushed_offset = self.flushed_offset.max(flushed_offset).min(self.log_end_offset);
        if self.config.count_flushed_only {
            self.advance_high_watermark(now_ms);
        }
        self.check();
    }

    /// Records the new log start offset after retention or DeleteRecords.
    pub fn handle_log_start_change(&mut self, log_start_offset: Offset) {
        self.log_start_offset = self.log_start_offset.max(log_start_offset);
        self.high_watermark = self.high_watermark.max(self.log_start_offset);
        self.advance_low_watermark();
        self.check();
    }

    /// Proposes to remove lagging followers from the ISR, and retries failed proposals.
    pub fn tick(&mut self, now_ms: u64) {
        if now_ms >= self.propose_not_before_ms {
            self.propose_not_before_ms = 0;
        }
        self.maybe_retry_proposal(now_ms);
        self.maybe_shrink_isr(now_ms);
        self.maybe_expand_isr(now_ms);
        self.maybe_confirm_isr(now_ms);
        self.advance_high_watermark(now_ms);
        self.check();
    }

    /// The earliest time at which [`tick`](Self::tick) has work, unless another event occurs first.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<u64> {
        if let Some(pending) = &self.pending {
            return pending.retry_at();
        }
        let lag = self.config.replica_lag_time_max_ms;
        let lagging = self
            .followers
            .iter()
            .filter(|follower| self.isr.contains(&follower.broker))
            .filter(|follower| follower.log_end_offset != Some(self.log_end_offset))
            .map(|follower| follower.last_caught_up_ms.map_or(0, |then| then.saturating_add(lag + 1)));
        let paused = self.propose_not_before_ms > 0;
        let joining = paused
            && self.followers.iter().any(|follower| self.may_join(self.propose_not_before_ms, follower));
        let is_due = joining || self.must_confirm_isr();
        lagging
            .chain(is_due.then_some(0))
            .map(|at| at.max(self.propose_not_before_ms))
            .chain(self.held_until_ms)
            .min()
    }

    /// Returns the pending effects in order. The buffer is reused, so that a produce request does not
    /// allocate.
    #[inline]
    pub fn drain_effects(&mut self) -> std::vec::Drain<'_, Effect> {
        self.effects.drain(..)
    }

    #[inline]
    #[must_use]
    pub fn has_effects(&self) -> bool {
        !self.effects.is_empty()
    }

    /// Advances the high watermark to the lowest log end offset in the maximal ISR. Caught-up followers
    /// outside the ISR count too: under load they would otherwise never reach the high watermark and rejoin.
    #[inline]
    fn advance_high_watermark(&mut self, now_ms: u64) {
        let own_end = if self.config.count_flushed_only { self.flushed_offset } else { self.log_end_offset };
        fail_point!("ack-before-flush", let own_end = self.log_end_offset);
        let mut committed = own_end;
        self.held_until_ms = None;
        if !self.followers.is_empty() {
            let is_unconfirmed = self.former_members != FormerMembers::None;
            fail_point!("commit-before-confirming-isr", let is_unconfirmed = false);
            if is_unconfirmed || self.is_under_min_isr() {
                return;
            }
            for follower in &self.followers {
                let end = follower.log_end_offset.unwrap_or(-1);
                if end < committed && self.in_maximal_isr(follower.broker) {
                    committed = end;
                } else if end < committed && self.is_about_to_join(now_ms, follower) {
                    committed = end;
                    let lag = self.config.replica_lag_time_max_ms;
                    self.held_until_ms = follower.last_caught_up_ms.map(|then| then.saturating_add(lag + 1));
                }
            }
        }
        fail_point!(
            "count-only-fastest-follower",
            committed = self
                .followers
                .iter()
                .filter_map(|follower| follower.log_end_offset)
                .max()
                .map_or(own_end, |end| end.min(own_end))
        );
        if committed > self.high_watermark {
            self.high_watermark = committed;
            self.check_commit();
            match self.effects.last_mut() {
                Some(Effect::HighWatermarkAdvanced(offset)) => *offset = committed,
                _ => self.effects.push(Effect::HighWatermarkAdvanced(committed)),
            }
        }
    }

    /// True if the high watermark waits for this follower, so that throttling it would delay producers.
    #[must_use]
    pub fn waits_for(&self, now_ms: u64, broker: BrokerId) -> bool {
        self.in_maximal_isr(broker)
            || self.followers.iter().any(|it| it.broker == broker && self.is_about_to_join(now_ms, it))
    }

    /// True if the whole log is committed, and no replica that can be elected has more. The high watermark alone
    /// does not prove that: a follower keeps the uncommitted records of an earlier leader until it fetches.
    #[must_use]
    pub fn is_fully_replicated(&self) -> bool {
        let has_same_end = |follower: &FollowerProgress| {
            !self.in_maximal_isr(follower.broker) || follower.log_end_offset == Some(self.log_end_offset)
        };
        let is_isr_confirmed = self.followers.is_empty() || self.former_members == FormerMembers::None;
        self.high_watermark == self.log_end_offset
            && is_isr_confirmed
            && !self.is_under_min_isr()
            && self.followers.iter().all(has_same_end)
    }

    fn is_about_to_join(&self, now_ms: u64, follower: &FollowerProgress) -> bool {
        follower.is_caught_up(now_ms, self.log_end_offset, self.config.replica_lag_time_max_ms)
            && follower.is_eligible()
    }

    fn advance_low_watermark(&mut self) {
        let low = self.low_watermark();
        if low > self.low_watermark {
            self.low_watermark = low;
            self.effects.push(Effect::LowWatermarkAdvanced(low));
        }
    }

    /// The lowest log start among this replica and the live followers; -1 while one of them is unknown. While a
    /// replica outside the ISR can be elected, all followers count.
    #[must_use]
    pub fn low_watermark(&self) -> Offset {
        let counts_all = self.is_under_min_isr() || self.must_confirm_isr();
        self.followers
            .iter()
            .filter(|follower| counts_all || follower.status.is_some_and(|status| !status.fenced))
            .map(|follower| follower.log_start_offset.unwrap_or(-1))
            .fold(self.log_start_offset, Offset::min)
    }

    /// Validates the leader epoch of a request (KIP-320).
    pub fn check_epoch(&self, requested: LeaderEpoch) -> Result<(), InvalidEpoch> {
        check_leader_epoch(self.leader_epoch, requested)
    }

    /// The latest offset for ListOffsets.
    ///
    /// # Errors
    /// `OffsetNotAvailable` until the high watermark reaches the start of this epoch, because a previous
    /// leader may have reported a higher one (KIP-207).
    pub fn latest_offset(&self) -> Result<Offset, ErrorCode> {
        if self.high_watermark < self.epoch_start_offset {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        Ok(self.high_watermark)
    }

    #[inline]
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The committed offset that all replicas have reached, including those outside the ISR; 0 if a position
    /// is unknown.
    #[must_use]
    pub fn replicated_offset(&self) -> Offset {
        let followers = self.followers.iter().map(|follower| follower.log_end_offset.unwrap_or(0));
        followers.chain([self.high_watermark]).min().unwrap_or(0)
    }

    #[inline]
    #[must_use]
    pub fn log_end_offset(&self) -> Offset {
        self.log_end_offset
    }

    #[inline]
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    #[must_use]
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    #[must_use]
    pub fn replicas(&self) -> &[BrokerId] {
        &self.replicas
    }

    /// The ISR as committed by the controller.
    #[must_use]
    pub fn isr(&self) -> &[BrokerId] {
        &self.isr
    }

    #[must_use]
    pub fn followers(&self) -> &[FollowerProgress] {
        &self.followers
    }

    /// The effective `min.insync.replicas`, capped at the number of replicas.
    #[inline]
    #[must_use]
    pub fn required_in_sync(&self) -> usize {
        self.config.min_insync_replicas.min(self.followers.len() + 1)
    }

    #[inline]
    #[must_use]
    pub fn is_under_min_isr(&self) -> bool {
        self.isr.len() < self.required_in_sync()
    }
}
