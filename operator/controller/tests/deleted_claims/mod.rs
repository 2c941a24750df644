//! No request of the operator releases the volume of a deleted claim.

use super::*;
use fake::kubernetes::FakeKubernetes;

fn delete_claim(kubernetes: &FakeKubernetes, broker: i32) {
    let path = format!("/api/v1/namespaces/shop/persistentvolumeclaims/data-prod-{broker}");
    let mut claim = kubernetes.get(&path).unwrap();
    claim["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    kubernetes.put(&path, claim);
}

#[tokio::test]
async fn a_deleted_claim_is_reported_and_postpones_hibernation() {
    let fixture = fixture();
    let cluster = running(&fixture, json!({})).await;
    delete_claim(&fixture.kubernetes, 2);
    let mut object = fixture.kubernetes.get(CLUSTER).unwrap();
    object["spec"]["hibernate"] = json!(true);
    fixture.kubernetes.put(CLUSTER, object);
    let status = reconcile(&fixture, &cluster).await;
    assert_eq!(condition(&status, "Stalled").1, "ClaimDeleted");
    assert_eq!(fixture.kubernetes.get(SET).unwrap()["spec"]["replicas"], 3);
    assert!(!fixture.log.take().iter().any(|line| line.starts_with("permit")));
    assert!(fixture.context.metrics.text().contains(r#"problem="claim_deleted"} 1"#));
}

#[tokio::test]
async fn a_pod_is_kept_if_its_claim_is_deleted_during_the_permit_request() {
    let fixture = fixture();
    let cluster = changed(&fixture).await;
    let kubernetes = fixture.kubernetes.clone();
    *fixture.brokers.on_permit_request.lock().unwrap() = Some(Box::new(move || delete_claim(&kubernetes, 1)));
    reconcile(&fixture, &cluster).await;
    let log = fixture.log.take();
    assert!(log.contains(&"release 1 7".to_owned()), "{log:#?}");
    assert!(!log.iter().any(|line| line.starts_with("DELETE")), "{log:#?}");
}
