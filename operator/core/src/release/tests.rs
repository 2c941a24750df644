use super::*;
use crate::cluster::ClusterSpec;
use crate::user::UserSpec;
use serde_json::json;

fn retained(spec: &Value, existing: &Value) -> Value {
    let mut resource = json!({"spec": spec});
    retain_omitted(&mut resource, &json!({"spec": existing}));
    resource["spec"].take()
}

/// Fills in the defaults, as the API server does.
fn cluster(spec: Value) -> Value {
    json!(serde_json::from_value::<ClusterSpec>(spec).unwrap())
}

#[test]
fn omitted_values_never_shrink_a_cluster_or_its_retention() {
    let existing = json!({
        "replicas": 5, "hibernate": true, "storage": {"size": "1Ti", "class": "fast"},
        "config": {"log.retention.ms": "-1", "log.cleanup.policy": "compact", "num.partitions": "6"}
    });
    let spec = json!({"storage": {"size": "2Ti"}, "config": {"log.retention.hours": "1"}});
    let config = json!({"log.retention.hours": "1", "log.cleanup.policy": "compact"});
    assert_eq!(
        retained(&spec, &existing),
        json!({"replicas": 5, "storage": {"size": "2Ti", "class": "fast"}, "config": config})
    );
    assert_eq!(retained(&json!({}), &existing)["config"]["log.retention.ms"], "-1");
}

#[test]
fn an_omitted_pool_stays_until_it_is_empty() {
    for (replicas, brokers, stays) in [(3, 3, true), (0, 1, true), (0, 0, false)] {
        let spec = json!({"pools": [{"name": "a", "replicas": replicas}]});
        let mut resource = json!({"spec": {}});
        retain_omitted(
            &mut resource,
            &json!({"spec": spec, "status": {"pools": [{"name": "a", "brokers": brokers}]}}),
        );
        assert_eq!(resource["spec"]["pools"], if stays { spec["pools"].clone() } else { Value::Null });
    }
}

#[test]
fn a_rollback_does_not_shrink_the_volumes_of_a_pool() {
    let with_size = |size| {
        let pool = json!({"name": "a", "firstId": 100, "replicas": 3, "storage": {"size": size}});
        json!({"kind": "Cluster", "spec": cluster(json!({"pools": [pool]}))})
    };
    let restore = restore(with_size("1Gi"), false, Some(&with_size("2Gi"))).unwrap();
    assert_eq!(restore.resource.unwrap()["spec"]["pools"][0]["storage"]["size"], "2Gi");
}

#[test]
fn only_explicit_values_open_a_listener() {
    let listener = |kind, peers| json!({"listeners": [{"name": "a", "authentication": {"type": kind}, "networkPolicyPeers": peers}]});
    let (closed, open) = (listener("scram", json!([{"podSelector": {}}])), listener("none", json!([])));
    assert_eq!(retained(&json!({"listeners": [{"name": "a"}]}), &closed), closed);
    assert_eq!(retained(&open, &closed), open);
}

#[test]
fn a_restricted_administrator_does_not_regain_the_default_acls() {
    let metadata = json!({"annotations": {"ottla.dev/default-acls": "true"}});
    let mut admin = json!({"metadata": metadata, "spec": {"acls": [{"resource": "Cluster"}]}});
    retain_omitted(&mut admin, &json!({"spec": {}}));
    assert_eq!(admin["spec"]["acls"], json!([]));
}

#[test]
fn a_rollback_may_restrict_a_cluster_but_not_open_it() {
    let listener = |key: &str, value| json!({"listeners": [{"name": "a", "port": 9093, key: value}]});
    let (tls, acls) = (|| listener("tls", json!(true)), || json!({"authorization": {}}));
    for (narrow, wide, field) in [
        (tls(), json!({}), "listeners"),
        (tls(), listener("type", json!("NodePort")), "listeners"),
        (listener("authentication", json!({"type": "scram"})), tls(), "listeners"),
        (listener("networkPolicyPeers", json!([{"podSelector": {}}])), tls(), "listeners"),
        (tls(), listener("networkPolicyPeers", json!([])), "listeners"),
        (json!({}), json!({"networkPolicy": {"metricsPeers": []}}), "networkPolicy"),
        (json!({"networkPolicy": {"metricsPeers": [{"podSelector": {}}]}}), json!({}), "networkPolicy"),
        (acls(), json!({}), "authorization"),
        (acls(), json!({"authorization": {"enabled": false}}), "authorization"),
        (json!({}), json!({"teams": [{"namespace": "a"}]}), "teams"),
        (acls(), json!({"authorization": {"superUsers": ["User:a"]}}), "authorization"),
        (acls(), json!({"authorization": {"allowEveryoneIfNoAclFound": true}}), "authorization"),
        (json!({}), json!({"networkPolicy": {"enabled": false}}), "networkPolicy"),
    ] {
        let (narrow, wide) = (cluster(narrow), cluster(wide));
        assert_eq!(access::widened("Cluster", &narrow, &wide), [field], "{wide}");
        assert!(access::widened("Cluster", &wide, &narrow).is_empty(), "{narrow}");
    }
}

#[test]
fn a_rollback_neither_grants_an_operation_nor_lifts_a_denial() {
    let user = |kind, operations: &[&str]| {
        let rule = json!({"resource": "Topic", "name": "a", "type": kind, "operations": operations});
        let spec = json!({"clusterRef": {"name": "a"}, "acls": [rule]});
        json!(serde_json::from_value::<UserSpec>(spec).unwrap())
    };
    for (narrow, wide) in [
        (user("Allow", &["Read"]), user("Allow", &["Write", "Read"])),
        (user("Deny", &["Write", "Read"]), user("Deny", &["Read"])),
    ] {
        assert_eq!(access::widened("User", &narrow, &wide), ["acls"]);
        assert!(access::widened("User", &wide, &narrow).is_empty());
    }
}

#[test]
fn a_rollback_deletes_nothing_and_revives_only_topics_and_groups() {
    let restores = |kind, is_removal, existing| {
        restore(json!({"kind": kind}), is_removal, existing).ok().map(|plan| plan.resource.is_some())
    };
    assert_eq!(restores("Cluster", true, Some(&Value::Null)), Some(false));
    assert_eq!(restores("User", false, None), None);
    assert_eq!(restores("Topic", false, None), Some(true));
    assert_eq!(restores("Group", false, None), Some(true));
}

#[test]
fn volumes_keep_their_size_unless_they_refused_it() {
    let small = json!({"storage": {"size": "1Gi"}});
    for (reason, size) in [("Ready", "2Gi"), ("StorageBlocked", "1Gi")] {
        let status = json!({"conditions": [{"reason": reason}]});
        let existing = json!({"spec": {"storage": {"size": "2Gi"}}, "status": status});
        let restore = restore(json!({"spec": small}), false, Some(&existing)).unwrap();
        assert_eq!(restore.resource.unwrap()["spec"]["storage"]["size"], size);
        assert_eq!(objections("Cluster", &existing, &small).is_empty(), reason == "StorageBlocked");
    }
}

#[test]
fn brokers_never_return_to_an_image_that_cannot_read_their_metadata() {
    let images = json!([{"image": "new", "metadataVersion": 4}, {"image": "old", "metadataVersion": 2}]);
    let features =
        json!({"levels": [{"name": "ottla.metadata.version", "level": 3, "supported": 4}], "images": images});
    let existing = json!({"status": {"defaultImage": "old", "features": features}});
    for (spec, count) in [(json!({"image": "new"}), 0), (json!({}), 1), (json!({"image": "unknown"}), 0)] {
        assert_eq!(objections("Cluster", &existing, &spec).len(), count, "{spec}");
    }
}

#[test]
fn charts_before_0_5_are_outdated() {
    let labels = ["ottla-0.2.0", "my-alias-0.4.1", "ottla-0.5.0", "ottla-0.20.0", "ottla-1.2.0"];
    assert_eq!(labels.map(is_outdated_chart), [true, true, false, false, false]);
}

#[test]
fn fields_that_older_definitions_lack_count_unless_they_have_their_default() {
    let mut definition = json!(crate::schema::definitions()[0].1);
    let schema = &mut definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let fields = schema["properties"]["spec"]["properties"].as_object_mut().unwrap();
    fields.retain(|name, _| !["authorization", "services", "pools"].contains(&name.as_str()));
    fields["rollout"]["properties"]["singleReplica"]["enum"] = json!(["Allow"]);
    let (mut older, current) = (Definitions::default(), Definitions::current());
    older.add(&definition);
    let found = |kind, spec| older.unsupported(&current, kind, &json!({"spec": cluster(spec)})).concat();
    assert_eq!(found("Cluster", json!({"config": {"a": "b"}})), "");
    assert_eq!(found("Cluster", json!({"authorization": {}})), "spec.authorization");
    assert_eq!(found("Cluster", json!({"services": {"brokers": {"labels": {"a": "b"}}}})), "spec.services");
    assert!(found("Cluster", json!({"rollout": {"singleReplica": "Refuse"}})).contains("Refuse"));
    assert_eq!(
        found("Cluster", json!({"pools": [{"name": "a", "firstId": 100, "replicas": 1}]})),
        "spec.pools"
    );
    assert_eq!(found("User", json!({})), "the kind User");
    assert_eq!(found("Group", json!({})), "the kind Group");
    assert_eq!(found("Mirror", json!({})), "the kind Mirror");
}

#[test]
fn a_rollback_may_remove_a_promotion_but_not_add_one() {
    let (with, without) = (json!({"promote": [{"topics": ["a"], "force": true}]}), json!({}));
    let count = |from: &Value, to| objections("Mirror", &json!({"spec": from}), to).len();
    assert_eq!([count(&with, &without), count(&with, &with), count(&without, &with)], [0, 0, 1]);
}

#[test]
fn a_rebalancing_keeps_its_id_only_if_another_manager_steers_it() {
    for (manager, expected) in [("kubectl-patch", json!({"id": "a"})), (MANAGER, json!(null))] {
        let entry = json!({"manager": manager, "fieldsV1": {"f:spec": {"f:rebalance": {"f:state": {}}}}});
        let existing = json!({"metadata": {"managedFields": [entry]}, "spec": {"rebalance": {"id": "a"}}});
        let mut resource = json!({"spec": {}});
        retain_omitted(&mut resource, &existing);
        assert_eq!(resource["spec"]["rebalance"], expected);
    }
}
