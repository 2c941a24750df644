//! Checks the requests that the reconcilers send to a fake API server and fake brokers, and their order.

#![allow(clippy::unwrap_used, reason = "tests")]

mod any_resource;
mod api_faults;
mod budgets;
mod cleanup_records;
mod console;
mod deleted_claims;
mod fake;
mod groups;
mod marks;
mod mirrors;
mod secrets;
mod sqs;
mod strimzi;
mod termination;
mod users;
mod zones;

use fake::{Fixture, fixture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, TryStreamExt};
use kube::runtime::reflector;
use kube::runtime::watcher::Event;
use ottla_client::{PermitDecision, Reason, ReasonKind, Reasons};
use ottla_operator::brokers::ClusterMetadata;
use ottla_operator::cluster;
use ottla_operator::release::{self, Hook};
use ottla_operator::topics::{self, TopicContext};
use ottla_operator_core::cluster::Cluster;
use ottla_operator_core::observed::{BrokerView, BrokersView};
use ottla_operator_core::topic::Topic;
use serde_json::{Value, json};
use std::sync::Arc;

const CLUSTER: &str = "/apis/ottla.dev/v1/namespaces/shop/clusters/prod";
const SET: &str = "/apis/apps/v1/namespaces/shop/statefulsets/prod";
const PODS: &str = "/api/v1/namespaces/shop/pods";
const TOPICS: &str = "/apis/ottla.dev/v1/namespaces/shop/topics";

fn resource(fixture: &Fixture, spec: Value) -> Arc<Cluster> {
    let object = json!({
        "apiVersion": "ottla.dev/v1", "kind": "Cluster", "spec": spec,
        "metadata": {"name": "prod", "namespace": "shop", "uid": "u", "generation": 1}
    });
    fixture.kubernetes.put(CLUSTER, object.clone());
    Arc::new(serde_json::from_value(object).unwrap())
}

async fn reconcile(fixture: &Fixture, cluster: &Arc<Cluster>) -> Value {
    cluster::reconcile(cluster.clone(), fixture.context.clone()).await.unwrap();
    fixture.kubernetes.get(CLUSTER).unwrap()["status"].clone()
}

fn condition(status: &Value, kind: &str) -> (String, String) {
    let found = status["conditions"].as_array().unwrap().iter().find(|one| one["type"] == kind).unwrap();
    (found["status"].as_str().unwrap().to_owned(), found["reason"].as_str().unwrap().to_owned())
}

/// Creates a cluster of three ready, up-to-date brokers.
async fn running(fixture: &Fixture, spec: Value) -> Arc<Cluster> {
    let cluster = resource(fixture, spec);
    reconcile(fixture, &cluster).await;
    let mut set = fixture.kubernetes.get(SET).unwrap();
    set["status"] = json!({"observedGeneration": 1, "replicas": 3});
    set["metadata"]["generation"] = json!(1);
    fixture.kubernetes.put(SET, set.clone());
    for id in 0..3 {
        let annotations = &set["spec"]["template"]["metadata"]["annotations"];
        let pod = json!({
            "metadata": {"name": format!("prod-{id}"), "namespace": "shop", "uid": format!("pod-{id}"),
                "annotations": annotations, "resourceVersion": "5"},
            "spec": {"containers": [{"name": "broker", "image": "ottla:1"}]},
            "status": {
                "podIP": format!("10.1.0.{id}"),
                "conditions": [{"type": "Ready", "status": "True"}],
                "containerStatuses": [{"name": "broker", "image": "", "imageID": "", "ready": true, "restartCount": 0,
                    "state": {"running": {}}}]
            }
        });
        fixture.kubernetes.put(&format!("{PODS}/prod-{id}"), pod);
        let claim = json!({
            "metadata": {"name": format!("data-prod-{id}")},
            "spec": {"volumeName": "v", "resources": {"requests": {"storage": "10Gi"}}}
        });
        fixture
            .kubernetes
            .put(&format!("/api/v1/namespaces/shop/persistentvolumeclaims/data-prod-{id}"), claim);
    }
    let broker = |id: i32| {
        let view = BrokerView {
            epoch: 40 + i64::from(id),
            is_active: true,
            is_caught_up: true,
            is_voter: true,
            replicas: 1,
            ..BrokerView::default()
        };
        (id, view)
    };
    let dynamic = [("min.insync.replicas".to_owned(), "2".to_owned())].into();
    *fixture.brokers.metadata.lock().unwrap() = ClusterMetadata {
        view: BrokersView {
            cluster_id: "c".to_owned(),
            brokers: (0..3).map(broker).collect(),
            partitions: vec![fake::brokers::partition("t")],
            dynamic,
            ..BrokersView::default()
        },
        ids: [("t".to_owned(), "T".to_owned())].into(),
    };
    for _ in 0..2 {
        reconcile(fixture, &cluster).await;
    }
    fixture.log.take();
    cluster
}

/// Creates a running cluster whose StatefulSet has a newer image than its pods.
async fn changed(fixture: &Fixture) -> Arc<Cluster> {
    let cluster = running(fixture, json!({})).await;
    let mut object = fixture.kubernetes.get(CLUSTER).unwrap();
    object["spec"]["image"] = json!("ottla:2");
    fixture.kubernetes.put(CLUSTER, object);
    reconcile(fixture, &cluster).await;
    assert!(
        !fixture.log.take().iter().any(|line| line.starts_with("permit")),
        "not before Kubernetes has the template"
    );
    cluster
}

#[tokio::test]
async fn a_new_cluster_gets_its_objects_the_stateful_set_last() {
    let fixture = fixture();
    let cluster = resource(&fixture, json!({}));
    let status = reconcile(&fixture, &cluster).await;
    let log = fixture.log.take();
    let kinds: Vec<&str> = log.iter().map(|line| line.rsplit('/').nth(1).unwrap()).collect();
    assert_eq!(
        kinds,
        [
            "serviceaccounts",
            "configmaps",
            "services",
            "services",
            "poddisruptionbudgets",
            "networkpolicies",
            "statefulsets",
            "prod"
        ]
    );
    assert_eq!(condition(&status, "Ready"), ("False".to_owned(), "Creating".to_owned()));
    assert_eq!(status["step"]["kind"], "Create");
}

#[tokio::test]
async fn a_converged_cluster_is_ready_and_its_status_is_not_rewritten() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({})).await;
    let status = reconcile(&fixture, &cluster).await;
    assert_eq!(condition(&status, "Ready").0, "True");
    assert_eq!(condition(&status, "Progressing").0, "False");
    assert_eq!(fixture.log.take(), [format!("PATCH {SET}")]);
}

#[tokio::test]
async fn a_restart_gets_a_permit_and_then_deletes_the_pod_with_preconditions() {
    let fixture = fixture();
    let cluster = changed(&fixture).await;
    reconcile(&fixture, &cluster).await;
    let log = fixture.log.take();
    let requested = log.iter().position(|line| line == "permit 1 of 41").unwrap();
    let deleted = format!("DELETE {PODS}/prod-1 uid=\"pod-1\" version=\"5\"");
    assert_eq!(log.iter().position(|line| *line == deleted), Some(requested + 1), "{log:#?}");
    assert_eq!(log.iter().filter(|line| line.starts_with("DELETE")).count(), 1);
}

#[tokio::test]
async fn no_pod_is_deleted_if_the_permit_request_is_refused_or_fails() {
    let reason = Reason {
        kind: ReasonKind::NotEnoughInSync,
        message: "t-0 would have 1".to_owned(),
        topic: None,
        partition: None,
    };
    let refused = PermitDecision::Refused(Reasons { total: 1, named: vec![reason] });
    for (response, reason) in
        [(Ok(refused), "NotEnoughInSync"), (Err("timed out".to_owned()), "BrokersUnreachable")]
    {
        let fixture = fixture();
        let cluster = changed(&fixture).await;
        *fixture.brokers.permit.lock().unwrap() = response;
        let status = reconcile(&fixture, &cluster).await;
        assert!(!fixture.log.take().iter().any(|line| line.starts_with("DELETE")));
        assert_eq!(status["step"]["waitingFor"], reason);
        let text = fixture.context.metrics.text();
        assert!(text.contains(&format!("reason=\"{reason}\"}} 1")), "{text}");
    }
}

#[tokio::test]
async fn a_concurrently_replaced_pod_is_kept_and_the_permit_is_released() {
    let fixture = fixture();
    let cluster = changed(&fixture).await;
    let kubernetes = fixture.kubernetes.clone();
    *fixture.brokers.on_permit_request.lock().unwrap() = Some(Box::new(move || {
        let mut pod = kubernetes.get(&format!("{PODS}/prod-1")).unwrap();
        pod["metadata"]["uid"] = json!("another");
        kubernetes.put(&format!("{PODS}/prod-1"), pod);
    }));
    reconcile(&fixture, &cluster).await;
    let log = fixture.log.take();
    assert!(
        log.contains(&"release 1 7".to_owned()) && !log.iter().any(|line| line.starts_with("DELETE")),
        "{log:#?}"
    );
}

#[tokio::test]
async fn a_dynamic_setting_is_recorded_before_it_is_applied() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({})).await;
    let mut object = fixture.kubernetes.get(CLUSTER).unwrap();
    object["spec"]["config"] = json!({"log.retention.ms": "5000"});
    fixture.kubernetes.put(CLUSTER, object);
    let status = reconcile(&fixture, &cluster).await;
    let log = fixture.log.take();
    let applied = log.iter().position(|line| line == "defaults [\"log.retention.ms\"]").unwrap();
    assert!(log[..applied].contains(&format!("PUT {CLUSTER}/status")), "{log:#?}");
    assert_eq!(status["dynamicConfigKeys"], json!(["log.retention.ms"]));
}

#[tokio::test]
async fn hibernation_grants_all_permits_before_scaling_to_zero() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({})).await;
    let mut object = fixture.kubernetes.get(CLUSTER).unwrap();
    object["spec"]["hibernate"] = json!(true);
    fixture.kubernetes.put(CLUSTER, object);
    reconcile(&fixture, &cluster).await;
    let log = fixture.log.take();
    let permitted = log.iter().position(|line| line == "permit all: hibernation").unwrap();
    assert_eq!(log[permitted + 1], format!("PATCH {SET}"), "{log:#?}");
}

/// Stores the Topics in both the fake API server and the reflector.
fn topic_context(fixture: &Fixture, topics: &[Value]) -> TopicContext {
    let (store, mut writer) = reflector::store();
    writer.apply_watcher_event(&Event::Init);
    for topic in topics {
        let name = topic["metadata"]["name"].as_str().unwrap();
        fixture.kubernetes.put(&format!("/apis/ottla.dev/v1/namespaces/shop/topics/{name}"), topic.clone());
        writer
            .apply_watcher_event(&Event::InitApply(serde_json::from_value::<Topic>(topic.clone()).unwrap()));
    }
    writer.apply_watcher_event(&Event::InitDone);
    TopicContext::new(fixture.context.clone(), store)
}

fn topic(name: &str) -> Value {
    json!({
        "apiVersion": "ottla.dev/v1", "kind": "Topic",
        "metadata": {"name": name, "namespace": "shop", "uid": name, "generation": 1, "resourceVersion": "1"},
        "spec": {"clusterRef": {"name": "prod"}, "replicationFactor": 3}
    })
}

#[tokio::test]
async fn a_thousand_topics_are_created_in_one_call_and_become_ready() {
    let fixture = fixture();
    running(&fixture, json!({})).await;
    let each: Vec<Value> = (0..1000).map(|number| topic(&format!("t{number}"))).collect();
    let shared = topic_context(&fixture, &each);
    topics::reconcile_all(&shared, "shop", "prod").await.unwrap();
    assert_eq!(fixture.log.take(), ["create 1000"]);
    {
        let mut metadata = fixture.brokers.metadata.lock().unwrap();
        for number in 0..1000 {
            let name = format!("t{number}");
            metadata.view.partitions.push(fake::brokers::partition(&name));
            metadata.ids.insert(name.clone(), name);
        }
    }
    topics::reconcile_all(&shared, "shop", "prod").await.unwrap();
    assert_eq!(fixture.log.take().len(), 1000, "one status each");
    let status =
        fixture.kubernetes.get("/apis/ottla.dev/v1/namespaces/shop/topics/t999").unwrap()["status"].clone();
    assert_eq!((condition(&status, "Ready").0.as_str(), status["topicId"].as_str()), ("True", Some("t999")));
}

#[tokio::test]
async fn a_topic_without_a_cluster_loses_its_finalizer() {
    let fixture = fixture();
    let mut terminating = topic("orders");
    terminating["metadata"]["finalizers"] = json!(["ottla.dev/topic"]);
    terminating["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    terminating["spec"]["deletionPolicy"] = json!("Delete");
    let shared = topic_context(&fixture, &[terminating]);
    topics::reconcile_all(&shared, "shop", "prod").await.unwrap();
    assert_eq!(fixture.log.take(), ["PATCH /apis/ottla.dev/v1/namespaces/shop/topics/orders"]);
    assert!(fixture.kubernetes.get("/apis/ottla.dev/v1/namespaces/shop/topics/orders").is_none());
}

#[tokio::test]
async fn shutdown_removes_topic_finalizers_in_terminating_namespaces() {
    let fixture = fixture();
    let mut held = topic("orders");
    held["metadata"]["finalizers"] = json!(["ottla.dev/topic"]);
    let shared = topic_context(&fixture, &[held]);
    shared.shutdown_cleanup().await;
    assert!(fixture.log.take().is_empty(), "the namespace stays");
    let terminating = json!({"metadata": {"name": "shop", "deletionTimestamp": "2026-01-01T00:00:00Z"}});
    fixture.kubernetes.put("/api/v1/namespaces/shop", terminating);
    shared.shutdown_cleanup().await;
    assert_eq!(fixture.log.take(), ["PATCH /apis/ottla.dev/v1/namespaces/shop/topics/orders"]);
}

/// Gives the Cluster and these Topics to a release, and returns the hook's arguments.
fn owned(fixture: &Fixture, topics: &[&str]) -> Hook {
    let values = json!({"metadata": {"name": "made", "labels": {"app.kubernetes.io/instance": "mine"}}});
    fixture.kubernetes.put("/api/v1/namespaces/shop/configmaps/made", values);
    let labels = json!({"ottla.dev/release": "mine"});
    let mut cluster = fixture.kubernetes.get(CLUSTER).unwrap();
    cluster["metadata"]["labels"] = labels.clone();
    fixture.kubernetes.put(CLUSTER, cluster);
    for name in topics {
        let mut topic = topic(name);
        topic["metadata"]["labels"] = labels.clone();
        topic["metadata"]["finalizers"] = json!(["ottla.dev/topic"]);
        fixture.kubernetes.put(&format!("{TOPICS}/{name}"), topic);
    }
    fixture.kubernetes.put(&format!("{TOPICS}/by-hand"), topic("by-hand"));
    Hook { namespace: "shop".to_owned(), configmap: "made".to_owned(), job: Some("removal".to_owned()) }
}

#[tokio::test(start_paused = true)]
async fn uninstall_deletes_only_the_releases_cluster_and_then_its_topics() {
    let fixture = fixture();
    resource(&fixture, json!({}));
    let values = owned(&fixture, &["a", "b"]);
    let created_by = |manager: &str| {
        let job = json!({"metadata": {"managedFields": [{"manager": manager}]}});
        fixture.kubernetes.put("/apis/batch/v1/namespaces/shop/jobs/removal", job);
    };
    for manager in ["kubectl-client-side-apply", "argocd-controller", "kustomize-controller", "helm-pipeline"]
    {
        created_by(manager);
        release::uninstall(fixture.kubernetes.client(), &values).await.unwrap();
        assert!(fixture.log.take().is_empty(), "{manager}");
    }
    created_by("helm");
    release::uninstall(fixture.kubernetes.client(), &values).await.unwrap();
    let log = fixture.log.take();
    let requested: Vec<String> =
        log.iter().map(|line| line.split(" uid").next().unwrap().to_owned()).collect();
    let on = |verb: &str, name: &str| format!("{verb} {TOPICS}/{name}");
    let wanted = [
        format!("DELETE {CLUSTER}"),
        on("DELETE", "a"),
        on("DELETE", "b"),
        // The hook removes the finalizers because no operator is running.
        on("PATCH", "a"),
        on("PATCH", "b"),
    ];
    assert_eq!(requested, wanted);
    assert!(fixture.kubernetes.get(&format!("{TOPICS}/a")).is_none());
    assert!(fixture.kubernetes.get(&format!("{TOPICS}/by-hand")).is_some());
    // The hook is idempotent, and also succeeds if the release never had resources.
    release::uninstall(fixture.kubernetes.client(), &values).await.unwrap();
    let never = Hook { configmap: "never".to_owned(), ..values };
    release::uninstall(fixture.kubernetes.client(), &never).await.unwrap();
    assert!(fixture.log.take().is_empty());
}

#[tokio::test]
async fn an_object_of_another_application_is_named_and_never_written() {
    for (path, starts_brokers) in [
        ("/api/v1/namespaces/shop/serviceaccounts/prod-broker", false),
        ("/api/v1/namespaces/shop/configmaps/prod-config", false),
        ("/api/v1/namespaces/shop/services/prod-brokers", false),
        (SET, false),
        ("/api/v1/namespaces/shop/services/prod-bootstrap", true),
        ("/apis/policy/v1/namespaces/shop/poddisruptionbudgets/prod", true),
        ("/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/prod", true),
    ] {
        let fixture = fixture();
        fixture.kubernetes.put(path, json!({"metadata": {"uid": "foreign"}}));
        let status = reconcile(&fixture, &resource(&fixture, json!({}))).await;
        let log = fixture.log.take();
        assert!(!log.iter().any(|line| line.contains(path)), "{log:#?}");
        assert_eq!(log.contains(&format!("PATCH {SET}")), starts_brokers, "{path}");
        assert_eq!(condition(&status, "Stalled").1, "NameConflict", "{path}");
    }
}

#[tokio::test]
async fn a_topic_is_not_deleted_while_the_cache_lacks_its_successor() {
    let fixture = fixture();
    running(&fixture, json!({})).await;
    let (mut old, mut new) = (topic("t"), topic("successor"));
    old["metadata"]["finalizers"] = json!(["ottla.dev/topic"]);
    old["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    old["spec"]["deletionPolicy"] = json!("Delete");
    old["status"] = json!({"topicId": "T"});
    new["spec"]["topicName"] = json!("t");
    fixture.kubernetes.put(&format!("{TOPICS}/successor"), new);
    topics::reconcile_all(&topic_context(&fixture, &[old]), "shop", "prod").await.unwrap();
    assert!(fixture.log.take().is_empty());
}

#[tokio::test(start_paused = true)]
async fn every_cluster_resumes_when_the_initial_list_of_topics_is_complete() {
    let (store, mut writer) = reflector::store();
    let context = TopicContext::new(fixture().context.clone(), store);
    // Each future has its own waker, as each task of the controller has.
    let reconciles = FuturesUnordered::from_iter(
        ["a", "b", "c"].map(|name| topics::reconcile_all(&context, "shop", name)),
    );
    let mut all = reconciles.try_collect::<Vec<_>>();
    assert!((&mut all).now_or_never().is_none());
    writer.apply_watcher_event(&Event::InitDone);
    let results = tokio::time::timeout(std::time::Duration::from_secs(60), all).await;
    assert_eq!(results.expect("a reconcile was never woken").unwrap().len(), 3);
}
