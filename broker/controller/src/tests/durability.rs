//! Settings that change under the replication invariants, and logs that the metadata does not account for.

use super::*;
use ottla_metadata::{ConfigResource, LocalLog, LogDisposition, MIN_INSYNC_REPLICAS};
use ottla_types::{LeaderEpoch, TopicId, TopicPartition};

pub fn set(
    controller: &mut Controller,
    resource: &ConfigResource,
    key: &str,
    value: Option<&str>,
) -> Result<(), ApiError> {
    let op = if value.is_some() { AlterOp::Set } else { AlterOp::Delete };
    let resources =
        vec![(resource.clone(), vec![AlterConfig { key: key.into(), op, value: value.map(Into::into) }])];
    let outcome = controller.handle(
        0,
        Request::IncrementalAlterConfigs { resources, validate_only: false, compared: Vec::new() },
    );
    let Reply::AlterConfigs(mut results) = outcome.reply else { panic!() };
    results.remove(0).1
}

#[test]
fn every_way_of_lowering_the_minimum_ends_the_eligibility_of_lagging_replicas() {
    for resource in [ConfigResource::topic("t"), ConfigResource::all_brokers()] {
        for lower in [Some("1"), None] {
            let mut controller = cluster(2);
            let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
            set(&mut controller, &resource, MIN_INSYNC_REPLICAS, Some("2")).unwrap();
            isr::shrink(&mut controller, key, 1, &[1]);
            assert_eq!(state(&controller, key), (1, vec![1], vec![2]));
            set(&mut controller, &resource, MIN_INSYNC_REPLICAS, lower).unwrap();
            fence(&mut controller, 1);
            assert_eq!(state(&controller, key), (-1, vec![], vec![1]), "{resource:?} {lower:?}");
        }
    }
}

#[test]
fn a_minimum_lowered_without_a_leader_keeps_the_elr_until_the_election() {
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1, 2]], &[(MIN_INSYNC_REPLICAS, "2")])[0];
    controller.tick(9_000);
    set(&mut controller, &ConfigResource::topic("t"), MIN_INSYNC_REPLICAS, Some("1")).unwrap();
    assert_eq!(state(&controller, key), (-1, vec![], vec![1, 2]));
    start(&mut controller, 9_000, 2);
    confirm(&mut controller, key);
    assert_eq!(state(&controller, key), (2, vec![2], vec![]));
}

#[test]
fn stricter_settings_fence_brokers_that_have_not_applied_them() {
    for (setting, value, refusal) in [
        (MIN_INSYNC_REPLICAS, "2", ErrorCode::InvalidUpdateVersion),
        ("flush.messages", "1", ErrorCode::FencedLeaderEpoch),
    ] {
        let mut controller = cluster(2);
        let key = create(&mut controller, "t", &[&[1, 2]], &[("flush.messages", "1000")])[0];
        let stale = isr::change(&controller, key, &[1]);
        set(&mut controller, &ConfigResource::topic("t"), setting, Some(value)).unwrap();
        assert_eq!(isr::alter(&mut controller, key, 1, stale), Err(refusal));
        assert_eq!(state(&controller, key), (1, vec![1, 2], vec![]));
    }
}

#[test]
fn the_minimum_of_the_files_changes_for_all_brokers_when_the_last_one_has_it() {
    let mut controller = cluster(2);
    let key = create(&mut controller, "t", &[&[1, 2]], &[])[0];
    let report = |controller: &mut Controller, id, value: usize| {
        let request =
            BrokerHeartbeat { static_min_insync_replicas: Some(value), ..heartbeat(controller, id) };
        controller.handle(0, Request::BrokerHeartbeat(request));
        let file = [(MIN_INSYNC_REPLICAS.to_owned(), value.to_string())].into();
        controller.image().topic_value("t", MIN_INSYNC_REPLICAS, BrokerId(id), &file).unwrap()
    };
    assert_eq!([1, 2].map(|id| report(&mut controller, id, 2)), ["1", "2"]);
    isr::shrink(&mut controller, key, 1, &[1]);
    assert_eq!((report(&mut controller, 1, 1), state(&controller, key).2), ("2".into(), vec![2]));
    assert_eq!((report(&mut controller, 2, 1), state(&controller, key).2), ("1".into(), vec![]));
    for resource in [ConfigResource::broker(BrokerId(1)), ConfigResource::static_defaults()] {
        assert!(set(&mut controller, &resource, MIN_INSYNC_REPLICAS, Some("2")).is_err());
    }
}

#[test]
fn a_log_is_deleted_only_if_the_metadata_shows_that_it_is_obsolete() {
    use LogDisposition::{Delete, Keep, Stray};
    let mut controller = cluster(2);
    let deleted = create(&mut controller, "t", &[&[1]], &[])[0].topic_id;
    controller.handle(0, Request::DeleteTopics { topics: vec![TopicRef::Id(deleted)] });
    let live = create(&mut controller, "t", &[&[1, 2], &[1, 2]], &[])[0].topic_id;
    let moves = vec![(TopicPartition::new("t", 1), Some(ids(&[2])))];
    controller.handle(0, Request::Reassign { moves, allow_replication_factor_change: true });
    let image = Image::from_snapshot(controller.image().to_snapshot()).unwrap();
    let unknown = TopicId(Uuid::from_u128(77));
    for (name, index, topic_id, epoch, expected) in [
        ("t", 0, Some(live), 0, Keep),
        ("t", 0, None, 0, Keep),
        ("t", 0, Some(deleted), 0, Delete),
        ("t", 0, Some(unknown), 0, Stray),
        ("t", 1, Some(live), 0, Delete),
        ("t", 1, Some(live), 5, Stray),
        ("t", 2, Some(live), 0, Stray),
        ("u", 0, Some(unknown), 0, Stray),
        ("u", 0, None, 0, Stray),
    ] {
        let log = LocalLog {
            partition: &TopicPartition::new(name, index),
            topic_id,
            latest_epoch: Some(LeaderEpoch(epoch)),
            is_unreadable: false,
        };
        assert_eq!(image.disposition_of(BrokerId(1), log), expected, "{log:?}");
    }
}
