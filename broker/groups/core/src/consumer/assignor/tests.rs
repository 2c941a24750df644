//! Properties of the assignors.

use super::{MemberSpec, Partitions, TopicSpec, TopicSpecs, assign};
use crate::harness::topic_id;
use crate::settings::AssignorName;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn topics(sizes: &[i32]) -> TopicSpecs {
    let spec = |(at, partitions): (usize, &i32)| {
        (topic_id(&format!("t{at}")), TopicSpec { partitions: *partitions, racks: Vec::new() })
    };
    sizes.iter().enumerate().map(spec).collect()
}

fn member(id: usize, subscribed: &BTreeSet<usize>) -> MemberSpec {
    MemberSpec {
        id: format!("m{id:03}").into(),
        instance_id: None,
        rack_id: None,
        topics: Arc::new(subscribed.iter().map(|at| topic_id(&format!("t{at}"))).collect()),
        current: Arc::default(),
    }
}

fn count(target: &Partitions) -> usize {
    target.values().map(BTreeSet::len).sum()
}

/// Asserts that every partition of a subscribed topic is assigned to exactly one subscriber.
fn assert_covered(members: &[MemberSpec], topics: &TopicSpecs, targets: &[Partitions]) {
    let mut owners = BTreeMap::new();
    for (member, target) in members.iter().zip(targets) {
        for (topic, partitions) in target {
            assert!(member.topics.contains(topic), "{} does not subscribe", member.id);
            for partition in partitions {
                assert!(owners.insert((*topic, *partition), &member.id).is_none(), "two owners");
            }
        }
    }
    let subscribed: BTreeSet<_> = members.iter().flat_map(|member| member.topics.iter()).collect();
    let all = topics.iter().filter(|(topic, _)| subscribed.contains(topic));
    let all: usize = all.map(|(_, topic)| usize::try_from(topic.partitions).unwrap()).sum();
    assert_eq!(owners.len(), all, "nothing is left over");
}

/// Asserts that no single move would improve the balance.
fn assert_balanced(members: &[MemberSpec], targets: &[Partitions]) {
    for (giver, target) in targets.iter().enumerate() {
        for topic in target.keys() {
            for (taker, other) in members.iter().enumerate() {
                if other.topics.contains(topic) {
                    assert!(
                        count(&targets[giver]) <= count(&targets[taker]) + 1,
                        "{} has {}, {} has {}",
                        members[giver].id,
                        count(&targets[giver]),
                        other.id,
                        count(&targets[taker]),
                    );
                }
            }
        }
    }
}

fn moved(before: &[MemberSpec], targets: &[Partitions]) -> usize {
    let kept = |(member, target): (&MemberSpec, &Partitions)| {
        let kept = |(topic, now): (_, &BTreeSet<i32>)| {
            member.current.get(topic).map_or(0, |before| before.intersection(now).count())
        };
        target.iter().map(kept).sum::<usize>()
    };
    let before_all: usize = before.iter().map(|member| count(&member.current)).sum();
    before_all - before.iter().zip(targets).map(kept).sum::<usize>()
}

fn converge(assignor: AssignorName, members: &mut [MemberSpec], topics: &TopicSpecs) -> Vec<Partitions> {
    let targets = assign(assignor, members, topics);
    assert_covered(members, topics, &targets);
    for (member, target) in members.iter_mut().zip(&targets) {
        member.current = Arc::new(target.clone());
    }
    targets
}

fn subscriptions() -> impl Strategy<Value = Vec<BTreeSet<usize>>> {
    prop::collection::vec(prop::collection::btree_set(0..4_usize, 1..4), 1..8)
}

proptest! {
    #[test]
    fn uniform_is_balanced_and_complete_for_any_subscriptions(
        sizes in prop::collection::vec(0..12_i32, 4),
        subscriptions in subscriptions(),
    ) {
        let topics = topics(&sizes);
        let mut members: Vec<_> = subscriptions.iter().enumerate().map(|(id, s)| member(id, s)).collect();
        let targets = converge(AssignorName::Uniform, &mut members, &topics);
        assert_balanced(&members, &targets);
        prop_assert_eq!(converge(AssignorName::Uniform, &mut members, &topics), targets, "nothing moves by itself");
    }

    #[test]
    fn uniform_moves_only_what_balance_needs_when_a_member_joins(
        partitions in 1..60_i32,
        count_before in 1..12_usize,
    ) {
        let topics = topics(&[partitions]);
        let all = BTreeSet::from([0]);
        let mut members: Vec<_> = (0..count_before).map(|id| member(id, &all)).collect();
        converge(AssignorName::Uniform, &mut members, &topics);
        members.push(member(count_before, &all));
        let targets = assign(AssignorName::Uniform, &members, &topics);
        assert_covered(&members, &topics, &targets);
        assert_balanced(&members, &targets);
        prop_assert_eq!(moved(&members, &targets), count(&targets[count_before]), "only the newcomer receives");
    }

    #[test]
    fn uniform_moves_only_the_partitions_of_a_leaving_member(
        partitions in 1..60_i32,
        count_before in 2..12_usize,
        leaving in any::<prop::sample::Index>(),
    ) {
        let topics = topics(&[partitions, 7]);
        let all = BTreeSet::from([0, 1]);
        let mut members: Vec<_> = (0..count_before).map(|id| member(id, &all)).collect();
        converge(AssignorName::Uniform, &mut members, &topics);
        members.remove(leaving.index(count_before));
        let targets = assign(AssignorName::Uniform, &members, &topics);
        assert_covered(&members, &topics, &targets);
        assert_balanced(&members, &targets);
        prop_assert_eq!(moved(&members, &targets), 0);
    }

    #[test]
    fn any_history_of_changes_stays_complete_and_balanced(
        sizes in prop::collection::vec(1..9_i32, 4),
        history in prop::collection::vec(subscriptions(), 1..6),
    ) {
        let mut topics = topics(&sizes);
        let mut members: Vec<MemberSpec> = Vec::new();
        for (round, subscriptions) in history.iter().enumerate() {
            members.truncate(subscriptions.len());
            for (id, subscribed) in subscriptions.iter().enumerate() {
                let current = members.get(id).map(|member| Arc::clone(&member.current)).unwrap_or_default();
                let next = MemberSpec { current, ..member(id, subscribed) };
                if id < members.len() { members[id] = next } else { members.push(next) }
            }
            if let Some(topic) = topics.values_mut().nth(round % 4) {
                topic.partitions += 2;
            }
            let targets = converge(AssignorName::Uniform, &mut members, &topics);
            assert_balanced(&members, &targets);
        }
    }

    #[test]
    fn range_is_complete_and_keeps_equal_partitions_together(
        partitions in 1..40_i32,
        members in 1..10_usize,
    ) {
        let topics = topics(&[partitions, partitions]);
        let all = BTreeSet::from([0, 1]);
        let mut members: Vec<_> = (0..members).map(|id| member(id, &all)).collect();
        for target in converge(AssignorName::Range, &mut members, &topics) {
            let parts: Vec<_> = target.values().collect();
            prop_assert!(parts.is_empty() || parts[0] == parts[1]);
            for part in parts {
                let (first, last) = (part.first().unwrap(), part.last().unwrap());
                prop_assert_eq!(part.len(), usize::try_from(last - first + 1).unwrap(), "consecutive");
            }
        }
    }
}

#[test]
fn a_chain_of_members_evens_out() {
    // Member m0 subscribes to t0, m2 to t2, and m1 to both.
    let topics = topics(&[3, 0, 3]);
    let mut members = vec![
        member(0, &BTreeSet::from([0])),
        member(1, &BTreeSet::from([0, 2])),
        member(2, &BTreeSet::from([2])),
    ];
    members[1].current = Arc::new(BTreeMap::from([(topic_id("t0"), BTreeSet::from([0, 1, 2]))]));
    members[2].current = Arc::new(BTreeMap::from([(topic_id("t2"), BTreeSet::from([0, 1, 2]))]));
    let targets = assign(AssignorName::Uniform, &members, &topics);
    assert_eq!(targets.iter().map(count).collect::<Vec<_>>(), [2, 2, 2]);
}

#[test]
fn uniform_prefers_rack_local_members() {
    let racks = |rack: &str| vec![Arc::from(rack)];
    let spec = TopicSpec { partitions: 4, racks: vec![racks("b"), racks("b"), racks("a"), racks("a")] };
    let topics = TopicSpecs::from([(topic_id("t0"), spec)]);
    let mut members: Vec<_> = (0..2).map(|id| member(id, &BTreeSet::from([0]))).collect();
    members[0].rack_id = Some("a".into());
    members[1].rack_id = Some("b".into());
    let targets = assign(AssignorName::Uniform, &members, &topics);
    assert_eq!(targets[0][&topic_id("t0")], BTreeSet::from([2, 3]));
    assert_eq!(targets[1][&topic_id("t0")], BTreeSet::from([0, 1]));
}

#[test]
fn many_members_with_different_subscriptions_share_a_large_topic_and_move_no_more_than_they_must() {
    let topics = topics(&[10_000, 1_000]);
    let subscription = |id: usize| BTreeSet::from_iter(0..=id % 2);
    let mut members: Vec<_> = (0..1_000).map(|id| member(id, &subscription(id))).collect();
    members[0].current = Arc::new(BTreeMap::from([(topic_id("t0"), (0..10_000).collect())]));
    let targets = assign(AssignorName::Uniform, &members, &topics);
    assert_covered(&members, &topics, &targets);
    assert!(targets.iter().all(|target| count(target) == 11));
    assert_eq!(targets[0][&topic_id("t0")], (0..11).collect());
}
