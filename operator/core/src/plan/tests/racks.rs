//! Each broker's rack is the zone of its pod, or the status has the reason.

use super::*;
use crate::observed::NodeRack;

pub(super) fn racks(model: &Model) -> Vec<String> {
    let brokers = model.observe().brokers.unwrap().brokers;
    brokers.into_values().map(|broker| broker.rack.unwrap_or_default()).collect()
}

#[test]
fn labels_that_arrive_in_time_cause_no_restart() {
    let mut model = settled(json!({"rack": {}}));
    run_with_status(&mut model, 1);
    assert_eq!(racks(&model), ["z0", "z1", "z2"]);
    assert!(model.restarted.is_empty());
    let observed = model.observe();
    let status = crate::status::compute(&observed, &next(&observed), &Default::default(), observed.now);
    assert_eq!(status.brokers[2].rack.as_deref(), Some("z2"));
}

#[test]
fn brokers_that_started_before_their_labels_are_restarted() {
    let mut model = Model::new(spec(json!({"rack": {}})));
    model.run(1);
    (0..5).for_each(|_| model.tick());
    assert_eq!(racks(&model), ["", "", ""]);
    model.with_partitions(6, 3);
    model.run(1);
    assert_eq!(next(&model.observe()).restarts[0].1, "the broker has no rack, but its pod is in z0");
    model.settle();
    assert_eq!(racks(&model), ["z0", "z1", "z2"]);
    assert_eq!(model.restarted.len(), 3);
}

#[test]
fn a_starting_pod_is_not_restarted_for_the_rack_of_its_predecessor() {
    let model = settled(json!({"rack": {}}));
    for (is_active, is_due) in [(true, true), (false, false)] {
        let mut observed = model.observe();
        observed.pods.get_mut(&1).unwrap().is_ready = false;
        let registered = observed.brokers.as_mut().unwrap().brokers.get_mut(&1).unwrap();
        registered.rack = None;
        registered.is_active = is_active;
        registered.permit = Some(1);
        registered.unused_permit = Some(PermitScope::Broker);
        assert_eq!(crate::plan::racks::mismatch(&observed, 1, &observed.pods[&1]).is_some(), is_due);
    }
}

#[test]
fn a_broker_that_moved_to_another_zone_is_restarted_only_if_it_kept_its_rack() {
    for (is_label_late, restarts) in [(true, 1), (false, 0)] {
        let mut model = settled(json!({"rack": {}}));
        model.zones.moved.insert(1, "z7".to_owned());
        model.crash(1);
        if is_label_late {
            (0..5).for_each(|_| model.tick());
        }
        model.settle();
        assert_eq!(racks(&model), ["z0", "z7", "z2"]);
        assert_eq!(model.restarted.len(), restarts);
    }
}

#[test]
fn racks_that_cannot_be_determined_stall_the_cluster_until_the_cause_is_corrected() {
    for (obstacle, remedy) in
        [(NodeRack::Unreadable, "operator.readNodes=true"), (NodeRack::Unlabelled, "spec.rack.topologyKey")]
    {
        let mut model = Model::new(spec(json!({"rack": {}})));
        model.zones.obstacle = Some(obstacle);
        run_with_status(&mut model, 10);
        assert_condition(&model, "Stalled", &["True/RackUnknown", "topology.kubernetes.io/zone", remedy]);
        assert_condition(&model, "Ready", &["True"]);
        model.zones.obstacle = None;
        run_with_status(&mut model, 30);
        assert_condition(&model, "Progressing", &["False/Done"]);
        assert_eq!(racks(&model), ["z0", "z1", "z2"]);
    }
}

#[test]
fn a_new_broker_is_filled_only_once_it_has_its_rack() {
    let mut model = settled(json!({"rack": {}, "rollout": {"spread": false}}));
    model.cluster.spec.replicas = 4;
    model.settle();
    model.cluster.spec.rollout.spread = true;
    let begins = |plan: Plan| plan.steps.iter().any(|step| matches!(step, Step::RecordSpreading(_)));
    let mut observed = model.observe();
    assert!(begins(next(&observed)));
    observed.brokers.as_mut().unwrap().brokers.get_mut(&3).unwrap().rack = None;
    assert!(!begins(next(&observed)));
}

#[test]
fn a_drain_waits_for_the_rack_of_a_broker_that_already_has_replicas() {
    let mut model = settled(json!({"replicas": 4, "rack": {}}));
    model.cluster.spec.replicas = 3;
    let mut observed = model.observe();
    assert!(next(&observed).steps.contains(&Step::RecordLeaving(vec![3])));
    let broker = observed.brokers.as_mut().unwrap().brokers.get_mut(&2).unwrap();
    assert!(broker.replicas > 0);
    broker.rack = None;
    let plan = next(&observed);
    assert_eq!(plan.steps, []);
    assert!(matches!(plan.disruption, Some(Disruption::Restart(_))), "{:?}", plan.operation);
}

#[test]
fn a_drain_does_not_hold_up_the_replacement_that_gives_a_broker_its_rack() {
    let mut model = Model::new(spec(json!({"replicas": 5, "rack": {}})));
    model.run(1);
    (0..5).for_each(|_| model.tick());
    assert_eq!(racks(&model), [""; 5]);
    model.with_partitions(6, 3);
    model.prune_claim(3);
    model.cluster.spec.replicas = 4;
    model.cluster.spec.storage.update_strategy = UpdateStrategy::Replace;
    model.settle();
    assert_eq!(racks(&model), ["z0", "z1", "z2", "z0"]);
}
