//! The objects and settings of `spec.sqs`.

use super::console::{BUNDLE, CONFIG, POLICY, apply, certificate_names, errors, pods_and_policy};
use super::*;
use ottla_operator_core::release::{objections, retain_omitted};

const SERVICE: &str = "/api/v1/namespaces/shop/services/prod-sqs";

fn sources(fixture: &Fixture) -> Value {
    let rule = fixture.kubernetes.get(POLICY).unwrap()["spec"]["ingress"][3].clone();
    assert_eq!(rule["ports"][0]["port"], 9324);
    rule["from"].clone()
}

#[tokio::test]
async fn a_plaintext_cluster_serves_its_own_namespace_and_returns_to_its_previous_pods() {
    let fixture = fixture();
    let get = |path| fixture.kubernetes.get(path).unwrap();
    apply(&fixture, json!({})).await;
    let before = pods_and_policy(&fixture);
    assert!(!json!([before, get(CONFIG)]).to_string().contains("sqs"));
    apply(&fixture, json!({"sqs": {}})).await;
    assert_ne!(pods_and_policy(&fixture)[0], before[0], "the brokers restart");
    assert!(get(CONFIG)["data"]["server.properties"].to_string().contains("ottla.sqs.listener=http://:9324"));
    assert_eq!(get(SERVICE)["spec"]["ports"][0]["targetPort"], "http-sqs");
    assert!(get(SET)["spec"]["template"].to_string().contains("http-sqs"));
    assert_eq!((sources(&fixture), fixture.kubernetes.get(BUNDLE)), (json!([{"podSelector": {}}]), None));
    apply(&fixture, json!({"sqs": {"networkPolicyPeers": []}})).await;
    assert_eq!(sources(&fixture), Value::Null);
    apply(&fixture, json!({})).await;
    assert_eq!((pods_and_policy(&fixture), fixture.kubernetes.get(SERVICE)), (before, None));
}

#[tokio::test]
async fn https_follows_the_listeners_unless_the_spec_chooses() {
    let scram = json!([{"name": "tls", "port": 9093, "authentication": {"type": "scram"}}]);
    for (spec, scheme) in [
        (json!({"listeners": scram, "sqs": {}}), "https"),
        (json!({"listeners": scram, "sqs": {"tls": false}}), "http"),
        (json!({"listeners": [{"name": "tls", "port": 9093}], "sqs": {}}), "https"),
        (json!({"sqs": {"tls": true}}), "https"),
    ] {
        let fixture = fixture();
        let get = |path| fixture.kubernetes.get(path).unwrap();
        apply(&fixture, spec.clone()).await;
        let file = get(CONFIG)["data"]["prod-0.properties"].to_string();
        assert!(file.contains(&format!("ottla.sqs.listener={scheme}://:9324")), "{file}");
        assert_eq!(get(SERVICE)["spec"]["ports"][0]["appProtocol"], scheme);
        let traces = [
            file.contains("listener.name.sqs.ssl.keystore.location"),
            certificate_names(&fixture).iter().any(|name| name == "prod-sqs.shop.svc"),
            get(BUNDLE)["data"]["sqs.ca.crt"].is_string(),
        ];
        assert_eq!(traces, [scheme == "https"; 3], "{spec}");
        assert_eq!(sources(&fixture), json!([{"podSelector": {}}]), "{spec}");
    }
}

#[test]
fn conflicts_with_the_sqs_port_are_refused_only_if_the_cluster_has_the_field() {
    for mut spec in [
        json!({"config": {"ottla.sqs.listener": ":9000"}}),
        json!({"listeners": [{"name": "a", "port": 9324}]}),
        json!({"listeners": [{"name": "sqs", "port": 9093}]}),
        json!({"podTemplate": {"sidecars": [{"name": "a", "image": "a", "ports": [{"containerPort": 9324}]}]}}),
    ] {
        assert_eq!(errors(&spec), 0, "{spec}");
        spec["sqs"] = json!({});
        assert_eq!(errors(&spec), 1, "{spec}");
    }
}

#[test]
fn neither_a_rollback_nor_omitted_peers_open_the_sqs_port() {
    let widens = |current: &Value, target: &Value| {
        !objections("Cluster", &json!({"spec": {"sqs": current}}), &json!({"sqs": target})).is_empty()
    };
    let (default, restricted) = (json!({}), json!({"networkPolicyPeers": [{"podSelector": {}}]}));
    for (narrow, wide) in [
        (&Value::Null, &default),
        (&restricted, &default),
        (&default, &json!({"networkPolicyPeers": []})),
        (&json!({"tls": true}), &default),
        (&default, &json!({"tls": false})),
    ] {
        assert!(widens(narrow, wide) && !widens(wide, narrow), "{narrow} to {wide}");
    }
    let mut resource = json!({"spec": {"sqs": default}});
    retain_omitted(&mut resource, &json!({"spec": {"sqs": restricted}}));
    assert_eq!(resource["spec"]["sqs"], restricted);
}
