//! The changes of `spec.tieredStorage` that reach the pods, and those that are held back.

use super::*;
use crate::status::RefusalReason;
use ottla_types::tier::TierReport;

fn with_bucket() -> Model {
    let mut model = settled(json!({"image": "ottla:9", "tieredStorage": {"url": "s3://b/a"}}));
    run_with_status(&mut model, 3);
    model
}

#[test]
fn a_bucket_is_left_only_without_tiered_topics_or_with_a_confirmation() {
    let events = Some(vec!["events".to_owned()]);
    for (tier, tiered_topics, is_held) in [
        (json!(null), events.clone(), true),
        (json!(null), None, true),
        (json!(null), Some(vec![]), false),
        (json!({"url": "s3://c"}), events.clone(), true),
        (json!({"url": "s3://c", "previousUrl": "s3://d"}), events.clone(), true),
        (json!({"url": "s3://c", "previousUrl": "s3://b/a"}), events.clone(), false),
        (json!({"url": "s3://b/a/"}), events, false),
    ] {
        let mut model = with_bucket();
        model.cluster.spec = spec(json!({"image": "ottla:9", "tieredStorage": tier}));
        let mut observed = model.observe();
        observed.bucket.tiered_topics = tiered_topics;
        assert_eq!(next(&observed).holds_pods, is_held, "{tier}");
    }
}

#[test]
fn an_unusable_secret_holds_the_pods() {
    let model = with_bucket();
    let mut observed = model.observe();
    observed.bucket.secret_faults.push("it is missing".to_owned());
    let plan = next(&observed);
    assert!(plan.holds_pods);
    assert_eq!(plan.refusals, [RefusalReason::BucketSecretUnusable.with("it is missing")]);
}

#[test]
fn a_new_workload_identity_reaches_the_service_account_and_restarts_the_brokers() {
    let mut model = with_bucket();
    let annotations = BTreeMap::from([("eks.amazonaws.com/role-arn".to_owned(), "role".to_owned())]);
    model.cluster.spec.tiered_storage.as_mut().unwrap().service_account_annotations.clone_from(&annotations);
    assert_eq!(objects::service_account(&model.cluster).metadata.annotations, Some(annotations));
    assert_eq!(next(&model.observe()).restarts.len(), 3);
}

/// The plan while `broker` cannot use the bucket.
fn plan_in_outage(model: &Model, broker: i32) -> Plan {
    let mut observed = model.observe();
    let report = TierReport { bucket_error: Some("timed out".to_owned()), ..TierReport::default() };
    observed.bucket.reports = model.pods().into_iter().map(|id| (id, TierReport::default())).collect();
    observed.bucket.reports.insert(broker, report);
    next(&observed)
}

/// Runs until the next plan would begin to copy replicas.
fn run_until_copying(model: &mut Model) {
    for _ in 0..40 {
        if begins_copying(&next(&model.observe())) {
            return;
        }
        model.run(1);
    }
    panic!("nothing is copied");
}

fn begins_copying(plan: &Plan) -> bool {
    let moves =
        plan.steps.iter().any(|step| matches!(step, Step::SubmitMoves(_) | Step::Move(_) | Step::Approve(_)));
    moves || matches!(&plan.disruption, Some(Disruption::Restart(choices)) if choices[0].replaces_volume)
}

fn four_with_bucket() -> Model {
    settled(json!({"replicas": 4, "image": "ottla:9", "tieredStorage": {"url": "s3://b/a"}}))
}

#[test]
fn no_replica_begins_to_move_while_a_broker_cannot_use_the_bucket() {
    let scale_down: fn(&mut Model) = |model| model.cluster.spec.replicas = 3;
    let scale_up: fn(&mut Model) = |model| model.cluster.spec.replicas = 5;
    let replace: fn(&mut Model) = |model| {
        model.cluster.spec.storage.size = "9Gi".to_owned();
        model.cluster.spec.storage.update_strategy = UpdateStrategy::Replace;
    };
    let rebalance: fn(&mut Model) = |model| {
        super::moves::skew(model, 6);
        model.cluster.spec.rebalance = Some(super::moves::request(0, RebalanceState::Running));
    };
    let outage = Some("broker 1 cannot use the bucket: timed out");
    let cases = [
        (scale_down, outage),
        (replace, outage),
        (scale_up, None),
        (rebalance, Some("all brokers can use the bucket")),
    ];
    for (change, explanation) in cases {
        let mut model = four_with_bucket();
        change(&mut model);
        run_until_copying(&mut model);
        let plan = plan_in_outage(&model, 1);
        assert!(!begins_copying(&plan), "{:?}", plan.operation);
        if let Some(explanation) = explanation {
            let message = plan.operation.unwrap().message;
            assert!(message.ends_with(explanation), "{message}");
        }
    }
}

#[test]
fn a_drain_waits_for_a_remaining_broker_that_has_not_reported() {
    let mut model = four_with_bucket();
    model.cluster.spec.replicas = 3;
    run_until_copying(&mut model);
    let mut observed = model.observe();
    observed.bucket.silent = [3].into();
    assert!(begins_copying(&next(&observed)));
    observed.bucket.silent = [1].into();
    let plan = next(&observed);
    assert!(!begins_copying(&plan));
    let message = plan.operation.unwrap().message;
    assert!(message.ends_with("it is unknown whether broker 1 can use the bucket"), "{message}");
}

#[test]
fn a_drain_needs_no_bucket_if_no_topic_is_tiered() {
    let mut model = four_with_bucket();
    model.cluster.spec.replicas = 3;
    run_until_copying(&mut model);
    let mut observed = model.observe();
    let report = TierReport { bucket_error: Some("timed out".to_owned()), ..TierReport::default() };
    observed.bucket.reports.insert(1, report);
    observed.bucket.tiered_topics = Some(vec!["events".to_owned()]);
    assert!(!begins_copying(&next(&observed)));
    observed.bucket.tiered_topics = Some(Vec::new());
    assert!(begins_copying(&next(&observed)));
}

#[test]
fn a_broker_that_cannot_use_the_bucket_can_still_be_drained() {
    let mut model = four_with_bucket();
    model.cluster.spec.replicas = 3;
    run_until_copying(&mut model);
    assert!(begins_copying(&plan_in_outage(&model, 3)));
}

#[test]
fn a_broker_with_the_old_settings_of_the_bucket_does_not_hold_up_its_own_replacement() {
    let mut model = four_with_bucket();
    model.prune_claim(1);
    model.cluster.spec.tiered_storage.as_mut().unwrap().region = Some("eu-west-1".to_owned());
    model.cluster.spec.storage.update_strategy = UpdateStrategy::Replace;
    run_until_copying(&mut model);
    assert!(begins_copying(&plan_in_outage(&model, 1)));
    assert!(!begins_copying(&plan_in_outage(&model, 2)));
}
