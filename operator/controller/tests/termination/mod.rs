//! The cleanup of a Cluster that is deleted, alone or with its namespace.

use super::*;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Simulates a cascading deletion, up to the point where the first pod is terminating.
fn delete_cluster(fixture: &Fixture) {
    fixture.kubernetes.remove(CLUSTER);
    fixture.kubernetes.remove(SET);
    stop_pod(fixture, 0);
}

/// Simulates `--cascade=foreground`, which keeps the Cluster until its objects are deleted.
fn delete_cluster_in_foreground(fixture: &Fixture) {
    let mut cluster = fixture.kubernetes.get(CLUSTER).unwrap();
    cluster["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    fixture.kubernetes.put(CLUSTER, cluster);
    fixture.kubernetes.remove(SET);
}

fn delete_namespace(fixture: &Fixture) {
    let terminating = json!({"metadata": {"name": "shop", "deletionTimestamp": "2026-01-01T00:00:00Z"}});
    fixture.kubernetes.put("/api/v1/namespaces/shop", terminating);
}

fn stop_pod(fixture: &Fixture, id: i32) {
    let path = format!("{PODS}/prod-{id}");
    let mut pod = fixture.kubernetes.get(&path).unwrap();
    pod["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "prod", "uid": "s"}]);
    pod["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    fixture.kubernetes.put(&path, pod);
}

#[tokio::test]
async fn brokers_of_a_deleted_cluster_need_not_wait_for_one_another() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({})).await;
    delete_cluster(&fixture);
    cluster::reconcile(cluster, fixture.context.clone()).await.unwrap();
    assert_eq!(fixture.log.take(), ["permit all: the cluster is being deleted"]);
}

#[tokio::test]
async fn a_terminating_pod_permits_a_full_shutdown_only_in_a_terminating_namespace() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({})).await;
    stop_pod(&fixture, 0);
    cluster::reconcile(cluster.clone(), fixture.context.clone()).await.unwrap();
    assert!(!fixture.log.take().iter().any(|line| line.starts_with("permit all")));
    delete_namespace(&fixture);
    cluster::reconcile(cluster.clone(), fixture.context.clone()).await.unwrap();
    assert_eq!(
        fixture.log.take(),
        ["permit all: the namespace is being deleted"],
        "and nothing else is done"
    );
    cluster::shutdown_cleanup(&fixture.context, vec![cluster]).await;
    assert_eq!(fixture.log.take(), ["permit all: the namespace is being deleted"]);
}

#[tokio::test]
async fn topic_finalizers_in_a_terminating_namespace_are_removed_first_and_not_restored() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({})).await;
    let mut held = topic("orders");
    held["metadata"]["finalizers"] = json!(["ottla.dev/topic"]);
    held["spec"]["deletionPolicy"] = json!("Delete");
    topic_context(&fixture, std::slice::from_ref(&held));
    stop_pod(&fixture, 0);
    delete_namespace(&fixture);
    cluster::reconcile(cluster, fixture.context.clone()).await.unwrap();
    let orders = format!("{TOPICS}/orders");
    assert_eq!(
        fixture.log.take(),
        [format!("PATCH {orders}"), "permit all: the namespace is being deleted".to_owned()]
    );
    held["metadata"]["finalizers"] = json!([]);
    let shared = topic_context(&fixture, &[held]);
    topics::reconcile_all(&shared, "shop", "prod").await.unwrap();
    assert_eq!(fixture.log.take(), [format!("PUT {orders}/status")]);
}

#[tokio::test(start_paused = true)]
async fn a_full_shutdown_is_permitted_without_waiting_for_stopped_brokers() {
    for (delete, what) in
        [(delete_namespace as fn(&Fixture), "namespace"), (delete_cluster_in_foreground, "cluster")]
    {
        let fixture = fixture();
        let cluster = running(&fixture, json!({})).await;
        delete(&fixture);
        stop_pod(&fixture, 0);
        fixture.brokers.describe_hangs.store(true, Ordering::Relaxed);
        let reconciled = cluster::reconcile(cluster, fixture.context.clone());
        let _ = tokio::time::timeout(Duration::from_secs(1), reconciled).await;
        assert_eq!(fixture.log.take(), [format!("permit all: the {what} is being deleted")]);
    }
}
