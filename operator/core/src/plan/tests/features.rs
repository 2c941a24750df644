//! Feature levels on the model, which asserts that no broker starts with an image below the level.

use super::*;

fn change(model: &mut Model, mut json: serde_json::Value) {
    json["replicas"] = model.cluster.spec.replicas.into();
    model.cluster.spec = spec(json);
    run_with_status(model, 30);
}

#[test]
fn an_upgrade_can_be_undone_until_the_level_is_raised() {
    let mut model = settled(json!({}));
    change(&mut model, json!({}));
    assert_eq!(["FeaturesHeldBack", "RollbackPossible"].map(|kind| condition(&model, kind)), ["absent"; 2]);
    change(&mut model, json!({"image": "ottla:2"}));
    assert_condition(&model, "FeaturesHeldBack", &["True", "is at 9 of 10", "spec.features.minLevels"]);
    assert_condition(&model, "RollbackPossible", &["True", "ottla:1"]);
    assert_eq!(model.status().features.as_ref().unwrap().rollback_to, ["ottla:1"]);
    change(&mut model, json!({"image": "ottla:1"}));
    assert_eq!((&*model.pod(0).image, &model.features.check), ("ottla:1", &None));
    change(
        &mut model,
        json!({"image": "ottla:2", "features": {"minLevels": {"ottla.metadata.version": 10}}}),
    );
    assert_eq!((model.features.level, &*condition(&model, "FeaturesHeldBack")), (10, "absent"));
    assert_condition(&model, "RollbackPossible", &["False/LevelRaised", "ottla:1"]);
    assert!(model.status().features.as_ref().unwrap().rollback_to.is_empty());
}

#[test]
fn a_level_that_the_image_lacks_is_reported_and_none_is_raised() {
    let mut model = settled(json!({}));
    for (levels, cause) in [
        (json!({"ottla.metadata.version": 11}), "supports only level 10"),
        (json!({"ottla.metadata.version": 10, "typo": 1}), "no such feature"),
    ] {
        change(&mut model, json!({"image": "ottla:2", "features": {"minLevels": levels}}));
        assert_condition(&model, "Stalled", &["FeatureUnsupported", cause]);
        assert_eq!(model.features.level, 9);
    }
}

#[test]
fn a_level_waits_for_a_broker_that_is_down() {
    let mut model = settled(json!({}));
    change(&mut model, json!({"image": "ottla:2"}));
    model.broken_image = Some("ottla:2".to_owned());
    model.crash(1);
    change(&mut model, json!({"image": "ottla:2", "features": {"upgrade": "Automatic"}}));
    assert_condition(&model, "Progressing", &["True/FeatureUpgrade", "broker 1"]);
    assert_eq!(model.features.level, 9);
    model.broken_image = None;
    model.settle();
    assert_eq!(model.features.level, 10);
}

#[test]
fn an_image_that_is_too_old_or_missing_reaches_no_broker() {
    for (replicas, image, reason) in [(1, "ottla:1", "ImageIncompatible"), (3, "missing", "ImageUnchecked")] {
        let mut model = settled(json!({"replicas": replicas, "image": "ottla:2"}));
        run_with_status(&mut model, 1);
        let before = uids(&model);
        change(&mut model, json!({"image": image}));
        assert_eq!(uids(&model), before);
        model.crash(0);
        run_with_status(&mut model, 10);
        assert_condition(&model, "Stalled", &[reason, image, "spec.image"]);
        assert_condition(&model, "Ready", &["True"]);
        assert_eq!(model.status().image.as_deref(), Some("ottla:2"));
        change(&mut model, json!({"image": "ottla:2"}));
        assert_eq!((&*condition(&model, "Stalled"), &model.features.check), ("absent", &None));
    }
}

#[test]
fn a_level_that_is_raised_by_hand_stops_a_rollback_that_has_not_begun() {
    let mut model = settled(json!({}));
    change(&mut model, json!({"image": "ottla:2"}));
    change(&mut model, json!({"image": "ottla:1", "rollout": {"paused": true}}));
    model.features.level = 10;
    change(&mut model, json!({"image": "ottla:1"}));
    assert_condition(&model, "Stalled", &["ImageIncompatible"]);
}

#[test]
fn a_rolling_upgrade_of_an_outdated_cluster_waits_until_the_user_names_the_levels() {
    let mut model = settled(json!({}));
    model.features.level = 5;
    let before = uids(&model);
    change(&mut model, json!({"image": "ottla:2", "features": {"upgrade": "Automatic"}}));
    assert_condition(&model, "Stalled", &["FeatureUnsupported", "{ottla.metadata.version: 9}"]);
    assert_eq!((model.features.level, uids(&model)), (5, before));
    change(&mut model, json!({"image": "ottla:2", "features": {"minLevels": {"ottla.metadata.version": 9}}}));
    assert_eq!((model.features.level, &*model.pod(0).image), (9, "ottla:2"));
}

#[test]
fn a_hibernated_cluster_gets_a_new_image_at_any_level() {
    let mut model = settled(json!({}));
    model.features.level = 5;
    change(&mut model, json!({"hibernate": true}));
    change(&mut model, json!({"image": "ottla:2"}));
    assert_eq!((&*model.pod(0).image, &*condition(&model, "Stalled")), ("ottla:2", "absent"));
}
