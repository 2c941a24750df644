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
