//! No pod loses its last disruption budget when one of the two cannot be written.

use super::*;

const OF_BROKERS: &str = "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/prod";
const OF_CONTROLLERS: &str = "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/prod-controllers";

fn with_controllers(replicas: i32) -> Value {
    json!({"pools": [{"name": "quorum", "firstId": 200, "replicas": replicas, "roles": ["controller"]}]})
}

fn pool_selector(fixture: &Fixture) -> Value {
    fixture.kubernetes.get(OF_BROKERS).unwrap()["spec"]["selector"]["matchExpressions"].clone()
}

#[tokio::test]
async fn the_brokers_budget_covers_the_controllers_until_they_have_their_own() {
    let fixture = fixture();
    fixture.kubernetes.put(OF_CONTROLLERS, json!({"metadata": {"uid": "foreign"}}));
    let cluster = resource(&fixture, with_controllers(3));
    reconcile(&fixture, &cluster).await;
    assert_eq!(pool_selector(&fixture), Value::Null);

    fixture.kubernetes.remove(OF_CONTROLLERS);
    reconcile(&fixture, &cluster).await;
    assert_eq!(pool_selector(&fixture)[0]["operator"], "NotIn");
}

#[tokio::test]
async fn the_controllers_keep_their_budget_until_that_of_the_brokers_covers_them() {
    let fixture = fixture();
    reconcile(&fixture, &resource(&fixture, with_controllers(3))).await;
    fixture.kubernetes.put(OF_BROKERS, json!({"metadata": {"uid": "foreign"}}));
    let cluster = resource(&fixture, with_controllers(1));
    reconcile(&fixture, &cluster).await;
    assert!(fixture.kubernetes.get(OF_CONTROLLERS).is_some());

    fixture.kubernetes.remove(OF_BROKERS);
    reconcile(&fixture, &cluster).await;
    assert!(fixture.kubernetes.get(OF_CONTROLLERS).is_none());
}
