//! Describes a consumer group for ConsumerGroupDescribe and for diagnostics.

use super::member::{Member, MemberState};
use super::request::{DescribedMember, GroupDescription, without_epochs};
use super::state::Group;
use crate::settings::AssignorName;
use ottla_metadata::diagnostics::MemberName;
use std::sync::Arc;

impl Group {
    /// The members that block others, because they are still revoking partitions or have not seen the new
    /// target.
    pub(crate) fn awaited_members(&self) -> Vec<(MemberName, i32)> {
        let waiting =
            self.members.values().filter(|member| member.state == MemberState::UnreleasedPartitions);
        let Some(epoch) = waiting.map(|member| member.epoch).max() else { return Vec::new() };
        let is_awaited = |member: &Member| {
            member.state == MemberState::UnrevokedPartitions
                || member.epoch < epoch && !member.assigned.is_empty()
        };
        self.members
            .values()
            .filter(|member| is_awaited(member))
            .map(|member| (member.name(), member.epoch))
            .collect()
    }

    #[must_use]
    pub fn describe(&self, assignors: &[AssignorName]) -> GroupDescription {
        let members = self.members.values().map(|member| DescribedMember {
            member_id: Arc::clone(&member.id),
            instance_id: member.metadata.instance_id.clone(),
            rack_id: member.metadata.rack_id.clone(),
            member_epoch: member.epoch,
            client_id: Arc::clone(&member.metadata.client_id),
            client_host: Arc::clone(&member.metadata.client_host),
            subscribed_topics: member.metadata.subscribed_topics.clone(),
            subscribed_regex: member.metadata.subscribed_regex.clone(),
            assignment: without_epochs(&member.assigned),
            target: self.target(&member.id).as_ref().clone(),
            is_classic: member.is_classic(),
        });
        GroupDescription {
            state: self.state().name(),
            group_epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor: self.preferred_assignor(assignors).name(),
            members: members.collect(),
        }
    }
}
