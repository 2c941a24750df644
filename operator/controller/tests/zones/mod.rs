//! Racks of pods, and restarts of a zone at a time.

use super::*;
use ottla_operator_core::cluster::FeatureLevel;

#[tokio::test]
async fn racks_without_the_right_to_read_nodes_stall_the_cluster() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({"rack": {}})).await;
    let mut pod = fixture.kubernetes.get(&format!("{PODS}/prod-0")).unwrap();
    pod["spec"]["nodeName"] = json!("node1");
    fixture.kubernetes.put(&format!("{PODS}/prod-0"), pod);
    let status = reconcile(&fixture, &cluster).await;
    assert_eq!(condition(&status, "Stalled").1, "RackUnknown");
}

#[tokio::test]
async fn each_broker_of_one_zone_gets_its_own_permit_before_its_pod_is_deleted() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({"rack": {}, "rollout": {"restartBy": "Zone"}})).await;
    for (id, zone) in [(0, "a"), (1, "b"), (2, "b")] {
        let path = format!("{PODS}/prod-{id}");
        let mut pod = fixture.kubernetes.get(&path).unwrap();
        pod["metadata"]["labels"] = json!({"topology.kubernetes.io/zone": zone});
        pod["metadata"]["annotations"][ottla_operator_core::names::RESTART_HASH] = json!("outdated");
        fixture.kubernetes.put(&path, pod);
        let view = &mut fixture.brokers.metadata.lock().unwrap().view;
        view.brokers.get_mut(&id).unwrap().rack = Some(zone.to_owned());
        let name = "ottla.metadata.version".to_owned();
        view.features = vec![FeatureLevel { name, level: 6, supported: 6, raising_to: None }];
    }
    reconcile(&fixture, &cluster).await;
    let mut log = fixture.log.take();
    log.retain(|line| !line.starts_with("PATCH") && !line.starts_with("PUT"));
    let deleted = |id: i32| format!("DELETE {PODS}/prod-{id} uid=\"pod-{id}\" version=\"5\"");
    let setting = r#"defaults ["ottla.permit.same.rack"]"#;
    assert_eq!(log, [setting, "permit 1 of 41", &deleted(1), "permit 2 of 42", &deleted(2)]);
}

#[tokio::test]
async fn a_scale_down_respects_a_placement_that_only_the_topic_resource_has() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({})).await;
    {
        let view = &mut fixture.brokers.metadata.lock().unwrap().view;
        view.brokers.get_mut(&2).unwrap().rack = Some("a".to_owned());
        view.partitions[0].replicas = vec![2];
    }
    let mut pinned = topic("t");
    pinned["spec"]["placement"] = json!({"racks": ["a"]});
    fixture.kubernetes.put(&format!("{TOPICS}/t"), pinned);
    let mut object = fixture.kubernetes.get(CLUSTER).unwrap();
    object["spec"]["replicas"] = json!(2);
    fixture.kubernetes.put(CLUSTER, object);
    let status = reconcile(&fixture, &cluster).await;
    assert_eq!(condition(&status, "Stalled").1, "ScaleDownRefused");
    assert!(!fixture.log.take().iter().any(|line| line.starts_with("cordon")));
}
