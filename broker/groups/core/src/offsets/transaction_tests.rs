//! Offsets that are committed in a transaction (KIP-98 and KIP-447).

use super::tests::{DAY_MS, anonymous, fetch, groups};
use super::{Committer, DeleteRequest, FetchTopic};
use crate::harness::{Harness, beats, joiner, joins, topic_id};
use ottla_types::{ErrorCode, ProducerId, TopicId, Uuid};
use proptest::prelude::*;
use std::collections::BTreeMap;

const A: ProducerId = ProducerId(7);
const B: ProducerId = ProducerId(8);
const UNSTABLE: (i64, ErrorCode) = (-1, ErrorCode::UnstableOffsetCommit);

fn harness() -> Harness {
    let mut harness = Harness::new(|settings| settings.group_consumer_assignment_interval_ms = 0);
    harness.topics.set("topic", 2);
    harness
}

fn member(member_id: &str, generation_id_or_member_epoch: i32) -> Committer<'_> {
    Committer { member_id, generation_id_or_member_epoch, transactional: true, ..anonymous() }
}

fn send(harness: &mut Harness, group: &str, producer: ProducerId, offset: i64) -> ErrorCode {
    harness.commit_as(group, member("", -1), ("topic", 0, offset), producer)
}

fn send_as(harness: &mut Harness, from: Committer<'_>) -> ErrorCode {
    harness.commit_as("g", from, ("topic", 0, 1), A)
}

fn stable(offset: i64) -> (i64, ErrorCode) {
    (offset, ErrorCode::None)
}

fn delete_offset(harness: &mut Harness) {
    let request =
        DeleteRequest { group_id: "g", topics: vec![FetchTopic { name: "topic", partitions: vec![0] }] };
    harness.call(|shard, call| shard.delete_offsets(call, &request).unwrap());
}

fn delete_topic(harness: &mut Harness, id: TopicId) -> usize {
    harness.call(|shard, call| shard.topics_deleted(call, &BTreeMap::from([("topic", id)])))
}

#[test]
fn a_transactions_offsets_are_unstable_until_it_ends() {
    let mut harness = harness();
    harness.commit("g", "", -1, 1);
    assert_eq!(send(&mut harness, "g", A, 5), ErrorCode::None);
    assert_eq!(fetch(&harness, "g", false), stable(1));
    assert_eq!(fetch(&harness, "g", true), UNSTABLE);
    harness.end_transaction(A, false);
    assert_eq!(fetch(&harness, "g", true), stable(1));
    send(&mut harness, "g", A, 6);
    harness.end_transaction(A, true);
    assert_eq!(fetch(&harness, "g", true), stable(6));
}

#[test]
fn a_transaction_does_not_undo_a_later_commit() {
    let mut harness = harness();
    send(&mut harness, "g", A, 5);
    harness.commit("g", "", -1, 9);
    harness.end_transaction(A, true);
    assert_eq!(harness.committed("g"), 9);
}

#[test]
fn an_offset_is_unstable_until_all_of_its_transactions_end_and_the_last_record_wins() {
    let mut harness = harness();
    send(&mut harness, "g", A, 5);
    send(&mut harness, "g", B, 3);
    harness.end_transaction(B, true);
    assert_eq!(fetch(&harness, "g", true), UNSTABLE);
    harness.end_transaction(A, true);
    assert_eq!(fetch(&harness, "g", true), stable(3));
}

#[test]
fn one_marker_ends_the_transaction_in_all_groups_and_its_repetition_changes_nothing() {
    let mut harness = harness();
    send(&mut harness, "g", A, 5);
    send(&mut harness, "h", A, 6);
    harness.end_transaction(A, true);
    harness.end_transaction(A, false);
    assert_eq!((fetch(&harness, "g", true), fetch(&harness, "h", true)), (stable(5), stable(6)));
}

#[test]
fn a_reload_restores_committed_aborted_and_open_transactions() {
    let mut harness = harness();
    for (offset, is_commit) in [(1, true), (2, false)] {
        send(&mut harness, "g", A, offset);
        harness.end_transaction(A, is_commit);
    }
    send(&mut harness, "g", A, 3);
    harness.reload();
    assert_eq!((fetch(&harness, "g", false), fetch(&harness, "g", true)), (stable(1), UNSTABLE));
    harness.end_transaction(A, true);
    assert_eq!(fetch(&harness, "g", true), stable(3));
}

#[test]
fn a_classic_group_fences_former_members_but_not_during_a_rebalance() {
    let mut harness = harness();
    assert_eq!(send_as(&mut harness, member("m", 1)), ErrorCode::IllegalGeneration, "an unknown group");
    let id = harness.joined(joiner("g", "").instance("i")).member_id;
    assert_eq!(send_as(&mut harness, member(&id, 1)), ErrorCode::None, "before SyncGroup");
    assert_eq!(send_as(&mut harness, member("", -1)), ErrorCode::None, "a producer without group metadata");
    assert_eq!(send_as(&mut harness, member(&id, 0)), ErrorCode::IllegalGeneration);
    assert_eq!(send_as(&mut harness, member("stranger", 1)), ErrorCode::UnknownMemberId);
    let replaced = Committer { group_instance_id: Some("i"), ..member("former", 1) };
    assert_eq!(send_as(&mut harness, replaced), ErrorCode::FencedInstanceId);
}

#[test]
fn a_consumer_group_fences_with_illegal_generation_in_every_version() {
    let mut harness = harness();
    let epoch = harness.beat(&joins("a", &["topic"])).unwrap().member_epoch;
    let old_client = Committer { knows_member_epochs: false, ..member("a", epoch) };
    assert_eq!(send_as(&mut harness, old_client), ErrorCode::None);
    assert_eq!(send_as(&mut harness, member("", -1)), ErrorCode::None, "a producer without group metadata");
    assert_eq!(send_as(&mut harness, member("a", epoch + 1)), ErrorCode::IllegalGeneration);
    assert_eq!(send_as(&mut harness, member("a", epoch - 1)), ErrorCode::IllegalGeneration);
    assert_eq!(send_as(&mut harness, member("stranger", epoch)), ErrorCode::UnknownMemberId);
    assert_eq!(harness.commit("g", "", -1, 1), ErrorCode::UnknownMemberId, "outside of a transaction");
}

#[test]
fn a_member_that_kept_its_partition_commits_with_its_previous_epoch() {
    let mut harness = harness();
    let epoch = harness.beat(&joins("a", &["topic"])).unwrap().member_epoch;
    harness.beat(&joins("b", &["other"])).unwrap();
    assert!(harness.beat(&beats("a", epoch)).unwrap().member_epoch > epoch);
    assert_eq!(send_as(&mut harness, member("a", epoch)), ErrorCode::None);
}

#[test]
fn retention_spares_a_group_with_pending_offsets() {
    let mut harness = super::tests::expiring();
    harness.commit("g", "", -1, 1);
    send(&mut harness, "g", A, 2);
    send(&mut harness, "only-pending", A, 3);
    harness.advance(8 * DAY_MS);
    assert_eq!((groups(&harness), harness.committed("g")), (2, 1));
    harness.end_transaction(A, false);
    harness.advance(DAY_MS);
    assert_eq!(groups(&harness), 0);
}

#[test]
fn a_marker_does_not_restore_what_an_administrator_has_deleted() {
    let deletions: [fn(&mut Harness); 3] = [
        delete_offset,
        |harness| assert_eq!(delete_topic(harness, topic_id("topic")), 1),
        |harness| {
            assert_eq!(harness.call(|shard, call| shard.delete_groups(call, &["g"])), [ErrorCode::None])
        },
    ];
    for delete in deletions {
        let mut harness = harness();
        send(&mut harness, "g", A, 5);
        delete(&mut harness);
        assert_eq!(fetch(&harness, "g", true), stable(-1));
        harness.end_transaction(A, true);
        assert_eq!(fetch(&harness, "g", true), stable(-1));
        harness.reload();
        assert_eq!(fetch(&harness, "g", true), stable(-1));
    }
}

#[test]
fn a_recreated_topic_keeps_its_pending_offsets() {
    let mut harness = harness();
    send(&mut harness, "g", A, 5);
    assert_eq!(delete_topic(&mut harness, TopicId(Uuid::from_u128(1))), 0);
    harness.end_transaction(A, true);
    assert_eq!(harness.committed("g"), 5);
}

#[test]
fn pending_offsets_are_bounded_and_free_their_memory_when_transactions_end() {
    let mut harness = harness();
    harness.limit_memory();
    harness.commit("g", "", -1, 1);
    let refused =
        (0..100).map(|id| send(&mut harness, "g", ProducerId(id), 2)).find(|code| *code != ErrorCode::None);
    assert_eq!(refused, Some(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(harness.commit("g", "", -1, 3), ErrorCode::None);
    harness.end_transaction(ProducerId(0), true);
    assert_eq!(send(&mut harness, "new", ProducerId(0), 1), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(send(&mut harness, "g", ProducerId(0), 4), ErrorCode::None);
}

#[test]
fn transactions_cannot_exceed_the_limit_of_committed_offsets_or_be_stopped_by_it() {
    let mut harness = harness();
    harness.limit_memory();
    let mut commit = |group: &str| {
        let code = send(&mut harness, group, A, 1);
        harness.end_transaction(A, true);
        code
    };
    assert!((0..100).any(|number| commit(&format!("g{number}")) == ErrorCode::InvalidCommitOffsetSize));
    assert_eq!(commit("g0"), ErrorCode::None);
}

#[test]
fn groups_that_have_lost_their_offsets_are_bounded() {
    type Leave = fn(&mut Harness, &str) -> ErrorCode;
    let aborted: Leave = |harness, group| {
        let code = send(harness, group, A, 1);
        harness.end_transaction(A, false);
        code
    };
    let offset_deleted: Leave = |harness, group_id| {
        let code = harness.commit(group_id, "", -1, 1);
        if code == ErrorCode::None {
            let topics = vec![FetchTopic { name: "topic", partitions: vec![0] }];
            let request = DeleteRequest { group_id, topics };
            harness.call(|shard, call| shard.delete_offsets(call, &request).unwrap());
        }
        code
    };
    let topic_deleted: Leave = |harness, group| {
        let code = harness.commit(group, "", -1, 1);
        delete_topic(harness, topic_id("topic"));
        code
    };
    for leave_empty_group in [aborted, offset_deleted, topic_deleted] {
        let mut harness = harness();
        harness.limit_memory();
        let mut codes = (0..200).map(|number| leave_empty_group(&mut harness, &format!("g{number}")));
        assert_eq!(codes.find(|code| *code != ErrorCode::None), Some(ErrorCode::CoordinatorNotAvailable));
        assert_eq!(leave_empty_group(&mut harness, "g0"), ErrorCode::None);
        harness.advance(DAY_MS);
        assert_eq!(leave_empty_group(&mut harness, "later"), ErrorCode::None);
    }
}

proptest! {
    /// Compaction drops aborted records and keeps the last of the others, so that record must be the offset.
    #[test]
    fn the_last_record_that_was_not_aborted_is_the_offset(steps in prop::collection::vec((0..5, 0..3_i64), 0..30)) {
        let mut harness = harness();
        harness.commit("g", "", -1, 0);
        // Each record is an offset, or -1 for a tombstone, with the producer whose transaction is still open.
        let mut log = vec![(0, None)];
        for (offset, (step, id)) in (1..).zip(steps) {
            let producer = ProducerId(id);
            match step {
                0 => {
                    harness.commit("g", "", -1, offset);
                    log.push((offset, None));
                }
                1 => {
                    send(&mut harness, "g", producer, offset);
                    log.push((offset, Some(producer)));
                }
                2 => {
                    harness.end_transaction(producer, true);
                    log.iter_mut().filter(|record| record.1 == Some(producer)).for_each(|record| record.1 = None);
                }
                3 => {
                    harness.end_transaction(producer, false);
                    log.retain(|record| record.1 != Some(producer));
                }
                _ => {
                    delete_offset(&mut harness);
                    log = vec![(-1, None)];
                }
            }
            prop_assert_eq!(harness.committed("g"), log.iter().rfind(|record| record.1.is_none()).unwrap().0);
            prop_assert_eq!(fetch(&harness, "g", true) == UNSTABLE, log.iter().any(|record| record.1.is_some()));
        }
        let before = (fetch(&harness, "g", false), fetch(&harness, "g", true));
        harness.reload();
        prop_assert_eq!((fetch(&harness, "g", false), fetch(&harness, "g", true)), before);
    }
}
