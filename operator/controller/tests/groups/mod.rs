//! The requests of the Group reconciler, within the whole operator.

use super::*;
use crate::fake::process::{Fault, Operator, put, reason, seconds};

const LIMIT: &str = "share.delivery.count.limit";

async fn started() -> (Fixture, Operator) {
    let fixture = fixture();
    running(&fixture, json!({})).await;
    let operator = Operator::start(&fixture);
    (fixture, operator)
}

fn group(fixture: &Fixture, name: &str) -> String {
    put(fixture, "Group", "shop", name, json!({"clusterRef": {"name": "prod"}, "config": {LIMIT: "3"}}))
}

fn configs(fixture: &Fixture) -> Value {
    json!(fixture.brokers.groups.lock().unwrap().configs)
}

fn writes(fixture: &Fixture) -> Vec<String> {
    fixture.log.take().into_iter().filter(|line| line.contains("groups")).collect()
}

async fn delete(fixture: &Fixture, operator: &Operator, path: &str) {
    let mut group = fixture.kubernetes.get(path).unwrap();
    group["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    fixture.kubernetes.put(path, group);
    operator.expire_watches();
    seconds(20).await;
}

#[tokio::test(start_paused = true)]
async fn settings_are_recorded_then_applied_then_restored_and_removed_with_the_resource() {
    let (fixture, operator) = started().await;
    let path = group(&fixture, "a");
    let (finalizer, status) = (format!("PATCH {path}"), format!("PUT {path}/status"));
    seconds(5).await;
    assert_eq!(writes(&fixture), [&finalizer, &status, "alter 1 groups", &status]);
    assert_eq!(reason(&fixture, &path), "Ready");

    fixture.brokers.groups.lock().unwrap().configs.clear();
    tokio::time::sleep(operator.context.resync).await;
    assert_eq!(writes(&fixture), [&status, "alter 1 groups"]);
    assert_eq!(configs(&fixture), json!({"a": {LIMIT: "3"}}));

    delete(&fixture, &operator, &path).await;
    assert_eq!(writes(&fixture)[..3], [&status, "alter 1 groups", &finalizer]);
    assert_eq!((configs(&fixture), fixture.kubernetes.get(&path)), (json!({"a": {}}), None));
}

#[tokio::test(start_paused = true)]
async fn a_refused_or_outdated_group_changes_nothing_and_stops_no_other() {
    let (fixture, operator) = started().await;
    let [good, refused, _] = ["good", "refused", "outdated"].map(|name| group(&fixture, name));
    fixture.brokers.groups.lock().unwrap().refusals.insert("refused".to_owned(), "too low".to_owned());
    operator.set_faults(|line| line.contains("outdated/status").then_some(Fault::Status(409)));
    seconds(15).await;
    assert_eq!([reason(&fixture, &good), reason(&fixture, &refused)], ["Ready", "Refused"]);
    assert_eq!(configs(&fixture), json!({"good": {LIMIT: "3"}}));
    assert_eq!(fixture.kubernetes.get(&refused).unwrap()["status"]["configKeys"], Value::Null);
    let events = operator.requests().into_iter().filter(|(_, line)| line.starts_with("POST /apis/events"));
    assert_eq!(events.count(), 2, "one change and one warning");
    assert!(operator.context.metrics.text().contains(r#"ottla_operator_groups{state="not_ready"} 2"#));
}

#[tokio::test(start_paused = true)]
async fn a_refused_removal_keeps_the_resource_until_its_cluster_is_deleted() {
    let (fixture, operator) = started().await;
    let path = group(&fixture, "a");
    seconds(5).await;
    fixture.brokers.groups.lock().unwrap().refusals.insert("a".to_owned(), "no controller".to_owned());
    delete(&fixture, &operator, &path).await;
    assert_eq!(reason(&fixture, &path), "Refused");
    fixture.kubernetes.remove(CLUSTER);
    seconds(20).await;
    assert_eq!(fixture.kubernetes.get(&path), None);
}

#[tokio::test(start_paused = true)]
async fn the_operator_works_without_the_definition_or_the_permission_and_notices_their_arrival() {
    for code in [404, 403] {
        let (fixture, operator) = started().await;
        operator.set_faults(move |line| line.contains("/groups").then_some(Fault::Status(code)));
        let topic = put(&fixture, "Topic", "shop", "t", json!({"clusterRef": {"name": "prod"}}));
        seconds(300).await;
        assert_eq!(reason(&fixture, &topic), "Ready");
        assert_eq!(operator.context.health.problems(), [""; 0]);
        let lists = operator.requests().iter().filter(|(_, line)| line.contains("shop/groups")).count();
        assert!(lists < 30, "{lists} attempts");

        let path = group(&fixture, "a");
        operator.set_faults(|_| None);
        seconds(90).await;
        assert_eq!(reason(&fixture, &path), "Ready");
    }
}
