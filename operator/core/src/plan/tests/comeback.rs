//! Changes after which a stopped broker would get no node.

use super::storage::{single_replica, volumes};
use super::*;

pub(super) fn choose_pool(model: &mut Model, pool: &str) {
    model.cluster.spec.pod_template.node_selector = [("pool".to_owned(), pool.to_owned())].into();
}

fn replaceable() -> Model {
    settled(json!({"storage": {"updateStrategy": "Replace"}}))
}

#[test]
fn a_move_that_cannot_end_does_not_begin() {
    for (replicas, strategy, pool, hibernate, remedy) in [
        (3, "InPlace", "new", false, "updateStrategy"),
        (3, "InPlace", "new", true, "updateStrategy"),
        (1, "Replace", "new", false, "3 or more brokers"),
        (3, "Replace", "typo", false, "add a node"),
    ] {
        let mut model = settled(json!({"replicas": replicas, "storage": {"updateStrategy": strategy}}));
        let before = (uids(&model), model.observe().sets);
        choose_pool(&mut model, pool);
        model.cluster.spec.hibernate = hibernate;
        run_with_status(&mut model, 130);
        assert_eq!((uids(&model), model.observe().sets), before);
        assert_condition(&model, "Stalled", &["True/Unschedulable", remedy, "0/6 nodes"]);
        assert_condition(&model, "Ready", &["True"]);
        model.cluster.spec.pod_template.node_selector.clear();
        model.settle();
        assert!(model.restarted.is_empty() && model.nodes.checks().is_empty());
    }
}

#[test]
fn a_move_with_a_new_image_stops_each_broker_once_and_replaces_only_unreachable_volumes() {
    let mut model = replaceable();
    let before = volumes(&model);
    model.nodes.relabel(1, "new");
    choose_pool(&mut model, "new");
    model.cluster.spec.image = Some("ottla:2".to_owned());
    model.settle();
    let kept: Vec<bool> = volumes(&model).iter().map(|uid| before.contains(uid)).collect();
    assert_eq!((kept, model.restarted.len()), (vec![false, true, false], 3));
    assert!(model.pods().into_iter().all(|id| model.pod(id).image == "ottla:2"));
}

#[test]
fn a_cordoned_node_holds_back_its_restart_but_costs_no_volume_and_allows_hibernation() {
    let mut model = replaceable();
    let before = volumes(&model);
    model.nodes.are_readable = true;
    model.nodes.cordon(1, true);
    assert_eq!(model.settle(), 0);
    model.cluster.spec.image = Some("ottla:2".to_owned());
    run_with_status(&mut model, 130);
    assert_eq!(model.restarted, [[2], [0]]);
    assert_condition(&model, "Stalled", &["True/Unschedulable", "node n1 is cordoned"]);
    model.cluster.spec.hibernate = true;
    model.settle();
    assert_eq!((model.pods(), volumes(&model)), (vec![], before));
}

#[test]
fn a_pod_that_is_evicted_during_a_move_gets_a_new_volume_unless_it_has_a_last_replica() {
    for has_last_replica in [false, true] {
        let mut model = replaceable();
        let before = volumes(&model);
        model.partitions.extend(has_last_replica.then(|| single_replica(2)));
        choose_pool(&mut model, "new");
        model.cluster.spec.rollout.paused = true;
        model.run(70);
        model.crash(2);
        model.cluster.spec.rollout.paused = false;
        run_with_status(&mut model, 40);
        assert!(volumes(&model).iter().all(|uid| before.contains(uid) == has_last_replica));
        assert_condition(&model, "Stalled", &[if has_last_replica { "single-0" } else { "absent" }]);
        model.cluster.spec.pod_template.node_selector.clear();
        model.settle();
    }
}

#[test]
fn a_claim_that_is_deleted_during_hibernation_is_reported() {
    let mut model = settled(json!({}));
    model.cluster.spec.hibernate = true;
    model.settle();
    let mut observed = model.observe();
    assert_eq!(next(&observed).deleted_claims, None);
    observed.claims.remove(&1);
    assert!(next(&observed).deleted_claims.unwrap().contains("data-prod-1 are missing"));
}

#[test]
fn hibernation_also_waits_while_the_stateful_set_is_being_recreated() {
    let mut model = settled(json!({}));
    model.prune_claim(0);
    model.cluster.spec.hibernate = true;
    let observed = Observed { sets: [].into(), ..model.observe() };
    assert_eq!(next(&observed).shapes[&PoolId::DEFAULT].replicas, 3);
}

#[test]
fn a_move_halts_before_the_broker_for_which_no_room_is_left() {
    let mut model = replaceable();
    choose_pool(&mut model, "new");
    let has_moved = (0..100).any(|_| {
        model.run(1);
        model.pod(1).node.as_deref() == Some("n3")
    });
    assert!(has_moved);
    (3..6).for_each(|node| model.nodes.cordon(node, true));
    run_with_status(&mut model, 80);
    assert_eq!(model.restarted, [[1]]);
    assert_condition(&model, "Stalled", &["True/Unschedulable", "add a node"]);
}

#[test]
fn the_image_check_runs_on_a_node_that_the_brokers_are_leaving() {
    let mut model = replaceable();
    choose_pool(&mut model, "new");
    model.cluster.spec.image = Some("ottla:2".to_owned());
    let check = next(&model.observe()).steps.into_iter().find_map(|step| match step {
        Step::CheckImage(pod) => pod.spec,
        _ => None,
    });
    assert_eq!(check.map(|pod| (pod.node_name.is_some(), pod.node_selector)), Some((true, None)));
}
