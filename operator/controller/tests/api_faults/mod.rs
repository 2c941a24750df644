//! The whole operator under faults of the API server.

use super::*;
use crate::fake::process::{Fault, Operator, put, reason, seconds};
use std::time::Duration;
use tokio::time::Instant;

const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/shop/leases/ottla-operator";

async fn started() -> (Fixture, Operator) {
    let fixture = fixture();
    let team = json!({"namespace": "team", "topicPrefixes": ["team"]});
    running(&fixture, json!({"teams": [team]})).await;
    let operator = Operator::start(&fixture);
    (fixture, operator)
}

/// A Topic `t` adopts the topic that the brokers have.
fn dependent(fixture: &Fixture, kind: &str, namespace: &str, name: &str) -> String {
    put(fixture, kind, namespace, name, json!({"clusterRef": {"name": "prod", "namespace": "shop"}}))
}

#[tokio::test(start_paused = true)]
async fn no_fault_of_any_single_request_stops_anything() {
    let faults = [Fault::NoBody, Fault::LostResponse, Fault::Status(429), Fault::Status(500)];
    for (fault, number) in
        std::iter::repeat(Fault::NoResponse).zip(1..=80).chain(faults.into_iter().cycle().zip(1..=80))
    {
        let (fixture, operator) = started().await;
        let paths = [dependent(&fixture, "Topic", "shop", "t"), dependent(&fixture, "User", "shop", "u")];
        let mut cluster = fixture.kubernetes.get(CLUSTER).unwrap();
        cluster["metadata"]["generation"] = json!(2);
        fixture.kubernetes.put(CLUSTER, cluster);
        let mut count = 0;
        operator.set_faults(move |_| {
            count += 1;
            (count == number).then_some(fault)
        });
        seconds(40).await;
        let what = format!("{fault:?} at {}", operator.requests()[number - 1].1);
        assert_eq!(paths.map(|path| reason(&fixture, &path)), ["Ready", "Ready"], "{what}");
        assert_eq!(fixture.kubernetes.get(CLUSTER).unwrap()["status"]["observedGeneration"], 2, "{what}");
        assert!(!operator.task.is_finished() && operator.context.health.problems().is_empty(), "{what}");
        operator.task.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn a_throttled_write_is_not_repeated_after_the_lease_has_ended() {
    let (fixture, operator) = started().await;
    dependent(&fixture, "Topic", "shop", "t");
    let acquired = Instant::now();
    operator.set_faults(|line| {
        line.starts_with("PUT").then_some(if line.contains(LEASE) {
            Fault::NoResponse
        } else {
            Fault::Status(429)
        })
    });
    seconds(11).await;
    assert!(operator.task.is_finished());
    operator.context.events.normal(&*resource(&fixture, json!({})), "Late", "").await;
    seconds(60).await;
    let writes: Vec<_> =
        operator.requests().into_iter().filter(|(_, line)| !line.starts_with("GET")).collect();
    assert!(writes.iter().filter(|(_, line)| line.contains("topics/t/status")).count() > 3);
    assert!(writes.iter().all(|(at, _)| *at - acquired <= Duration::from_secs(10)), "{writes:?}");
    for (at, line) in writes.iter().filter(|(_, line)| line.contains("topics/t/status")) {
        let timeout_ms = line.split_once("timeout=").unwrap().1.trim_end_matches("ms").parse().unwrap();
        assert!(*at - acquired + Duration::from_millis(timeout_ms) <= Duration::from_secs(15), "{writes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_list_is_repeated_every_thirty_seconds() {
    for code in [403, 429, 500, 503] {
        let (_fixture, operator) = started().await;
        operator.set_faults(move |line| line.contains("/team/topics").then_some(Fault::Status(code)));
        let lists = || operator.requests().iter().filter(|(_, line)| line.contains("/team/topics")).count();
        seconds(60).await;
        let early = lists();
        seconds(120).await;
        assert_eq!((early, lists() - early), (7, 4), "{code}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_survives_a_failed_renewal_and_yields_to_another_holder() {
    let (fixture, operator) = started().await;
    for fault in [Fault::LostResponse, Fault::NoResponse, Fault::Status(409)] {
        let mut fault = Some(fault);
        operator.set_faults(move |line| fault.take_if(|_| line.starts_with(&format!("PUT {LEASE}"))));
        seconds(30).await;
        assert!(!operator.task.is_finished());
    }
    let mut lease = fixture.kubernetes.get(LEASE).unwrap();
    lease["spec"]["holderIdentity"] = json!("another");
    lease["metadata"]["resourceVersion"] = json!("999");
    fixture.kubernetes.put(LEASE, lease);
    seconds(3).await;
    assert!(operator.task.is_finished() && operator.context.leadership.check().is_err());
}

#[tokio::test(start_paused = true)]
async fn a_paged_relist_shows_new_and_deleted_resources() {
    let (fixture, operator) = started().await;
    let spec = json!({"clusterRef": {"name": "prod"}, "quotas": {"producerByteRate": 5}});
    let user = put(&fixture, "User", "shop", "u", spec);
    seconds(5).await;
    let topic = dependent(&fixture, "Topic", "shop", "t");
    fixture.kubernetes.remove(&user);
    fixture.log.take();
    operator.set_faults(|line| {
        (line.contains("/topics?") || line.contains("/users?")).then_some(Fault::SlowSecondPage)
    });
    operator.expire_watches();
    seconds(8).await;
    assert_eq!(reason(&fixture, &topic), "Ready");
    assert!(fixture.log.take().iter().any(|line| line.starts_with("DELETE") && line.contains("prod-user-")));
}

#[tokio::test(start_paused = true)]
async fn a_forbidden_namespace_makes_the_operator_unready_and_stops_no_other() {
    let (fixture, operator) = started().await;
    let topic = dependent(&fixture, "Topic", "shop", "t");
    operator.set_faults(|line| line.contains("/team/topics").then_some(Fault::Status(403)));
    seconds(15).await;
    assert_eq!(reason(&fixture, &topic), "Ready");
    assert_eq!(operator.context.health.problems(), ["watching topics in team: Injected: fault"]);
    operator.set_faults(|_| None);
    seconds(90).await;
    assert_eq!(operator.context.health.problems(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_resource_whose_writes_keep_failing_stops_no_other() {
    for code in [409, 403, 500] {
        let (fixture, operator) = started().await;
        for kind in ["Topic", "User"] {
            put(
                &fixture,
                kind,
                "shop",
                "bad",
                json!({"clusterRef": {"name": "prod"}, "deletionPolicy": "Delete"}),
            );
        }
        let paths = [dependent(&fixture, "Topic", "shop", "t"), dependent(&fixture, "User", "shop", "u")];
        operator.set_faults(move |line| line.contains("/bad").then_some(Fault::Status(code)));
        seconds(3).await;
        assert_eq!(paths.map(|path| reason(&fixture, &path)), ["Ready", "Ready"], "{code}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reference_that_names_no_watched_cluster_reaches_no_url() {
    let (fixture, operator) = started().await;
    for kind in ["Topic", "User"] {
        let path = put(&fixture, kind, "shop", "path", json!({"clusterRef": {"name": "quirk/../prod"}}));
        let far =
            put(&fixture, kind, "team", "far", json!({"clusterRef": {"name": "prod", "namespace": "quirk"}}));
        operator.expire_watches();
        seconds(10).await;
        assert_eq!(
            [reason(&fixture, &path), reason(&fixture, &far)],
            ["ClusterMissing", "ClusterUnreachable"]
        );
    }
    assert!(!operator.requests().iter().any(|(_, line)| line.contains("quirk")));
}
