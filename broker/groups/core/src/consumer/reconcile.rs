//! Moves one member towards its target assignment (Kafka's `CurrentAssignmentBuilder`).
//!
//! Invariants: a partition is assigned only if it has no owner, and it is released only after the member has
//! acknowledged the revocation.

use super::member::{Member, MemberState, OwnedPartitions};
use super::request::Partitions;
use crate::context::Refusal;
use ottla_types::{ErrorCode, TopicId};
use std::collections::BTreeSet;

pub(super) struct Reconciliation<'a> {
    pub(super) target_epoch: i32,
    pub(super) target: &'a Partitions,
    /// Set while the target is outdated, so that partitions of unsubscribed topics are revoked immediately.
    pub(super) subscribed: Option<&'a BTreeSet<TopicId>>,
    /// The partitions that the member reported as owned; `None` if the request omits them.
    pub(super) owned: Option<&'a Partitions>,
    /// Returns true if another member owns the partition.
    pub(super) is_held: &'a dyn Fn(TopicId, i32) -> bool,
}

impl Reconciliation<'_> {
    /// Runs one reconciliation step. A member in an unknown state is fenced until it owns no partitions.
    pub(super) fn step(&self, member: &mut Member) -> Result<(), Refusal> {
        match member.state {
            MemberState::Stable if member.epoch == self.target_epoch && self.subscribed.is_none() => {}
            MemberState::Stable | MemberState::UnreleasedPartitions => self.advance(member, member.epoch),
            MemberState::UnrevokedPartitions => {
                if !self.still_owns(&member.pending_revocation) {
                    self.advance(member, member.epoch + 1);
                }
            }
            MemberState::Unknown => {
                if self.owned.is_none_or(|owned| !owned.is_empty()) {
                    let message = "The consumer group member is in a unknown state. \
                               The member must abandon all its partitions and rejoin.";
                    return Err(Refusal::new(ErrorCode::FencedMemberEpoch, message));
                }
                self.advance(member, self.target_epoch);
            }
        }
        Ok(())
    }

    fn still_owns(&self, revoked: &OwnedPartitions) -> bool {
        let Some(owned) = self.owned else { return true };
        let owns =
            |topic, partition| owned.get(topic).is_some_and(|own: &BTreeSet<i32>| own.contains(partition));
        revoked.iter().any(|(topic, partitions)| partitions.keys().any(|partition| owns(topic, partition)))
    }

    fn is_in_target(&self, topic: TopicId, partition: i32) -> bool {
        self.subscribed.is_none_or(|topics| topics.contains(&topic))
            && self.target.get(&topic).is_some_and(|partitions| partitions.contains(&partition))
    }

    fn advance(&self, member: &mut Member, revocation_epoch: i32) {
        let mut kept = OwnedPartitions::new();
        let mut revoked = OwnedPartitions::new();
        for (topic, partitions) in &member.assigned {
            for (partition, epoch) in partitions {
                let to = if self.is_in_target(*topic, *partition) { &mut kept } else { &mut revoked };
                to.entry(*topic).or_default().insert(*partition, *epoch);
            }
        }
        if !revoked.is_empty() && self.still_owns(&revoked) {
            member.state = MemberState::UnrevokedPartitions;
            member.advance(revocation_epoch);
            member.assigned = kept;
            member.pending_revocation = revoked;
            return;
        }
        let unreleased = self.assign_unowned(&mut kept, member);
        member.state = if unreleased { MemberState::UnreleasedPartitions } else { MemberState::Stable };
        member.advance(self.target_epoch);
        member.assigned = kept;
        member.pending_revocation = OwnedPartitions::new();
    }

    /// Assigns the target's unowned partitions. Returns true if another member still owns any of the rest.
    fn assign_unowned(&self, kept: &mut OwnedPartitions, member: &Member) -> bool {
        let mut unreleased = false;
        for (topic, partitions) in self.target {
            for partition in partitions {
                let has = kept.get(topic).is_some_and(|kept| kept.contains_key(partition));
                if has || !self.is_in_target(*topic, *partition) {
                    continue;
                }
                // A partition that this member has just revoked can be reassigned to it immediately.
                if member.epoch_of(*topic, *partition).is_none() && (self.is_held)(*topic, *partition) {
                    unreleased = true;
                } else {
                    kept.entry(*topic).or_default().insert(*partition, self.target_epoch);
                }
            }
        }
        unreleased
    }
}
