//! The offsets of partitions that the metadata lacks.

use super::tests::{DAY_MS, anonymous, groups};
use super::{CommitPartition, CommitRequest, CommitTopic};
use crate::harness::{Harness, topic_id};
use ottla_coordinator_core::Presence;
use ottla_types::TopicId;

const HOUR_MS: u64 = DAY_MS / 24;

/// The group `g` has the offset 3 in partition 0 of `topic`.
fn with_offset(topic_id: TopicId) -> Harness {
    let mut harness = Harness::new(|_| {});
    let partitions = vec![CommitPartition { partition: 0, offset: 3, leader_epoch: -1, metadata: "" }];
    let topics = vec![CommitTopic { name: "topic", topic_id, partitions }];
    let request = CommitRequest { group_id: "g", from: anonymous(), retention_ms: None, topics };
    harness.call(|shard, call| shard.commit_offsets(call, &request).unwrap());
    harness
}

fn pause(harness: &mut Harness, is_paused: bool) {
    harness.settings.broker.is_cleanup_paused = is_paused;
    harness.shard.set_settings(harness.settings.clone().into());
}

fn reload_with(harness: &mut Harness, presence: Presence) {
    harness.topics.missing.insert("topic", presence);
    harness.reload();
    harness.advance(1);
}

#[test]
fn a_topic_that_was_deleted_without_a_coordinator_loses_its_offsets_even_during_a_pause() {
    let mut harness = with_offset(topic_id("topic"));
    pause(&mut harness, true);
    reload_with(&mut harness, Presence::Deleted);
    assert_eq!(groups(&harness), 0);
}

#[test]
fn the_offsets_of_an_unknown_topic_are_hidden_until_it_returns() {
    let mut harness = with_offset(topic_id("topic"));
    pause(&mut harness, true);
    reload_with(&mut harness, Presence::Unknown);
    harness.advance(30 * DAY_MS);
    assert_eq!(harness.committed("g"), -1);
    harness.topics.missing.clear();
    harness.advance(HOUR_MS);
    assert_eq!(harness.committed("g"), 3);
}

#[test]
fn the_offsets_of_an_unknown_topic_or_partition_expire_a_retention_after_the_pause() {
    for is_topic_known in [false, true] {
        let mut harness = with_offset(topic_id("topic"));
        pause(&mut harness, true);
        if is_topic_known {
            harness.topics.set("topic", 0);
        } else {
            reload_with(&mut harness, Presence::Unknown);
        }
        harness.advance(8 * DAY_MS);
        pause(&mut harness, false);
        harness.advance(HOUR_MS);
        harness.advance(7 * DAY_MS - 2 * HOUR_MS);
        assert_eq!(groups(&harness), 1);
        harness.advance(3 * HOUR_MS);
        assert_eq!(groups(&harness), 0);
    }
}

#[test]
fn an_offset_without_a_topic_id_outlives_its_topic_only_during_a_pause() {
    let mut harness = with_offset(TopicId::ZERO);
    pause(&mut harness, true);
    reload_with(&mut harness, Presence::Unknown);
    assert_eq!(groups(&harness), 1);
    pause(&mut harness, false);
    harness.advance(HOUR_MS);
    assert_eq!(groups(&harness), 0);
}
