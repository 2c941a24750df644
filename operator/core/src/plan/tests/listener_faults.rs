//! The conditions of listeners that clients cannot use.

use super::authorities::{DAY, authority};
use super::*;
use crate::certificates::SecretView;
use crate::cluster::{ListenerCheck, ListenerType};
use crate::listeners::RouteState;
use crate::observed::ServiceView;
use ottla_security::certificates::{LeafRequest, Usage, Validity};

type Values = BTreeMap<&'static str, String>;

const NAMES: [&str; 2] = ["*.prod-brokers.shop.svc", "prod-bootstrap.shop.svc"];

/// A certificate of a new CA that is valid for two days, beginning `start` days after the day before yesterday.
fn issue(model: &Model, names: &[&str], usage: Usage, start: u32) -> Values {
    let (ca, names) = (authority(model, "corporate"), &Vec::from_iter(names.iter().map(ToString::to_string)));
    let validity = Validity::starting((model.security.now - DAY * 2 + DAY * start).into(), DAY * 2);
    let leaf =
        ca.issue(&LeafRequest { common_name: "edge", organization: None, names, usage, validity }).unwrap();
    [("tls.crt", leaf.certificate_pem), ("tls.key", leaf.key_pem), ("ca.crt", ca.certificate_pem().into())]
        .into()
}

fn store(model: &mut Model, values: Values) {
    let secret = objects::secret(&model.cluster, "edge".to_owned(), values);
    model.security.secrets.mounted.insert("edge".to_owned(), SecretView::new(&secret));
    run_with_status(model, 10);
}

fn with_own_certificate() -> Model {
    let edge = json!({"name": "edge", "port": 9094, "certificateSecretName": "edge"});
    Model::new(spec(json!({"replicas": 1, "listeners": [edge, {"name": "tls", "port": 9093}]})))
}

#[test]
fn a_certificate_that_clients_or_brokers_would_refuse_makes_the_cluster_unready() {
    let mut model = with_own_certificate();
    let [good, other] = [1, 1].map(|start| issue(&model, &NAMES, Usage::Server, start));
    let with = |key, value: &str| good.clone().into_iter().chain([(key, value.to_owned())]).collect();
    for (values, cause) in [
        (issue(&model, &NAMES[..1], Usage::Server, 1), "name \"prod-bootstrap.shop.svc\""),
        (issue(&model, &NAMES[1..], Usage::Server, 1), "name \"prod-0.prod-brokers.shop.svc\""),
        (issue(&model, &NAMES, Usage::Server, 0), "expired at"),
        (issue(&model, &NAMES, Usage::Server, 3), "not valid before"),
        (issue(&model, &NAMES, Usage::Client, 1), "serverAuth"),
        (with("tls.key", &other["tls.key"]), "does not belong"),
        (with("tls.crt", "text"), "not a PEM certificate"),
        (with("ca.crt", "text"), "ca.crt: no PEM"),
        (with("ca.crt", authority(&model, "other").certificate_pem()), "is not in ca.crt"),
    ] {
        store(&mut model, good.clone());
        assert_condition(&model, "Ready", &["True"]);
        store(&mut model, values);
        assert_condition(&model, "Ready", &["False/InvalidCertificate: listener edge: Secret edge", cause]);
        assert!(!condition(&model, "Stalled").contains("other brokers"));
        assert_eq!(model.security.secrets.published["edge.ca.crt"], good["ca.crt"]);
    }
}

#[test]
fn no_broker_is_added_that_the_certificate_does_not_cover() {
    let mut model = with_own_certificate();
    let values = issue(&model, &["prod-0.prod-brokers.shop.svc", NAMES[1]], Usage::Server, 1);
    store(&mut model, values);
    model.cluster.spec.replicas = 2;
    run_with_status(&mut model, 10);
    assert_condition(&model, "Stalled", &["InvalidCertificate", "prod-1."]);
    assert_condition(&model, "Ready", &["True"]);
    assert_eq!(model.pods(), [0]);
    model.cluster.spec.listeners.as_mut().unwrap()[0].skip_checks.push(ListenerCheck::CertificateNames);
    run_with_status(&mut model, 5);
    assert_eq!(model.pods(), [0, 1]);
}

#[test]
fn a_listener_with_a_public_certificate_has_no_bundle() {
    let mut model = with_own_certificate();
    let mut values = issue(&model, &NAMES, Usage::Server, 1);
    values.remove("ca.crt");
    store(&mut model, values);
    assert_condition(&model, "Ready", &["True"]);
    let data = &model.security.secrets.published;
    assert_eq!(["edge", "tls"].map(|it| objects::listener_bundle(data, it)), [None, Some(&*data["ca.crt"])]);
}

#[test]
fn an_expired_trust_store_is_reported() {
    let listener =
        json!({"name": "a", "port": 9093, "authentication": {"type": "tls", "caSecretName": "edge"}});
    let mut model = Model::new(spec(json!({"listeners": [listener]})));
    let values = issue(&model, &[], Usage::Client, 1);
    store(&mut model, values);
    model.security.now += DAY * 101;
    run_with_status(&mut model, 1);
    assert_condition(&model, "Ready", &["False/InvalidCertificate", "ca.crt", "expired"]);
}

fn expose(model: &mut Model, kind: ListenerType, targets: &[&str], route: &RouteState) {
    for target in targets {
        let load_balancer = Some("lb.example".to_owned());
        let service =
            ServiceView { kind: Some(kind), route: route.clone(), load_balancer, ..Default::default() };
        model.services.insert(format!("prod-out-{target}"), service);
    }
    run_with_status(model, 15);
}

#[test]
fn the_cluster_is_ready_once_its_routes_are_and_fills_no_broker_without_one() {
    let listener = json!({
        "name": "out", "port": 9094, "type": "TLSRoute", "parentRefs": [{"name": "edge"}],
        "authentication": {"type": "none"},
        "advertisedHost": "b{id}.example", "bootstrap": {"host": "kafka.example"},
    });
    let mut model = Model::new(spec(json!({"listeners": [listener]})));
    for (route, expected) in [
        (RouteState::Pending, ["False/AddressPending", "parentRefs"]),
        (RouteState::Refused("NotAllowedByListeners".to_owned()), ["False/RouteRefused", "NotAllowed"]),
        (RouteState::Accepted, ["True", "kafka.example:443"]),
    ] {
        expose(&mut model, ListenerType::TlsRoute, &["bootstrap", "0", "1", "2"], &route);
        assert_condition(&model, "Ready", &expected);
    }
    model.with_partitions(12, 3);
    model.cluster.spec.replicas = 4;
    for (route, is_filled) in [(RouteState::Pending, false), (RouteState::Accepted, true)] {
        expose(&mut model, ListenerType::TlsRoute, &["3"], &route);
        assert_condition(&model, "Ready", &["True"]);
        assert_eq!(model.partitions.iter().any(|partition| partition.is_on(3)), is_filled);
    }
}

#[test]
fn load_balancers_with_one_address_are_reported() {
    let listener = json!({"name": "out", "port": 9094, "type": "LoadBalancer", "tls": false, "authentication": {"type": "none"}});
    let mut model = Model::new(spec(json!({"listeners": [listener]})));
    expose(&mut model, ListenerType::LoadBalancer, &["bootstrap", "0", "1", "2"], &RouteState::Pending);
    assert_condition(&model, "Ready", &["False/SharedAddress", "lb.example:9094"]);
}

#[test]
fn no_broker_starts_with_missing_or_unreadable_revocation_lists() {
    let mutual =
        json!({"name": "mutual", "port": 9094, "authentication": {"type": "tls", "crlSecretName": "edge"}});
    let mut model = Model::new(spec(json!({"replicas": 1, "listeners": [mutual]})));
    run_with_status(&mut model, 10);
    assert_condition(&model, "Progressing", &["waiting for ca.crl in Secret edge"]);
    store(&mut model, [("ca.crl", "<html>Not Found</html>".to_owned())].into());
    assert_condition(
        &model,
        "Stalled",
        &["True/InvalidCertificate", "ca.crl: the content is not a complete"],
    );
    assert!(model.pods().is_empty());
}
