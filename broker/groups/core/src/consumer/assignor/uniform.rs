//! The uniform assignor optimizes for balance first, stickiness second and rack locality third.
//!
//! 1. Members retain their partitions of topics that they still subscribe to.
//! 2. Each remaining partition is assigned to the least loaded subscriber, preferably in a replica's rack.
//! 3. If subscriptions differ, partitions move along chains of members towards any member that has at least
//!    two fewer.
//!
//! With homogeneous subscriptions, partition counts differ by at most one.

use super::shares::even_shares;
use super::{MemberSpec, Partitions, TopicSpecs};
use ottla_types::TopicId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

struct Plan<'a> {
    members: &'a [MemberSpec],
    targets: Vec<Partitions>,
    counts: Vec<usize>,
    subscribers: BTreeMap<TopicId, Arc<Vec<usize>>>,
}

/// Computes the target of every member, in the order of `members`.
pub(super) fn assign(members: &[MemberSpec], topics: &TopicSpecs) -> Vec<Partitions> {
    let subscribers = super::subscribers(members, (0..members.len()).collect(), topics);
    let targets = vec![Partitions::new(); members.len()];
    let mut plan = Plan { members, targets, counts: vec![0; members.len()], subscribers };
    let homogeneous = super::is_homogeneous(members);
    let unassigned = plan.retain_current(topics, homogeneous);
    plan.assign_remaining(topics, unassigned);
    if !homogeneous {
        plan.balance();
    }
    plan.targets
}

impl Plan<'_> {
    fn add(&mut self, member: usize, topic: TopicId, partition: i32) {
        self.targets[member].entry(topic).or_default().insert(partition);
        self.counts[member] += 1;
    }

    /// Retains existing assignments, capped at the quota if subscriptions are homogeneous. Returns the
    /// unassigned partitions.
    fn retain_current(&mut self, topics: &TopicSpecs, homogeneous: bool) -> Vec<(TopicId, i32)> {
        let of_topic = |topic: &TopicId| topics.get(topic).map_or(0, |topic| topic.partitions);
        let mut unassigned: BTreeSet<(TopicId, i32)> = BTreeSet::new();
        for topic in self.subscribers.keys() {
            unassigned.extend((0..of_topic(topic)).map(|partition| (*topic, partition)));
        }
        let (quota, mut extra) = match (homogeneous, self.members.len()) {
            (true, count) if count > 0 => (unassigned.len() / count, unassigned.len() % count),
            _ => (usize::MAX, 0),
        };
        // The most loaded members get the larger quotas, where each extra partition saves a move.
        let mut order: Vec<usize> = (0..self.members.len()).collect();
        let has = |index: &usize| self.members[*index].current.values().map(BTreeSet::len).sum::<usize>();
        order.sort_by_key(|index| Reverse(has(index)));
        for index in order {
            let member = &self.members[index];
            let mut remaining = quota;
            // Rack-local partitions sort first, so they are revoked last.
            let mut current: Vec<(bool, TopicId, i32)> = Vec::new();
            for (topic, partitions) in
                member.current.iter().filter(|(topic, _)| member.topics.contains(topic))
            {
                let is_local = |partition| {
                    topics.get(topic).is_some_and(|spec| spec.is_in_rack(partition, member.rack_id.as_ref()))
                };
                current
                    .extend(partitions.iter().map(|partition| (!is_local(*partition), *topic, *partition)));
            }
            current.sort_unstable();
            for (_, topic, partition) in current {
                if !unassigned.contains(&(topic, partition)) {
                    continue;
                }
                if remaining == 0 {
                    if extra == 0 || self.counts[index] > quota {
                        break;
                    }
                    extra -= 1;
                    remaining = 1;
                }
                remaining -= 1;
                unassigned.remove(&(topic, partition));
                self.add(index, topic, partition);
            }
        }
        unassigned.into_iter().collect()
    }

    /// Assigns partitions to rack-local members up to their quota, and the rest to the least loaded
    /// subscriber.
    fn assign_remaining(&mut self, topics: &TopicSpecs, mut unassigned: Vec<(TopicId, i32)>) {
        if topics.values().any(|topic| !topic.racks.is_empty()) {
            unassigned = self.assign_rack_local(topics, unassigned);
        }
        // Topics with few subscribers are the most constrained, so assign them first.
        unassigned.sort_by_key(|(topic, partition)| (self.subscribers[topic].len(), *topic, *partition));
        // Consecutive topics with the same subscribers reuse one queue, which is ordered by load.
        let mut queue: BTreeSet<(usize, usize)> = BTreeSet::new();
        let mut queue_of = None;
        for (topic, partition) in unassigned {
            let subscribers = &self.subscribers[&topic];
            if queue_of.as_ref() != Some(subscribers) {
                queue = subscribers.iter().map(|index| (self.counts[*index], *index)).collect();
                queue_of = Some(Arc::clone(subscribers));
            }
            if let Some((count, index)) = queue.pop_first() {
                queue.insert((count + 1, index));
                self.add(index, topic, partition);
            }
        }
    }

    /// Assigns partitions to rack-local members that are below their quota. Returns the remaining partitions.
    fn assign_rack_local(
        &mut self,
        topics: &TopicSpecs,
        unassigned: Vec<(TopicId, i32)>,
    ) -> Vec<(TopicId, i32)> {
        let quota = (unassigned.len() + self.counts.iter().sum::<usize>()) / self.members.len().max(1);
        let mut rest = Vec::new();
        for (topic, partition) in unassigned {
            let is_local = |index: &usize| {
                let rack_id = self.members[*index].rack_id.as_ref();
                topics.get(&topic).is_some_and(|spec| spec.is_in_rack(partition, rack_id))
            };
            let subscribers = self.subscribers[&topic].iter().copied();
            let least = subscribers.filter(is_local).min_by_key(|index| (self.counts[*index], *index));
            match least {
                Some(index) if self.counts[index] < quota => self.add(index, topic, partition),
                _ => rest.push((topic, partition)),
            }
        }
        rest
    }

    /// Moves as many partitions of each topic as the balance needs. A member gives up those first that it has never
    /// owned.
    fn balance(&mut self) {
        let shares = even_shares(self.members, &self.subscribers, &self.targets);
        let mut released: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
        for ((target, member), shares) in self.targets.iter_mut().zip(self.members).zip(&shares) {
            target.retain(|topic, partitions| {
                let share = shares.get(topic).copied().unwrap_or(0);
                if partitions.len() > share {
                    let mut ordered = Vec::from_iter(std::mem::take(partitions));
                    let owned = member.current.get(topic);
                    ordered.sort_by_key(|partition| !owned.is_some_and(|owned| owned.contains(partition)));
                    released.entry(*topic).or_default().extend(ordered.drain(share..));
                    partitions.extend(ordered);
                }
                share > 0
            });
        }
        for (target, shares) in self.targets.iter_mut().zip(shares) {
            for (topic, share) in shares {
                let (partitions, free) =
                    (target.entry(topic).or_default(), released.entry(topic).or_default());
                partitions.extend(free.drain(free.len() - (share - partitions.len())..));
            }
        }
        assert!(released.values().all(Vec::is_empty), "a partition has lost its owner");
    }
}
