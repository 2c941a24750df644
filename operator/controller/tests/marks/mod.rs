//! The declarations of managed topics and users that the brokers receive.

use super::*;
use crate::fake::process::{Operator, put, reason, seconds};
use ottla_client::activity::ManagedKind;

fn dependent(fixture: &Fixture, kind: &str, namespace: &str, name: &str, mut spec: Value) -> String {
    spec["clusterRef"] = json!({"name": "prod", "namespace": "shop"});
    put(fixture, kind, namespace, name, spec)
}

/// Takes the declarations of one kind that each of the three brokers has received.
fn received(fixture: &Fixture, kind: ManagedKind) -> [Vec<Value>; 3] {
    let requests = &mut fixture.brokers.marks.lock().unwrap().requests;
    [0, 1, 2].map(|broker| {
        requests.extract_if(.., |it| (it.0, it.1) == (broker, kind)).map(|it| json!(it.2)).collect()
    })
}

#[track_caller]
fn assert_latest(fixture: &Fixture, kind: ManagedKind, expected: &Value) {
    for declarations in received(fixture, kind) {
        assert_eq!(declarations.last(), Some(expected));
    }
}

fn counts(fixture: &Fixture) -> [usize; 3] {
    received(fixture, ManagedKind::Topic).map(|all| all.len())
}

#[tokio::test(start_paused = true)]
async fn only_owners_are_declared_and_the_last_deletion_clears_the_marks() {
    let fixture = fixture();
    running(&fixture, json!({})).await;
    fixture.brokers.metadata.lock().unwrap().ids.extend(["old", "other"].map(|it| (it.into(), it.into())));
    let paths = [
        dependent(&fixture, "Topic", "shop", "first", json!({"topicName": "t"})),
        dependent(&fixture, "Topic", "shop", "second", json!({"topicName": "t"})),
        dependent(&fixture, "Topic", "shop", "old", json!({"adoptionPolicy": "Refuse"})),
        dependent(&fixture, "Topic", "team", "other", json!({})),
        dependent(&fixture, "User", "shop", "first", json!({"userName": "alice"})),
        dependent(&fixture, "User", "shop", "second", json!({"userName": "alice"})),
        dependent(&fixture, "User", "team", "other", json!({})),
    ];
    let operator = Operator::start(&fixture);
    seconds(5).await;
    let reasons = paths.each_ref().map(|path| reason(&fixture, path));
    assert_eq!(reasons, ["Ready", "Conflict", "Exists", "NotAllowed", "Ready", "Conflict", "NotAllowed"]);
    assert_latest(&fixture, ManagedKind::Topic, &json!({"t": "shop/first"}));
    assert_latest(&fixture, ManagedKind::User, &json!({"alice": "shop/first"}));
    for path in paths {
        fixture.kubernetes.remove(&path);
    }
    operator.expire_watches();
    seconds(8).await;
    assert_latest(&fixture, ManagedKind::Topic, &json!({}));
    assert_latest(&fixture, ManagedKind::User, &json!({}));
}

/// Reconciles the Cluster and a Topic that adopts `t`, and lets the declarations arrive.
async fn pass(fixture: &Fixture, cluster: &Arc<Cluster>) {
    assert_eq!(condition(&reconcile(fixture, cluster).await, "Ready").0, "True");
    let path = dependent(fixture, "Topic", "shop", "t", json!({}));
    let context = topic_context(fixture, &[fixture.kubernetes.get(&path).unwrap()]);
    topics::reconcile_all(&context, "shop", "prod").await.unwrap();
    assert_eq!(reason(fixture, &path), "Ready");
    seconds(1).await;
}

#[tokio::test(start_paused = true)]
async fn unchanged_names_are_sent_again_only_after_a_restart_and_before_they_expire() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({})).await;
    seconds(1).await;
    assert_eq!(counts(&fixture), [0, 0, 0], "the Topics are not known yet");
    pass(&fixture, &cluster).await;
    pass(&fixture, &cluster).await;
    assert_eq!(counts(&fixture), [1, 1, 1]);
    fixture.brokers.metadata.lock().unwrap().view.brokers.get_mut(&1).unwrap().epoch += 10;
    pass(&fixture, &cluster).await;
    assert_eq!(counts(&fixture), [0, 1, 0]);
    seconds(20 * 60).await;
    assert_eq!(counts(&fixture), [1, 1, 1]);
    fixture.context.forget("shop/prod");
    seconds(3600).await;
    assert_eq!(counts(&fixture), [0, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn failing_brokers_hold_nothing_up_and_are_retried_with_a_backoff() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({})).await;
    fixture.brokers.marks.lock().unwrap().hanging_broker = Some(0);
    fixture.brokers.marks.lock().unwrap().refusing_broker = Some(1);
    pass(&fixture, &cluster).await;
    assert_eq!(counts(&fixture), [1, 1, 1]);
    seconds(600).await;
    assert_eq!(counts(&fixture), [7, 8, 0]);
}
