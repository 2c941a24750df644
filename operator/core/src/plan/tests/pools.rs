//! Pools: adoption, moves between them, and dedicated controllers.

use super::histories::Event;
use super::*;
use k8s_openapi::jiff::SignedDuration;
use serde_json::Value;

const NEW: [i32; 3] = [100, 101, 102];

fn cluster(replicas: i32) -> Model {
    let storage = json!({"retention": {"whenScaled": "Delete"}});
    let rollout = json!({"maxMoves": 2, "clientRefreshSeconds": 0});
    let mut model = Model::new(spec(
        json!({"replicas": replicas, "image": "ottla:2", "storage": storage, "rollout": rollout}),
    ));
    model.settle();
    model.with_partitions(12, replicas.min(3));
    model.settle();
    model
}

fn set_sizes(model: &mut Model, default: i32, replicas: i32, mut pool: Value) {
    (pool["name"], pool["firstId"], pool["replicas"]) = ("new".into(), 100.into(), replicas.into());
    model.cluster.spec.replicas = default;
    model.cluster.spec.pools = vec![serde_json::from_value(pool).unwrap()];
}

fn on_nodes(label: &str) -> Value {
    json!({"podTemplate": {"nodeSelector": {"pool": label}}, "storage": {"class": "fast"}})
}

fn half_moved() -> Model {
    let mut model = cluster(3);
    set_sizes(&mut model, 0, 3, on_nodes("new"));
    model.run(9);
    assert!((1..36).contains(&model.copies), "{}", model.copies);
    model
}

#[test]
fn a_new_pool_restarts_no_broker_and_gets_its_share() {
    let mut model = cluster(3);
    let before = uids(&model);
    set_sizes(&mut model, 3, 3, on_nodes("new"));
    assert_converges(&mut model);
    assert_eq!(uids(&model)[..3], before);
    assert_eq!(model.pod(101).name, "prod-new-101");
    assert_eq!(model.observe().claims[&101].class.as_deref(), Some("fast"));
    assert!(model.observe().brokers.unwrap().brokers.values().all(|broker| broker.replicas == 6));
}

#[test]
fn a_move_copies_each_replica_once_and_changes_no_setting() {
    for brokers in 1..=4 {
        let mut model = cluster(brokers);
        let before = next(&model.observe()).config;
        set_sizes(&mut model, 0, brokers, on_nodes("new"));
        for turn in 0..150 {
            let plan = next(&model.observe());
            assert_eq!(plan.config, before);
            model.apply(&plan, turn % 8);
            model.tick();
        }
        // The model counts a removed broker towards its quorum, so it cannot unregister one of two.
        assert!(brokers == 1 || next(&model.observe()).is_idle());
        assert_eq!(model.pods(), Vec::from_iter(100..100 + brokers));
        assert_eq!((model.copies, model.restarted.len()), (12 * brokers.min(3) as usize, 0));
    }
}

#[test]
fn nothing_leaves_while_the_new_pool_cannot_start() {
    let mut model = cluster(3);
    let before = uids(&model);
    set_sizes(&mut model, 0, 3, on_nodes("typo"));
    run_with_status(&mut model, 20);
    assert_condition(&model, "Progressing", &["once broker 100 serves", "Unschedulable"]);
    assert!(model.observe().brokers.unwrap().brokers.values().all(|broker| !broker.is_cordoned));
    assert_eq!(uids(&model)[..3], before);
    set_sizes(&mut model, 0, 3, on_nodes("new"));
    assert_converges(&mut model);
}

#[test]
fn a_drain_spares_a_full_broker_if_the_others_have_room() {
    for full in 0..5 {
        let mut model = cluster(6);
        model.cluster.spec.replicas = 5;
        let mut observed = model.observe();
        let view = observed.brokers.as_mut().unwrap();
        view.brokers.get_mut(&full).unwrap().usage.as_mut().unwrap().free_bytes = 0;
        let plan = next(&observed);
        let Some(Step::SubmitMoves(drain)) = plan.steps.last() else { panic!("{plan:?}") };
        assert_eq!(drain.moves.len(), 6);
        for to in &drain.moves {
            let before = model.partitions.iter().find(|partition| partition.topic == to.topic).unwrap();
            assert_eq!((to.replicas.contains(&full), to.replicas.contains(&5)), (before.is_on(full), false));
        }
    }
}

#[test]
fn a_pool_that_is_too_small_is_refused() {
    let mut model = cluster(3);
    set_sizes(&mut model, 0, 3, json!({"storage": {"size": "10Mi"}}));
    run_with_status(&mut model, 20);
    assert_condition(
        &model,
        "Stalled",
        &["ScaleDownRefused", "would receive 12 MiB, but has room for 8 MiB"],
    );
    assert_eq!((model.copies, model.status().leaving.len()), (0, 0));
    let mut observed = model.observe();
    observed.brokers.as_mut().unwrap().brokers.values_mut().for_each(|broker| broker.usage = None);
    assert_eq!(next(&observed).steps, []);
    set_sizes(&mut model, 0, 3, json!({"storage": {"size": "20Mi"}}));
    assert_converges(&mut model);
}

#[test]
fn restoring_the_sizes_cancels_a_move_and_the_empty_pool_can_go() {
    let mut model = half_moved();
    let (before, copies) = (uids(&model), model.copies);
    set_sizes(&mut model, 3, 0, on_nodes("new"));
    assert_converges(&mut model);
    assert_eq!((&uids(&model)[..], model.copies), (&before[..3], 2 * copies));
    run_with_status(&mut model, 1);
    assert_eq!(model.status().pools[0].brokers, 0);
    model.cluster.spec.pools.clear();
    assert_converges(&mut model);
    assert_eq!(model.observe().unlisted_sets, []);
}

#[test]
fn a_pool_with_brokers_cannot_be_omitted() {
    let mut model = half_moved();
    (model.cluster.spec.replicas, model.cluster.spec.pools) = (3, Vec::new());
    let plan = next(&model.observe());
    assert!(plan.invalid[0].reason.contains("prod-new still has brokers") && plan.steps.is_empty());
}

#[test]
fn both_pools_wake_from_a_hibernation_in_mid_move_and_a_drained_one_does_not() {
    let mut model = half_moved();
    for expected in [&[0, 1, 2, 100, 101, 102][..], &NEW] {
        model.cluster.spec.hibernate = true;
        run_with_status(&mut model, 3);
        assert!(model.pods().is_empty());
        model.cluster.spec.hibernate = false;
        model.apply(&next(&model.observe()), 1);
        model.tick();
        run_with_status(&mut model, 2);
        assert_eq!(model.pods(), expected);
        assert_converges(&mut model);
    }
    assert_eq!(model.copies, 36);
}

#[test]
fn the_last_broker_of_a_pool_waits_for_idle_clients() {
    let mut model = half_moved();
    model.cluster.spec.rollout.client_refresh_seconds = None;
    while wait_of(&model) != Some(WaitReason::ClientRefresh) {
        assert!(model.pods().contains(&0));
        run_with_status(&mut model, 1);
    }
    run_with_status(&mut model, 1);
    let since = model.status().step.clone().unwrap().waiting_since.unwrap().0;
    let disruption = |seconds| {
        next(&Observed { now: since + SignedDuration::from_secs(seconds), ..model.observe() }).disruption
    };
    assert_eq!([329, 330].map(disruption), [None, Some(Disruption::Remove { broker: 0 })]);
}

#[test]
fn a_change_restarts_only_the_pools_that_it_reaches() {
    let mut model = cluster(3);
    set_sizes(&mut model, 3, 3, json!({"podTemplate": {"labels": {"a": "b"}}}));
    model.settle();
    model.cluster.spec.pod_template.labels.insert("a".to_owned(), "c".to_owned());
    model.settle();
    assert_eq!(std::mem::take(&mut model.restarted), [[1], [2], [0]]);
    model.cluster.spec.pod_template.annotations.insert("a".to_owned(), "c".to_owned());
    model.settle();
    assert_eq!(model.restarted, [[1], [2], [100], [101], [102], [0]]);
}

#[test]
fn an_empty_pool_founds_no_cluster_beside_the_volumes_of_another() {
    let mut model = cluster(3);
    set_sizes(&mut model, 0, 3, json!({}));
    model.cluster.status = None;
    let restored =
        Observed { sets: [].into(), pods: [].into(), brokers: Err(String::new()), ..model.observe() };
    // A majority of 11 is all six.
    assert_eq!(next(&restored).config.file["ottla.founding.brokers"], "11");
}

#[test]
fn dedicated_controllers_get_no_client() {
    let mut model = cluster(3);
    set_sizes(&mut model, 3, 3, json!({"roles": ["controller"]}));
    model.cluster.spec.listeners =
        spec(json!({"listeners": [{"name": "out", "port": 9094, "type": "NodePort", "authentication": {"type": "none"}}]})).listeners;
    let plan = next(&model.observe());
    assert_eq!((plan.external.services.len(), plan.nominal_brokers), (4, 3));
    let set = json!(objects::stateful_set(&model.cluster, &plan.shapes[&PoolId::of(100)]));
    let container = &set["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["args"][4], "ottla.quorum.only=true");
    let names = container["ports"].as_array().unwrap().iter().filter_map(|port| port["name"].as_str());
    assert_eq!(Vec::from_iter(names), ["http"]);
}

#[test]
fn dedicated_controllers_do_not_let_a_single_broker_give_up_its_volume() {
    let mut model = Model::new(spec(json!({"replicas": 1, "image": "ottla:6"})));
    model.settle();
    model.with_partitions(3, 1);
    set_sizes(&mut model, 1, 3, json!({"roles": ["controller"], "storage": {"class": "fast"}}));
    model.run(20);
    let before = (uids(&model), model.observe().claims[&0].uid.clone());
    assert_eq!(before.0.len(), 4);
    model.cluster.spec.storage.update_strategy = crate::cluster::UpdateStrategy::Replace;
    model.cluster.spec.storage.class = Some("fast".to_owned());
    model.run(20);
    assert!(next(&model.observe()).storage_blocked.unwrap().contains("needs at least 3 brokers"));
    assert_eq!((uids(&model), model.observe().claims[&0].uid.clone()), before);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn any_history_with_two_pools_is_safe_and_converges(
        history in prop::collection::vec((event(), prop::option::weighted(0.1, (0..=4_i32, 0..=4_i32))), 0..60)
    ) {
        let mut model = cluster(3);
        for (event, sizes) in history {
            if let Some((default, replicas)) = sizes.filter(|&(default, replicas): &(i32, i32)| default + replicas >= 3) {
                set_sizes(&mut model, default, replicas, json!({}));
            }
            let in_either_pool = |id: i32| id % 3 + id / 3 * 100;
            match event {
                // Its topics would be on brokers that may have left.
                Event::Skew => {}
                Event::Crash(id) => model.crash(in_either_pool(id)),
                Event::PruneClaim(id) => model.prune_claim(in_either_pool(id)),
                event => happen(&mut model, event),
            }
        }
        assert_converges(&mut model);
    }
}
