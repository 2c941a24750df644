//! The condition `ZoneTolerant`, and scale-downs that empty a zone.

use super::*;
use crate::status::{self, PlanOutcome};
use ottla_types::tolerance::{Cause, Domain, Risk, Tolerance};

fn risk(domain: Domain, cause: Cause) -> Risk {
    Risk {
        domain,
        cause,
        stops_quorum: true,
        coordinators: 0,
        partitions: 0,
        offline: 0,
        examples: String::new(),
    }
}

#[test]
fn the_condition_shows_the_brokers_answer_and_changes_no_other() {
    let zones = |risks| Tolerance { zones: vec!["z0".to_owned()], without_rack: vec![], risks };
    let zone = Domain::Zone { rack: Some("z0".to_owned()) };
    for (answer, expected) in [
        (Some(Ok(zones(vec![]))), "True/Tolerant"),
        (Some(Ok(zones(vec![risk(zone.clone(), Cause::Assignment)]))), "`ottla cluster rebalance --execute`"),
        (Some(Ok(zones(vec![risk(zone.clone(), Cause::Voters)]))), "False/Voters"),
        (
            Some(Ok(Tolerance { without_rack: vec![2], ..zones(vec![risk(zone, Cause::Assignment)]) })),
            "Unknown/RackUnknown",
        ),
        (Some(Ok(Tolerance { without_rack: vec![2], ..zones(vec![]) })), "Unknown/RackUnknown"),
        (Some(Ok(Tolerance::default())), "Unknown/RackUnknown"),
        (Some(Err("timed out".to_owned())), "Unknown/BrokersUnreachable: timed out"),
        (None, "Unknown/BrokersUnreachable"),
    ] {
        let mut model = settled(json!({}));
        let mut observed = model.observe();
        observed.brokers.as_mut().unwrap().tolerance = answer;
        *model.status() = status::compute(&observed, &next(&observed), &PlanOutcome::default(), observed.now);
        assert_condition(&model, "ZoneTolerant", &[expected]);
        assert_condition(&model, "Ready", &["True"]);
        assert_condition(&model, "Healthy", &["True"]);
        assert_condition(&model, "Stalled", &["absent"]);
    }
}

/// Four brokers in z0, z1, z0 and z2, so that the highest id is alone in its zone.
fn uneven(keeps_tolerance: bool) -> Model {
    let rollout = json!({"keepZoneTolerance": keeps_tolerance, "spread": false});
    let mut model =
        Model::new(spec(json!({"replicas": 4, "image": "ottla:6", "rack": {}, "rollout": rollout})));
    model.zones.moved = [(2, "z0".to_owned()), (3, "z2".to_owned())].into();
    model.settle();
    placement::pin(&mut model, 3, &[0, 1, 3], &["z0", "z1", "z2"]);
    run_with_status(&mut model, 1);
    model.cluster.spec.replicas = 3;
    model
}

#[test]
fn a_scale_down_that_empties_a_zone_is_reported_and_continues() {
    let mut model = uneven(false);
    let before = model.status().clone();
    run_with_status(&mut model, 1);
    assert_condition(&model, "ToleranceAtRisk", &["True/ScaleDown", "without brokers [3]", "too few zones"]);
    assert_condition(&model, "Stalled", &["absent"]);
    let events = crate::events::between(&before, model.status());
    assert!(events.iter().any(|event| event.is_warning && event.reason == "ToleranceAtRisk"), "{events:?}");
    run_with_status(&mut model, 20);
    assert_eq!(model.pods(), [0, 1, 2]);
    assert_condition(&model, "ToleranceAtRisk", &["absent"]);
}

#[test]
fn the_spec_forbids_that_scale_down_before_any_step() {
    let mut model = uneven(true);
    let plan = next(&model.observe());
    assert_eq!((plan.steps, plan.disruption), (vec![], None));
    run_with_status(&mut model, 5);
    assert_condition(&model, "Stalled", &["ScaleDownRefused", "keepZoneTolerance", "zone z0"]);
    model.cluster.spec.replicas = 4;
    run_with_status(&mut model, 1);
    assert_condition(&model, "Progressing", &["False/Done"]);
}

#[test]
fn with_the_field_only_a_scale_down_that_is_known_to_be_harmless_runs() {
    for (rack, pods) in [(json!({}), 3), (json!(null), 5)] {
        let mut model = settled(json!({"replicas": 5, "rack": rack, "rollout": {"keepZoneTolerance": true}}));
        model.cluster.spec.replicas = 3;
        run_with_status(&mut model, 30);
        assert_eq!(model.pods().len(), pods, "{rack}");
        assert_condition(&model, "Stalled", &[if pods == 3 { "absent" } else { "is unknown" }]);
    }
}

#[test]
fn a_scale_down_waits_for_the_rules_of_the_topics() {
    let model = uneven(false);
    let plan = next(&Observed { topic_rules: None, ..model.observe() });
    assert!(plan.needs_topic_rules && plan.steps.is_empty());
}
