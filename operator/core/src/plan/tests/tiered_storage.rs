//! The changes of `spec.tieredStorage` that reach the pods, and those that are held back.

use super::*;
use crate::status::RefusalReason;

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
fn an_image_without_tiered_storage_never_gets_its_settings() {
    let mut model = settled(json!({}));
    let before = uids(&model);
    for image in ["ottla:1", "ottla:7"] {
        model.cluster.spec = spec(json!({"image": image, "tieredStorage": {"url": "s3://b"}}));
        run_with_status(&mut model, 30);
        assert_condition(&model, "Stalled", &["FeatureUnsupported", image]);
        assert_eq!(uids(&model), before);
    }
    model.cluster.spec.image = Some("ottla:9".to_owned());
    run_with_status(&mut model, 40);
    assert_eq!(model.status().tiered_storage.as_ref().unwrap().url.as_deref(), Some("s3://b"));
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
