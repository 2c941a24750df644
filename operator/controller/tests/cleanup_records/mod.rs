//! The Topics and Groups of a team, which hold up no namespace and are still cleaned up.

use super::*;
use crate::fake::process::{Fault, Operator, put, reason, seconds};

const LIMIT: &str = "share.delivery.count.limit";
const TOPIC: &str = "/apis/ottla.dev/v1/namespaces/team/topics/team.orders";
const GROUP: &str = "/apis/ottla.dev/v1/namespaces/team/groups/team.workers";

fn change(fixture: &Fixture, path: &str, part: &str, field: &str, value: Value) {
    let mut object = fixture.kubernetes.get(path).unwrap();
    object[part][field] = value;
    fixture.kubernetes.put(path, object);
}

fn put_topic(fixture: &Fixture, uid: &str, policy: &str) {
    let spec = json!({"clusterRef": {"name": "prod", "namespace": "shop"}, "deletionPolicy": policy});
    put(fixture, "Topic", "team", "team.orders", spec);
    change(fixture, TOPIC, "metadata", "uid", json!(uid));
}

async fn prepared() -> Fixture {
    let fixture = fixture();
    let team = json!({"namespace": "team", "topicPrefixes": ["team."], "groupPrefixes": ["team."]});
    running(&fixture, json!({"teams": [team]})).await;
    put_topic(&fixture, "topic", "Delete");
    let spec = json!({"clusterRef": {"name": "prod", "namespace": "shop"}, "config": {LIMIT: "3"}});
    put(&fixture, "Group", "team", "team.workers", spec);
    change(&fixture, GROUP, "metadata", "uid", json!("group"));
    let mut metadata = fixture.brokers.metadata.lock().unwrap();
    metadata.ids.insert("team.orders".to_owned(), "id".to_owned());
    metadata.view.partitions.push(fake::brokers::partition("team.orders"));
    drop(metadata);
    fixture
}

async fn started() -> (Fixture, Operator) {
    let fixture = prepared().await;
    let operator = Operator::start(&fixture);
    seconds(5).await;
    assert_eq!([reason(&fixture, TOPIC), reason(&fixture, GROUP)], ["Ready", "Ready"]);
    assert!(has_setting(&fixture));
    (fixture, operator)
}

async fn restart(fixture: &Fixture, operator: &Operator) -> Operator {
    operator.task.abort();
    let next = Operator::start(fixture);
    seconds(60).await;
    next
}

fn has_setting(fixture: &Fixture) -> bool {
    fixture.brokers.groups.lock().unwrap().configs["team.workers"].contains_key(LIMIT)
}

fn has_deleted_topic(fixture: &Fixture) -> bool {
    fixture.log.take().iter().any(|line| line == "delete 1")
}

fn records(fixture: &Fixture) -> Vec<&'static str> {
    let exists = |uid: &&str| {
        fixture.kubernetes.get(&format!("/api/v1/namespaces/shop/configmaps/prod-cleanup-{uid}")).is_some()
    };
    ["topic", "group"].into_iter().filter(exists).collect()
}

fn forbid_the_namespace(operator: &Operator) {
    operator.set_faults(|line| line.contains("namespaces/team").then_some(Fault::Status(403)));
}

/// Leaves two tombstones for the next operator.
async fn delete_while_paused(fixture: &Fixture, operator: &Operator) {
    change(fixture, CLUSTER, "spec", "paused", json!(true));
    operator.delete(TOPIC);
    operator.delete(GROUP);
    seconds(5).await;
    assert!(has_setting(fixture));
    assert!(!has_deleted_topic(fixture));
    change(fixture, CLUSTER, "spec", "paused", json!(false));
}

#[tokio::test(start_paused = true)]
async fn the_cleanup_needs_no_right_in_the_namespace() {
    let (fixture, operator) = started().await;
    forbid_the_namespace(&operator);
    operator.delete(TOPIC);
    operator.delete(GROUP);
    seconds(2).await;
    assert!(has_deleted_topic(&fixture));
    assert!(!has_setting(&fixture));
    assert_eq!(records(&fixture), ["topic"], "the brokers still list the topic");
    fixture.brokers.metadata.lock().unwrap().ids.clear();
    seconds(2).await;
    assert_eq!(records(&fixture), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_pending_cleanup_survives_a_restart() {
    let (fixture, operator) = started().await;
    delete_while_paused(&fixture, &operator).await;
    restart(&fixture, &operator).await;
    assert!(has_deleted_topic(&fixture));
    assert!(!has_setting(&fixture));
}

#[tokio::test(start_paused = true)]
async fn retain_in_the_last_version_keeps_the_topic() {
    let (fixture, operator) = started().await;
    change(&fixture, TOPIC, "spec", "deletionPolicy", json!("Retain"));
    operator.delete(TOPIC);
    seconds(5).await;
    assert!(!has_deleted_topic(&fixture));
    assert_eq!(records(&fixture), ["group"]);
}

#[tokio::test(start_paused = true)]
async fn a_missed_deletion_removes_the_settings_and_keeps_the_topic() {
    let (fixture, operator) = started().await;
    fixture.kubernetes.remove(TOPIC);
    fixture.kubernetes.remove(GROUP);
    restart(&fixture, &operator).await;
    assert!(!has_deleted_topic(&fixture));
    assert!(!has_setting(&fixture));
    assert_eq!(records(&fixture), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_forbidden_namespace_is_not_taken_for_an_empty_one() {
    let (fixture, operator) = started().await;
    forbid_the_namespace(&operator);
    operator.expire_watches();
    seconds(120).await;
    assert!(has_setting(&fixture));
    assert_eq!(records(&fixture), ["topic", "group"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_topic_of_the_same_name_cancels_the_deletion_only_with_retain() {
    for (policy, is_deleted) in [("Retain", false), ("Delete", true)] {
        let (fixture, operator) = started().await;
        delete_while_paused(&fixture, &operator).await;
        put_topic(&fixture, "successor", policy);
        restart(&fixture, &operator).await;
        assert_eq!(has_deleted_topic(&fixture), is_deleted, "{policy}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_topic_with_retain_keeps_the_records_if_both_are_deleted_together() {
    let (fixture, operator) = started().await;
    let spec = json!({"clusterRef": {"name": "prod", "namespace": "shop"}, "topicName": "team.orders"});
    let second = put(&fixture, "Topic", "team", "second", spec);
    operator.expire_watches();
    seconds(20).await;
    operator.delete(&second);
    operator.delete(TOPIC);
    seconds(5).await;
    assert!(!has_deleted_topic(&fixture));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_is_cancelled_for_good_while_the_brokers_are_down() {
    let (fixture, operator) = started().await;
    change(&fixture, CLUSTER, "spec", "paused", json!(true));
    operator.delete(TOPIC);
    seconds(5).await;
    put_topic(&fixture, "successor", "Retain");
    operator.expire_watches();
    seconds(20).await;
    assert_eq!(records(&fixture), ["group"]);
}

#[tokio::test(start_paused = true)]
async fn removing_the_team_cancels_its_cleanup() {
    let (fixture, operator) = started().await;
    delete_while_paused(&fixture, &operator).await;
    change(&fixture, CLUSTER, "spec", "teams", json!([]));
    restart(&fixture, &operator).await;
    assert!(!has_deleted_topic(&fixture));
    assert_eq!(records(&fixture), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_finalizers_of_an_older_operator_become_records() {
    let fixture = prepared().await;
    change(&fixture, TOPIC, "metadata", "finalizers", json!(["ottla.dev/topic"]));
    change(&fixture, GROUP, "metadata", "finalizers", json!(["ottla.dev/group"]));
    change(&fixture, CLUSTER, "spec", "paused", json!(true));
    let _operator = Operator::start(&fixture);
    seconds(5).await;
    assert_eq!(records(&fixture), ["topic", "group"]);
    for path in [TOPIC, GROUP] {
        assert_eq!(fixture.kubernetes.get(path).unwrap()["metadata"]["finalizers"], json!([]));
    }
}
