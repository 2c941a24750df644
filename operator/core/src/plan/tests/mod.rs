mod authorities;
mod comeback;
mod deleted_claims;
mod features;
mod growth;
mod histories;
mod limits;
mod listener_faults;
mod model;
mod model_features;
mod model_moves;
mod model_nodes;
mod model_security;
mod model_volumes;
mod model_zones;
mod moves;
mod outside_world;
mod placement;
mod pools;
mod racks;
mod recovery;
mod reporting;
mod restore;
mod security;
mod storage;
mod tiered_storage;
mod tolerance;
mod zone_restarts;

use super::*;
use crate::cluster::{ClusterSpec, Rebalance, RebalancePhase, RebalanceState, UpdateStrategy};
use histories::{assert_converges, event, happen};
use model::Model;
use proptest::prelude::*;
use serde_json::json;

fn spec(json: serde_json::Value) -> ClusterSpec {
    serde_json::from_value(json).unwrap()
}

/// Creates a converged cluster with twelve partitions.
fn settled(json: serde_json::Value) -> Model {
    let mut model = Model::new(spec(json));
    model.settle();
    model.with_partitions(12, model.cluster.spec.replicas.min(3));
    model.settle();
    model
}

/// Reconciles `turns` times, and stores each status as the controller does.
fn run_with_status(model: &mut Model, turns: usize) {
    for _ in 0..turns {
        let (observed, outcome) = (model.observe(), crate::status::PlanOutcome::default());
        let plan = next(&observed);
        *model.status() = crate::status::compute(&observed, &plan, &outcome, observed.now);
        model.apply(&plan, usize::MAX);
        model.tick();
    }
}

/// A stored condition as `status/reason: message`, or `absent`.
fn condition(model: &Model, kind: &str) -> String {
    let found = crate::conditions::find(&model.cluster.status.as_ref().unwrap().conditions, kind);
    found.map_or("absent".to_owned(), |it| format!("{}/{}: {}", it.status, it.reason, it.message))
}

#[track_caller]
fn assert_condition(model: &Model, kind: &str, parts: &[&str]) {
    let found = condition(model, kind);
    assert!(parts.iter().all(|part| found.contains(part)), "{kind} is {found}");
}

fn uids(model: &Model) -> Vec<String> {
    model.pods().into_iter().map(|id| model.pod(id).uid.clone()).collect()
}

fn wait_of(model: &Model) -> Option<WaitReason> {
    next(&model.observe()).operation.and_then(|operation| operation.wait)
}

#[test]
fn a_new_cluster_gets_its_brokers_and_then_nothing_is_left_to_do() {
    let mut model = Model::new(spec(json!({})));
    model.settle();
    assert_eq!(model.pods(), [0, 1, 2]);
    let plan = next(&model.observe());
    assert!(plan.steps.is_empty() && plan.disruption.is_none() && plan.operation.is_none());
}

#[test]
fn a_new_image_causes_a_rolling_restart() {
    let mut model = settled(json!({}));
    model.cluster.spec.image = Some("ottla:2".to_owned());
    model.settle();
    for id in model.pods() {
        assert_eq!(model.pod(id).image, "ottla:2");
    }
}

#[test]
fn a_new_default_image_restarts_no_broker() {
    let model = settled(json!({}));
    let observed = Observed { default_image: "ottla:99", ..model.observe() };
    assert!(next(&observed).restarts.is_empty());
}

#[test]
fn only_a_new_cluster_leaves_the_minimum_isr_to_its_brokers() {
    let key = "min.insync.replicas".to_owned();
    let is_managed =
        |model: &Model| model.cluster.status.as_ref().unwrap().dynamic_config_keys.contains(&key);
    let mut model = settled(json!({}));
    assert!(!is_managed(&model));
    model.cluster.status.as_mut().unwrap().dynamic_config_keys.push(key.clone());
    model.settle();
    assert!(is_managed(&model));
}

#[test]
fn a_dynamic_setting_restarts_no_broker() {
    let mut model = settled(json!({}));
    model.cluster.spec.config.insert("log.retention.ms".to_owned(), "1000".to_owned());
    let plan = next(&model.observe());
    assert!(plan.restarts.is_empty());
    assert!(
        matches!(&plan.steps[..], [Step::AlterSettings { set, .. }] if set["log.retention.ms"] == "1000")
    );
    model.settle();
    model.cluster.spec.config.clear();
    let plan = next(&model.observe());
    assert!(
        matches!(&plan.steps[..], [Step::AlterSettings { delete, .. }] if delete == &["log.retention.ms"])
    );
}

#[test]
fn a_broker_that_fails_to_start_halts_the_roll_until_the_spec_is_fixed() {
    let mut model = settled(json!({}));
    model.broken_image = Some("broken".to_owned());
    model.cluster.spec.image = Some("broken".to_owned());
    for _ in 0..50 {
        let plan = next(&model.observe());
        model.apply(&plan, usize::MAX);
        model.tick();
    }
    let broken = model.pods().into_iter().filter(|id| model.pod(*id).image == "broken").count();
    assert_eq!((broken, wait_of(&model)), (1, Some(WaitReason::BrokerNotBack)));
    model.cluster.spec.image = Some("ottla:3".to_owned());
    model.settle();
    assert!(model.pods().into_iter().all(|id| model.pod(id).image == "ottla:3"));
}

#[test]
fn a_paused_rollout_reports_its_wait_reason() {
    let mut model = settled(json!({"rollout": {"paused": true}}));
    model.cluster.spec.image = Some("ottla:2".to_owned());
    model.run(1);
    let plan = next(&model.observe());
    model.apply(&plan, usize::MAX);
    assert_eq!((plan.disruption, wait_of(&model)), (None, Some(WaitReason::Paused)));
}

#[test]
fn unreachable_brokers_are_not_restarted() {
    let mut model = settled(json!({}));
    model.is_unreachable = true;
    model.cluster.spec.image = Some("ottla:2".to_owned());
    model.run(1);
    let plan = next(&model.observe());
    model.apply(&plan, usize::MAX);
    let plan = next(&model.observe());
    assert_eq!((plan.disruption, wait_of(&model)), (None, Some(WaitReason::BrokersUnreachable)));
}

#[test]
fn scale_up_rebalances_partitions() {
    let mut model = settled(json!({}));
    model.cluster.spec.replicas = 5;
    model.settle();
    let on = |id: i32| model.partitions.iter().filter(|partition| partition.replicas.contains(&id)).count();
    assert!((0..5).all(|id| (6..=9).contains(&on(id))), "{:?}", (0..5).map(on).collect::<Vec<_>>());
    assert!(model.cluster.status.as_ref().unwrap().spreading.is_empty());
}

#[test]
fn scale_down_drains_brokers_before_removing_them() {
    let mut model = settled(json!({"replicas": 5, "storage": {"retention": {"whenScaled": "Delete"}}}));
    model.cluster.spec.replicas = 3;
    model.settle();
    assert_eq!(
        (model.pods(), model.claims(), model.registered()),
        (vec![0, 1, 2], vec![0, 1, 2], vec![0, 1, 2])
    );
    assert!(model.partitions.iter().all(|partition| partition.replicas.iter().all(|id| *id < 3)));
}

#[test]
fn scale_down_retains_claims_by_default() {
    let mut model = settled(json!({"replicas": 4}));
    model.cluster.spec.replicas = 3;
    model.settle();
    assert_eq!((model.pods(), model.claims()), (vec![0, 1, 2], vec![0, 1, 2, 3]));
}

#[test]
fn restoring_replicas_cancels_a_scale_down() {
    let mut model = settled(json!({"replicas": 5}));
    model.cluster.spec.replicas = 3;
    for _ in 0..3 {
        let plan = next(&model.observe());
        model.apply(&plan, usize::MAX);
        model.tick();
    }
    assert!(!model.cluster.status.as_ref().unwrap().leaving.is_empty());
    model.cluster.spec.replicas = 5;
    model.settle();
    let plan = next(&model.observe());
    let view = model.observe().brokers.unwrap();
    assert_eq!(model.pods().len(), 5);
    assert!(view.brokers.values().all(|broker| !broker.is_cordoned) && plan.steps.is_empty());
    assert!(model.cluster.status.as_ref().unwrap().leaving.is_empty());
}

#[test]
fn fewer_brokers_than_replicas_is_refused_with_a_reason() {
    let mut model = settled(json!({}));
    model.cluster.spec.replicas = 2;
    for _ in 0..20 {
        let plan = next(&model.observe());
        assert!(plan.disruption.is_none() && plan.restarts.is_empty());
        model.apply(&plan, usize::MAX);
        model.tick();
    }
    assert_eq!((model.pods().len(), wait_of(&model)), (3, Some(WaitReason::ReplicationFactor)));
}

#[test]
fn a_cluster_resumes_from_hibernation_at_its_previous_size() {
    let mut model = settled(json!({"replicas": 4}));
    model.cluster.spec.hibernate = true;
    assert_eq!(next(&model.observe()).steps, [Step::PermitAll]);
    model.settle();
    assert!(model.pods().is_empty());
    assert_eq!(model.claims(), [0, 1, 2, 3]);
    // A scale-down during hibernation must still drain the removed broker.
    model.cluster.spec.hibernate = false;
    model.cluster.spec.replicas = 3;
    let plan = next(&model.observe());
    assert_eq!(plan.shapes[&PoolId::DEFAULT].replicas, 4);
    model.settle();
    assert_eq!(model.pods(), [0, 1, 2]);
}

#[test]
fn brokers_without_pods_are_unregistered_before_the_next_removal() {
    let mut model = settled(json!({"replicas": 4}));
    let reconcile = |model: &mut Model| {
        let plan = next(&model.observe());
        model.apply(&plan, usize::MAX);
        model.tick();
    };
    // Broker 3 is drained, two empty brokers join, and then the cluster hibernates.
    model.cluster.spec.replicas = 3;
    reconcile(&mut model);
    model.is_unreachable = true;
    model.cluster.spec.replicas = 6;
    (0..4).for_each(|_| reconcile(&mut model));
    model.cluster.spec.hibernate = true;
    reconcile(&mut model);
    assert_eq!((model.pods(), model.registered()), (vec![], vec![0, 1, 2, 3, 4, 5]));
    // The status never recorded the two new brokers.
    model.status().brokers.truncate(4);
    model.is_unreachable = false;
    model.cluster.spec.hibernate = false;
    model.cluster.spec.replicas = 3;
    model.settle();
    assert_eq!((model.pods(), model.registered()), (vec![0, 1, 2], vec![0, 1, 2]));
}

#[test]
fn volumes_grow_and_new_brokers_get_the_new_size() {
    let mut model = settled(json!({"storage": {"size": "1Gi"}}));
    model.cluster.spec.storage.size = "2Gi".to_owned();
    model.settle();
    assert!(model.observe().claims.values().all(|claim| claim.size.as_deref() == Some("2Gi")));
    assert_eq!(model.observe().sets[&PoolId::DEFAULT].claim.as_ref().unwrap().size, "2Gi");
    assert_eq!(model.pods(), [0, 1, 2]);
}

#[test]
fn claim_ownership_follows_the_retention_policy() {
    let mut model = settled(json!({}));
    assert!(model.observe().claims.values().all(|claim| !claim.is_owned));
    model.cluster.spec.storage.retention.when_deleted = crate::cluster::RetentionPolicy::Delete;
    model.settle();
    assert!(model.observe().claims.values().all(|claim| claim.is_owned));
    model.cluster.spec.storage.retention.when_deleted = crate::cluster::RetentionPolicy::Retain;
    model.settle();
    assert!(model.observe().claims.values().all(|claim| !claim.is_owned));
}

#[test]
fn nothing_happens_to_a_paused_an_invalid_or_a_deleted_cluster() {
    let mut model = settled(json!({}));
    model.cluster.spec.image = Some("ottla:2".to_owned());
    let is_quiescent = |model: &Model| {
        let plan = next(&model.observe());
        plan.shapes.is_empty() && plan.steps.is_empty() && plan.disruption.is_none()
    };
    model.cluster.spec.paused = true;
    assert!(is_quiescent(&model));
    model.cluster.spec.paused = false;
    model.cluster.spec.config.insert("no.such.setting".to_owned(), "1".to_owned());
    assert!(is_quiescent(&model) && !next(&model.observe()).invalid.is_empty());
    model.cluster.spec.config.clear();
    assert!(!is_quiescent(&model));
    model.cluster.metadata.deletion_timestamp =
        Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(k8s_openapi::jiff::Timestamp::UNIX_EPOCH));
    assert!(is_quiescent(&model));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    /// The model asserts safety after every event, and the cluster must converge once the events stop.
    #[test]
    fn no_order_of_events_breaks_an_invariant_and_the_plan_ends(
        events in prop::collection::vec(event(), 1..80),
        image in 1..=2,
        max_moves in 2..20,
    ) {
        let mut model = settled(json!({
            "replicas": 4, "image": format!("ottla:{image}"), "rollout": {"maxMoves": max_moves},
            "storage": {"retention": {"whenScaled": "Delete"}},
        }));
        for event in events {
            happen(&mut model, event);
        }
        assert_converges(&mut model);
    }
}

#[test]
fn internal_topics_shrink_with_the_cluster() {
    let mut model = settled(json!({}));
    model.partitions.truncate(1);
    model.partitions[0].topic = ottla_types::OFFSETS_TOPIC.into();
    model.cluster.spec.replicas = 2;
    model.settle();
    assert_eq!(model.pods().len(), 2);
    assert!(model.partitions.iter().all(|partition| partition.replicas.len() == 2));
}

#[test]
fn permits_are_released_when_the_stop_does_not_happen() {
    let changes: [fn(&mut ClusterSpec); 3] = [
        |spec| spec.hibernate = false,
        |spec| spec.paused = true,
        |spec| (spec.hibernate, spec.image) = (false, Some("ottla:2".to_owned())),
    ];
    for change in changes {
        let mut model = settled(json!({}));
        let permits = |model: &Model| {
            model.observe().brokers.unwrap().brokers.values().flat_map(|broker| broker.permit).count()
        };
        model.cluster.spec.hibernate = true;
        model.apply(&next(&model.observe()), 1);
        assert_eq!(permits(&model), 3);
        change(&mut model.cluster.spec);
        model.run(1);
        assert_eq!(permits(&model), 0);
    }
}
