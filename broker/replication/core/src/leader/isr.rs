//! ISR changes, which the leader proposes to the controller with AlterPartition (KIP-497).
//!
//! While a proposal is pending, the high watermark waits for the maximal ISR: the union of the old and the
//! proposed one. Whatever the controller decides, every ISR member therefore has every committed record.

use super::{Effect, FollowerProgress, Leader};
use ottla_metadata::{LeaderAndIsr, PartitionImage};
use ottla_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, fail_point};

/// The backoff after a failed or rejected proposal.
pub(super) const PROPOSAL_BACKOFF_MS: u64 = 50;

/// A member of a proposed ISR, with the incarnation that the leader has seen fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IsrMember {
    pub broker: BrokerId,
    /// `BrokerEpoch::NONE` for a member that has not fetched from this leader yet.
    pub broker_epoch: BrokerEpoch,
}

/// One partition of an AlterPartition request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterPartition {
    /// Identifies the proposal, and must be passed back with the response.
    pub proposal: u64,
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the proposal changes.
    pub partition_epoch: PartitionEpoch,
    pub new_isr: Vec<IsrMember>,
}

/// The replicas outside the ISR that the controller counts as complete until this leader's next proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FormerMembers {
    None,
    /// All are in the ELR, where they stay while the ISR is smaller than `min.insync.replicas`.
    Eligible,
    /// At least one has shut down uncleanly.
    Unclean,
}

impl FormerMembers {
    pub(super) fn of(state: &PartitionImage) -> Self {
        match &state.elr[..] {
            elr if state.last_known_elr.iter().any(|broker| !elr.contains(broker)) => Self::Unclean,
            [] => Self::None,
            _ => Self::Eligible,
        }
    }
}

/// A proposal whose result is not known yet.
#[derive(Debug)]
pub(super) struct PendingProposal {
    pub request: AlterPartition,
    /// The replicas being added; empty for a shrink.
    joining: Vec<BrokerId>,
    stage: Stage,
}

#[derive(Debug, PartialEq, Eq)]
enum Stage {
    InFlight,
    /// The request failed with a retriable error, and is resent at this time.
    RetryAt(u64),
    /// The controller has newer state, which a metadata update will deliver.
    AwaitingMetadata,
}

impl PendingProposal {
    pub(super) fn retry_at(&self) -> Option<u64> {
        match self.stage {
            Stage::RetryAt(at) => Some(at),
            Stage::InFlight | Stage::AwaitingMetadata => None,
        }
    }
}

impl Leader {
    /// Handles the controller's response to a proposal. Pass transport failures as `NotController`,
    /// `RequestTimedOut` or `NetworkException`, which are retried.
    pub fn handle_alter_partition_response(
        &mut self,
        now_ms: u64,
        proposal: u64,
        response: Result<LeaderAndIsr, ErrorCode>,
    ) {
        let Some(pending) = self.pending.as_mut() else { return };
        if pending.request.proposal != proposal {
            return;
        }
        match response {
            Ok(altered)
                if altered.leader_epoch != self.leader_epoch
                    || altered.partition_epoch < self.partition_epoch =>
            {
                // The response is for another state of the partition.
                pending.stage = Stage::AwaitingMetadata;
            }
            Ok(altered) => {
                self.pending = None;
                self.partition_epoch = altered.partition_epoch;
                self.isr = altered.isr;
                self.former_members = FormerMembers::None;
                self.isr_changed(now_ms);
            }
            Err(code) => self.proposal_failed(now_ms, code),
        }
    }

    fn proposal_failed(&mut self, now_ms: u64, code: ErrorCode) {
        match code {
            // These errors guarantee that the proposal was not, and never will be, applied.
            ErrorCode::OperationNotAttempted | ErrorCode::IneligibleReplica => {
                self.pending = None;
                self.propose_not_before_ms = now_ms + PROPOSAL_BACKOFF_MS;
                self.advance_high_watermark(now_ms);
            }
            // An earlier attempt may have been applied, so keep waiting for the maximal ISR.
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::InvalidRequest
            | ErrorCode::NewLeaderElected => self.set_stage(Stage::AwaitingMetadata),
            _ => self.set_stage(Stage::RetryAt(now_ms + PROPOSAL_BACKOFF_MS)),
        }
        self.check();
    }

    fn set_stage(&mut self, stage: Stage) {
        if let Some(pending) = self.pending.as_mut() {
            pending.stage = stage;
        }
    }

    pub(super) fn maybe_retry_proposal(&mut self, now_ms: u64) {
        if let Some(pending) = self.pending.as_mut()
            && pending.retry_at().is_some_and(|at| now_ms >= at)
        {
            pending.stage = Stage::InFlight;
            self.effects.push(Effect::AlterPartition(pending.request.clone()));
        }
    }

    /// Runs after a change of the ISR, the replicas or the brokers. The high watermark advances before
    /// expansion is considered; otherwise a stalled follower that was just removed would rejoin immediately.
    pub(super) fn isr_changed(&mut self, now_ms: u64) {
        self.advance_high_watermark(now_ms);
        self.maybe_expand_isr(now_ms);
        self.maybe_confirm_isr(now_ms);
        self.advance_low_watermark();
        let under_min_isr = self.is_under_min_isr();
        if under_min_isr && !self.under_min_isr_reported {
            self.effects.push(Effect::UnderMinIsr);
        }
        self.under_min_isr_reported = under_min_isr;
        self.check();
    }

    pub(super) fn must_confirm_isr(&self) -> bool {
        match self.former_members {
            FormerMembers::None => false,
            FormerMembers::Eligible => !self.is_under_min_isr(),
            FormerMembers::Unclean => true,
        }
    }

    /// Proposes the unchanged ISR, which shows the controller that this leader has outlived the former members.
    pub(super) fn maybe_confirm_isr(&mut self, now_ms: u64) {
        if self.must_confirm_isr() && self.may_propose(now_ms) {
            self.propose(&self.isr.clone(), Vec::new());
        }
    }

    /// Proposes to add all followers that may join the ISR.
    pub(super) fn maybe_expand_isr(&mut self, now_ms: u64) {
        if !self.may_propose(now_ms) {
            return;
        }
        let joining: Vec<BrokerId> = self
            .followers
            .iter()
            .filter(|follower| self.may_join(now_ms, follower))
            .map(|follower| follower.broker)
            .collect();
        if !joining.is_empty() {
            let isr: Vec<BrokerId> = self.isr.iter().chain(&joining).copied().collect();
            self.propose(&isr, joining);
        }
    }

    /// Proposes to remove the followers that have lagged for longer than `replica.lag.time.max.ms`.
    pub(super) fn maybe_shrink_isr(&mut self, now_ms: u64) {
        if !self.may_propose(now_ms) {
            return;
        }
        let stays = |&broker: &BrokerId| broker == self.local || !self.is_out_of_sync(now_ms, broker);
        if self.isr.iter().all(&stays) {
            return;
        }
        let isr: Vec<BrokerId> = self.isr.iter().copied().filter(stays).collect();
        self.propose(&isr, Vec::new());
    }

    fn is_out_of_sync(&self, now_ms: u64, broker: BrokerId) -> bool {
        let lag = self.config.replica_lag_time_max_ms;
        let follower = self.followers.iter().find(|follower| follower.broker == broker);
        follower.is_none_or(|follower| !follower.is_caught_up(now_ms, self.log_end_offset, lag))
    }

    fn may_propose(&self, now_ms: u64) -> bool {
        !self.followers.is_empty() && self.pending.is_none() && now_ms >= self.propose_not_before_ms
    }

    /// True if the follower is eligible, still fetching, and has every committed record. That includes all
    /// records of earlier epochs, which a previous leader may have committed. It must also have deleted
    /// what this log has, or its election would undo an acknowledged DeleteRecords.
    pub(super) fn may_join(&self, now_ms: u64, follower: &FollowerProgress) -> bool {
        let has_all = follower
            .log_end_offset
            .is_some_and(|end| end >= self.high_watermark && end >= self.epoch_start_offset);
        fail_point!("join-isr-too-early", let has_all = true);
        // Below the minimum ISR the high watermark stands still, so a follower that stores nothing has reached it too.
        // It would leave again at once, and each visit would admit writes that are never acknowledged.
        let would_stay = !self.is_under_min_isr() || !self.is_out_of_sync(now_ms, follower.broker);
        has_all
            && would_stay
            && follower.log_start_offset >= Some(self.log_start_offset)
            && !self.isr.contains(&follower.broker)
            && follower.is_eligible()
            && follower.is_fetching(now_ms, self.config.replica_lag_time_max_ms)
    }

    fn propose(&mut self, isr: &[BrokerId], joining: Vec<BrokerId>) {
        let new_isr = isr
            .iter()
            .map(|&broker| IsrMember { broker, broker_epoch: self.observed_broker_epoch(broker) })
            .collect();
        let request = AlterPartition {
            proposal: self.next_proposal,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            new_isr,
        };
        self.next_proposal += 1;
        self.effects.push(Effect::AlterPartition(request.clone()));
        self.pending = Some(Box::new(PendingProposal { request, joining, stage: Stage::InFlight }));
    }

    fn observed_broker_epoch(&self, broker: BrokerId) -> BrokerEpoch {
        if broker == self.local {
            return self.local_epoch;
        }
        let follower = self.followers.iter().find(|follower| follower.broker == broker);
        follower.and_then(|follower| follower.fetch_epoch).unwrap_or(BrokerEpoch::NONE)
    }

    #[inline]
    pub(super) fn in_maximal_isr(&self, broker: BrokerId) -> bool {
        fail_point!("expand-isr-after-response", return self.isr.contains(&broker));
        fail_point!(
            "shrink-isr-before-response",
            if let Some(pending) = &self.pending {
                return pending.request.new_isr.iter().any(|member| member.broker == broker);
            }
        );
        self.isr.contains(&broker)
            || self.pending.as_ref().is_some_and(|pending| pending.joining.contains(&broker))
    }

    #[inline]
    pub(super) fn maximal_isr_len(&self) -> usize {
        self.isr.len() + self.pending.as_ref().map_or(0, |pending| pending.joining.len())
    }

    /// The committed ISR and those proposed to join it.
    pub fn maximal_isr(&self) -> impl Iterator<Item = BrokerId> + '_ {
        let joining = self.pending.as_ref().map_or(&[][..], |pending| &pending.joining[..]);
        self.isr.iter().chain(joining).copied()
    }

    /// True while the result of a proposal is unknown.
    #[must_use]
    pub fn has_open_proposal(&self) -> bool {
        self.pending.is_some()
    }
}
