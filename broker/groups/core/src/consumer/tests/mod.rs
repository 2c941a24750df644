//! Every transition of a consumer group.

mod heartbeat;
mod migration;
mod random;
mod subscription;
mod timeouts;

use super::{Group, HeartbeatReply, State};
use crate::coordinator::tests::consumer_group;
use crate::harness::{Beat, Harness, beats, joins, partitions};
use ottla_types::ErrorCode;

/// Six partitions of `topic`; targets are computed at once.
fn harness() -> Harness {
    let mut harness = Harness::new(|settings| settings.group_consumer_assignment_interval_ms = 0);
    harness.topics.set("topic", 6);
    harness
}

fn group(harness: &Harness) -> &Group {
    consumer_group(&harness.shard, "g")
}

fn beat(harness: &mut Harness, beat: &Beat<'_>) -> HeartbeatReply {
    harness.beat(beat).unwrap()
}

fn refused(harness: &mut Harness, beat: &Beat<'_>) -> ErrorCode {
    harness.beat(beat).unwrap_err()
}

/// Creates a stable group at epoch 3 in which `a` owns partitions 0 to 2 and `b` owns the rest.
fn two_members(harness: &mut Harness) {
    let a = beat(harness, &joins("a", &["topic"]));
    assert_eq!(a.assignment, Some(partitions(&[("topic", &[0, 1, 2, 3, 4, 5])])));
    beat(harness, &joins("b", &["topic"]));
    let a = beat(harness, &beats("a", 2));
    let keeps = a.assignment.expect("a receives a smaller assignment");
    let (id, kept) = keeps.iter().next().unwrap();
    assert_eq!((a.member_epoch, kept.len()), (2, 3), "a must revoke three first");
    let owned = [(*id, kept.clone())].into();
    let a = beat(harness, &Beat { owned: Some(owned), ..beats("a", 2) });
    assert_eq!(a.member_epoch, 3);
    let b = beat(harness, &beats("b", 3));
    assert_eq!(b.assignment.map(|b| b.values().map(|p| p.len()).sum::<usize>()), Some(3));
    assert_eq!(group(harness).state(), State::Stable);
    group(harness).assert_consistent();
}

#[test]
#[should_panic(expected = "b is a stale owner")]
fn check_detects_partitions_of_a_removed_member() {
    let mut harness = harness();
    two_members(&mut harness);
    let mut group = group(&harness).clone();
    group.members.remove("b");
    group.check();
}

#[test]
#[should_panic(expected = "assigned before it was revoked")]
fn check_detects_a_second_owner() {
    let mut harness = harness();
    two_members(&mut harness);
    let group = group(&harness);
    let mut a = super::Member::clone(&group.members["a"]);
    a.assigned.clone_from(&group.members["b"].assigned);
    group.check_reconciliation(&group.members["a"], &a);
}
