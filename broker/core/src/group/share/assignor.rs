//! The `simple` assignor. Topics with the same subscribers form a pool, in which every partition gets a member and
//! every member a partition. Pairs of the previous target are kept as far as the balance allows.

use super::{Group, each_partition};
use crate::group::Topics;
use crate::group::consumer::Partitions;
use ottla_types::TopicIdPartition;
use std::collections::BTreeMap;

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
        let previous = subscribers.iter().enumerate().flat_map(|(member, at)| {
            each_partition(&members[*at].target)
                .filter_map(move |id| Some((member, partitions.binary_search(&id).ok()?)))
        });
        for (member, partition) in pair(subscribers.len(), partitions.len(), previous.collect()) {
            let id = partitions[partition];
            targets[subscribers[member]].entry(id.topic_id).or_default().insert(id.partition);
        }
    }
    targets
}

/// Returns pairs of member and partition. All partitions get equally many members, so that none is served slower.
fn pair(members: usize, partitions: usize, previous: Vec<(usize, usize)>) -> Vec<(usize, usize)> {
    let swap = |pairs: Vec<(usize, usize)>| pairs.into_iter().map(|(a, b)| (b, a)).collect();
    if members <= partitions {
        return swap(spread(partitions, members, swap(previous)));
    }
    let (mut pairs, mut loads) = (spread(members, partitions, previous), vec![0; partitions]);
    pairs.iter().for_each(|(_, partition)| loads[*partition] += 1);
    let short = (0..partitions).filter(|partition| loads[*partition] < members.div_ceil(partitions));
    let mut donors = pairs.clone().into_iter().cycle();
    pairs.extend(
        short.filter_map(|partition| Some((donors.find(|(_, own)| *own != partition)?.0, partition))),
    );
    pairs
}

/// Puts each item into one bin, so that their loads differ by one at most. Returns pairs of item and bin.
fn spread(items: usize, bins: usize, previous: Vec<(usize, usize)>) -> Vec<(usize, usize)> {
    let (mut places, mut loads, mut extras) = (vec![None; items], vec![0; bins], items % bins);
    let mut enter = |bin: usize| {
        let is_extra = loads[bin] == items / bins && extras > 0;
        let fits = is_extra || loads[bin] < items / bins;
        extras -= usize::from(is_extra);
        loads[bin] += usize::from(fits);
        fits
    };
    for (item, bin) in previous {
        places[item] = places[item].or_else(|| enter(bin).then_some(bin));
    }
    let mut turn = (0..bins).cycle();
    let place =
        |(item, kept): (usize, Option<usize>)| Some((item, kept.or_else(|| turn.find(|bin| enter(*bin)))?));
    places.into_iter().enumerate().filter_map(place).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_member_has_work_and_every_partition_equally_many_members() {
        for partitions in 1..20 {
            let mut pairs = Vec::new();
            for members in 1..30 {
                pairs = pair(members, partitions, pairs);
                let distinct: BTreeSet<_> = pairs.iter().collect();
                assert!((0..members).all(|member| distinct.iter().any(|it| it.0 == member)));
                for partition in 0..partitions {
                    assert_eq!(
                        distinct.iter().filter(|it| it.1 == partition).count(),
                        members.div_ceil(partitions)
                    );
                }
            }
        }
    }

    #[test]
    fn a_new_member_moves_only_the_partitions_that_it_takes() {
        let before = pair(3, 12, Vec::new());
        let moved: Vec<_> = pair(4, 12, before.clone())
            .into_iter()
            .filter(|it| !before.contains(it))
            .map(|it| it.0)
            .collect();
        assert_eq!(moved, [3, 3, 3]);
    }
}
