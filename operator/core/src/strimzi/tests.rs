use super::*;
use crate::cluster::Cluster;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

fn read<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn cluster(namespace: &str, name: &str, policy: &str) -> Cluster {
    let strimzi = json!({"cluster": "old", "deletionPolicy": policy, "secretPrefix": "kafka-"});
    let spec =
        json!({"strimzi": strimzi, "teams": [{"namespace": "shop"}], "config": {"num.partitions": "6"}});
    read(json!({"metadata": {"name": name, "namespace": namespace}, "spec": spec}))
}

fn source(spec: Value) -> DynamicObject {
    let metadata = json!({"name": "a", "namespace": "shop", "uid": "1", "generation": 4, "labels": {CLUSTER_LABEL: "old"}});
    let mut source: DynamicObject =
        read(json!({"apiVersion": "kafka.strimzi.io/v1", "kind": "Any", "metadata": metadata}));
    source.data["spec"] = spec;
    source
}

fn decision(kind: Kind, source: &DynamicObject, existing: Option<&DynamicObject>, policy: &str) -> Decision {
    let cluster = cluster("shop", "demo", policy);
    decide(kind, source, existing, &cluster, cluster.spec.strimzi.as_ref().unwrap())
}

fn applied(decision: Decision) -> DynamicObject {
    let Decision::Serve { changed: Some(changed), .. } = decision else { panic!("{decision:?}") };
    read(changed)
}

#[test]
fn a_source_is_served_only_by_one_cluster_and_only_without_strimzi() {
    let [central, local, rival] = [("kafka", "a"), ("shop", "b"), ("other", "c")]
        .map(|(namespace, name)| cluster(namespace, name, "Retain"));
    let winner = |clusters: &[&Cluster], counterpart, managers: &Managers| match claim(
        &source(json!({})),
        counterpart,
        clusters,
        managers,
    ) {
        Claim::Served(cluster, _) => cluster.name_any(),
        other => format!("{other:?}"),
    };
    let none = Managers::default();
    let counterpart = source(json!({"clusterRef": {"name": "c", "namespace": "other"}}));
    assert_eq!(winner(&[&central, &local], None, &none), "b");
    assert_eq!(winner(&[&central, &rival], None, &none), "Contested");
    assert_eq!(winner(&[&central, &local, &rival], Some(&counterpart), &none), "c");
    for (namespace, watched, expected) in
        [("shop", "x", "Foreign"), ("kafka", "x", "Foreign"), ("x", "shop", "Foreign"), ("x", "x", "a")]
    {
        let mut managers = Managers::default();
        let spec = json!({"entityOperator": {"userOperator": {"watchedNamespace": watched}}});
        managers.add_kafka(&read(json!({"metadata": {"name": "old", "namespace": namespace}, "spec": spec})));
        assert_eq!(winner(&[&central], None, &managers), expected);
    }
    let mut orphaned = Managers::default();
    orphaned.add_pod(&counterpart.metadata);
    assert_eq!(winner(&[&central], None, &orphaned), "Foreign");
}

#[test]
fn a_setting_without_effect_is_a_warning_but_a_mistyped_one_reaches_the_topic() {
    let config = json!({"retention.ms": "7d", "retension.bytes": 1, "remote.storage.enable": true, "message.format.version": "2.8"});
    let decided = decision(Kind::Topic, &source(json!({"config": config})), None, "Retain");
    assert!(matches!(&decided, Decision::Serve { warnings, .. } if warnings.len() == 2), "{decided:?}");
    assert_eq!(
        applied(decided).data["spec"]["config"],
        json!({"retention.ms": "7d", "retension.bytes": "1"})
    );
}

#[test]
fn an_omitted_number_of_partitions_changes_no_existing_topic() {
    let mut topic = source(json!({}));
    assert_eq!(applied(decision(Kind::Topic, &topic, None, "Retain")).data["spec"]["partitions"], 6);
    topic.data["status"] = json!({"topicName": "a"});
    let mut counterpart = applied(decision(Kind::Topic, &topic, None, "Retain"));
    counterpart.data["status"] = json!({"partitions": {"count": 3}});
    assert_eq!(
        applied(decision(Kind::Topic, &topic, Some(&counterpart), "Retain")).data["spec"]["partitions"],
        3
    );
}

#[test]
fn only_a_user_depends_on_its_source_and_only_with_the_policy_delete() {
    let empty = source(json!({}));
    for (kind, policy) in [(Kind::User, "Retain"), (Kind::Topic, "Retain"), (Kind::Topic, "Delete")] {
        let retained = applied(decision(kind, &empty, None, policy));
        assert!(retained.owner_references().is_empty() && detach(&retained).is_none());
        assert_eq!(retained.data["spec"]["deletionPolicy"], "Retain");
    }
    let owned = applied(decision(Kind::User, &empty, None, "Delete"));
    assert_eq!(detach(&owned).unwrap()["spec"]["deletionPolicy"], "Retain");
    assert!(matches!(
        decision(Kind::User, &empty, Some(&owned), "Delete"),
        Decision::Serve { changed: None, .. }
    ));
    assert!(matches!(
        decision(Kind::Topic, &empty, Some(&empty), "Delete"),
        Decision::Leave(State::Failed { .. })
    ));
}

#[test]
fn the_last_state_of_a_deleted_topic_decides_about_its_records() {
    let mut held = source(json!({}));
    let mut topic = applied(decision(Kind::Topic, &held, None, "Delete"));
    topic.metadata.namespace = held.namespace();
    let step = |source: &DynamicObject, topic: Option<&DynamicObject>, name, policy| {
        let cluster = cluster("shop", name, policy);
        deletion_step(source, topic, &claim(source, topic, &[&cluster], &Managers::default()))
    };
    let Some(DeletionStep::PatchSource(patch)) = step(&held, None, "demo", "Delete") else { panic!() };
    held.metadata.finalizers = read(patch["metadata"]["finalizers"].clone());
    assert_eq!(step(&held, Some(&topic), "demo", "Delete"), None);
    held.metadata.deletion_timestamp = read(json!("2027-01-01T00:00:00Z"));
    assert!(matches!(step(&held, Some(&topic), "demo", "Delete"), Some(DeletionStep::DeleteTopic(_))));

    let release =
        Some(DeletionStep::PatchSource(json!({"metadata": {"resourceVersion": null, "finalizers": []}})));
    let [mut unmanaged, mut paused, mut unlabelled] = [0; 3].map(|_| held.clone());
    unmanaged.annotations_mut().insert("strimzi.io/managed".to_owned(), "false".to_owned());
    paused.annotations_mut().insert("strimzi.io/pause-reconciliation".to_owned(), "true".to_owned());
    unlabelled.labels_mut().clear();
    for kept in [&unmanaged, &paused, &unlabelled] {
        assert_eq!(step(kept, Some(&topic), "demo", "Delete"), release);
    }
    assert_eq!(step(&held, Some(&topic), "demo", "Retain"), release);
    assert_eq!(step(&held, Some(&topic), "other", "Delete"), release);
    assert_eq!(step(&held, None, "demo", "Delete"), release);
    topic.data["spec"]["deletionPolicy"] = "Delete".into();
    assert!(matches!(step(&paused, Some(&topic), "demo", "Delete"), Some(DeletionStep::RetainTopic(_))));
}

#[test]
fn only_the_secret_of_the_same_user_is_adopted() {
    let user = applied(decision(
        Kind::User,
        &source(json!({"authentication": {"type": "scram-sha-512"}})),
        None,
        "Retain",
    ));
    let adopt = |owner: &str| {
        let owner =
            json!({"apiVersion": "kafka.strimzi.io/v1", "kind": "KafkaUser", "name": owner, "uid": "1"});
        let metadata = json!({"ownerReferences": [owner], "labels": {"argocd.argoproj.io/instance": "shop"}});
        adopt_user_secret(read(json!({"metadata": metadata, "data": {"password": "cA=="}})), &user)
    };
    assert_eq!(adopt("b"), None);
    for (cluster, is_adopted) in [("old", true), ("other", false)] {
        let prepared =
            read(json!({"metadata": {"labels": {"strimzi.io/kind": "KafkaUser", CLUSTER_LABEL: cluster}}}));
        assert_eq!(adopt_user_secret(prepared, &user).is_some(), is_adopted);
    }
    let secret = adopt("a").unwrap();
    assert_eq!((&*secret.name_any(), crate::certificates::text(&secret, "password")), ("kafka-a", Some("p")));
    assert!(
        secret.owner_references().is_empty() && !secret.labels().contains_key("argocd.argoproj.io/instance")
    );
}

#[test]
fn a_source_is_ready_only_for_the_current_generation_and_its_status_is_written_once() {
    let [mut user, mut counterpart] = [json!({}), json!({})].map(source);
    let ready = json!([{"type": "Ready", "status": "True"}]);
    counterpart.data["status"] =
        json!({"observedGeneration": 3, "principal": "User:CN=a", "conditions": ready});
    assert!(matches!(State::of(&counterpart), State::Waiting { .. }));
    counterpart.metadata.generation = Some(3);
    let patch = |user: &DynamicObject, now| {
        source_status(Kind::User, user, Some(&counterpart), &State::of(&counterpart), &[], now)
    };
    user.data["status"] = patch(&user, Timestamp::UNIX_EPOCH).unwrap()["status"].take();
    let conditions =
        json!([{"type": "Ready", "status": "True", "lastTransitionTime": "1970-01-01T00:00:00Z"}]);
    assert_eq!(
        user.data["status"],
        json!({"observedGeneration": 4, "username": "CN=a", "conditions": conditions})
    );
    assert_eq!(patch(&user, Timestamp::MAX), None);
}

#[test]
fn a_paused_cluster_gets_no_new_counterpart() {
    let mut cluster = cluster("shop", "demo", "Retain");
    cluster.spec.paused = true;
    let decided =
        decide(Kind::Topic, &source(json!({})), None, &cluster, cluster.spec.strimzi.as_ref().unwrap());
    assert!(matches!(decided, Decision::Leave(State::Waiting { .. })), "{decided:?}");
}
