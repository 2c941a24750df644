use super::*;
use ottla_metadata::quorum::{Member, QuorumStatus};

const TICK_MS: u64 = 50;

fn is_fenced(controller: &Controller, id: i32) -> bool {
    controller.image().broker(BrokerId(id)).unwrap().fenced
}

fn disconnect(controller: &mut Controller, now_ms: u64, id: i32) {
    let epoch = controller.image().broker(BrokerId(id)).unwrap().epoch;
    controller.handle(now_ms, Request::SuspectBroker { broker: BrokerId(id), epoch });
}

fn report(controller: &mut Controller, now_ms: u64, id: i32, metadata_offset: u64) -> HeartbeatReply {
    let request = BrokerHeartbeat { metadata_offset, ..heartbeat(controller, id) };
    let outcome = controller.handle(now_ms, Request::BrokerHeartbeat(request));
    let Reply::BrokerHeartbeat(Ok(reply)) = outcome.reply else { panic!("{outcome:?}") };
    reply
}

/// A new controller of two brokers, which knows none of their offsets.
fn elected() -> Controller {
    Controller::new(cluster(2).image().clone(), 0, config(8))
}

/// Broker 1 has the whole log, and broker 2 has it up to `matched`.
fn status(controller: &Controller, committed: u64, matched: u64, is_recently_active: bool) -> QuorumStatus {
    let node = |id| controller.image().broker(BrokerId(id)).unwrap().node();
    let members = vec![
        Member { node: node(1), is_voter: true, matched: committed, is_recently_active: true },
        Member { node: node(2), is_voter: false, matched, is_recently_active },
    ];
    QuorumStatus { leader: Some(node(1)), term: 1, committed, last_index: committed, members }
}

/// Runs for a minute, in which broker 2 reports a constant offset, and returns when it was fenced.
fn fenced_at_ms(
    controller: &mut Controller,
    status_at: impl Fn(&Controller, u64) -> QuorumStatus,
) -> Option<u64> {
    (TICK_MS..60_000).step_by(TICK_MS as usize).find(|&now_ms| {
        report(controller, now_ms, 2, 10);
        controller.observe_quorum(now_ms, &status_at(controller, now_ms));
        assert!(!is_fenced(controller, 1));
        is_fenced(controller, 2)
    })
}

#[test]
fn a_suspect_whose_address_accepts_connections_has_the_reconnect_timeout() {
    let mut controller = cluster(2);
    disconnect(&mut controller, 100, 1);
    assert_eq!(controller.take_suspects_to_probe(), ids(&[1]));
    disconnect(&mut controller, 150, 1);
    assert_eq!(controller.take_suspects_to_probe(), []);
    assert_eq!(controller.poll_timeout(), Some(4_100));
    controller.tick(4_099);
    assert!(!is_fenced(&controller, 1));
    controller.tick(4_100);
    assert!(is_fenced(&controller, 1));
}

#[test]
fn an_unreachable_suspect_is_fenced_soon_after_the_break_unless_it_has_sent_a_heartbeat() {
    let mut controller = cluster(2);
    disconnect(&mut controller, 100, 1);
    report(&mut controller, 110, 1, 10);
    controller.presume_unreachable(BrokerId(1));
    assert_eq!(controller.poll_timeout(), Some(9_000));
    disconnect(&mut controller, 500, 1);
    controller.presume_unreachable(BrokerId(1));
    assert_eq!(controller.poll_timeout(), Some(800));
}

#[test]
fn a_refused_connection_ends_the_session_even_after_a_last_heartbeat() {
    let mut controller = cluster(2);
    disconnect(&mut controller, 100, 1);
    report(&mut controller, 105, 1, 10);
    controller.presume_exited(110, BrokerId(1));
    disconnect(&mut controller, 110, 1);
    assert_eq!(controller.take_suspects_to_probe(), []);
    assert_eq!(controller.poll_timeout(), Some(160));
}

#[test]
fn a_fenced_broker_stays_fenced_until_it_has_applied_its_fencing() {
    let mut controller = elected();
    controller.presume_exited(0, BrokerId(2));
    controller.tick(50);
    controller.appended(20);
    controller.appended(25);
    let behind = HeartbeatReply { is_caught_up: false, is_fenced: true, should_shutdown: false };
    assert_eq!(report(&mut controller, 60, 2, 19), behind);

    // The next controller does not know the offset of the fencing, and requires its own first one.
    let mut successor = Controller::new(controller.image().clone(), 70, config(9));
    assert_eq!(report(&mut successor, 70, 2, 24), behind);
    assert!(!report(&mut successor, 80, 2, 25).is_fenced);

    assert!(!report(&mut controller, 80, 2, 20).is_fenced);
    controller.appended(26);
    controller.presume_exited(100, BrokerId(2));
    controller.tick(150);
    controller.appended(30);
    assert_eq!(report(&mut controller, 160, 2, 29), behind);
}

#[test]
fn a_broker_that_raft_does_not_reach_is_fenced_despite_its_heartbeats() {
    let mut controller = elected();
    let key = create(&mut controller, "t", &[&[2, 1]], &[])[0];
    assert_eq!(fenced_at_ms(&mut controller, |controller, _| status(controller, 10, 10, false)), Some(9_050));
    confirm(&mut controller, key);
    assert_eq!(state(&controller, key), (1, vec![1], vec![]));
    assert!(report(&mut controller, 9_060, 2, 10).is_fenced);
    assert!(!report(&mut controller, 9_070, 2, 11).is_fenced);
}

#[test]
fn a_broker_that_responds_but_appends_nothing_is_fenced() {
    assert_eq!(fenced_at_ms(&mut elected(), |controller, _| status(controller, 11, 10, true)), Some(9_050));
}

#[test]
fn a_broker_that_is_busy_applying_or_steadily_behind_is_not_fenced() {
    assert_eq!(fenced_at_ms(&mut elected(), |controller, _| status(controller, 500, 500, true)), None);
    let behind = |controller: &Controller, now_ms| status(controller, now_ms, now_ms / 5_000, true);
    assert_eq!(fenced_at_ms(&mut elected(), behind), None);
}

#[test]
fn a_pause_of_the_controller_is_not_held_against_a_broker() {
    let mut controller = elected();
    let lagging = status(&controller, 11, 10, true);
    controller.observe_quorum(50, &lagging);
    assert_eq!(controller.observe_quorum(60_000, &lagging).records, []);
}

#[test]
fn heartbeats_have_time_to_arrive_after_the_controller_has_stood_still() {
    let mut controller = cluster(2);
    controller.excuse_standstill(4_000, 8_499);
    assert_eq!(controller.poll_timeout(), Some(9_000));
    controller.excuse_standstill(8_499, 60_000);
    assert_eq!(controller.tick(60_000).records, []);
    assert_eq!(controller.poll_timeout(), Some(63_000));

    report(&mut controller, 60_010, 1, 10);
    controller.excuse_standstill(60_010, 120_000);
    controller.tick(120_000);
    assert_eq!([1, 2].map(|id| is_fenced(&controller, id)), [false, true]);
}

#[test]
fn a_standstill_of_the_controller_does_not_excuse_a_broker_that_has_exited() {
    let mut controller = cluster(2);
    controller.presume_exited(60_000, BrokerId(2));
    controller.excuse_standstill(0, 60_000);
    assert_eq!(controller.poll_timeout(), Some(60_050));
}

#[test]
fn a_broker_whose_metadata_disk_is_full_keeps_its_last_partitions() {
    let mut controller = elected();
    let full = BrokerHeartbeat { full_directories: vec![directory(2)], ..heartbeat(&controller, 2) };
    controller.handle(0, Request::BrokerHeartbeat(full));
    let silent = status(&controller, 11, 10, false);
    for now_ms in (0..20_000).step_by(TICK_MS as usize) {
        assert_eq!(controller.observe_quorum(now_ms, &silent).records, []);
    }
}
