//! Rolling restarts that stop a zone at a time, and random histories of clusters with racks.

use super::histories::Event;
use super::*;
use crate::cluster::RestartUnit;
use crate::config::PERMIT_SAME_RACK;

fn by_zone(replicas: i32) -> Model {
    settled(json!({"replicas": replicas, "image": "ottla:6", "rack": {}, "rollout": {"restartBy": "Zone"}}))
}

/// Restarts all brokers, and returns those that stopped together.
fn roll(model: &mut Model) -> Vec<Vec<i32>> {
    model.restarted.clear();
    run_with_status(model, 1);
    let annotations = &mut model.cluster.spec.pod_template.annotations;
    annotations.insert(format!("roll-{}", annotations.len()), String::new());
    for _ in 0..80 {
        run_with_status(model, 1);
        assert_condition(model, "Ready", &["True"]);
    }
    assert!(next(&model.observe()).restarts.is_empty());
    model.restarted.clone()
}

#[test]
fn zones_restart_in_turn_and_the_controllers_is_last() {
    let mut model = by_zone(9);
    assert_eq!(roll(&mut model), [[1, 4, 7], [2, 5, 8], [3, 6, 0]]);
    model.cluster.spec.rollout.restart_by = RestartUnit::Broker;
    assert_eq!(roll(&mut model).len(), 9);
    assert!(!model.observe().brokers.unwrap().dynamic.contains_key(PERMIT_SAME_RACK));
}

#[test]
fn a_broker_that_its_zone_cannot_spare_restarts_before_the_next_zone() {
    let mut model = by_zone(9);
    model.partitions[1].replicas = vec![1, 4, 2];
    model.partitions[1].isr = vec![1, 4, 2];
    assert_eq!(roll(&mut model), [vec![1, 7], vec![4], vec![2, 5, 8], vec![3, 6, 0]]);
}

#[test]
fn without_racks_the_status_has_the_reason_and_brokers_restart_alone() {
    let mut model = settled(json!({"replicas": 6, "rollout": {"restartBy": "Zone"}}));
    assert_eq!(roll(&mut model).len(), 6);
    assert_condition(&model, "Stalled", &["RackUnknown", "spec.rollout.restartBy"]);
    assert!(!model.observe().brokers.unwrap().dynamic.contains_key(PERMIT_SAME_RACK));
}

#[test]
fn a_roll_waits_for_a_lost_node_but_restarts_a_broker_that_is_fenced_on_a_running_one() {
    let mut model = by_zone(6);
    model.cluster.spec.pod_template.annotations.insert("roll".to_owned(), String::new());
    model.run(1);
    for is_node_lost in [true, false] {
        let mut observed = model.observe();
        observed.sets.get_mut(&PoolId::DEFAULT).unwrap().is_settled = true;
        observed.brokers.as_mut().unwrap().brokers.get_mut(&1).unwrap().is_active = false;
        let pod = observed.pods.get_mut(&1).unwrap();
        pod.is_ready = false;
        pod.is_container_ready = is_node_lost;
        let plan = next(&observed);
        assert_eq!(plan.disruption.is_none(), is_node_lost);
        assert_eq!(plan.operation.unwrap().message.contains("check the node"), is_node_lost);
    }
}

#[test]
fn the_brokers_setting_cannot_contradict_the_field() {
    let mut model = by_zone(3);
    model.cluster.spec.config.insert(PERMIT_SAME_RACK.to_owned(), "false".to_owned());
    assert!(next(&model.observe()).invalid[0].reason.contains("spec.rollout.restartBy"));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

    /// The model asserts that only brokers of one zone stop together, and only when all others are back.
    #[test]
    fn with_racks_no_order_of_events_breaks_an_invariant_and_every_broker_ends_in_its_zone(
        events in prop::collection::vec(event(), 1..80),
        replicas in 4..=9,
    ) {
        let mut model = by_zone(replicas);
        model.cluster.spec.storage.retention.when_scaled = crate::cluster::RetentionPolicy::Delete;
        // Broker 3 is alone in a zone that the pinned topics must not use.
        model.zones.moved.insert(3, "z9".to_owned());
        model.crash(3);
        model.settle();
        super::placement::pin(&mut model, 3, &[0, 1, 2], &["z0", "z1", "z2"]);
        for event in events {
            match event {
                Event::Image(tag) => model.cluster.spec.image = Some(format!("ottla:6.{tag}")),
                Event::Scale(replicas) => model.cluster.spec.replicas = 2 * replicas - 3,
                other => happen(&mut model, other),
            }
        }
        assert_converges(&mut model);
        let zones: Vec<String> = model.pods().into_iter().map(|id| model.zones.of(id)).collect();
        prop_assert_eq!(super::racks::racks(&model), zones);
    }
}
