//! Volumes that grow by themselves.

use super::*;

/// Each broker has twelve replicas.
fn growing() -> Model {
    settled(json!({"storage": {"size": "120Mi", "autoGrow": {"limit": "200Mi"}}}))
}

fn capacities(model: &Model) -> Vec<String> {
    model.observe().claims.into_values().map(|claim| claim.capacity.unwrap()).collect()
}

#[test]
fn volumes_grow_in_steps_up_to_the_limit_and_the_unchanged_spec_keeps_them() {
    for strategy in [UpdateStrategy::InPlace, UpdateStrategy::Replace] {
        let mut model = growing();
        model.cluster.spec.storage.update_strategy = strategy;
        for (mebibytes, expected) in [(7, "120Mi"), (9, "150Mi"), (11, "187Mi"), (14, "200Mi"), (1, "200Mi")]
        {
            model.replica_bytes = mebibytes << 20;
            run_with_status(&mut model, 5);
            assert_eq!(capacities(&model), [expected; 3]);
            assert_condition(
                &model,
                "VolumeLimitReached",
                &[if mebibytes == 14 { "True/CannotGrow" } else { "absent" }],
            );
            assert!(next(&model.observe()).is_idle() && model.restarted.is_empty());
        }
    }
}

#[test]
fn a_new_volume_catches_up_with_its_pool() {
    let mut model = growing();
    model.replica_bytes = 9 << 20;
    model.settle();
    model.cluster.spec.replicas = 4;
    model.settle();
    assert_eq!(capacities(&model), ["150Mi"; 4]);
}

#[test]
fn an_expansion_that_needs_a_restart_is_requested_once_and_ends_with_a_rollout() {
    let mut model = growing();
    (model.expands_offline, model.replica_bytes) = (true, 9 << 20);
    model.cluster.spec.config.insert("num.partitions".to_owned(), "2".to_owned());
    model.settle();
    assert_eq!((capacities(&model), model.restarted.len()), (vec!["150Mi".to_owned(); 3], 3));
}

#[test]
fn a_shared_or_unmeasured_file_system_does_not_grow() {
    let model = growing();
    let with_usage = |usage| {
        let mut observed = model.observe();
        observed.brokers.as_mut().unwrap().brokers.get_mut(&1).unwrap().usage = usage;
        let plan = next(&observed);
        assert_eq!(plan.steps, []);
        plan.growth_limit
    };
    assert_eq!(with_usage(None), GrowthLimit::Unknown);
    let shared = crate::observed::VolumeUsage { total_bytes: 1 << 40, ..Default::default() };
    assert!(matches!(with_usage(Some(shared)), GrowthLimit::Reached(message) if message.contains("shared")));
}
