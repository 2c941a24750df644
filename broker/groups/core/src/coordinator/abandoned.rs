//! Decides which groups are abandoned, and which of them give way when memory is short.
//!
//! A group is abandoned once it has no members and all its offsets are stale, which is when Kafka would have deleted
//! it. It keeps its offsets until their memory is needed. Share groups have no offsets, and are never abandoned.

use super::{Group, RequestContext, Shard};
use crate::CoordinatorConfig;
use crate::context::CoordinatorResult;
use ottla_types::TimestampMs;
use ottla_types::share::REDRIVE_GROUP_SUFFIX;
use std::sync::Arc;

/// A group that may give way.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AbandonedGroup {
    /// The wall-clock time at which it became abandoned.
    pub since_ms: TimestampMs,
    pub id: Arc<str>,
    pub bytes: usize,
}

/// False if no time and no shortage may delete the group's offsets. A redrive without its progress would run jobs
/// again that have succeeded.
pub(super) fn is_removable(group_id: &str, config: &CoordinatorConfig) -> bool {
    !config.is_cleanup_paused && !group_id.ends_with(REDRIVE_GROUP_SUFFIX)
}

/// The groups that were abandoned first, and just enough of them to free `bytes`.
#[must_use]
pub fn oldest_groups(mut groups: Vec<AbandonedGroup>, bytes: usize) -> Vec<AbandonedGroup> {
    groups.sort_unstable();
    let mut freed_bytes = 0;
    groups.retain(|group| {
        let is_needed = freed_bytes < bytes;
        freed_bytes += group.bytes;
        is_needed
    });
    groups
}

impl Shard {
    /// Lets groups become abandoned as time passes.
    pub fn observe_wall_clock(&mut self, wall_ms: TimestampMs) {
        self.memory.is_estimate |= wall_ms < self.wall_ms || wall_ms >= self.memory.next_abandoned_ms;
        self.wall_ms = wall_ms;
    }

    /// The time from which the group is abandoned; `None` while it is in use. A time in the future is a lower bound.
    pub(super) fn abandoned_from_ms(&self, id: &str, group: &Group) -> Option<TimestampMs> {
        if !group.is_deletable() || self.offsets.has_open_transactions(id) {
            return None;
        }
        let retention = group.retention(&self.settings.broker)?;
        let offsets = self.offsets.group(id)?.values().flat_map(|partitions| partitions.values());
        let mut from_ms = TimestampMs::MIN;
        for committed in offsets {
            from_ms = from_ms.max(retention.end_ms(committed));
            if from_ms > self.wall_ms {
                break;
            }
        }
        Some(from_ms)
    }

    /// Like [`Self::abandoned_from_ms`], but `None` for a group that must be kept.
    pub(super) fn gives_way_from_ms(&self, id: &str, group: &Group) -> Option<TimestampMs> {
        if self.active && is_removable(id, &self.settings.broker) {
            self.abandoned_from_ms(id, group)
        } else {
            None
        }
    }

    /// The groups that may give way now.
    pub fn abandoned_groups(&self) -> impl Iterator<Item = AbandonedGroup> {
        self.groups.iter().filter_map(|(id, group)| {
            let since_ms = self.gives_way_from_ms(id, group).filter(|from_ms| *from_ms <= self.wall_ms)?;
            let bytes = self.stored_group_bytes(id) + group.memory_bytes();
            Some(AbandonedGroup { since_ms, id: Arc::clone(id), bytes })
        })
    }

    /// Deletes those of `groups` that have not been used since they were listed, and replies with them.
    pub fn give_way(
        &mut self,
        request_ctx: RequestContext<'_>,
        groups: &[AbandonedGroup],
    ) -> CoordinatorResult<Vec<AbandonedGroup>> {
        let is_unchanged = |listed: &&AbandonedGroup| {
            let group = self.groups.get(&listed.id);
            group.and_then(|group| self.gives_way_from_ms(&listed.id, group)) == Some(listed.since_ms)
        };
        let reply: Vec<_> = groups.iter().filter(is_unchanged).cloned().collect();
        let ids: Vec<&str> = reply.iter().map(|group| &*group.id).collect();
        let CoordinatorResult { records, append, atomic, reply: _ } = self.delete_groups(request_ctx, &ids);
        CoordinatorResult { records, append, atomic, reply }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::{Harness, beats, joiner, joins};
    use crate::offsets::Committer;
    use ottla_metadata::memory::{Ledger, Use};
    use ottla_types::{ErrorCode, ProducerId};

    const DAY_MS: u64 = 86_400_000;

    fn harness(expires_stale_offsets: bool) -> Harness {
        let mut harness = Harness::new(|settings| settings.expires_stale_offsets = expires_stale_offsets);
        harness.topics.set("topic", 1);
        harness
    }

    fn pass(harness: &mut Harness, ms: u64) {
        harness.advance(ms);
        harness.shard.observe_wall_clock(harness.at().wall_ms);
        harness.shard.measure_memory();
    }

    fn oldest(harness: &Harness, bytes: usize) -> Vec<AbandonedGroup> {
        oldest_groups(harness.shard.abandoned_groups().collect(), bytes)
    }

    fn ids(groups: &[AbandonedGroup]) -> Vec<&str> {
        groups.iter().map(|group| &*group.id).collect()
    }

    #[test]
    fn groups_of_every_kind_keep_their_offsets_by_default() {
        let mut harness = harness(false);
        for group in ["standalone", "classic", "g"] {
            harness.commit(group, "", -1, 5);
        }
        let member = harness.joined(joiner("classic", ""));
        harness.leave("classic", &[(&member.member_id, None)]);
        harness.beat(&joins("m", &["topic"])).unwrap();
        harness.beat(&beats("m", -1)).unwrap();
        pass(&mut harness, 7 * DAY_MS - 1);
        assert_eq!(oldest(&harness, usize::MAX), []);
        pass(&mut harness, 30 * DAY_MS);
        harness.reload();
        assert_eq!(["standalone", "classic", "g"].map(|group| harness.committed(group)), [5; 3]);
        assert_eq!(ids(&oldest(&harness, usize::MAX)), ["classic", "g", "standalone"]);
    }

    #[test]
    fn the_progress_of_a_redrive_neither_expires_nor_gives_way() {
        for expires_stale_offsets in [false, true] {
            let mut harness = harness(expires_stale_offsets);
            harness.commit("pay.redrive", "", -1, 5);
            pass(&mut harness, 30 * DAY_MS);
            assert_eq!(harness.committed("pay.redrive"), 5);
            assert_eq!(oldest(&harness, usize::MAX), []);
            assert!(harness.shard.observe().all(|group| group.is_abandoned()), "it raises no alert");
        }
    }

    #[test]
    fn the_oldest_groups_give_way_unless_they_have_returned() {
        let mut harness = harness(false);
        for group in ["z", "committed", "joined", "pending", "y", "a", "recent"] {
            harness.commit(group, "", -1, 5);
            pass(&mut harness, DAY_MS);
        }
        pass(&mut harness, 5 * DAY_MS);
        let listed = oldest(&harness, usize::MAX);
        assert_eq!(ids(&listed), ["z", "committed", "joined", "pending", "y", "a"]);
        let chosen = oldest(&harness, listed[..4].iter().map(|group| group.bytes).sum::<usize>() + 1);
        harness.commit("committed", "", -1, 6);
        harness.joined(joiner("joined", ""));
        let from = Committer {
            member_id: "",
            group_instance_id: None,
            generation_id_or_member_epoch: -1,
            transactional: true,
            knows_member_epochs: true,
        };
        assert_eq!(harness.commit_as("pending", from, ("topic", 0, 6), ProducerId(1)), ErrorCode::None);
        assert_eq!(ids(&harness.call(|shard, call| shard.give_way(call, &chosen))), ["z", "y"]);
        harness.reload();
        let kept: Vec<_> = harness.shard.observe().map(|group| group.group_id.to_string()).collect();
        assert_eq!(kept, ["a", "committed", "joined", "pending", "recent"]);
    }

    #[test]
    fn nothing_gives_way_while_cleanup_is_paused() {
        let mut harness = Harness::new(|settings| settings.is_cleanup_paused = true);
        harness.commit("g", "", -1, 5);
        pass(&mut harness, 30 * DAY_MS);
        assert_eq!(oldest(&harness, usize::MAX), []);
    }

    #[test]
    fn a_full_coordinator_admits_new_groups_once_others_are_abandoned() {
        let mut harness = harness(false);
        let ledger = Arc::new(Ledger::new(1 << 20, 1 << 19));
        harness.shard = std::mem::take(&mut harness.shard).with_memory(ledger.clone());
        assert!((0..1_000).any(|number| harness.commit(&format!("g{number}"), "", -1, 1) != ErrorCode::None));
        pass(&mut harness, 6 * DAY_MS);
        assert_eq!(harness.commit("a-new-group", "", -1, 1), ErrorCode::InvalidCommitOffsetSize);
        pass(&mut harness, DAY_MS);
        assert_eq!((ledger.used_bytes(Use::Offsets), ledger.abandoned_excess_bytes()), (0, 0));
        assert_eq!(harness.commit("a-new-group", "", -1, 1), ErrorCode::None);
        let chosen = oldest(&harness, ledger.abandoned_excess_bytes());
        assert_eq!(ids(&harness.call(|shard, call| shard.give_way(call, &chosen))), ["g0"]);
        harness.shard.measure_memory();
        assert_eq!(ledger.abandoned_excess_bytes(), 0);
    }
}
