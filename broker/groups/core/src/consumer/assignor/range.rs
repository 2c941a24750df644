//! The range assignor gives each subscriber a contiguous range of a topic's partitions, ordered by instance
//! id or member id. Topics with the same subscribers and partition count are therefore co-partitioned.

use super::{MemberSpec, Partitions, TopicSpecs};

/// Computes the target of every member, in the order of `members`.
pub(super) fn assign(members: &[MemberSpec], topics: &TopicSpecs) -> Vec<Partitions> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|at| {
        let member = &members[*at];
        (member.instance_id.as_ref().unwrap_or(&member.id), &member.id)
    });
    let mut targets = vec![Partitions::new(); members.len()];
    for (topic_id, subscribers) in &super::subscribers(members, order, topics) {
        let topic = &topics[topic_id];
        let count = i32::try_from(subscribers.len()).unwrap_or(i32::MAX);
        let (share, extra) = (topic.partitions / count, topic.partitions % count);
        let mut next = 0;
        for (rank, &member) in (0..count.min(topic.partitions)).zip(subscribers.iter()) {
            let end = next + share + i32::from(rank < extra);
            targets[member].insert(*topic_id, (next..end).collect());
            next = end;
        }
    }
    targets
}
