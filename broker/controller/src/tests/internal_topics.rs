//! The replication factor of internal topics, and the changes that they refuse.

use super::*;
use ottla_types::{ErrorCode, INTERNAL_TOPICS, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, TopicPartition};

fn create_with_defaults(
    controller: &mut Controller,
    now_ms: u64,
    name: &str,
) -> Result<(i32, i16), ErrorCode> {
    let request =
        Request::CreateTopics { topics: vec![CreateTopic::with_defaults(name)], validate_only: false };
    let Reply::CreateTopics(mut results) = controller.handle(now_ms, request).reply else { panic!() };
    results
        .remove(0)
        .1
        .map(|created| (created.partitions, created.replication_factor))
        .map_err(|error| error.code)
}

#[test]
fn the_default_replication_factor_is_limited_to_the_size_of_the_cluster() {
    for (brokers, replicas) in [(1, 1), (2, 2), (3, 3), (5, 3)] {
        for (name, _) in INTERNAL_TOPICS {
            assert_eq!(create_with_defaults(&mut cluster(brokers), 0, name), Ok((50, replicas)), "{name}");
        }
    }
}

#[test]
fn configured_brokers_are_awaited_briefly_and_get_their_replicas_when_they_register() {
    let mut controller = cluster(2);
    controller.config.configured_brokers = 3;
    assert_eq!(
        create_with_defaults(&mut controller, 0, OFFSETS_TOPIC),
        Err(ErrorCode::InvalidReplicationFactor)
    );
    assert_eq!(create_with_defaults(&mut controller, 5_000, OFFSETS_TOPIC), Ok((50, 2)));
    start(&mut controller, 6_000, 3);
    let partitions = &controller.image().topic_by_name(OFFSETS_TOPIC).unwrap().partitions;
    assert!(
        partitions.iter().all(|partition| partition.adding == ids(&[3]) && partition.removing.is_empty())
    );
    assert_eq!(partitions.iter().filter(|partition| partition.preferred_leader() == BrokerId(3)).count(), 16);
}

#[test]
fn an_explicit_replication_factor_is_neither_lowered_nor_raised() {
    let mut controller = cluster(1);
    controller.config.file.insert("offsets.topic.replication.factor".into(), "2".into());
    assert!(create_with_defaults(&mut controller, 60_000, OFFSETS_TOPIC).is_err());
    start(&mut controller, 60_000, 2);
    assert_eq!(create_with_defaults(&mut controller, 60_000, OFFSETS_TOPIC), Ok((50, 2)));
    start(&mut controller, 60_000, 3);
    assert!(controller.image().reassigning().is_empty());
}

#[test]
fn a_cordoned_broker_gets_no_replica() {
    let mut controller = cluster(3);
    controller.handle(0, Request::CordonBroker { broker: BrokerId(3), cordoned: true });
    let keys = create(&mut controller, OFFSETS_TOPIC, &[&[1]], &[]);
    controller.handle(0, Request::BrokerHeartbeat(heartbeat(&controller, 1)));
    assert_eq!(partition(&controller, keys[0]).replicas, ids(&[1, 2]));
}

#[test]
fn the_transaction_log_requires_two_in_sync_replicas_only_if_it_can_spare_one() {
    for (brokers, configured, expected) in
        [(3, None, Some("2")), (2, None, None), (1, None, None), (2, Some("2"), Some("2"))]
    {
        let mut controller = cluster(brokers);
        controller
            .config
            .file
            .extend(configured.map(|value| ("transaction.state.log.min.isr".into(), value.into())));
        create_with_defaults(&mut controller, 0, TRANSACTIONS_TOPIC).unwrap();
        let configs =
            controller.image().config(&ottla_metadata::ConfigResource::topic(TRANSACTIONS_TOPIC)).unwrap();
        assert_eq!(configs.get("min.insync.replicas").map(|value| &**value), expected, "{brokers} brokers");
        assert_eq!(configs.get("unclean.leader.election.enable").map(|value| &**value), Some("false"));
    }
}

/// Drains or restores brokers as the operator does, until brokers 1 to `size` host the transaction log.
/// Returns the `min.insync.replicas` of the topic while new replicas catch up, and afterwards.
fn resize(controller: &mut Controller, size: i32) -> [usize; 2] {
    let min_isr = |controller: &mut Controller| {
        controller.handle(0, Request::BrokerHeartbeat(heartbeat(controller, 1)));
        controller.config.topic_policy(controller.image(), TRANSACTIONS_TOPIC).min_insync_replicas
    };
    for id in 1..=3 {
        controller.handle(0, Request::CordonBroker { broker: BrokerId(id), cordoned: id > size });
    }
    let replicas = ids(&Vec::from_iter(1..=size));
    let moves = vec![(TopicPartition::new(TRANSACTIONS_TOPIC, 0), Some(replicas.clone()))];
    controller.handle(0, Request::Reassign { moves, allow_replication_factor_change: true });
    let during = min_isr(controller);
    let key =
        TopicIdPartition { topic_id: controller.image().topic_id(TRANSACTIONS_TOPIC).unwrap(), partition: 0 };
    isr::shrink(controller, key, 1, &Vec::from_iter(1..=size));
    assert_eq!(partition(controller, key).replicas, replicas);
    assert!(controller.image().reassigning().is_empty());
    [during, min_isr(controller)]
}

#[test]
fn the_default_min_isr_of_the_transaction_log_follows_its_replicas() {
    let mut controller = cluster(3);
    create(&mut controller, TRANSACTIONS_TOPIC, &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    for (size, expected) in [(2, [1, 1]), (3, [1, 2]), (1, [1, 1]), (2, [1, 1]), (3, [1, 2])] {
        assert_eq!(resize(&mut controller, size), expected, "{size} brokers");
    }
}

#[test]
fn an_explicit_min_isr_of_the_transaction_log_is_kept() {
    for (configured, stored) in [(true, 2), (false, 1), (false, 3)] {
        let mut controller = cluster(3);
        if configured {
            controller.config.file.insert("transaction.state.log.min.isr".into(), stored.to_string());
        }
        let configs = [("min.insync.replicas", &*stored.to_string())];
        create(&mut controller, TRANSACTIONS_TOPIC, &[&[1, 2, 3]], &configs);
        for size in [2, 3] {
            assert_eq!(resize(&mut controller, size), [stored; 2], "{size} brokers");
        }
    }
}

#[test]
fn one_small_partition_does_not_lower_the_min_isr_of_the_others() {
    let mut controller = cluster(3);
    create(&mut controller, TRANSACTIONS_TOPIC, &[&[1, 2, 3], &[1, 2, 3]], &[("min.insync.replicas", "2")]);
    assert_eq!(resize(&mut controller, 2), [2, 2]);
}
