//! Read-only views of a shard for metrics and diagnostics.

use super::{Group, GroupType, Shard};
use crate::context::Counters;
use crate::offsets::{Committed, Topics};
use ottla_metadata::Image;
use ottla_metadata::diagnostics::MemberName;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// Counts over all groups of a shard.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Stats {
    /// Groups by type and state.
    pub groups: BTreeMap<(GroupType, &'static str), usize>,
    /// The number of committed offsets.
    pub offsets: usize,
    pub members: usize,
    pub counters: Counters,
}

impl Stats {
    /// Adds the counts of another shard.
    pub fn add(&mut self, other: &Self) {
        for (kind, count) in &other.groups {
            *self.groups.entry(*kind).or_default() += count;
        }
        self.offsets += other.offsets;
        self.members += other.members;
        self.counters.add(&other.counters);
    }
}

/// The data behind one group's metrics.
#[derive(Debug, Clone, Copy)]
pub struct GroupSummary<'a> {
    pub group_id: &'a Arc<str>,
    pub group_type: GroupType,
    pub state: &'static str,
    pub members: usize,
    pub offsets: Option<&'a Topics>,
    group: &'a Group,
    shard: &'a Shard,
}

impl<'a> GroupSummary<'a> {
    /// True if the group has no members, and has used none of its offsets for the retention time.
    #[must_use]
    pub fn is_abandoned(&self) -> bool {
        let from_ms = self.shard.abandoned_from_ms(self.group_id, self.group);
        from_ms.is_some_and(|from_ms| from_ms <= self.shard.wall_ms)
    }

    /// True if the group has not used one of its offsets for the retention time.
    #[must_use]
    pub fn is_stale(&self, topic: &str, committed: &Committed) -> bool {
        let retention = self.group.retention(&self.shard.settings.broker);
        retention.is_some_and(|retention| retention.end_ms(committed) <= self.shard.wall_ms)
            && !self.group.is_subscribed_to(topic)
    }

    /// The topics that a running consumer group reads; `None` without members, or while they are unknown.
    #[must_use]
    pub fn subscription(&self) -> Option<BTreeSet<&'a Arc<str>>> {
        let topics = match self.group {
            Group::Classic(group) => group.subscribed_topics()?.iter().collect(),
            Group::Consumer(group) => group.subscribed_topics(),
            Group::Share(_) => return None,
        };
        // The first members of a classic group have no subscription until their rebalance ends.
        Some(topics).filter(|topics| self.members > 0 && !topics.is_empty())
    }

    /// The topics in which a share group has partitions. Other groups have none.
    #[must_use]
    pub fn queue_topics<'i>(&self, image: &'i Image) -> Vec<&'i Arc<str>> {
        let Group::Share(group) = self.group else { return Vec::new() };
        group.state.initialized.keys().filter_map(|id| Some(&image.topic(*id)?.name)).collect()
    }

    /// Like [`Self::subscription`], but also for a share group, and empty without members.
    #[must_use]
    pub fn topics_in_use(&self, image: &Image) -> BTreeSet<Arc<str>> {
        let of_queue = self.queue_topics(image).into_iter().filter(|_| self.members > 0);
        self.subscription().into_iter().flatten().chain(of_queue).cloned().collect()
    }
}

impl Shard {
    #[must_use]
    pub fn stats(&self) -> Stats {
        let mut stats = Stats { offsets: self.offsets.count(), counters: self.counters, ..Stats::default() };
        for group in self.groups.values() {
            *stats.groups.entry((group.group_type(), group.state_name())).or_default() += 1;
            stats.members += group.member_count();
        }
        stats
    }

    /// True if a rebalance of the group can take milliseconds, so that it should not run on a network thread.
    #[must_use]
    pub fn is_large(&self, group_id: &str) -> bool {
        self.groups.get(group_id).is_some_and(Group::is_large)
    }

    /// The members that block a rebalance, each with its group id and its generation or member epoch.
    pub fn awaited_members(&self) -> impl Iterator<Item = (&Arc<str>, MemberName, i32)> {
        self.groups.iter().filter(|_| self.active).flat_map(|(id, group)| {
            group.awaited_members().into_iter().map(move |(member, epoch)| (id, member, epoch))
        })
    }

    /// Iterates over the groups in id order. Yields nothing while the shard is loading.
    pub fn observe(&self) -> impl Iterator<Item = GroupSummary<'_>> {
        self.observe_from("")
    }

    /// Like [`Self::observe`], from the group `first_id` on.
    pub fn observe_from<'a>(&'a self, first_id: &str) -> impl Iterator<Item = GroupSummary<'a>> + use<'a> {
        let groups = self.groups.range::<str, _>((Bound::Included(first_id), Bound::Unbounded));
        groups.filter(|_| self.active).map(|(group_id, group)| GroupSummary {
            group_id,
            group_type: group.group_type(),
            state: group.state_name(),
            members: group.member_count(),
            offsets: self.offsets.group(group_id),
            group,
            shard: self,
        })
    }
}
