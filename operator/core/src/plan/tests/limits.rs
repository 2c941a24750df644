//! The condition `LimitNear` and its Events.

use super::*;
use crate::observed::LimitView;
use crate::status::{self, PlanOutcome};

#[test]
fn a_limit_is_shown_until_all_brokers_have_room_and_each_stage_has_one_event() {
    let limit =
        |fails_clients| vec![LimitView { name: "acls".into(), fails_clients, remedy: "delete some".into() }];
    let near = "True/LimitNear: Brokers [0, 2] are near their limit for acls: delete some.";
    let mut model = settled(json!({}));
    for (answers, expected, events) in [
        (vec![], "absent", vec![]),
        (vec![limit(false), vec![], limit(false)], near, vec!["LimitNear"]),
        (vec![limit(false); 3], "True/LimitNear", vec![]),
        (vec![limit(false), limit(true)], "True/LimitReached: Brokers [1] have", vec!["LimitReached"]),
        (vec![vec![]; 2], "Unknown/BrokersUnreachable", vec![]),
        (vec![vec![]; 3], "absent", vec![]),
    ] {
        let before = model.status().clone();
        let mut observed = model.observe();
        observed.brokers.as_mut().unwrap().near_limits = (0..).zip(answers).collect();
        *model.status() = status::compute(&observed, &next(&observed), &PlanOutcome::default(), observed.now);
        assert_condition(&model, "LimitNear", &[expected]);
        assert_condition(&model, "Ready", &["True"]);
        let warnings =
            crate::events::between(&before, model.status()).into_iter().filter(|event| event.is_warning);
        assert_eq!(warnings.map(|event| event.reason).collect::<Vec<_>>(), events);
    }
}
