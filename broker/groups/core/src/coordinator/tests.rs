//! Accessors for a shard's internals, and tests that load a log written by Apache Kafka.

use super::{Group, Shard};
use crate::harness::{Harness, beats, joiner, joins};
use crate::records::tests::kafka_records;
use crate::records::{Record, ShareAssignment, ShareRecord, TargetValue};
use crate::{classic, consumer};
use bytes::Bytes;
use ottla_types::{ErrorCode, ProducerId};
use proptest::prelude::*;

pub(crate) fn classic_group<'a>(shard: &'a Shard, id: &str) -> &'a classic::Group {
    match shard.groups.get(id) {
        Some(Group::Classic(group)) => group,
        other => panic!("{id} is {other:?}"),
    }
}

pub(crate) fn find_classic_group<'a>(shard: &'a Shard, id: &str) -> Option<&'a classic::Group> {
    matches!(shard.groups.get(id), Some(Group::Classic(_))).then(|| classic_group(shard, id))
}

pub(crate) fn consumer_group<'a>(shard: &'a Shard, id: &str) -> &'a consumer::Group {
    match shard.groups.get(id) {
        Some(Group::Consumer(group)) => group,
        other => panic!("{id} is {other:?}"),
    }
}

pub(crate) fn is_consumer_group(shard: &Shard, id: &str) -> bool {
    matches!(shard.groups.get(id), Some(Group::Consumer(_)))
}

#[test]
fn a_share_group_whose_log_lacks_records_is_loaded_with_its_epochs_in_order() {
    let target = TargetValue { assignment_epoch: 7, assignment_timestamp_ms: 0 };
    let current = ShareAssignment { member_epoch: 9, ..ShareAssignment::default() };
    let mut harness = Harness::new(|_| {});
    for record in [ShareRecord::Target(Some(target)), ShareRecord::Current("m".into(), Some(current))] {
        let (key, value) = Record::Share("g".into(), record).encode();
        harness.log.push((key, value, ProducerId::NONE));
    }
    harness.reload();
    let Some(Group::Share(group)) = harness.shard.groups.get("g") else { panic!("g is no share group") };
    assert_eq!((group.epoch, group.assignment_epoch(), group.members["m"].current.member_epoch), (7, 7, 7));
}

/// The expected values are the state of Apache Kafka 4.3.1 when the log was captured.
#[test]
fn a_log_that_kafka_wrote_is_loaded() {
    let mut harness = Harness::new(|_| {});
    let record = |(key, value): (Vec<u8>, Option<Vec<u8>>)| {
        (Bytes::from(key), value.map(Bytes::from), ProducerId::NONE)
    };
    harness.log = kafka_records().into_iter().map(record).collect();
    harness.reload();
    let listed = harness.shard.list_groups(&super::ListFilter::default()).unwrap();
    let listed: Vec<_> =
        listed.iter().map(|group| (&*group.group_id, group.group_type.name(), group.state)).collect();
    let expected = [
        ("classic-group", "classic", "Empty"),
        ("moving-group", "classic", "Empty"),
        ("new-group", "consumer", "Empty"),
        ("tool-group", "classic", "Empty"),
    ];
    assert_eq!(listed, expected);
    let offsets = |group| {
        let topics =
            harness.shard.observe().find(|found| &**found.group_id == group).unwrap().offsets.unwrap();
        topics
            .values()
            .flat_map(|partitions| partitions.values().map(|known| known.value.offset))
            .collect::<Vec<_>>()
    };
    assert_eq!(offsets("classic-group"), [15, 15, 10, 10, 10]);
    assert_eq!(offsets("new-group"), [15, 15, 10, 10, 10]);
    assert_eq!(offsets("tool-group"), [0, 0, 0]);
    assert_eq!(classic_group(&harness.shard, "classic-group").generation_id(), 4);
    assert_eq!(consumer_group(&harness.shard, "new-group").epoch(), 6);
}

/// A broker can crash between any two batches, so every prefix must load consistently.
#[test]
fn every_prefix_of_a_log_that_kafka_wrote_is_loaded() {
    let records = kafka_records();
    for end in 0..=records.len() {
        let mut harness = Harness::new(|_| {});
        let record = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| {
            (Bytes::from(key.clone()), value.clone().map(Bytes::from), ProducerId::NONE)
        };
        harness.log = records[..end].iter().map(record).collect();
        harness.reload();
        for (id, group) in &harness.shard.groups {
            match group {
                Group::Classic(group) => group.check(),
                Group::Share(_) => panic!("{id} is no share group"),
                Group::Consumer(group) if end == records.len() => group.assert_consistent(),
                Group::Consumer(_) => {
                    harness.shard.describe_consumer_group(id).unwrap();
                }
            }
        }
        harness.advance(400_000);
    }
}

#[test]
fn counters_track_rebalances_commits_and_expiries() {
    let mut harness = Harness::new(|_| {});
    let member = harness.joined(joiner("g", ""));
    harness.sync("g", &member, &[]);
    harness.commit("g", &member.member_id, 1, 5);
    harness.advance(10_000);
    let stats = harness.shard.stats();
    let counters = stats.counters;
    assert_eq!((counters.classic_rebalances, counters.offset_commits, counters.expired_members), (1, 1, 1));
    assert_eq!((stats.offsets, stats.members), (1, 0));
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "the rebalance has no deadline")]
fn a_request_detects_a_rebalance_without_a_timer() {
    let mut harness = Harness::new(|_| {});
    harness.join(joiner("g", ""));
    harness.shard.timers.cancel(&super::Key::ClassicJoin("g".into()));
    harness.join(joiner("g", ""));
}

proptest! {
    /// Clients reuse each other's ids and mix protocols, and the log loses more records than compaction would
    /// remove. The assertions are those that the shard runs after every event.
    #[test]
    fn invariants_hold_for_misbehaving_clients_and_logs_with_gaps(
        steps in prop::collection::vec((0..14, 0..60_usize, 0..4_usize, -2..5), 1..120),
    ) {
        let mut harness = Harness::new(|settings| settings.group_max_size = 3);
        harness.topics.set("topic", 3);
        let mut joined: Vec<classic::JoinReply> = Vec::new();
        for (action, pick, instance, epoch) in steps {
            let recent = joined.iter().rev().nth(pick % 3).cloned();
            let known = recent.as_ref().map_or("", |reply| &reply.member_id);
            let member = ["", "a", "b", known, known][pick % 5];
            let (mut join, mut heartbeat) = (joiner("g", member), joins(member, &["topic"]));
            join.instance = ["x", "y"].get(instance).copied();
            join.requires_known_member_id = epoch == 0;
            join.protocols = vec!["range"; 1 + pick % 2];
            heartbeat.instance = join.instance;
            match (action, &recent) {
                (0..=3, _) => joined.extend(harness.join(join).1),
                (4, Some(reply)) => drop(harness.sync("g", reply, &[])),
                (5, _) if epoch < 1 => drop(harness.beat(&heartbeat)),
                (6, _) => drop(harness.beat(&beats(member, epoch).owning(&[]))),
                (7, _) => drop(harness.try_leave("g", &[(member, join.instance)])),
                (8, _) => harness.append_error = (epoch < 0).then_some(ErrorCode::NotEnoughReplicas),
                (9, _) => {
                    harness.lagging = !harness.lagging;
                    for append in std::mem::take(&mut harness.uncommitted) {
                        harness.stored(append, harness.append_error.map_or(Ok(()), Err));
                    }
                }
                (10, _) if pick < harness.log.len() => {
                    harness.log.remove(pick);
                    harness.reload();
                }
                (11, _) => harness.advance(pick as u64 * 1_000),
                _ => harness.advance(0),
            }
            joined.extend(std::mem::take(&mut harness.joins).into_values());
            joined.retain(|reply| !reply.member_id.is_empty());
        }
    }
}
