//! A replica that the controller removes from an ISR counts as complete until the leader confirms that.

use super::*;
use ottla_types::LeaderEpoch;

/// A partition on three brokers that confirm their ISRs.
fn replicated(min_insync_replicas: &str) -> (Controller, TopicIdPartition) {
    let mut controller = cluster(3);
    (1..=3).for_each(|id| return_cleanly(&mut controller, id));
    let key = create(&mut controller, "t", &[&[1, 2, 3]], &[("min.insync.replicas", min_insync_replicas)]);
    (controller, key[0])
}

fn return_cleanly(controller: &mut Controller, id: i32) {
    controller.handle(0, Request::RegisterBroker(restart(controller, id)));
    controller.handle(0, Request::BrokerHeartbeat(heartbeat(controller, id)));
}

fn reboot(controller: &mut Controller, id: i32) {
    let request = RegisterBroker { previous_epoch: BrokerEpoch::NONE, ..restart(controller, id) };
    controller.handle(0, Request::RegisterBroker(request));
}

/// Reports a log before and after the timeout of unclean recovery, and returns the leader.
fn report(controller: &mut Controller, key: TopicIdPartition, id: i32, end: i64) -> i32 {
    for now_ms in [0, 6_000] {
        let log = ReplicaLogInfo::new(partition(controller, key).leader_epoch, &[(LeaderEpoch(0), 0)], end);
        let request = BrokerHeartbeat { leaderless_logs: vec![(key, log)], ..heartbeat(controller, id) };
        controller.handle(now_ms, Request::BrokerHeartbeat(request));
    }
    state(controller, key).0
}

#[test]
fn replicas_whose_sessions_expire_in_turn_all_belong_to_the_last_isr() {
    for minimum in ["1", "2", "3"] {
        for (first, second) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
            let (mut controller, key) = replicated(minimum);
            (1..=3).for_each(|id| fence(&mut controller, id));
            assert_eq!(state(&controller, key), (-1, vec![], vec![1, 2, 3]));
            reboot(&mut controller, first);
            assert_eq!(report(&mut controller, key, first, 10), -1);
            reboot(&mut controller, second);
            assert_eq!(report(&mut controller, key, second, 20), second);
        }
    }
}

#[test]
fn replicas_that_reboot_before_the_last_session_expires_make_a_majority() {
    let (mut controller, key) = replicated("1");
    for id in [1, 2] {
        fence(&mut controller, id);
        reboot(&mut controller, id);
    }
    fence(&mut controller, 3);
    assert_eq!([(1, 20), (2, 10)].map(|(id, end)| report(&mut controller, key, id, end)), [-1, 1]);
}

#[test]
fn a_confirmation_ends_the_eligibility_of_removed_replicas() {
    let (mut controller, key) = replicated("1");
    (1..=2).for_each(|id| fence(&mut controller, id));
    reboot(&mut controller, 2);
    assert_eq!(state(&controller, key), (3, vec![3], vec![1]));
    isr::shrink(&mut controller, key, 3, &[3]);
    fence(&mut controller, 3);
    return_cleanly(&mut controller, 1);
    assert_eq!(state(&controller, key), (-1, vec![], vec![3]));
    assert_eq!(partition(&controller, key).last_known_elr, []);
}

#[test]
fn a_controlled_shutdown_needs_no_confirmation() {
    let (mut controller, key) = replicated("1");
    let stopping = BrokerHeartbeat { want_shutdown: true, ..heartbeat(&controller, 1) };
    controller.handle(0, Request::BrokerHeartbeat(stopping));
    assert_eq!(state(&controller, key), (2, vec![2, 3], vec![]));
}

#[test]
fn a_broker_that_stays_away_after_a_full_restart_keeps_no_partition() {
    let (controller, key) = replicated("1");
    let mut controller = Controller::new(controller.image().clone(), 0, config(8));
    (1..=2).for_each(|id| return_cleanly(&mut controller, id));
    assert!(controller.take_suspects_to_probe().contains(&BrokerId(3)));
    controller.presume_unreachable(BrokerId(3));
    controller.tick(config(8).suspect_timeout_ms);
    assert_eq!(state(&controller, key), (1, vec![1], vec![2, 3]));
}
