use super::*;
use kube::core::cel::{validate_cel, validate_cel_update};
use serde_json::json;

fn cluster(name: &str, spec: serde_json::Value) -> Cluster {
    Cluster::new(name, serde_json::from_value(spec).unwrap())
}

fn refusal(cluster: &Cluster) -> String {
    validate_cel(cluster).expect_err("refused").to_string()
}

#[test]
fn an_empty_spec_is_valid_and_gets_defaults() {
    let cluster = cluster("demo", json!({}));
    assert_eq!(cluster.spec.replicas, 3);
    assert_eq!(cluster.spec.storage.size, "10Gi");
    validate_cel(&cluster).unwrap();
}

#[test]
fn a_name_that_is_too_long_for_pods_is_refused() {
    assert!(refusal(&cluster(&"x".repeat(41), json!({}))).contains("at most 40 characters"));
    validate_cel(&cluster(&"x".repeat(40), json!({}))).unwrap();
}

#[test]
fn settings_managed_by_the_operator_are_refused() {
    for key in ["node.id", "listeners", "controller.quorum.voters", "log.dirs", "ottla.founding.brokers"] {
        let error = refusal(&cluster("demo", json!({"config": {key: "1"}})));
        assert!(error.contains("set by the operator"), "{key}: {error}");
    }
    validate_cel(&cluster("demo", json!({"config": {"num.partitions": "3", "log.dir.x": "1"}}))).unwrap();
}

#[test]
fn a_size_must_be_a_quantity() {
    for size in ["ten", "0", "-1Gi"] {
        let error = refusal(&cluster("demo", json!({"storage": {"size": size}})));
        assert!(error.contains("quantity above zero"), "{size}: {error}");
    }
}

#[test]
fn a_name_that_no_service_can_have_is_refused() {
    for name in ["1demo", "demo.eu"] {
        assert!(refusal(&cluster(name, json!({}))).contains("must start with a letter"), "{name}");
    }
}

#[test]
fn size_and_class_can_be_reverted_but_ephemeral_cannot_change() {
    let small = cluster("demo", json!({"storage": {"size": "1Gi"}}));
    let large = cluster("demo", json!({"storage": {"size": "2048Mi"}}));
    let of_class = cluster("demo", json!({"storage": {"size": "1Gi", "class": "fast"}}));
    let ephemeral = cluster("demo", json!({"storage": {"size": "1Gi", "ephemeral": true}}));
    validate_cel_update(&large, &small).unwrap();
    let refused = |new: &Cluster, old: &Cluster| validate_cel_update(new, old).unwrap_err().to_string();
    for (new, old) in [(&small, &large), (&of_class, &small), (&small, &of_class)] {
        validate_cel_update(new, old).unwrap();
    }
    assert!(refused(&ephemeral, &small).contains("ephemeral cannot be changed"));
}

#[test]
fn listeners_cannot_be_dropped_by_omission() {
    let secure = cluster("demo", json!({"listeners": [{"name": "tls", "port": 9093}]}));
    let open = cluster("demo", json!({}));
    validate_cel_update(&secure, &open).unwrap();
    assert!(validate_cel_update(&open, &secure).unwrap_err().to_string().contains("open the cluster"));
}

#[test]
fn an_ephemeral_cluster_cannot_hibernate() {
    let spec = json!({"hibernate": true, "storage": {"ephemeral": true}});
    assert!(refusal(&cluster("demo", spec)).contains("lose every record"));
    validate_cel(&cluster("demo", json!({"hibernate": true}))).unwrap();
}

#[test]
fn labels_of_the_operator_cannot_be_set() {
    let spec = json!({"podTemplate": {"labels": {"ottla.dev/cluster": "other"}}});
    assert!(refusal(&cluster("demo", spec)).contains("set by the operator"));
    validate_cel(&cluster("demo", json!({"podTemplate": {"labels": {"team": "a"}}}))).unwrap();
}

#[test]
fn acls_are_turned_off_only_explicitly() {
    let [on, off, omitted] = [json!({}), json!({"enabled": false}), json!(null)]
        .map(|it| cluster("demo", json!({"authorization": it})));
    assert!(validate_cel_update(&omitted, &on).unwrap_err().to_string().contains("would turn off all ACLs"));
    validate_cel_update(&off, &on).unwrap();
    validate_cel_update(&omitted, &off).unwrap();
    assert!(on.spec.enabled_authorization().is_some() && off.spec.enabled_authorization().is_none());
}

#[test]
fn teams_exclude_access_without_an_acl() {
    let spec = |is_open| json!({"teams": [{"namespace": "a"}], "authorization": {"allowEveryoneIfNoAclFound": is_open}});
    assert!(refusal(&cluster("demo", spec(true))).contains("remove spec.teams first"));
    validate_cel(&cluster("demo", spec(false))).unwrap();
}
