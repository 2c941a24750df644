//! Conditions and Events over the course of whole operations.

use super::*;
use crate::conditions::{find, is_true};
use crate::events::{self, Event};
use crate::status::{self, PlanOutcome, RefusalReason};
use k8s_openapi::jiff::Timestamp;

fn reconcile(model: &mut Model, outcome: &PlanOutcome) -> Vec<Event> {
    let plan = next(&model.observe());
    let after = status::compute(&model.observe(), &plan, outcome, Timestamp::MAX);
    let events = events::between(model.status(), &after);
    *model.status() = after;
    model.apply(&plan, usize::MAX);
    model.tick();
    events
}

#[test]
fn healthy_operations_keep_the_cluster_ready_and_end_only_with_the_last_broker() {
    for changed in [
        json!({"image": "ottla:2"}),
        json!({"replicas": 5}),
        json!({"storage": {"class": "fast", "updateStrategy": "Replace"}}),
    ] {
        let mut model = settled(json!({}));
        reconcile(&mut model, &PlanOutcome::default());
        model.cluster.spec = spec(changed.clone());
        let mut is_done = false;
        for _ in 0..40 {
            let events = reconcile(&mut model, &PlanOutcome::default());
            assert!(events.iter().all(|event| !event.is_warning && !is_done), "{changed}: {events:?}");
            let conditions = &model.status().conditions;
            assert!(is_true(conditions, "Ready"), "{changed}: {conditions:?}");
            assert_eq!(is_true(conditions, "Reconciling"), is_true(conditions, "Progressing"));
            is_done |= !is_true(conditions, "Progressing");
            assert!(!is_done || is_true(conditions, "Healthy"), "{changed}: {conditions:?}");
        }
        assert!(is_done, "{changed}");
    }
}

#[test]
fn a_scale_up_continues_if_a_broker_is_missing_when_the_rebalancing_ends() {
    let mut model = settled(json!({}));
    model.cluster.spec.replicas = 5;
    for _ in 0..40 {
        reconcile(&mut model, &PlanOutcome::default());
        if model.status().step.as_ref().is_some_and(|step| step.kind == "Spread") {
            break;
        }
    }
    model.settle();
    model.crash(4);
    let operation = next(&model.observe()).operation.map(|operation| (operation.kind, operation.broker));
    assert_eq!(operation, Some((OperationKind::ScaleUp, Some(4))));
}

#[test]
fn a_refusal_causes_one_event_and_a_condition_that_ends_with_it() {
    let mut model = settled(json!({}));
    reconcile(&mut model, &PlanOutcome::default());
    let refused = PlanOutcome {
        refusals: vec![RefusalReason::RequestRefused.with("exceeded quota")],
        ..PlanOutcome::default()
    };
    let notes: Vec<_> =
        (0..5).flat_map(|_| reconcile(&mut model, &refused)).map(|event| event.note).collect();
    assert_eq!(notes, ["exceeded quota"]);
    assert!(["Ready", "Stalled", "Progressing"].iter().all(|kind| is_true(&model.status().conditions, kind)));
    reconcile(&mut model, &PlanOutcome::default());
    assert!(find(&model.status().conditions, "Stalled").is_none());
}

#[test]
fn a_paused_cluster_is_done_only_if_it_matches_its_spec() {
    for (changed, progressing, applied) in [
        (json!({}), "False/Done", "True"),
        (json!({"hibernate": true}), "True/Paused", "False/Paused"),
        (json!({"replicas": 4}), "True/Paused", "False"),
        (json!({"storage": {"size": "20Gi"}}), "True/Paused", "False/Paused"),
        (json!({"config": {"log.retention.ms": "1000"}}), "True/Paused", "False/Paused"),
    ] {
        let mut model = settled(json!({}));
        model.cluster.spec = ClusterSpec { paused: true, ..spec(changed) };
        run_with_status(&mut model, 2);
        assert_condition(&model, "Progressing", &[progressing]);
        assert_condition(&model, "ConfigurationApplied", &[applied]);
    }
}

#[test]
fn a_cluster_with_a_dead_broker_is_ready_while_writes_succeed_and_stalls_after_ten_minutes() {
    let mut model = settled(json!({}));
    model.nodes.cordon(1, true);
    model.crash(1);
    run_with_status(&mut model, 3);
    assert_condition(&model, "Ready", &["True", "2 brokers"]);
    assert_condition(&model, "Stalled", &["absent"]);
    model.security.now += std::time::Duration::from_secs(600);
    run_with_status(&mut model, 1);
    assert_condition(&model, "Stalled", &["True/BrokerDown", "prod-1", "Unschedulable"]);
    let mut observed = model.observe();
    observed.brokers.as_mut().unwrap().under_min_isr = 1;
    let status = status::compute(&observed, &next(&observed), &PlanOutcome::default(), observed.now);
    assert!(!is_true(&status.conditions, "Ready"));
}

#[test]
fn a_wait_stalls_after_half_an_hour_unless_it_was_asked_for() {
    for (changed, stalled, reconciling) in [
        (json!({"storage": {"size": "20Gi"}}), "True/NoProgress", "absent"),
        (json!({"image": "ottla:2", "rollout": {"paused": true}}), "absent", "True/Roll"),
    ] {
        let mut model = settled(json!({}));
        model.refuses_expansion = true;
        model.cluster.spec = spec(changed);
        run_with_status(&mut model, 5);
        assert_condition(&model, "Stalled", &["absent"]);
        model.security.now += std::time::Duration::from_secs(1800);
        run_with_status(&mut model, 1);
        assert_condition(&model, "Stalled", &[stalled]);
        assert_condition(&model, "Reconciling", &[reconciling]);
    }
}
