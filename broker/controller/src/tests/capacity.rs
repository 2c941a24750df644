use super::*;
use ottla_metadata::memory::{Ledger, Use};
use ottla_types::TopicPartition;

/// Broker 3 reports memory for a few dozen replicas, and the others have no limit.
fn with_a_small_broker() -> Controller {
    let mut controller = cluster(3);
    let memory = Some(Ledger::new(1 << 20, 600 << 10).report());
    controller.handle(0, Request::BrokerHeartbeat(BrokerHeartbeat { memory, ..heartbeat(&controller, 3) }));
    controller
}

fn create_on(controller: &mut Controller, name: &str, broker: i32, partitions: i32) -> Result<(), ApiError> {
    let assignments =
        (0..partitions).map(|partition| Assignment { partition, brokers: ids(&[broker]) }).collect();
    let topics = vec![CreateTopic { assignments, ..CreateTopic::with_defaults(name) }];
    match controller.handle(0, Request::CreateTopics { topics, validate_only: false }).reply {
        Reply::CreateTopics(mut results) => results.remove(0).1.map(drop),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_full_broker_gets_no_new_replica_and_does_not_stop_topics_on_others() {
    let mut controller = with_a_small_broker();
    let refusal =
        (0..100).find_map(|number| create_on(&mut controller, &format!("t{number}"), 3, 1).err()).unwrap();
    assert_eq!(refusal.code, ErrorCode::PolicyViolation);
    assert!(refusal.message.unwrap().starts_with("Broker 3 has"));
    assert_eq!(create_on(&mut controller, "elsewhere", 1, 20), Ok(()));
}

#[test]
fn the_metadata_of_other_brokers_partitions_must_fit_too() {
    let refusal = create_on(&mut with_a_small_broker(), "elsewhere", 1, 2_000).unwrap_err();
    assert!(refusal.message.unwrap().starts_with("Broker 3 has"));
}

#[test]
fn a_reassignment_stops_where_its_target_is_full() {
    let mut controller = with_a_small_broker();
    create_on(&mut controller, "t", 1, 200).unwrap();
    let moves = (0..200).map(|index| (TopicPartition::new("t", index), Some(ids(&[3])))).collect();
    let reply =
        controller.handle(0, Request::Reassign { moves, allow_replication_factor_change: false }).reply;
    let Reply::Reassign(results) = reply else { panic!("{reply:?}") };
    assert_eq!(results[0].1, Ok(()));
    assert_eq!(results[199].1.as_ref().unwrap_err().code, ErrorCode::PolicyViolation);
}

#[test]
fn the_state_of_a_coordinator_must_fit_where_its_partitions_move() {
    for (topic, of) in
        [(ottla_types::OFFSETS_TOPIC, Use::Offsets), (ottla_types::TRANSACTIONS_TOPIC, Use::Transactions)]
    {
        let mut controller = with_a_small_broker();
        let ledger = Ledger::default();
        ledger.set(of, 4 * (150 << 10));
        let report = BrokerHeartbeat { memory: Some(ledger.report()), ..heartbeat(&controller, 2) };
        controller.handle(0, Request::BrokerHeartbeat(report));
        create_on(&mut controller, topic, 2, 4).unwrap();
        let moves = (0..4).map(|index| (TopicPartition::new(topic, index), Some(ids(&[3])))).collect();
        let reply =
            controller.handle(0, Request::Reassign { moves, allow_replication_factor_change: false }).reply;
        let Reply::Reassign(results) = reply else { panic!("{reply:?}") };
        assert_eq!(
            results.iter().map(|(_, result)| result.is_ok()).collect::<Vec<_>>(),
            [true, true, false, false]
        );
    }
}

#[test]
fn names_collide_in_any_of_their_separators() {
    let mut controller = cluster(1);
    for name in ["a.b_c.d", "a_b_c.e", "a.b.c", "_a", "a.b_c.dd"] {
        assert_eq!(create_on(&mut controller, name, 1, 1), Ok(()), "{name}");
    }
    for name in ["a_b.c_d", "a.b.c.e", "a.b_c", ".a"] {
        assert_eq!(
            create_on(&mut controller, name, 1, 1).unwrap_err().code,
            ErrorCode::InvalidTopicException,
            "{name}"
        );
    }
}
