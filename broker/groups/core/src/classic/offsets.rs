//! Validates offset commits and deletions against a classic group's membership.

use super::state::{Group, State};
use crate::context::HandlerContext;
use crate::offsets::{Committer, ExpiryBase};
use ottla_types::{ErrorCode, fail_point};

impl Group {
    /// Fences stale committers. Only an empty group accepts a plain commit without member id and generation.
    pub(crate) fn validate_commit(&self, from: &Committer<'_>) -> Result<(), ErrorCode> {
        if from.generation_id_or_member_epoch < 0 && self.state == State::Empty {
            return Ok(());
        }
        if !from.is_anonymous() {
            self.validate_member(from.member_id, from.group_instance_id)?;
            fail_point!("ignore-generation", return Ok(()));
            if from.generation_id_or_member_epoch != self.generation_id {
                return Err(ErrorCode::IllegalGeneration);
            }
        } else if !from.transactional {
            return Err(ErrorCode::UnknownMemberId);
        }
        if !from.transactional && self.state == State::CompletingRebalance {
            // The member's partitions may already have been reassigned.
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// A commit counts as a heartbeat.
    pub(crate) fn committed(&self, ctx: &mut HandlerContext<'_>, member_id: &str) {
        if matches!(self.state, State::Stable | State::PreparingRebalance) {
            self.extend_session(ctx, member_id);
        }
    }

    /// A non-empty group allows deletion only if its subscriptions can be parsed.
    pub(crate) fn validate_offset_delete(&self) -> Result<(), ErrorCode> {
        if self.state == State::Empty || self.uses_consumer_protocol() {
            Ok(())
        } else {
            Err(ErrorCode::NonEmptyGroup)
        }
    }

    /// The start of retention for offsets of unsubscribed topics (KIP-211); `None` while subscriptions are
    /// unknown.
    pub(crate) fn expiry_base(&self) -> Option<ExpiryBase> {
        let is_settled =
            self.state == State::Empty || (self.state == State::Stable && self.subscribed_topics.is_some());
        is_settled.then(|| self.state_timestamp_ms.map_or(ExpiryBase::Commit, ExpiryBase::Since))
    }

    /// True if the group has neither members nor pending members.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.state == State::Empty && self.pending_join.is_empty()
    }
}
