use super::*;

/// Builds a valid proposal for this ISR.
pub fn change(controller: &Controller, key: TopicIdPartition, isr: &[i32]) -> IsrChange {
    let partition = partition(controller, key);
    IsrChange {
        partition: key.partition,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        isr: ids(isr).into_iter().map(|id| (id, BrokerEpoch::NONE)).collect(),
        recovering: false,
    }
}

pub fn alter(
    controller: &mut Controller,
    key: TopicIdPartition,
    leader: i32,
    change: IsrChange,
) -> Result<LeaderAndIsr, ErrorCode> {
    let broker = BrokerId(leader);
    let epoch = controller.image().broker(broker).unwrap().epoch;
    let topics = vec![(key.topic_id, vec![change])];
    let outcome = controller.handle(0, Request::AlterPartition { broker, epoch, topics });
    let Reply::AlterPartition(Ok(mut results)) = outcome.reply else { panic!("{outcome:?}") };
    results.remove(0).1.remove(0).1
}

/// Sets the ISR through AlterPartition.
pub fn shrink(controller: &mut Controller, key: TopicIdPartition, leader: i32, isr: &[i32]) {
    let change = change(controller, key, isr);
    alter(controller, key, leader, change).unwrap();
}

#[test]
fn a_leader_shrinks_and_expands_the_isr() {
    let mut controller = cluster(3);
    let key = create(&mut controller, "t", &[&[1, 2, 3]], &[("min.insync.replicas", "2")])[0];
    let wanted = change(&controller, key, &[1, 3]);
    let state_after = alter(&mut controller, key, 1, wanted).unwrap();
    assert_eq!(
        (state_after.isr, state_after.partition_epoch.0, state_after.leader_epoch.0),
        (ids(&[1, 3]), 1, 0)
    );
    // A replica that leaves an ISR below the minimum joins the ELR.
    shrink(&mut controller, key, 1, &[1]);
    assert_eq!(state(&controller, key), (1, vec![1], vec![3]));
    shrink(&mut controller, key, 1, &[1, 2]);
    assert_eq!(state(&controller, key), (1, vec![1, 2], vec![]));
}

#[test]
fn invalid_isr_changes_are_rejected_with_kafkas_codes() {
    let mut controller = cluster(3);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    shrink(&mut controller, key, 1, &[1]);
    let good = change(&controller, key, &[1, 2]);
    let with = |edit: &dyn Fn(&mut IsrChange)| {
        let mut wanted = good.clone();
        edit(&mut wanted);
        wanted
    };
    let cases = [
        (1, with(&|it| it.leader_epoch.0 += 1), ErrorCode::NotController),
        (1, with(&|it| it.partition_epoch.0 += 1), ErrorCode::NotController),
        (1, with(&|it| it.leader_epoch.0 -= 1), ErrorCode::FencedLeaderEpoch),
        (1, with(&|it| it.partition_epoch.0 -= 1), ErrorCode::InvalidUpdateVersion),
        (2, good.clone(), ErrorCode::InvalidRequest),
        (1, with(&|it| it.isr.push((BrokerId(3), BrokerEpoch::NONE))), ErrorCode::InvalidRequest),
        (1, with(&|it| it.isr.remove(0).0.0 = 0), ErrorCode::InvalidRequest),
        (1, with(&|it| it.recovering = true), ErrorCode::InvalidRequest),
        (1, with(&|it| it.partition = 9), ErrorCode::UnknownTopicOrPartition),
        (1, with(&|it| it.isr[1].1 = BrokerEpoch(1)), ErrorCode::IneligibleReplica),
        // After that final refusal a delayed copy of the proposal is stale.
        (1, good.clone(), ErrorCode::InvalidUpdateVersion),
    ];
    for (leader, wanted, expected) in cases {
        assert_eq!(alter(&mut controller, key, leader, wanted.clone()), Err(expected), "{wanted:?}");
    }
    shrink(&mut controller, key, 1, &[1, 2]);
}

#[test]
fn a_fenced_replica_cannot_join() {
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    controller.handle(8_000, Request::BrokerHeartbeat(heartbeat(&controller, 1)));
    controller.tick(9_000);
    let wanted = change(&controller, key, &[1, 2]);
    assert_eq!(alter(&mut controller, key, 1, wanted), Err(ErrorCode::IneligibleReplica));
}

#[test]
fn a_refilled_replica_joins_from_its_new_disk() {
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    controller.handle(8_000, Request::BrokerHeartbeat(heartbeat(&controller, 1)));
    controller.tick(9_000);
    let mut empty = registration(2);
    (empty.directories, empty.metadata_directory) = (vec![directory(50)], directory(50));
    controller.handle(
        9_000,
        Request::RegisterBroker(RegisterBroker { incarnation_id: Uuid::from_u128(9), ..empty }),
    );
    controller.handle(9_000, Request::BrokerHeartbeat(heartbeat(&controller, 2)));
    shrink(&mut controller, key, 1, &[1, 2]);
    assert_eq!(partition(&controller, key).directory(BrokerId(2)), directory(50));
    assert_eq!(state(&controller, key), (1, vec![1, 2], vec![]));
}

#[test]
fn the_new_disk_of_a_replica_is_recorded_only_while_the_partition_has_a_leader() {
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    controller.handle(8_000, Request::BrokerHeartbeat(heartbeat(&controller, 1)));
    controller.tick(9_000);
    let wiped = RegisterBroker {
        incarnation_id: Uuid::from_u128(9),
        directories: vec![directory(50), directory(51)],
        metadata_directory: directory(50),
        ..registration(2)
    };
    controller.handle(9_000, Request::RegisterBroker(wiped));
    controller.handle(16_000, Request::BrokerHeartbeat(heartbeat(&controller, 2)));
    controller.tick(17_000);
    let report = AssignReplicas {
        broker: BrokerId(2),
        epoch: controller.image().broker(BrokerId(2)).unwrap().epoch,
        replicas: vec![(key, directory(51))],
        found: [].into(),
        moved_in: [].into(),
        uncreated: [].into(),
        stalled: [].into(),
    };
    let refused = controller.handle(17_000, Request::AssignReplicas(report.clone()));
    assert_eq!(refused.reply, Reply::AssignReplicas(Ok(vec![(key, Err(ErrorCode::KafkaStorageError))])));

    controller.handle(17_000, Request::BrokerHeartbeat(heartbeat(&controller, 1)));
    shrink(&mut controller, key, 1, &[1, 2]);
    assert!(partition(&controller, key).directory(BrokerId(2)).is_zero());
    controller.handle(17_000, Request::AssignReplicas(report));
    assert_eq!(partition(&controller, key).directory(BrokerId(2)), directory(51));
    assert_eq!(state(&controller, key), (1, vec![1, 2], vec![]));
}

#[test]
fn a_replica_on_a_replaced_disk_is_not_eligible_any_more() {
    let mut controller = cluster(3);
    let key = create(&mut controller, "t", &[&[1, 2, 3]], &[("min.insync.replicas", "3")])[0];
    let epoch = controller.image().broker(BrokerId(2)).unwrap().epoch;
    // The first of broker 2's disks fails. The replica leaves the ISR, but its data may still exist.
    let two = controller.image().broker(BrokerId(2)).unwrap().clone();
    let added = record::BrokerChange {
        directories: Some(record::directory_bytes(&[directory(2), directory(50)])),
        ..heartbeat::empty_change(&two)
    };
    controller.image.replay(&added.into()).unwrap();
    let failed = BrokerHeartbeat { offline_directories: vec![directory(2)], ..heartbeat(&controller, 2) };
    controller.handle(0, Request::BrokerHeartbeat(failed));
    assert_eq!(state(&controller, key), (1, vec![1, 3], vec![2]));
    // The leader must forget that the replica was at the end of the log, and cannot add it again.
    let before = partition(&controller, key).clone();
    assert_eq!(before.leader_epoch, ottla_types::LeaderEpoch(1));
    let change = IsrChange {
        partition: 0,
        leader_epoch: before.leader_epoch,
        partition_epoch: before.partition_epoch,
        isr: ids(&[1, 2, 3]).into_iter().map(|id| (id, BrokerEpoch::NONE)).collect(),
        recovering: false,
    };
    let leader_epoch = controller.image().broker(BrokerId(1)).unwrap().epoch;
    let topics = vec![(key.topic_id, vec![change])];
    let outcome =
        controller.handle(0, Request::AlterPartition { broker: BrokerId(1), epoch: leader_epoch, topics });
    let refused = vec![(key.topic_id, vec![(0, Err(ErrorCode::IneligibleReplica))])];
    assert_eq!(outcome.reply, Reply::AlterPartition(Ok(refused)));
    // The broker recreates the replica on its other disk.
    let assign = AssignReplicas {
        broker: BrokerId(2),
        epoch,
        replicas: vec![(key, directory(50))],
        found: Default::default(),
        moved_in: [].into(),
        uncreated: [].into(),
        stalled: [].into(),
    };
    let outcome = controller.handle(0, Request::AssignReplicas(assign));
    assert_eq!(outcome.reply, Reply::AssignReplicas(Ok(vec![(key, Ok(()))])));
    assert_eq!(state(&controller, key), (1, vec![1, 3], vec![]));
    assert_eq!(partition(&controller, key).directory(BrokerId(2)), directory(50));
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "leader outside the ISR")]
fn check_detects_an_election_outside_the_isr() {
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    fence(&mut controller, 2);
    controller.checked(|controller| {
        let mut draft = controller.draft();
        draft.change_partition(key, record::PartitionChange { leader: Some(2), ..Default::default() });
        controller.finish(draft, Reply::Done)
    });
}
