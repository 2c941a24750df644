//! The `simple` assignor. Every member gets all partitions of its topics, so that none idles beside a backlog.
//!
//! Topics with the same subscribers form a pool. In a very large pool, the members get overlapping parts instead.

use super::Group;
use crate::Topics;
use crate::consumer::Partitions;
use ottla_types::TopicIdPartition;
use std::collections::BTreeMap;

/// Bounds the pairs of member and partition in a pool, each of which takes memory and the time of each fetch.
const MAX_PAIRS: usize = 16_384;
/// Beyond that bound, a partition still has this many members.
const MIN_MEMBERS: usize = 2;

/// Returns the target of each member, in their order.
pub(super) fn assign(group: &Group, topics: &dyn Topics) -> Vec<Partitions> {
    let members: Vec<_> = group.members.values().collect();
    let mut pools = BTreeMap::<Vec<usize>, Vec<TopicIdPartition>>::new();
    for (&topic_id, indexes) in &group.state.initialized {
        let Some(topic) = topics.by_id(topic_id) else { continue };
        let subscribers = (0..members.len())
            .filter(|at| members[*at].metadata.subscribed_topics.binary_search(&topic.name).is_ok());
        pools.entry(subscribers.collect()).or_default().extend(
            indexes.range(..topic.partitions).map(|&partition| TopicIdPartition { topic_id, partition }),
        );
    }
    let mut targets = vec![Partitions::new(); members.len()];
    for (subscribers, partitions) in pools.iter().filter(|(subscribers, _)| !subscribers.is_empty()) {
        for (rank, member) in subscribers.iter().enumerate() {
            for index in part_of(rank, subscribers.len(), partitions.len()) {
                let id = partitions[index];
                targets[*member].entry(id.topic_id).or_default().insert(id.partition);
            }
        }
    }
    targets
}

/// The parts begin at even distances on a ring of the partitions.
fn part_of(member: usize, members: usize, partitions: usize) -> impl Iterator<Item = usize> {
    let width = (MAX_PAIRS / members).max(MIN_MEMBERS * partitions.div_ceil(members)).min(partitions);
    (member * partitions / members..).take(width).map(move |index| index % partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fewest_members_of_a_partition(members: usize, partitions: usize) -> usize {
        let mut counts = vec![0; partitions];
        (0..members)
            .flat_map(|member| part_of(member, members, partitions))
            .for_each(|index| counts[index] += 1);
        counts.into_iter().min().unwrap()
    }

    #[test]
    fn every_member_has_all_partitions_up_to_the_bound_and_the_parts_overlap_beyond_it() {
        for (members, partitions, expected) in
            [(1, 30_000, 1), (6, 6, 6), (200, 81, 200), (16, 1_000, 16), (200, 1_000, 16), (7, 30_000, 2)]
        {
            assert_eq!(fewest_members_of_a_partition(members, partitions), expected);
        }
    }
}
