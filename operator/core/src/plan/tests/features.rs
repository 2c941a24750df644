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
    assert_condition(&model, "FeaturesHeldBack", &["True", "is at 3 of 4", "spec.features.minLevels"]);
    assert_condition(&model, "RollbackPossible", &["True", "ottla:1"]);
    assert_eq!(model.status().features.as_ref().unwrap().rollback_to, ["ottla:1"]);
    change(&mut model, json!({"image": "ottla:1"}));
    assert_eq!((&*model.pod(0).image, &model.features.check), ("ottla:1", &None));
    change(&mut model, json!({"image": "ottla:2", "features": {"minLevels": {"ottla.metadata.version": 4}}}));
    assert_eq!((model.features.level, &*condition(&model, "FeaturesHeldBack")), (4, "absent"));
    assert_condition(&model, "RollbackPossible", &["False/LevelRaised", "ottla:1"]);
    assert!(model.status().features.as_ref().unwrap().rollback_to.is_empty());
}

#[test]
fn a_level_that_the_image_lacks_is_reported_and_none_is_raised() {
    let mut model = settled(json!({}));
    for (levels, cause) in [
        (json!({"ottla.metadata.version": 5}), "supports only level 4"),
        (json!({"ottla.metadata.version": 4, "typo": 1}), "no such feature"),
    ] {
        change(&mut model, json!({"image": "ottla:2", "features": {"minLevels": levels}}));
        assert_condition(&model, "Stalled", &["FeatureUnsupported", cause]);
        assert_eq!(model.features.level, 3);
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
    assert_eq!(model.features.level, 3);
    model.broken_image = None;
    model.settle();
    assert_eq!(model.features.level, 4);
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
    model.features.level = 4;
    change(&mut model, json!({"image": "ottla:1"}));
    assert_condition(&model, "Stalled", &["ImageIncompatible"]);
}

#[test]
fn an_automatic_upgrade_brings_no_stored_acl_into_effect() {
    for (dormant, level) in [(None, 7), (Some("Deny 10.0.0.0/8"), 6)] {
        let mut model = settled(json!({}));
        model.features.dormant_acls = dormant.map(str::to_owned);
        change(&mut model, json!({"image": "ottla:7", "features": {"upgrade": "Automatic"}}));
        assert_eq!(model.features.level, level);
        assert_condition(&model, "FeaturesHeldBack", &[dormant.unwrap_or("absent")]);
        let features = json!({"upgrade": "Automatic", "minLevels": {"ottla.metadata.version": 7}});
        change(&mut model, json!({"image": "ottla:7", "features": features}));
        assert_eq!(model.features.level, 7);
    }
}
