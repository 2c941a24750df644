//! The Secrets of a secure cluster.

use super::*;

const SECRETS: &str = "/api/v1/namespaces/shop/secrets";

fn secure() -> Value {
    json!({"listeners": [{"name": "tls", "port": 9093}]})
}

#[tokio::test]
async fn an_open_cluster_has_no_secrets_and_is_reached_in_plaintext() {
    let fixture = fixture();
    running(&fixture, json!({})).await;
    assert_eq!(fixture.kubernetes.get(&format!("{SECRETS}/prod-cluster-ca")), None);
    assert_eq!(fixture.brokers.target.lock().unwrap().as_ref().unwrap().credentials, None);
}

#[tokio::test]
async fn the_stateful_set_is_created_after_the_certificate_that_its_pods_mount() {
    let fixture = fixture();
    let cluster = resource(&fixture, secure());
    for _ in 0..4 {
        reconcile(&fixture, &cluster).await;
    }
    let mut log = fixture.log.take();
    log.retain(|line| line.contains(SECRETS) || line.contains(SET));
    log.dedup();
    let created =
        ["cluster-ca", "clients-ca", "broker-tls"].map(|name| format!("POST {SECRETS}/prod-{name}"));
    assert_eq!(log, [created.as_slice(), &[format!("PATCH {SET}")]].concat());
}

#[tokio::test]
async fn a_foreign_or_damaged_secret_is_reported_and_never_overwritten() {
    let ours = json!([{"apiVersion": "ottla.dev/v1", "kind": "Cluster", "name": "prod", "uid": "u"}]);
    for (owners, reason) in [(json!([]), "NameConflict"), (ours, "InvalidCertificate")] {
        let fixture = fixture();
        let metadata = json!({"name": "prod-cluster-ca", "ownerReferences": owners});
        let secret = json!({"metadata": metadata, "data": {"tls.crt": "eA==", "tls.key": "eA=="}});
        fixture.kubernetes.put(&format!("{SECRETS}/prod-cluster-ca"), secret);
        let status = reconcile(&fixture, &resource(&fixture, secure())).await;
        assert_eq!(condition(&status, "Stalled"), ("True".to_owned(), reason.to_owned()));
        assert!(!fixture.log.take().iter().any(|line| line.contains(SECRETS) || line.contains(SET)));
    }
}

#[tokio::test]
async fn the_cas_are_deleted_with_the_cluster_only_if_the_volumes_are() {
    let fixture = fixture();
    let mut keys = Vec::new();
    for (policy, is_owned) in [("Delete", true), ("Retain", false), ("Delete", true)] {
        let cluster =
            resource(&fixture, json!({"tls": {}, "storage": {"retention": {"whenDeleted": policy}}}));
        reconcile(&fixture, &cluster).await;
        let cas = ["cluster", "clients"]
            .map(|it| fixture.kubernetes.get(&format!("{SECRETS}/prod-{it}-ca")).unwrap());
        assert!(cas.iter().all(|ca| ca["metadata"]["ownerReferences"].is_array() == is_owned), "{policy}");
        keys.push(cas.map(|ca| ca["data"].clone()));
    }
    keys.dedup();
    assert_eq!(keys.len(), 1);
}
