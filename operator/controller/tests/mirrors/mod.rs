//! The requests of the Mirror reconciler, within the whole operator.

use super::*;
use crate::fake::process::{Fault, Operator, put, reason, seconds};
use ottla_types::acl::{Acl, Operation, Resource};

const SECRET: &str = "/api/v1/namespaces/shop/secrets/reader";

async fn started() -> (Fixture, Operator, String) {
    let fixture = fixture();
    running(&fixture, json!({"teams": [{"namespace": "team", "userPrefixes": ["team-"]}]})).await;
    rotate(&fixture, "1");
    let source = json!({"bootstrapServers": ["old:9092"], "secretName": "reader", "tls": false});
    let path =
        put(&fixture, "Mirror", "shop", "old", json!({"clusterRef": {"name": "prod"}, "source": source}));
    let operator = Operator::start(&fixture);
    (fixture, operator, path)
}

fn rotate(fixture: &Fixture, version: &str) {
    let metadata = json!({"name": "reader", "namespace": "shop", "resourceVersion": version});
    fixture
        .kubernetes
        .put(SECRET, json!({"metadata": metadata, "data": {"username": "YQ==", "password": "Yg=="}}));
}

/// The changes of mirrors and sources within the next minute.
async fn changes(fixture: &Fixture) -> Vec<String> {
    seconds(60).await;
    fixture.log.take().iter().filter_map(|line| line.strip_prefix("mirror ")).map(str::to_owned).collect()
}

fn edit(fixture: &Fixture, operator: &Operator, path: &str, [part, field]: [&str; 2], value: Value) {
    let mut mirror = fixture.kubernetes.get(path).unwrap();
    mirror[part][field] = value;
    fixture.kubernetes.put(path, mirror);
    operator.expire_watches();
}

#[tokio::test(start_paused = true)]
async fn a_mirror_is_started_once_follows_its_secret_and_hands_its_topic_over() {
    let (fixture, operator, path) = started().await;
    assert_eq!(changes(&fixture).await, ["create", "start"]);
    let topic = put(&fixture, "Topic", "shop", "t", json!({"clusterRef": {"name": "prod"}}));
    operator.expire_watches();
    rotate(&fixture, "2");
    assert_eq!(changes(&fixture).await, ["update"]);
    assert_eq!([reason(&fixture, &path), reason(&fixture, &topic)], ["Mirroring", "Mirrored"]);
    assert!(operator.context.metrics.text().contains(r#"ottla_operator_topics{state="not_ready"} 0"#));
    seconds(60).await;
    assert_eq!(fixture.log.take().iter().find(|line| line.contains("mirror")), None);

    edit(&fixture, &operator, &path, ["spec", "promote"], json!([{"topics": ["t"], "fenceSource": true}]));
    assert_eq!(changes(&fixture).await, ["fence t", "move"]);
    assert_eq!([reason(&fixture, &path), reason(&fixture, &topic)], ["Stopped", "Ready"]);
    edit(&fixture, &operator, &path, ["metadata", "deletionTimestamp"], json!("2026-01-01T00:00:00Z"));
    assert_eq!(changes(&fixture).await, ["delete"]);
    assert_eq!(fixture.kubernetes.get(&path), None);
}

#[tokio::test(start_paused = true)]
async fn a_source_that_hangs_prevents_a_fenced_promotion_but_no_failover() {
    let (fixture, operator, path) = started().await;
    changes(&fixture).await;
    fixture.brokers.mirrors.lock().unwrap().source_hangs = true;
    edit(&fixture, &operator, &path, ["spec", "promote"], json!([{"topics": ["t"], "fenceSource": true}]));
    assert_eq!((changes(&fixture).await, reason(&fixture, &path)), (vec![], json!("Refused")));
    assert!(operator.context.metrics.text().contains(r#"ottla_operator_mirrors{state="not_ready"} 1"#));
    fixture.kubernetes.remove(SECRET);
    edit(&fixture, &operator, &path, ["spec", "promote"], json!([{"topics": ["t"], "force": true}]));
    assert_eq!(changes(&fixture).await, ["failover"]);
}

#[tokio::test(start_paused = true)]
async fn a_failover_waits_for_one_of_many_slow_promotions() {
    let (fixture, operator, path) = started().await;
    changes(&fixture).await;
    fixture.brokers.mirrors.lock().unwrap().source_is_slow = true;
    let moves = (0..10).map(|index| json!({"topics": [format!("t|{index}")]})).collect();
    edit(&fixture, &operator, &path, ["spec", "promote"], moves);
    seconds(15).await;
    edit(&fixture, &operator, &path, ["spec", "promote"], json!([{"topics": ["t"], "force": true}]));
    seconds(20).await;
    assert!(fixture.log.take().contains(&"mirror failover".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_selected_topic_is_not_created_before_the_mirror_has_started() {
    let (fixture, _operator, _) = started().await;
    fixture.brokers.mirrors.lock().unwrap().source_hangs = true;
    let topic = put(&fixture, "Topic", "shop", "new", json!({"clusterRef": {"name": "prod"}}));
    let is_created = || fixture.log.take().contains(&"create 1".to_owned());
    seconds(25).await;
    assert_eq!((is_created(), reason(&fixture, &topic)), (false, json!("Mirrored")));
    fixture.brokers.mirrors.lock().unwrap().source_hangs = false;
    seconds(40).await;
    assert!(is_created());
}

#[tokio::test(start_paused = true)]
async fn only_a_user_that_may_claim_its_principal_excludes_its_acls() {
    let (fixture, _operator, _) = started().await;
    let users = [("shop", "CN=a,O=b"), ("team", "team-a"), ("team", "other"), ("shop", "*")];
    for (index, (namespace, name)) in users.into_iter().enumerate() {
        let spec = json!({"clusterRef": {"name": "prod", "namespace": "shop"}, "userName": name});
        put(&fixture, "User", namespace, &format!("u{index}"), spec);
    }
    seconds(1).await;
    let config = fixture.brokers.mirrors.lock().unwrap().config.clone().unwrap();
    let acls =
        users.map(|(_, name)| Acl::allow(&format!("User:{name}"), Operation::Read, Resource::topic("t")));
    assert_eq!(acls.map(|acl| config.acl_exclusion(&acl).is_some()), [true, true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn topics_are_created_without_the_definition_or_the_permission() {
    for code in [404, 403] {
        let (fixture, operator, _) = started().await;
        operator.set_faults(move |line| line.contains("/mirrors").then_some(Fault::Status(code)));
        put(&fixture, "Topic", "shop", "new", json!({"clusterRef": {"name": "prod"}}));
        seconds(2).await;
        assert!(fixture.log.take().contains(&"create 1".to_owned()));
        assert_eq!(operator.context.health.problems(), [""; 0]);
        operator.set_faults(|_| None);
        assert_eq!(changes(&fixture).await, ["create", "start"]);
    }
}
