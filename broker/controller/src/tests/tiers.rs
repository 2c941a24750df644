use super::configs::alter;
use super::*;
use ottla_metadata::ConfigResource;
use ottla_types::tier::ENABLE;

/// Gives a cluster its only broker, which has a bucket.
pub(super) fn with_bucket(mut controller: Controller) -> Controller {
    let mut request = registration(1);
    request.features.push(record::FeatureRange { name: feature::BUCKET.into(), ..Default::default() });
    controller.handle(0, Request::RegisterBroker(request));
    let request = heartbeat(&controller, 1);
    controller.handle(0, Request::BrokerHeartbeat(request));
    controller
}

fn set(controller: &mut Controller, key: &str, value: &str) -> ErrorCode {
    alter(controller, ConfigResource::topic("t"), &[(key, AlterOp::Set, Some(value))]).1
}

#[test]
fn tiering_needs_a_bucket() {
    let mut controller = cluster(1);
    let topic_id = create(&mut controller, "t", &[&[1]], &[])[0].topic_id;
    assert_ne!(set(&mut controller, ENABLE, "true"), ErrorCode::None);
    assert_eq!(controller.image().tier_id(topic_id), None);
}

#[test]
fn a_setting_that_an_earlier_build_stored_without_effect_blocks_no_change() {
    let mut controller = cluster(1);
    let topic_id = create(&mut controller, "t", &[&[1]], &[])[0].topic_id;
    let stored = record::Config {
        resource_type: ConfigResource::topic("t").kind.id(),
        resource_name: "t".into(),
        key: ENABLE.into(),
        value: Some("true".into()),
    };
    let mut image = controller.image().clone();
    image.replay(&stored.into()).unwrap();
    let mut controller = Controller::new(image, 0, config(7));
    assert_eq!(set(&mut controller, "retention.ms", "5"), ErrorCode::None);
    assert_eq!(controller.image().tier_id(topic_id), None);
    assert_eq!(set(&mut controller, ENABLE, "false"), ErrorCode::None);
}

#[test]
fn the_purge_of_a_retired_folder_leaves_its_successor() {
    let mut controller = with_bucket(cluster(0));
    let topic_id = create(&mut controller, "t", &[&[1]], &[(ENABLE, "true")])[0].topic_id;
    let first = controller.image().tier_id(topic_id).unwrap();
    assert_eq!(set(&mut controller, ENABLE, "false"), ErrorCode::InvalidConfig);
    for (key, value) in [("remote.log.delete.on.disable", "true"), (ENABLE, "false"), (ENABLE, "true")] {
        assert_eq!(set(&mut controller, key, value), ErrorCode::None);
    }
    let second = controller.image().tier_id(topic_id).unwrap();
    assert!(second > first);
    assert!(controller.image().retired_tiers().contains(&(topic_id, first)));
    for tier_id in [first, second] {
        controller.handle(0, Request::Tier(TierCommand::Purged { topic_id, tier_id }));
    }
    assert!(controller.image().retired_tiers().is_empty());
    assert_eq!(controller.image().tier_id(topic_id), Some(second));
}

#[test]
fn tiering_ends_only_with_a_comparison_of_the_present_replicas() {
    let mut controller = with_bucket(cluster(0));
    create(&mut controller, "t", &[&[1]], &[(ENABLE, "true"), ("remote.log.delete.on.disable", "true")]);
    let present = ComparedTopic::of(controller.image(), "t").unwrap();
    let mut turn_off = |compared: Vec<ComparedTopic>| {
        let change = AlterConfig { key: ENABLE.into(), op: AlterOp::Delete, value: None };
        let resources = vec![(ConfigResource::topic("t"), vec![change])];
        controller.handle(0, Request::IncrementalAlterConfigs { resources, validate_only: false, compared });
        !controller.image().is_tiered("t")
    };
    let other_epoch = ottla_types::PartitionEpoch(present.partition_epochs[0].0 + 1);
    assert!(!turn_off(Vec::new()));
    assert!(!turn_off(vec![ComparedTopic { partition_epochs: vec![other_epoch], ..present.clone() }]));
    assert!(!turn_off(vec![ComparedTopic { partition_epochs: Vec::new(), ..present.clone() }]));
    assert!(!turn_off(vec![ComparedTopic { tier_id: present.tier_id + 1, ..present.clone() }]));
    assert!(turn_off(vec![present]));
}
