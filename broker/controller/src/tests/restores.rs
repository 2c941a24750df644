//! Registrations from copied and restored volumes.

use super::*;

fn register(controller: &mut Controller, now_ms: u64, request: &RegisterBroker) -> Result<(), ErrorCode> {
    let outcome = controller.handle(now_ms, Request::RegisterBroker(request.clone()));
    let Reply::RegisterBroker(result) = outcome.reply else { panic!() };
    result.map(drop).map_err(|error| error.code)
}

#[test]
fn a_copy_of_a_running_brokers_volume_is_refused_until_its_session_ends() {
    let mut controller = cluster(1);
    let copy = RegisterBroker { previous_epoch: BrokerEpoch::NONE, ..restart(&controller, 1) };
    assert_eq!(register(&mut controller, 10, &copy), Err(ErrorCode::DuplicateBrokerRegistration));
    assert_eq!(register(&mut controller, config(0).session_timeout_ms, &copy), Ok(()));
}

#[test]
fn a_new_controller_waits_for_the_original_before_it_accepts_a_copy_at_another_address() {
    let mut controller = Controller::new(cluster(1).image().clone(), 0, config(8));
    let mut copy = RegisterBroker { previous_epoch: BrokerEpoch::NONE, ..restart(&controller, 1) };
    copy.endpoints[0].port += 1;
    assert_eq!(register(&mut controller, 1_999, &copy), Err(ErrorCode::DuplicateBrokerRegistration));
    assert_eq!(register(&mut controller, 2_000, &copy), Ok(()));
}

#[test]
fn a_disk_that_has_no_trace_of_the_controlled_shutdown_is_not_complete() {
    for (was_killed, leader) in [(false, 1), (true, -1)] {
        let mut controller = cluster(2);
        let key = create(&mut controller, "t", &[&[1, 2]], &[("min.insync.replicas", "2")])[0];
        fence(&mut controller, 2);
        for offset in [100, 101] {
            let stopping = BrokerHeartbeat { want_shutdown: true, ..heartbeat(&controller, 1) };
            controller.handle(0, Request::BrokerHeartbeat(stopping));
            controller.appended(offset);
        }
        let request = RegisterBroker { was_killed, ..restart(&controller, 1) };
        register(&mut controller, 0, &request).unwrap();
        controller.handle(0, Request::BrokerHeartbeat(heartbeat(&controller, 1)));
        assert_eq!(state(&controller, key).0, leader);
    }
}

#[test]
fn a_follower_that_loses_its_log_raises_the_leader_epoch_once() {
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    let (broker, epoch) = (BrokerId(2), heartbeat(&controller, 2).broker_epoch);
    for directory in [ottla_metadata::LOST_DIRECTORY, ottla_metadata::LOST_DIRECTORY, directory(2)] {
        let request = AssignReplicas {
            broker,
            epoch,
            replicas: vec![(key, directory)],
            found: [].into(),
            moved_in: [].into(),
            uncreated: [].into(),
            stalled: [].into(),
        };
        controller.handle(0, Request::AssignReplicas(request));
        assert_eq!(state(&controller, key), (1, vec![1], vec![]));
        assert_eq!(partition(&controller, key).leader_epoch.0, 1);
    }
}

#[test]
fn after_a_recovery_the_unfinished_copy_of_a_reassignment_is_no_candidate() {
    use ottla_metadata::recovery::{Generation, next_image};
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1]], &[])[0];
    let name = ottla_types::TopicPartition::new("t", 0);
    let moves = vec![(name.clone(), Some(ids(&[2])))];
    controller.handle(0, Request::Reassign { moves, allow_replication_factor_change: false });
    let recovered = next_image(controller.image(), &[].into(), Generation(1), 0).unwrap();
    let mut controller = Controller::new(recovered, 0, config(8));
    for id in [2, 1] {
        let logs = vec![ReportedLog {
            tier_id: None,
            is_whole: false,
            partition: name.clone(),
            topic_id: Some(key.topic_id),
            directory: directory(id),
            latest_epoch: 0.into(),
            is_intact: true,
            is_repaired: false,
        }];
        let next_producer_id = ottla_types::ProducerId(0);
        let report = LogReport { broker: BrokerId(id), follows_recovery: true, next_producer_id, logs };
        controller.handle(0, Request::ReportLogs(report));
    }
    assert_eq!(partition(&controller, key).last_known_elr, ids(&[1]));
}
