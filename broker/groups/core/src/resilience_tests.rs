//! Groups of both protocols keep their members and offsets through coordinator stalls, reloads and failures.

use super::coordinator::tests::{consumer_group, is_consumer_group};
use super::coordinator::{PROGRESS_INTERVAL_MS, Progress};
use super::harness::{Harness, beats, joiner, joins};
use super::offsets::Committer;
use ottla_types::{ErrorCode, ProducerId, TopicId, Uuid};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;

const RETENTION_MS: u64 = 60_000;
const SESSION_MS: u64 = 10_000;

fn harness() -> Harness {
    let mut harness = Harness::new(|settings| {
        settings.offsets_retention_ms = RETENTION_MS as i64;
        settings.expires_stale_offsets = true;
        settings.offsets_retention_check_interval_ms = 1_000;
        settings.group_consumer_session_timeout_ms = SESSION_MS as i32;
    });
    harness.topics.set("topic", 1);
    harness
}

/// The only member of group `g`.
struct Member {
    is_classic: bool,
    id: Arc<str>,
    epoch: i32,
}

impl Member {
    fn join(harness: &mut Harness, is_classic: bool) -> Self {
        if is_classic {
            let joined = harness.joined(joiner("g", ""));
            harness.sync("g", &joined, &[]);
            return Self { is_classic, id: joined.member_id, epoch: joined.generation_id };
        }
        let joined = harness.beat(&joins("m", &["topic"])).unwrap();
        Self { is_classic, id: joined.member_id, epoch: joined.member_epoch }
    }

    fn heartbeat(&self, harness: &mut Harness) -> bool {
        if self.is_classic {
            harness.heartbeat("g", &self.id, self.epoch) == ErrorCode::None
        } else {
            harness.beat(&beats(&self.id, self.epoch)).is_ok()
        }
    }

    fn leave(&self, harness: &mut Harness) {
        if self.is_classic {
            harness.leave("g", &[(&self.id, None)]);
        } else {
            harness.beat(&beats(&self.id, -1)).ok();
        }
    }
}

proptest! {
    #[test]
    fn retention_begins_when_the_last_member_has_left_or_expired(
        lives in prop::collection::vec(any::<[bool; 3]>(), 1..4),
    ) {
        let mut harness = harness();
        harness.commit("g", "", -1, 5);
        for [is_classic, crashes, reloads] in lives {
            let member = Member::join(&mut harness, is_classic);
            for _ in 0..20 {
                harness.advance(SESSION_MS / 2);
                prop_assert!(member.heartbeat(&mut harness));
            }
            if crashes { harness.advance(SESSION_MS) } else { member.leave(&mut harness) }
            harness.advance(RETENTION_MS / 2);
            if reloads {
                harness.reload();
            }
            harness.advance(RETENTION_MS / 2 - 1);
            prop_assert_eq!(harness.committed("g"), 5);
        }
        harness.advance(1_001);
        prop_assert_eq!(harness.committed("g"), -1);
    }

    #[test]
    fn a_recreated_topic_never_inherits_an_offset(events in prop::collection::vec(0..6, 1..40)) {
        let mut harness = harness();
        let mut expected = -1;
        for (number, event) in (1..).zip(events) {
            match event {
                0 if harness.commit("g", "", -1, number) == ErrorCode::None => expected = number,
                1 | 2 => {
                    let topic = harness.topics.topics.get_mut("topic").unwrap();
                    let old = std::mem::replace(&mut topic.id, TopicId(Uuid::from_u128(number as u128)));
                    harness.topics.replaced.push(old);
                    expected = -1;
                    // In the other case the coordinator misses the deletion.
                    if event == 1 {
                        let deleted = BTreeMap::from([("topic", old)]);
                        let _ = harness.try_call(|shard, call| shard.topics_deleted(call, &deleted));
                    }
                }
                3 => harness.reload(),
                4 => harness.append_error = harness.append_error.xor(Some(ErrorCode::NotEnoughReplicas)),
                _ => harness.advance(300),
            }
            prop_assert_eq!(harness.committed("g"), expected);
        }
        harness.append_error = None;
        harness.reload();
        harness.advance(0);
        prop_assert_eq!(harness.shard.stats().offsets, usize::from(expected >= 0));
    }
}

/// Lets time pass without heartbeats, in steps of `step_ms`, with `unreplicated` records in the partition.
fn run(harness: &mut Harness, total_ms: u64, step_ms: u64, unreplicated: i64) {
    for _ in 0..total_ms / step_ms {
        harness.now_ms += step_ms;
        harness.shard.observe_progress(Progress {
            now_ms: harness.now_ms,
            high_watermark: 0,
            log_end_offset: unreplicated,
        });
        harness.advance(0);
    }
}

#[test]
fn sessions_do_not_run_while_the_process_or_the_replication_stalls() {
    for is_classic in [true, false] {
        for (step_ms, unreplicated) in [(30_000, 0), (PROGRESS_INTERVAL_MS, 1)] {
            let mut harness = harness();
            Member::join(&mut harness, is_classic);
            run(&mut harness, 1_000, PROGRESS_INTERVAL_MS, 0);
            run(&mut harness, 30_000, step_ms, unreplicated);
            run(&mut harness, 1_000, PROGRESS_INTERVAL_MS, 0);
            assert_eq!(harness.shard.stats().members, 1);
            run(&mut harness, SESSION_MS, PROGRESS_INTERVAL_MS, 0);
            assert_eq!(harness.shard.stats().members, 0);
        }
    }
}

#[test]
fn one_round_expires_all_offsets_of_a_large_group() {
    let mut harness = harness();
    harness.topics.set("topic", 2_500);
    for partition in 0..2_500 {
        let from = Committer {
            member_id: "",
            group_instance_id: None,
            generation_id_or_member_epoch: -1,
            transactional: false,
            knows_member_epochs: true,
        };
        harness.commit_as("g", from, ("topic", partition, 1), ProducerId::NONE);
    }
    harness.advance(RETENTION_MS);
    assert_eq!(harness.shard.stats().offsets, 0);
}

#[test]
fn an_empty_group_keeps_its_protocol_if_the_change_cannot_be_stored() {
    let mut harness = harness();
    Member::join(&mut harness, false).leave(&mut harness);
    harness.append_error = Some(ErrorCode::NotEnoughReplicas);
    for joining in [joiner("g", ""), joiner("g", "").with_known_id_required()] {
        harness.join(joining);
        assert!(is_consumer_group(&harness.shard, "g"));
    }
}

#[test]
fn members_with_equal_subscriptions_share_one_list() {
    let mut harness = harness();
    harness.beat(&joins("a", &["topic", "other"])).unwrap();
    harness.beat(&joins("b", &["other", "topic"])).unwrap();
    harness.reload();
    let members = consumer_group(&harness.shard, "g").members();
    assert!(Arc::ptr_eq(&members["a"].metadata.subscribed_topics, &members["b"].metadata.subscribed_topics));
}

#[test]
fn a_full_coordinator_refuses_new_groups_and_keeps_serving_the_others() {
    let mut harness = harness();
    harness.limit_memory();
    harness.commit("g", "", -1, 1);
    assert!(
        (0..100)
            .any(|number| harness.commit(&format!("c{number}"), "", -1, 1)
                == ErrorCode::InvalidCommitOffsetSize)
    );
    assert!((0..100).any(|number| {
        run(&mut harness, PROGRESS_INTERVAL_MS, PROGRESS_INTERVAL_MS, 0);
        harness.joined(joiner(&format!("j{number}"), "")).error == ErrorCode::GroupMaxSizeReached
    }));
    let member = Member::join(&mut harness, true);
    assert_eq!(harness.commit("g", &member.id, member.epoch, 2), ErrorCode::None);
    harness.advance(2 * RETENTION_MS);
    assert_eq!(harness.commit("later", "", -1, 1), ErrorCode::None);
}
