//! The replication factor and the minimum ISR of topics for which nobody has chosen them.

use super::*;
use ottla_metadata::{ConfigResource, DEFAULT_MIN_ISR, MIN_INSYNC_REPLICAS, StaticSettings};

/// Registers and unfences a broker of this release whose file sets no minimum ISR.
fn join(controller: &mut Controller, id: i32, rack: Option<&str>) {
    let features =
        feature::supported().into_iter().chain([feature::marker(feature::DEFAULT_MIN_ISR)]).collect();
    let request = RegisterBroker { features, rack: rack.map(str::to_owned), ..registration(id) };
    controller.handle(0, Request::RegisterBroker(request));
    beat(controller, 0, id);
}

/// Sends a heartbeat after the earlier records have been appended.
fn beat(controller: &mut Controller, now_ms: u64, id: i32) {
    controller.appended(controller.image().offset() + 1);
    let request = heartbeat(controller, id);
    controller.handle(now_ms, Request::BrokerHeartbeat(request));
}

fn of_size(brokers: i32) -> Controller {
    let mut controller = cluster(0);
    (1..=brokers).for_each(|id| join(&mut controller, id, None));
    controller
}

/// Creates the topic `t`, and returns its first partition.
fn create_with(
    controller: &mut Controller,
    replication_factor: i16,
    configs: &[(&str, &str)],
) -> TopicIdPartition {
    let configs = configs.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned()))).collect();
    let topic = CreateTopic { replication_factor, configs, ..CreateTopic::with_defaults("t") };
    controller.handle(0, Request::CreateTopics { topics: vec![topic], validate_only: false });
    TopicIdPartition { topic_id: controller.image().topic_id("t").unwrap(), partition: 0 }
}

/// The replication factor and the minimum ISR of `t`.
fn layout(controller: &Controller) -> (usize, usize) {
    let image = controller.image();
    let minimum = controller.config.topic_policy(image, "t").min_insync_replicas;
    (image.topic_by_name("t").unwrap().replication_factor(), minimum)
}

fn intended(controller: &Controller, key: TopicIdPartition) -> Option<usize> {
    controller.image().displaced().get(&key).map(Vec::len)
}

#[test]
fn a_topic_gets_a_replica_on_each_broker_up_to_three() {
    for (brokers, expected) in [(1, (1, 1)), (2, (2, 1)), (3, (3, 2)), (6, (3, 2))] {
        let mut controller = of_size(brokers);
        create_with(&mut controller, -1, &[]);
        assert_eq!(layout(&controller), expected);
    }
}

#[test]
fn brokers_that_are_down_count() {
    let mut controller = of_size(3);
    fence(&mut controller, 2);
    fence(&mut controller, 3);
    create_with(&mut controller, -1, &[]);
    assert_eq!(layout(&controller), (3, 2));
}

#[test]
fn only_a_topic_without_a_chosen_factor_grows_when_brokers_join() {
    for (factor, expected) in [(-1, [Some(2), Some(3), Some(3)]), (1, [None; 3])] {
        let mut controller = of_size(1);
        let key = create_with(&mut controller, factor, &[]);
        let after_joining = [2, 3, 4].map(|id| {
            join(&mut controller, id, None);
            intended(&controller, key)
        });
        assert_eq!(after_joining, expected);
    }
}

#[test]
fn a_restriction_to_racks_limits_even_an_explicit_default() {
    let mut controller = cluster(0);
    controller.config.file.insert("default.replication.factor".into(), "3".into());
    for (id, rack) in [(1, "a"), (2, "a"), (3, "b")] {
        join(&mut controller, id, Some(rack));
    }
    let key = create_with(&mut controller, -1, &[("ottla.placement.racks", "a")]);
    assert_eq!(layout(&controller), (2, 1));
    join(&mut controller, 4, Some("b"));
    assert_eq!(intended(&controller, key), None);
    join(&mut controller, 5, Some("a"));
    assert_eq!(intended(&controller, key), Some(3));
}

#[test]
fn the_minimum_follows_a_change_of_the_factor() {
    let mut controller = of_size(3);
    let key = create_with(&mut controller, 3, &[]);
    let two = partition(&controller, key).replicas[..2].to_vec();
    controller.reassign(vec![(ottla_types::TopicPartition::new("t", 0), Some(two))], true);
    beat(&mut controller, 1_000, 1);
    assert_eq!(layout(&controller), (2, 1));
}

#[test]
fn explicit_settings_win_and_their_removal_restores_the_default() {
    for resource in [ConfigResource::topic("t"), ConfigResource::all_brokers()] {
        let mut controller = of_size(3);
        create_with(&mut controller, -1, &[]);
        let one = vec![(MIN_INSYNC_REPLICAS.to_owned(), Some("1".to_owned()))];
        for (settings, minimum) in [(one, 1), (Vec::new(), 2)] {
            controller.replace_configs(vec![(resource.clone(), settings)], false, &[]);
            assert_eq!(layout(&controller), (3, minimum));
        }
    }
    let mut controller = of_size(3);
    controller.config.file.insert("default.replication.factor".into(), "1".into());
    let key = create_with(&mut controller, -1, &[]);
    join(&mut controller, 4, None);
    assert_eq!((layout(&controller), intended(&controller, key)), ((1, 1), None));
}

#[test]
fn the_minimum_is_one_from_the_registration_of_a_broker_that_would_use_one() {
    let mut controller = of_size(3);
    create_with(&mut controller, -1, &[]);
    controller.handle(0, Request::RegisterBroker(registration(4)));
    assert_eq!(layout(&controller), (3, 1));
    controller.unregister_broker(BrokerId(4), false);
    beat(&mut controller, 1_000, 1);
    assert_eq!(layout(&controller), (3, 2));
}

#[test]
fn a_topic_from_an_earlier_release_stays_as_it_is_and_is_weak() {
    for (factor, own_minimum, is_weak) in [(1, None, true), (3, None, true), (3, Some("1"), false)] {
        let mut controller = of_size(3);
        create_with(
            &mut controller,
            factor,
            &Vec::from_iter(own_minimum.map(|one| (MIN_INSYNC_REPLICAS, one))),
        );
        let is_weak_in =
            |image: &Image| image.is_weak_topic(image.topic_by_name("t").unwrap(), &StaticSettings::new());
        assert!(!is_weak_in(controller.image()));
        let mut image = controller.image().clone();
        let resource_type = ConfigResource::topic("t").kind.id();
        let key = DEFAULT_MIN_ISR.to_owned();
        image
            .replay(&record::Config { resource_type, resource_name: "t".into(), key, value: None }.into())
            .unwrap();
        let mut controller = Controller::new(image, 0, config(7));
        join(&mut controller, 4, None);
        assert_eq!((layout(&controller), is_weak_in(controller.image())), ((factor as usize, 1), is_weak));
    }
}
