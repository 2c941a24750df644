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
    assert!(matches!(&decided, Decision::Serve { warnings, .. } if warnings.len() == 1), "{decided:?}");
    assert_eq!(
        applied(decided).data["spec"]["config"],
        json!({"retention.ms": "7d", "retension.bytes": "1", "remote.storage.enable": "true"})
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
fn a_counterpart_has_no_owner_and_replaces_no_other_resource() {
    let empty = source(json!({}));
    for (kind, policy) in [(Kind::User, "Delete"), (Kind::Topic, "Retain")] {
        assert_eq!(applied(decision(kind, &empty, None, "Retain")).data["spec"]["deletionPolicy"], policy);
        let own = applied(decision(kind, &empty, None, "Delete"));
        assert!(own.owner_references().is_empty());
        assert_eq!(own.data["spec"]["deletionPolicy"], policy);
        assert!(matches!(
            decision(kind, &empty, Some(&own), "Delete"),
            Decision::Serve { changed: None, .. }
        ));
        assert!(matches!(
            decision(kind, &empty, Some(&empty), "Delete"),
            Decision::Leave(State::Failed { .. })
        ));
    }
}

/// Serves a KafkaTopic with `Delete`, and then changes and deletes it before the operator looks again.
fn fate(change: fn(&mut Vec<DynamicObject>, &mut Cluster)) -> String {
    let kind = Kind::Topic;
    let mut sources = vec![source(json!({}))];
    let mut cluster = cluster("shop", "demo", "Delete");
    let mut counterpart = applied(decision(kind, &sources[0], None, "Delete"));
    counterpart.metadata.namespace = sources[0].namespace();
    let mut is_there = true;
    for round in 0..6 {
        if round == 1 {
            change(&mut sources, &mut cluster);
            sources[0].metadata.deletion_timestamp = read(json!("2027-01-01T00:00:00Z"));
        }
        let existing = is_there.then_some(&counterpart);
        let claim = claim(&sources[0], existing, &[&cluster], &Managers::default());
        match deletion_step(kind, &sources[0], existing, &claim, &sources) {
            Some(DeletionStep::PatchSource(patch)) => {
                sources[0].metadata.finalizers = read(patch["metadata"]["finalizers"].clone())
            }
            Some(DeletionStep::PatchCounterpart(patch)) => {
                counterpart.data["spec"]["deletionPolicy"] = patch["spec"]["deletionPolicy"].clone()
            }
            Some(DeletionStep::DeleteCounterpart) => is_there = false,
            None => assert!(sources[0].finalizers().is_empty()),
        }
    }
    let policy = counterpart.data["spec"]["deletionPolicy"].as_str().unwrap();
    format!("{} with {policy}", if is_there { "kept" } else { "deleted" })
}

#[test]
fn the_last_state_of_the_source_and_the_cluster_decides_a_deletion() {
    fn annotate(source: &mut DynamicObject, key: &str, value: bool) {
        source.annotations_mut().insert(format!("strimzi.io/{key}"), value.to_string());
    }
    let [kept, deleted] = ["kept with Retain", "deleted with Delete"];
    assert_eq!(fate(|_, _| {}), deleted);
    assert_eq!(fate(|all, _| all[0].data["spec"]["topicName"] = "b".into()), kept);
    assert_eq!(fate(|all, _| annotate(&mut all[0], "managed", false)), kept);
    assert_eq!(fate(|all, _| annotate(&mut all[0], "pause-reconciliation", true)), kept);
    assert_eq!(fate(|all, _| all[0].labels_mut().clear()), kept);
    assert_eq!(fate(|_, it| *it = cluster("shop", "demo", "Retain")), kept);
    assert_eq!(fate(|_, it| *it = cluster("shop", "other", "Delete")), kept);
    assert_eq!(fate(|all, _| all.push(source(json!({"topicName": "a"})))), "deleted with Retain");
    assert_eq!(fate(|all, _| all.push(source(json!({"topicName": "b"})))), deleted);
}

#[test]
fn a_deleted_user_loses_its_access_unless_its_definition_is_removed() {
    let definition = |metadata| UserDefinition::new(&read(metadata));
    let deleted_at = json!("2027-01-01T00:00:00Z");
    assert_eq!(definition(json!({"uid": "d", "deletionTimestamp": deleted_at})), None);
    let [present, reinstalled] = ["d", "e"].map(|uid| definition(json!({"uid": uid})).unwrap());
    let (mut cluster, mut source) = (cluster("shop", "demo", "Retain"), source(json!({})));
    let mut user = applied(decision(Kind::User, &source, None, "Retain"));
    user.metadata.namespace = source.namespace();
    let step = |definition: &UserDefinition,
                user: &DynamicObject,
                source: Option<&DynamicObject>,
                cluster: &Cluster| {
        definition.revocation(user, source, &[cluster], &Managers::default()).map(|(step, _)| step)
    };
    assert_eq!(step(&present, &user, None, &cluster), None, "this operator has never seen the source");
    user.metadata.annotations = read(present.record_in(&user).unwrap()["metadata"]["annotations"].take());
    assert_eq!(present.record_in(&user), None);
    assert_eq!(step(&present, &user, Some(&source), &cluster), None);
    assert_eq!(step(&present, &user, None, &cluster), Some(DeletionStep::DeleteCounterpart));
    source.metadata.deletion_timestamp = read(deleted_at);
    assert_eq!(step(&present, &user, Some(&source), &cluster), Some(DeletionStep::DeleteCounterpart));
    assert_eq!(step(&reinstalled, &user, None, &cluster), None);
    assert_eq!(step(&present, &user, None, &self::cluster("shop", "other", "Retain")), None);

    let mut managers = Managers::default();
    managers.add_pod(&source.metadata);
    assert!(present.revocation(&user, None, &[&cluster], &managers).is_none());

    // The User of a KafkaUser that was paused before the upgrade still has the former policy.
    user.data["spec"]["deletionPolicy"] = "Retain".into();
    let Some(DeletionStep::PatchCounterpart(patch)) = step(&present, &user, None, &cluster) else { panic!() };
    assert_eq!(patch["spec"]["deletionPolicy"], "Delete");
    cluster.spec.strimzi.as_mut().unwrap().user_deletion_policy = read(json!("Retain"));
    assert_eq!(step(&present, &user, None, &cluster), None);
}

#[test]
fn no_finalizer_holds_a_user() {
    let (cluster, mut source) = (cluster("shop", "demo", "Delete"), source(json!({})));
    let user = applied(decision(Kind::User, &source, None, "Delete"));
    let claim = claim(&source, None, &[&cluster], &Managers::default());
    assert_eq!(deletion_step(Kind::User, &source, Some(&user), &claim, &[]), None);
    source.finalizers_mut().push("ottla.dev/strimzi".to_owned());
    let step = deletion_step(Kind::User, &source, Some(&user), &claim, &[]);
    assert!(
        matches!(step, Some(DeletionStep::PatchSource(patch)) if patch["metadata"]["finalizers"] == json!([]))
    );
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
