//! Validates offset commits and fetches against a consumer group's membership.

use super::member::Member;
use super::state::Group;
use crate::offsets::{CommitTopic, Committer, ExpiryBase, FetchGroup};
use crate::topics::Topics;
use ottla_types::{ErrorCode, fail_point};

impl Group {
    /// Fences stale committers. An older epoch is accepted for partitions that the member has owned since
    /// that epoch.
    pub(crate) fn validate_commit(
        &self,
        from: &Committer<'_>,
        topics: &[CommitTopic<'_>],
        cluster: &dyn Topics,
    ) -> Result<(), ErrorCode> {
        let epoch = from.generation_id_or_member_epoch;
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        // Producers from before KIP-447 cannot name a member, and rely on their transactional id for fencing.
        if from.transactional && from.is_anonymous() {
            return Ok(());
        }
        let member = self.members.get(from.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if !from.transactional && !member.is_classic() && !from.knows_member_epochs {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let stale = if member.is_classic() || from.transactional {
            ErrorCode::IllegalGeneration
        } else {
            ErrorCode::StaleMemberEpoch
        };
        fail_point!("ignore-generation", return Ok(()));
        if epoch == member.epoch {
            return Ok(());
        }
        if epoch < 0 || epoch > member.epoch || !owns_all_since(member, epoch, topics, cluster) {
            return Err(stale);
        }
        Ok(())
    }

    /// Checks the member epoch. Requests without a member, such as those of admin clients, are always
    /// accepted.
    pub(crate) fn validate_fetch(&self, request: &FetchGroup<'_>) -> Result<(), ErrorCode> {
        let member_id = request.member_id.unwrap_or_default();
        if member_id.is_empty() && request.member_epoch < 0 {
            return Ok(());
        }
        let member = self.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if request.member_epoch == member.epoch {
            return Ok(());
        }
        Err(if member.is_classic() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch })
    }

    /// The start of retention for offsets of unsubscribed topics (KIP-211); `None` during a rebalance.
    #[must_use]
    pub(crate) fn expiry_base(&self) -> Option<ExpiryBase> {
        (self.members.is_empty() || !self.needs_target())
            .then_some(ExpiryBase::Since(self.assignment_timestamp_ms))
    }
}

/// True if all of these partitions were assigned to the member at or before `epoch`.
fn owns_all_since(member: &Member, epoch: i32, topics: &[CommitTopic<'_>], cluster: &dyn Topics) -> bool {
    topics.iter().all(|topic| {
        let named = || cluster.by_name(topic.name).map(|known| known.id);
        let id = if topic.topic_id.is_zero() { named() } else { Some(topic.topic_id) };
        let had =
            |partition| id.and_then(|id| member.epoch_of(id, partition)).is_some_and(|since| since <= epoch);
        topic.partitions.iter().all(|partition| had(partition.partition))
    })
}
