use super::*;
use ottla_types::TopicPartition;

fn reassign(controller: &mut Controller, target: Option<&[i32]>, may_change_factor: bool) -> ErrorCode {
    let moves = vec![(TopicPartition::new("t", 0), target.map(ids))];
    let request = Request::Reassign { moves, allow_replication_factor_change: may_change_factor };
    let outcome = controller.handle(0, request);
    let Reply::Reassign(mut results) = outcome.reply else { panic!() };
    results.remove(0).1.map_or_else(|error| error.code, |()| ErrorCode::None)
}

fn lists(controller: &Controller, key: TopicIdPartition) -> [Vec<i32>; 3] {
    let partition = partition(controller, key);
    [&partition.replicas, &partition.adding, &partition.removing].map(|list| broker_list(list))
}

#[test]
fn a_reassignment_completes_when_all_new_replicas_are_in_sync() {
    let mut controller = cluster(4);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    assert_eq!(reassign(&mut controller, Some(&[3, 4]), true), ErrorCode::None);
    assert_eq!(lists(&controller, key), [vec![3, 4, 1, 2], vec![3, 4], vec![1, 2]]);
    assert_eq!(reassignments(controller.image(), None), [key]);
    assert_eq!(partition(&controller, key).directory(BrokerId(3)), directory(3));
    isr::shrink(&mut controller, key, 1, &[1, 2, 3]);
    assert_eq!(lists(&controller, key)[2], [1, 2]);
    // The reassignment removes the leader, which gets NEW_LEADER_ELECTED.
    let leader = controller.image().broker(BrokerId(1)).unwrap().clone();
    let change = IsrChange {
        partition: 0,
        leader_epoch: partition(&controller, key).leader_epoch,
        partition_epoch: partition(&controller, key).partition_epoch,
        isr: ids(&[1, 2, 3, 4]).into_iter().map(|id| (id, BrokerEpoch::NONE)).collect(),
        recovering: false,
    };
    let topics = vec![(key.topic_id, vec![change])];
    let outcome =
        controller.handle(0, Request::AlterPartition { broker: leader.id, epoch: leader.epoch, topics });
    let Reply::AlterPartition(Ok(results)) = outcome.reply else { panic!() };
    assert_eq!(results[0].1[0].1, Err(ErrorCode::NewLeaderElected));
    assert_eq!(lists(&controller, key), [vec![3, 4], vec![], vec![]]);
    assert_eq!(state(&controller, key), (3, vec![3, 4], vec![]));
    assert!(reassignments(controller.image(), None).is_empty());
}

#[test]
fn fewer_replicas_need_no_waiting_and_a_new_leader_epoch() {
    let mut controller = cluster(3);
    let key = create(&mut controller, "t", &[&[1, 2, 3]], &[])[0];
    assert_eq!(reassign(&mut controller, Some(&[1, 2]), false), ErrorCode::InvalidReplicationFactor);
    assert_eq!(reassign(&mut controller, Some(&[1, 2]), true), ErrorCode::None);
    assert_eq!(lists(&controller, key), [vec![1, 2], vec![], vec![]]);
    assert_eq!(state(&controller, key), (1, vec![1, 2], vec![]));
    assert_eq!(partition(&controller, key).leader_epoch.0, 1);
}

#[test]
fn cancelling_removes_the_adding_replicas() {
    let mut controller = cluster(3);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    assert_eq!(reassign(&mut controller, None, true), ErrorCode::NoReassignmentInProgress);
    reassign(&mut controller, Some(&[3, 1]), true);
    assert_eq!(reassign(&mut controller, None, true), ErrorCode::None);
    let [mut replicas, adding, removing] = lists(&controller, key);
    replicas.sort_unstable();
    assert_eq!((replicas, adding, removing), (vec![1, 2], vec![], vec![]));
}

#[test]
fn a_replaced_reassignment_still_waits_for_its_adding_replicas() {
    let mut controller = cluster(4);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    reassign(&mut controller, Some(&[3, 1]), true);
    reassign(&mut controller, Some(&[3, 4]), true);
    assert_eq!(lists(&controller, key), [vec![3, 4, 1, 2], vec![3, 4], vec![1, 2]]);
}

#[test]
fn cancelling_a_reassignment_that_replaced_another_restores_the_original_replicas() {
    for isr in [&[1, 2][..], &[1, 2, 3]] {
        let mut controller = cluster(5);
        let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
        reassign(&mut controller, Some(&[3, 4]), false);
        isr::shrink(&mut controller, key, 1, isr);
        assert_eq!(reassign(&mut controller, Some(&[1, 5]), false), ErrorCode::None);
        assert_eq!(lists(&controller, key), [vec![1, 5, 2], vec![5], vec![2]]);
        assert_eq!(reassign(&mut controller, None, false), ErrorCode::None);
        assert_eq!(lists(&controller, key), [vec![1, 2], vec![], vec![]]);
    }
}

#[test]
fn a_replaced_reassignment_keeps_a_new_replica_that_the_minimum_isr_needs() {
    let mut controller = cluster(5);
    let key = create(&mut controller, "t", &[&[1, 2]], &[("min.insync.replicas", "2")])[0];
    reassign(&mut controller, Some(&[3, 4]), true);
    isr::shrink(&mut controller, key, 1, &[1, 3]);
    reassign(&mut controller, Some(&[1, 5]), true);
    assert_eq!(lists(&controller, key), [vec![1, 5, 3, 2], vec![5], vec![3, 2]]);
}

#[test]
fn cancelling_is_refused_while_the_minimum_isr_needs_a_new_replica() {
    let mut controller = cluster(4);
    let key = create(&mut controller, "t", &[&[1, 2]], &[("min.insync.replicas", "2")])[0];
    reassign(&mut controller, Some(&[3, 4]), true);
    isr::shrink(&mut controller, key, 1, &[1, 3]);
    assert_eq!(reassign(&mut controller, None, true), ErrorCode::InvalidReplicaAssignment);
    isr::shrink(&mut controller, key, 1, &[1, 2, 3]);
    assert_eq!(reassign(&mut controller, None, true), ErrorCode::None);
    assert_eq!(state(&controller, key), (1, vec![1, 2], vec![]));
}

#[test]
fn invalid_targets_are_rejected() {
    let mut controller = cluster(2);
    create(&mut controller, "t", &[&[1, 2]], &[]);
    for target in [&[][..], &[1, 1], &[1, 9]] {
        assert_eq!(reassign(&mut controller, Some(target), true), ErrorCode::InvalidReplicaAssignment);
    }
}

#[test]
fn fewer_replicas_wait_until_those_that_stay_are_in_sync() {
    let mut controller = cluster(3);
    let key = create(&mut controller, "t", &[&[1, 2, 3]], &[])[0];
    isr::shrink(&mut controller, key, 1, &[1, 3]);
    reassign(&mut controller, Some(&[1, 2]), true);
    assert_eq!(lists(&controller, key), [vec![1, 2, 3], vec![], vec![3]]);
    isr::shrink(&mut controller, key, 1, &[1, 2, 3]);
    assert_eq!(lists(&controller, key), [vec![1, 2], vec![], vec![]]);
}

#[test]
fn cancelling_is_refused_while_only_an_offline_new_replica_has_all_records() {
    let mut controller = cluster(3);
    let key = create(&mut controller, "t", &[&[1]], &[])[0];
    reassign(&mut controller, Some(&[2, 3]), true);
    isr::shrink(&mut controller, key, 1, &[1, 2]);
    fence(&mut controller, 1);
    confirm(&mut controller, key);
    fence(&mut controller, 2);
    assert_eq!(state(&controller, key), (-1, vec![], vec![2]));
    assert_eq!(reassign(&mut controller, None, true), ErrorCode::InvalidReplicaAssignment);
}
