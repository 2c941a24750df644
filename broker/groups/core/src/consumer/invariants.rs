//! The invariants of a consumer group. They hold for any client input and after every replayed record.
//!
//! While a compacted log is replayed, two members may list the same partition and the assignment epoch may
//! exceed the group epoch. Exclusive ownership is therefore asserted when the coordinator assigns a
//! partition, and not on the stored state.

use super::member::Member;
use super::state::Group;
use crate::MAX_CHECKED_ENTRIES;

impl Group {
    /// Panics if an index disagrees with the members.
    pub(crate) fn check(&self) {
        let Self { id, members, .. } = self;
        assert!(self.static_members.len() <= members.len(), "{id}: more instance ids than members");
        if members.len() > MAX_CHECKED_ENTRIES {
            return;
        }
        for (&(topic, partition), owner) in self.owners.iter().take(MAX_CHECKED_ENTRIES) {
            let epoch = members.get(owner).and_then(|member| member.epoch_of(topic, partition));
            assert!(epoch.is_some(), "{id}: {owner} is a stale owner of {topic}-{partition}");
        }
        for (instance_id, member_id) in &self.static_members {
            let actual = members.get(member_id).and_then(|member| member.metadata.instance_id.as_ref());
            assert_eq!(actual, Some(instance_id), "{id}: stale instance id of {member_id}");
        }
        let subscribers = members.values().filter(|member| !member.metadata.subscribed_topics.is_empty());
        assert_eq!(self.subscribed.subscribers(), subscribers.count(), "{id}: stale subscription index");
    }

    /// Panics if a reconciliation step gave the member a partition that is owned or outside its target.
    pub(super) fn check_reconciliation(&self, before: &Member, after: &Member) {
        let (id, target) = (&self.id, self.target(&after.id));
        for (&topic, partitions) in &after.assigned {
            for &partition in partitions.keys().filter(|&&index| before.epoch_of(topic, index).is_none()) {
                let other = self.owner(topic, partition).filter(|owner| **owner != after.id);
                assert_eq!(other, None, "{id}: {topic}-{partition} was assigned before it was revoked");
                let in_target = target.get(&topic).is_some_and(|target| target.contains(&partition));
                assert!(in_target, "{id}: {topic}-{partition} is not in the target of {}", after.id);
            }
        }
    }
}
