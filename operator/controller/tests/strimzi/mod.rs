//! The deletion of KafkaUsers, with the whole operator.

use super::*;
use crate::fake::process::{Fault, Operator, reason, seconds};

const DEFINITION: &str =
    "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/kafkausers.kafka.strimzi.io";
const SOURCE: &str = "/apis/kafka.strimzi.io/v1beta2/namespaces/shop/kafkausers/app";
const USER: &str = "/apis/ottla.dev/v1/namespaces/shop/users/app";

fn define(fixture: &Fixture, metadata: &Value) {
    let definition =
        json!({"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": metadata});
    fixture.kubernetes.put(DEFINITION, definition);
}

async fn serving_a_user() -> (Fixture, Operator) {
    let fixture = fixture();
    running(&fixture, json!({"strimzi": {"cluster": "old", "deletionPolicy": "Retain"}})).await;
    define(&fixture, &json!({"uid": "first"}));
    let metadata =
        json!({"name": "app", "namespace": "shop", "uid": "app", "labels": {"strimzi.io/cluster": "old"}});
    let source = json!({"apiVersion": "kafka.strimzi.io/v1beta2", "kind": "KafkaUser", "metadata": metadata, "spec": {}});
    fixture.kubernetes.put(SOURCE, source);
    let operator = Operator::start_with(&fixture, &["--strimzi"]);
    seconds(20).await;
    assert_eq!(reason(&fixture, USER), "Ready");
    (fixture, operator)
}

#[tokio::test(start_paused = true)]
async fn a_deleted_kafka_user_takes_its_user_along_once_the_definition_can_be_read() {
    let (fixture, operator) = serving_a_user().await;
    operator.set_faults(|request| request.contains(DEFINITION).then_some(Fault::Status(403)));
    operator.delete(SOURCE);
    seconds(20).await;
    assert!(fixture.kubernetes.get(USER).unwrap()["metadata"]["deletionTimestamp"].is_null());
    operator.set_faults(|_| None);
    seconds(20).await;
    let user = fixture.kubernetes.get(USER).unwrap();
    assert!(user["metadata"]["deletionTimestamp"].is_string(), "{user}");
    assert_eq!(user["spec"]["deletionPolicy"], "Delete");
}

#[tokio::test(start_paused = true)]
async fn a_user_outlives_the_removal_of_the_definition_and_its_return() {
    let terminating = json!({"uid": "first", "deletionTimestamp": "2027-01-01T00:00:00Z"});
    for metadata in [terminating, json!({"uid": "second"})] {
        let (fixture, operator) = serving_a_user().await;
        define(&fixture, &metadata);
        operator.delete(SOURCE);
        seconds(20).await;
        assert!(
            fixture.kubernetes.get(USER).unwrap()["metadata"]["deletionTimestamp"].is_null(),
            "{metadata}"
        );
        operator.task.abort();
    }
}
