//! Leadership on brokers with a full disk.

use super::*;

fn full(controller: &Controller, id: i32) -> Request {
    let full_directories = vec![directory(id)];
    Request::BrokerHeartbeat(BrokerHeartbeat { full_directories, ..heartbeat(controller, id) })
}

#[test]
fn a_full_broker_loses_leadership_but_stays_in_the_isr() {
    let mut controller = cluster(3);
    let keys = create(&mut controller, "t", &[&[1, 2, 3], &[2, 1, 3]], &[]);
    let alone = create(&mut controller, "alone", &[&[1]], &[])[0];
    let outcome = controller.handle(0, full(&controller, 1));
    assert_eq!(outcome.records.len(), 1, "{outcome:?}");
    assert_eq!(state(&controller, keys[0]), (2, vec![1, 2, 3], vec![]));
    assert_eq!(state(&controller, keys[1]), (2, vec![2, 1, 3], vec![]));
    // The only replica remains leader and serves reads.
    assert_eq!(state(&controller, alone), (1, vec![1], vec![]));
}

#[test]
fn leadership_moves_only_to_a_broker_with_free_space() {
    let mut controller = cluster(3);
    let key = create(&mut controller, "t", &[&[1, 2, 3]], &[])[0];
    controller.handle(0, full(&controller, 2));
    controller.handle(0, full(&controller, 1));
    assert_eq!(state(&controller, key).0, 3);
    let outcome = controller.handle(0, full(&controller, 3));
    assert_eq!(outcome.records, vec![]);
    assert_eq!(state(&controller, key).0, 3);
}

#[test]
fn a_preferred_leader_gets_its_partitions_back_when_it_has_room_again() {
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    controller.handle(0, full(&controller, 1));
    let balance = |controller: &mut Controller| {
        let mut draft = controller.draft();
        controller.balance_leaders(&mut draft);
        controller.finish(draft, Reply::Done)
    };
    assert_eq!(balance(&mut controller).records, vec![]);
    controller.handle(0, Request::BrokerHeartbeat(heartbeat(&controller, 1)));
    balance(&mut controller);
    assert_eq!(state(&controller, key).0, 1);
}

#[test]
fn a_preferred_election_of_a_full_replica_is_refused() {
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    controller.handle(0, full(&controller, 1));
    let outcome =
        controller.handle(0, Request::ElectLeaders { kind: ElectionType::Preferred, partitions: None });
    let Reply::ElectLeaders(results) = outcome.reply else { panic!("{outcome:?}") };
    let codes: Vec<_> = results.into_iter().map(|(_, result)| result.map_err(|error| error.code)).collect();
    assert_eq!(codes, [Err(ErrorCode::PreferredLeaderNotAvailable)]);
    assert_eq!(state(&controller, key).0, 2);
}

#[test]
fn a_failover_passes_over_a_full_replica_unless_it_is_the_last() {
    let mut controller = cluster(3);
    let keys = create(&mut controller, "t", &[&[1, 2, 3]], &[]);
    let pair = create(&mut controller, "pair", &[&[1, 2]], &[])[0];
    controller.handle(0, full(&controller, 2));
    fence(&mut controller, 1);
    assert_eq!(state(&controller, keys[0]).0, 3);
    assert_eq!(state(&controller, pair).0, 2);
}

fn hung(controller: &Controller, id: i32) -> Request {
    Request::BrokerHeartbeat(BrokerHeartbeat {
        full_directories: vec![directory(id)],
        hung_directories: vec![directory(id)],
        ..heartbeat(controller, id)
    })
}

#[test]
fn hung_replicas_leave_their_isrs_in_a_new_epoch() {
    let mut controller = cluster(3);
    let keys = create(&mut controller, "t", &[&[1, 2, 3], &[2, 1, 3]], &[]);
    let alone = create(&mut controller, "alone", &[&[1]], &[])[0];
    let epoch = partition(&controller, keys[1]).leader_epoch;
    controller.handle(0, hung(&controller, 1));
    for key in keys {
        let (leader, isr, _) = state(&controller, key);
        assert_eq!((leader, isr), (2, vec![2, 3]));
        assert!(partition(&controller, key).leader_epoch > epoch);
    }
    assert_eq!(state(&controller, alone), (1, vec![1], vec![]));
    assert_eq!(controller.handle(0, hung(&controller, 1)).records, vec![]);
}

#[test]
fn a_hung_follower_of_a_hung_leader_stays_and_leads_when_it_recovers() {
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    controller.handle(0, full(&controller, 2));
    controller.handle(0, hung(&controller, 1));
    controller.handle(0, hung(&controller, 2));
    assert_eq!(state(&controller, key), (1, vec![1, 2], vec![]));
    controller.handle(0, Request::BrokerHeartbeat(heartbeat(&controller, 2)));
    controller.handle(0, hung(&controller, 1));
    let (leader, isr, _) = state(&controller, key);
    assert_eq!((leader, isr), (2, vec![2]));
}
