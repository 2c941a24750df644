use super::*;
use crate::cluster::ClusterSpec;
use serde_json::json;

fn cluster(spec: serde_json::Value) -> Cluster {
    let mut cluster = Cluster::new("prod", serde_json::from_value::<ClusterSpec>(spec).unwrap());
    cluster.metadata.namespace = Some("shop".to_owned());
    cluster.metadata.uid = Some("u-1".to_owned());
    cluster
}

fn shape() -> StatefulSetShape {
    StatefulSetShape {
        pool: crate::cluster::PoolId::DEFAULT,
        is_empty_pool: false,
        replicas: 3,
        image: "ottla:1".into(),
        hash: "h".into(),
        claim: ClaimTemplate { size: "10Gi".into(), class: None, metadata: ManagedMetadata::default() },
        inter_broker: Default::default(),
        recovery: None,
    }
}

fn hash(spec: serde_json::Value) -> String {
    let cluster = cluster(spec);
    let inputs = config::ConfigInputs { cluster: "prod", namespace: "shop", founders: None, brokers: 3 };
    let config = config::resolve(&cluster.spec, inputs);
    restart_hash(&cluster.spec, "ottla:1", &config)
}

#[test]
fn only_changes_that_need_a_restart_change_the_hash() {
    let before = hash(json!({}));
    for dynamic in [
        json!({"config": {"log.retention.ms": "1"}}),
        json!({"replicas": 5}),
        json!({"services": {"bootstrap": {"annotations": {"a": "b"}}}}),
        json!({"storage": {"size": "20Gi"}}),
        json!({"rollout": {"maxMoves": 3}}),
    ] {
        assert_eq!(hash(dynamic.clone()), before, "{dynamic}");
    }
    for restarting in [
        json!({"config": {"num.partitions": "7"}}),
        json!({"podTemplate": {"labels": {"a": "b"}}}),
        json!({"resources": {"limits": {"memory": "1Gi"}}}),
        json!({"rack": {}}),
        json!({"clusterDomain": "corp.example"}),
        json!({"schemaRegistry": {"url": "http://registry"}}),
        json!({"podTemplate": {"securityContext": {}}}),
    ] {
        assert_ne!(hash(restarting.clone()), before, "{restarting}");
    }
}

#[test]
fn the_hash_of_a_resource_stays_the_same_over_versions_of_the_operator() {
    // A change here restarts every broker of every user when the operator is upgraded.
    assert_eq!(hash(json!({})), "c4a1b1b08281aa8c");
}

#[test]
fn pods_keep_to_the_restricted_profile() {
    let set = stateful_set(&cluster(json!({})), &shape());
    let pod = set.spec.unwrap().template.spec.unwrap();
    let security = pod.security_context.unwrap();
    assert_eq!(security.run_as_non_root, Some(true));
    assert_eq!(security.seccomp_profile.unwrap().type_, "RuntimeDefault");
    for container in &pod.containers {
        let own = container.security_context.as_ref().unwrap();
        assert_eq!(own.allow_privilege_escalation, Some(false));
        assert_eq!(own.read_only_root_filesystem, Some(true));
        assert_eq!(own.capabilities.as_ref().unwrap().drop, Some(vec!["ALL".to_owned()]));
    }
    assert_eq!(pod.automount_service_account_token, Some(false));
}

#[test]
fn the_stateful_set_always_retains_its_claims() {
    let spec = json!({"storage": {"retention": {"whenDeleted": "Delete", "whenScaled": "Delete"}}});
    let policy = stateful_set(&cluster(spec), &shape()).spec.unwrap();
    let policy = policy.persistent_volume_claim_retention_policy.unwrap();
    assert_eq!(
        (policy.when_deleted.as_deref(), policy.when_scaled.as_deref()),
        (Some("Retain"), Some("Retain"))
    );
}

#[test]
fn controllers_have_their_own_budget_once_they_hold_all_votes() {
    let budgets = |replicas: i32, enabled: bool| {
        let pools = json!([
            {"name": "nvme", "firstId": 100, "replicas": 3},
            {"name": "quorum", "firstId": 200, "replicas": replicas, "roles": ["controller"]},
        ]);
        let all =
            disruption_budgets(&cluster(json!({"pools": pools, "disruptionBudget": {"enabled": enabled}})));
        let selected = all
            .into_iter()
            .map(|it| (it.metadata.name, it.spec.unwrap().selector.unwrap().match_expressions));
        json!(Vec::from_iter(selected))
    };
    let pool_is = |operator| json!([{"key": "ottla.dev/pool", "operator": operator, "values": ["quorum"]}]);
    assert_eq!(budgets(2, true), json!([["prod", null]]));
    assert_eq!(budgets(3, true), json!([["prod-controllers", pool_is("In")], ["prod", pool_is("NotIn")]]));
    assert_eq!(budgets(3, false), json!([]));
}

#[test]
fn the_cluster_owns_all_its_objects() {
    let cluster = cluster(json!({}));
    let [headless, bootstrap] = services(&cluster);
    let metas = [
        headless.metadata,
        bootstrap.metadata,
        disruption_budgets(&cluster).remove(0).metadata,
        network_policy(&cluster, "ops").metadata,
        service_account(&cluster).metadata,
        config_map(&cluster, &ClusterConfig::default()).metadata,
        stateful_set(&cluster, &shape()).metadata,
    ];
    for meta in metas {
        assert!(is_owned(&meta, &cluster), "{:?}", meta.name);
        assert_eq!(meta.namespace.as_deref(), Some("shop"));
        assert_eq!(meta.labels.unwrap()[names::CLUSTER_LABEL], "prod");
    }
}

#[test]
fn ephemeral_records_have_no_claim() {
    let set = stateful_set(&cluster(json!({"storage": {"ephemeral": true}})), &shape()).spec.unwrap();
    assert!(set.volume_claim_templates.is_none());
    let volumes = set.template.spec.unwrap().volumes.unwrap();
    assert!(volumes.iter().any(|volume| volume.name == names::DATA_VOLUME && volume.empty_dir.is_some()));
}

#[test]
fn a_rack_is_read_from_the_label_when_the_pod_starts_or_soon_after() {
    let pod = |spec| stateful_set(&cluster(spec), &shape()).spec.unwrap().template.spec.unwrap();
    let container = &pod(json!({"rack": {"topologyKey": "example.com/row"}})).containers[0];
    let file = container.env.iter().flatten().find(|one| one.name == "OTTLA_RACK_FILE").unwrap();
    assert_eq!(file.value.as_deref(), Some("/etc/ottla-pod/rack"));
    let volumes = pod(json!({"rack": {"topologyKey": "example.com/row"}})).volumes.unwrap();
    let files = volumes.into_iter().find_map(|volume| volume.downward_api?.items).unwrap();
    assert_eq!(files[0].field_ref.as_ref().unwrap().field_path, "metadata.labels['example.com/row']");
    assert!(pod(json!({})).volumes.unwrap().iter().all(|volume| volume.downward_api.is_none()));
}

#[test]
fn an_empty_security_context_leaves_the_ids_to_the_platform() {
    let set = stateful_set(&cluster(json!({"podTemplate": {"securityContext": {}}})), &shape());
    let context = set.spec.unwrap().template.spec.unwrap().security_context.unwrap();
    assert_eq!((context.run_as_user, context.run_as_group, context.fs_group), (None, None, None));
    assert_eq!(context.run_as_non_root, Some(true));
}

#[test]
fn objects_of_an_earlier_cluster_are_adopted_and_no_others() {
    let mut cluster = cluster(json!({}));
    let mut object = service_account(&cluster).metadata;
    cluster.metadata.uid = Some("u-2".to_owned());
    assert!(is_managed(&object, &cluster));
    object.owner_references.as_mut().unwrap()[0].api_version = "postgresql.cnpg.io/v1".to_owned();
    assert!(!is_managed(&object, &cluster));
    object.owner_references = None;
    assert!(is_managed(&object, &cluster));
    object.labels = Some(names::selector("prod"));
    assert!(!is_managed(&object, &cluster), "brokers that were deployed without the operator");
}

#[test]
fn the_hash_matches_the_fnv_test_vectors() {
    assert_eq!(stable_hash(b""), "cbf29ce484222325");
    assert_eq!(stable_hash(b"foobar"), "85944171f73967e8");
}
