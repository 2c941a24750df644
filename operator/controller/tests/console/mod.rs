//! The objects and settings of `spec.console`.

use super::*;
use ottla_operator_core::certificates::SecretView;
use ottla_operator_core::release::{objections, retain_omitted};
use ottla_operator_core::validate;

const SERVICE: &str = "/api/v1/namespaces/shop/services/prod-console";
pub const CONFIG: &str = "/api/v1/namespaces/shop/configmaps/prod-config";
pub const BUNDLE: &str = "/api/v1/namespaces/shop/configmaps/prod-ca";
const CERTIFICATE: &str = "/api/v1/namespaces/shop/secrets/prod-broker-tls";
pub const POLICY: &str = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/prod";

/// The CAs, the certificate and the StatefulSet take one reconciliation each.
pub async fn apply(fixture: &Fixture, spec: Value) {
    let cluster = resource(fixture, spec);
    for _ in 0..3 {
        reconcile(fixture, &cluster).await;
    }
}

/// The restart hash, the spec of the pods and that of the NetworkPolicy.
pub fn pods_and_policy(fixture: &Fixture) -> Value {
    let get = |path| fixture.kubernetes.get(path).unwrap();
    let template = &get(SET)["spec"]["template"];
    json!([
        template["metadata"]["annotations"]["ottla.dev/restart-hash"],
        template["spec"],
        get(POLICY)["spec"]
    ])
}

pub fn certificate_names(fixture: &Fixture) -> Vec<String> {
    let secret = serde_json::from_value(fixture.kubernetes.get(CERTIFICATE).unwrap()).unwrap();
    SecretView::new(&secret).certificate.unwrap().names.into_iter().collect()
}

pub fn errors(spec: &Value) -> usize {
    validate::cluster(&Cluster::new("a", serde_json::from_value(spec.clone()).unwrap())).len()
}

#[tokio::test]
async fn a_cluster_without_the_field_has_no_trace_of_the_console() {
    for spec in [json!({}), json!({"listeners": [{"name": "tls", "port": 9093}]})] {
        let fixture = fixture();
        apply(&fixture, spec).await;
        let all = json!([SET, CONFIG, POLICY].map(|path| fixture.kubernetes.get(path).unwrap())).to_string();
        assert!(!all.contains("console") && !all.contains(":9480"), "{all}");
        assert_eq!(fixture.kubernetes.get(SERVICE), None);
    }
}

#[tokio::test]
async fn a_plaintext_cluster_gets_the_console_and_returns_to_its_previous_pods() {
    let fixture = fixture();
    let get = |path| fixture.kubernetes.get(path).unwrap();
    apply(&fixture, json!({})).await;
    let before = pods_and_policy(&fixture);
    let peers = json!([{"ipBlock": {"cidr": "192.0.2.0/24"}}]);
    apply(
        &fixture,
        json!({"console": {"hosts": ["a.example"], "readOnly": true, "networkPolicyPeers": peers}}),
    )
    .await;
    let file = get(CONFIG)["data"]["prod-0.properties"].to_string();
    for setting in ["listener=:9480", "tls=true", "read.only=true", "hosts=a.example,localhost,prod-console,"]
    {
        assert!(file.contains(&format!("ottla.console.{setting}")), "{file}");
    }
    let names = certificate_names(&fixture);
    for host in ["a.example", "localhost", "prod-console.shop.svc"] {
        assert!(names.iter().any(|name| name == host), "{names:?}");
    }
    assert!(get(BUNDLE)["data"]["console.ca.crt"].to_string().contains("BEGIN CERTIFICATE"));
    assert_eq!(get(SERVICE)["spec"]["ports"][0]["targetPort"], "https-console");
    assert_eq!(
        get(POLICY)["spec"]["ingress"][3],
        json!({"from": peers, "ports": [{"port": 9480, "protocol": "TCP"}]})
    );
    apply(&fixture, json!({})).await;
    assert_eq!((pods_and_policy(&fixture), fixture.kubernetes.get(SERVICE)), (before, None));
}

#[test]
fn conflicts_with_the_console_are_refused_only_if_the_cluster_has_the_field() {
    for mut spec in [
        json!({"config": {"ottla.console.open": "true"}}),
        json!({"config": {"ssl.keystore.type": "PEM"}}),
        json!({"listeners": [{"name": "a", "port": 9480}]}),
        json!({"listeners": [{"name": "console", "port": 9093}]}),
        json!({"podTemplate": {"sidecars": [{"name": "a", "image": "a", "ports": [{"containerPort": 9480}]}]}}),
    ] {
        assert_eq!(errors(&spec), 0, "{spec}");
        spec["console"] = json!({});
        assert_eq!(errors(&spec), 1, "{spec}");
    }
    assert_eq!(errors(&json!({"console": {"hosts": ["a,b", "*.example", "a.example"]}})), 2);
}

#[test]
fn neither_a_rollback_nor_omitted_peers_open_the_console() {
    let widens = |current: &Value, target: &Value| {
        !objections("Cluster", &json!({"spec": {"console": current}}), &json!({"console": target})).is_empty()
    };
    let (open, restricted) = (json!({}), json!({"networkPolicyPeers": [{"podSelector": {}}]}));
    for narrow in [&Value::Null, &json!({"readOnly": true}), &restricted] {
        assert!(widens(narrow, &open) && !widens(&open, narrow), "{narrow}");
    }
    let mut resource = json!({"spec": {"console": open}});
    retain_omitted(&mut resource, &json!({"spec": {"console": restricted}}));
    assert_eq!(resource["spec"]["console"], restricted);
}
