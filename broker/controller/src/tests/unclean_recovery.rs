//! Elections after every in-sync replica has lost power.

use super::*;
use ottla_types::LeaderEpoch;

/// Leader epochs with their start offsets, and the log end offset.
type Log<'a> = (&'a [(i32, i64)], i64);

/// A partition on three brokers, with a new controller that none of them has contacted.
fn after_outage(isr: &[i32], config: (&str, &str)) -> (Controller, TopicIdPartition) {
    let mut controller = cluster(3);
    let key = create(&mut controller, "t", &[&[1, 2, 3]], &[config])[0];
    isr::shrink(&mut controller, key, 1, isr);
    (Controller::new(controller.image().clone(), 0, super::config(8)), key)
}

const MIN_2: (&str, &str) = ("min.insync.replicas", "2");

/// The broker registers after a reboot, unless it has already, and reports its log. Returns the leader.
fn report(
    controller: &mut Controller,
    now_ms: u64,
    key: TopicIdPartition,
    id: i32,
    (epochs, end): Log<'_>,
) -> i32 {
    let incarnation_id = Uuid::from_u128(100 + id as u128);
    controller.handle(now_ms, Request::RegisterBroker(RegisterBroker { incarnation_id, ..registration(id) }));
    let epochs: Vec<_> = epochs.iter().map(|&(epoch, start)| (LeaderEpoch(epoch), start)).collect();
    let leaderless_logs =
        vec![(key, ReplicaLogInfo::new(partition(controller, key).leader_epoch, &epochs, end))];
    controller.handle(
        now_ms,
        Request::BrokerHeartbeat(BrokerHeartbeat { leaderless_logs, ..heartbeat(controller, id) }),
    );
    state(controller, key).0
}

#[test]
fn the_longest_log_leads_in_whatever_order_the_brokers_return() {
    for config in [
        ("min.insync.replicas", "1"),
        MIN_2,
        ("min.insync.replicas", "3"),
        ("unclean.leader.election.enable", "true"),
    ] {
        for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
            for longest in 1..=3 {
                let (mut controller, key) = after_outage(&[1, 2, 3], config);
                let leaders = order.map(|id| {
                    report(&mut controller, 0, key, id, (&[(0, 0)], if id == longest { 100 } else { 50 }))
                });
                assert_eq!(leaders, [-1, -1, longest], "{config:?} {order:?}");
            }
        }
    }
}

#[test]
fn a_majority_elects_after_the_timeout_and_a_minority_never() {
    let (mut controller, key) = after_outage(&[1, 2, 3], MIN_2);
    assert_eq!([0, 60_000].map(|now| report(&mut controller, now, key, 1, (&[(0, 0)], 50))), [-1, -1]);
    assert_eq!(
        [60_000, 64_999, 65_000].map(|now| report(&mut controller, now, key, 2, (&[(0, 0)], 70))),
        [-1, -1, 2]
    );
    assert_eq!(state(&controller, key), (2, vec![2], vec![]));
}

#[test]
fn a_replica_that_was_out_of_sync_does_not_make_a_majority() {
    let (mut controller, key) = after_outage(&[1, 2], MIN_2);
    report(&mut controller, 0, key, 3, (&[(0, 0)], 10));
    assert_eq!([0, 60_000].map(|now| report(&mut controller, now, key, 1, (&[(0, 0)], 50))), [-1, -1]);
}

#[test]
fn a_replica_that_kept_its_power_leads_without_a_comparison() {
    let (mut controller, key) = after_outage(&[1, 2, 3], MIN_2);
    report(&mut controller, 0, key, 1, (&[(0, 0)], 50));
    controller.handle(0, Request::BrokerHeartbeat(heartbeat(&controller, 3)));
    assert_eq!(state(&controller, key), (3, vec![3], vec![2]));
    assert!(!partition(&controller, key).recovering);
}

#[test]
fn logs_are_compared_by_the_epochs_of_their_records() {
    let cases: [(&str, [Log<'_>; 3], i32); 5] = [
        ("a newer epoch beats a longer tail", [(&[(0, 0)], 90), (&[(0, 0), (1, 50)], 60), (&[], 0)], 2),
        ("an epoch without records is ignored", [(&[(0, 0), (1, 50)], 50), (&[(0, 0)], 60), (&[], 0)], 2),
        ("retention has emptied the longest log", [(&[(0, 0)], 50), (&[(0, 60)], 60), (&[], 0)], 2),
        ("an outsider has more of the same log", [(&[(0, 0)], 50), (&[], 0), (&[(0, 0), (1, 55)], 60)], 3),
        ("an outsider has diverged", [(&[(0, 0)], 50), (&[], 0), (&[(0, 0), (1, 40)], 60)], 1),
    ];
    for (case, logs, expected) in cases {
        let (mut controller, key) = after_outage(&[1, 2], MIN_2);
        let leaders = [1, 2, 3].map(|id| report(&mut controller, 0, key, id, logs[id as usize - 1]));
        assert_eq!(leaders[2], expected, "{case}");
    }
}

#[test]
fn a_broker_that_was_unregistered_does_not_return_as_eligible() {
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1, 2]], &[MIN_2])[0];
    controller.handle(0, Request::UnregisterBroker { broker: BrokerId(2), only_if_unused: false });
    start(&mut controller, 0, 2);
    assert_eq!(state(&controller, key), (1, vec![1], vec![]));
}

/// The brokers `ids` register after all three were killed, and the sessions of the others end.
fn after_kills(minimum: &str, ids: &[i32]) -> (Controller, TopicIdPartition) {
    let mut controller = cluster(3);
    for id in 1..=3 {
        controller.handle(0, Request::RegisterBroker(restart(&controller, id)));
        controller.handle(0, Request::BrokerHeartbeat(heartbeat(&controller, id)));
    }
    let key = create(&mut controller, "t", &[&[1, 2, 3]], &[("min.insync.replicas", minimum)])[0];
    for &id in ids {
        let incarnation_id = Uuid::from_u128(100 + id as u128);
        let request = RegisterBroker { incarnation_id, was_killed: true, ..restart(&controller, id) };
        controller.handle(0, Request::RegisterBroker(request));
    }
    (1..=3).for_each(|id| fence(&mut controller, id));
    (controller, key)
}

#[test]
fn of_two_killed_replicas_the_longer_one_is_elected_cleanly_and_at_once() {
    for minimum in ["1", "2"] {
        for order in [[1, 2], [2, 1]] {
            let (mut controller, key) = after_kills(minimum, &order);
            let leaders =
                order.map(|id| report(&mut controller, 0, key, id, (&[(0, 0)], 10 * i64::from(id))));
            assert_eq!(leaders, [-1, 2], "{minimum} {order:?}");
            assert!(!partition(&controller, key).recovering);
        }
    }
}

#[test]
fn a_killed_replica_leads_alone_after_the_timeout_and_before_one_that_lost_power() {
    let (mut controller, key) = after_kills("2", &[1]);
    report(&mut controller, 0, key, 2, (&[(0, 0), (1, 5)], 6));
    assert_eq!(
        [0, 4_999, 5_000].map(|now| report(&mut controller, now, key, 1, (&[(0, 0)], 50))),
        [-1, -1, 1]
    );
    assert_eq!(state(&controller, key), (1, vec![1], vec![3]));
    assert_eq!(partition(&controller, key).unclean_epoch, partition(&controller, key).leader_epoch);
}

#[test]
fn with_a_minimum_of_three_two_reverted_volumes_do_not_outvote_the_third() {
    let (mut controller, key) = after_kills("3", &[1, 2, 3]);
    let leaders =
        [(1, 10), (2, 10), (3, 20)].map(|(id, end)| report(&mut controller, 0, key, id, (&[(0, 0)], end)));
    assert_eq!(leaders, [-1, -1, 3]);
}
