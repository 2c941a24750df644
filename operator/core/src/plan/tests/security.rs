//! Certificates and inter-broker TLS on the model, which asserts after each tick that all brokers can
//! connect.

use super::*;
use crate::certificates::{CaKind, SecretView};
use crate::cluster::{CaPhase, Tls};
use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);

fn scram() -> serde_json::Value {
    json!({"name": "tls", "port": 9093, "authentication": {"type": "scram"}})
}

fn secure() -> Model {
    settled(json!({"listeners": [scram()], "authorization": {}, "tls": {}}))
}

fn tls(model: &mut Model) -> &mut Tls {
    model.cluster.spec.tls.get_or_insert_default()
}

fn secret(model: &Model) -> SecretView {
    model.security.secrets.mounted["prod-broker-tls"].clone()
}

fn phase(model: &Model, kind: CaKind) -> CaPhase {
    model.security.secrets.authority(kind).unwrap().status(kind.spec(&model.cluster)).phase
}

fn modes(model: &Model) -> Vec<TlsMode> {
    model.pods().into_iter().map(|id| model.pod(id).inter_broker.mode).collect()
}

/// Reconciles a fixed number of times, and passes each plan to `inspect` before it is applied.
fn run(model: &mut Model, writes: usize, mut inspect: impl FnMut(&Model, &Plan)) {
    for round in 0..150 {
        let plan = next(&model.observe());
        inspect(model, &plan);
        model.apply(&plan, if round % 2 == 0 { writes } else { usize::MAX });
        model.tick();
    }
}

#[test]
fn a_new_secure_cluster_starts_with_its_certificates_and_needs_no_restart() {
    let model = secure();
    assert_eq!(modes(&model), [TlsMode::Require; 3]);
    assert_eq!(uids(&model), ["1", "2", "3"]);
    assert_ne!(secret(&model).ca_pem, secret(&model).clients_ca_pem);
}

#[test]
fn an_open_cluster_gets_its_authorizer_only_when_no_broker_connects_in_plaintext() {
    for writes in [0, 1, usize::MAX] {
        let mut model = settled(json!({}));
        let plaintext = json!({"name": "plaintext", "port": 9092, "tls": false});
        model.cluster.spec = spec(json!({"listeners": [plaintext, scram()], "authorization": {}}));
        run(&mut model, writes, |model, plan| {
            let has_authorizer = plan.config.file.contains_key("authorizer.class.name");
            assert!(!has_authorizer || modes(model).iter().all(|mode| *mode >= TlsMode::Prefer));
            assert!(has_authorizer || !plan.is_idle(), "the upgrade must not appear to be complete");
        });
        assert_eq!(modes(&model), [TlsMode::Prefer; 3], "plaintext clients keep their port");
        model.cluster.spec.listeners.as_mut().unwrap().remove(0);
        run(&mut model, writes, |_, plan| assert!(plan.config.file.contains_key("authorizer.class.name")));
        assert_eq!(modes(&model), [TlsMode::Require; 3]);
        assert_eq!(model.pod(0).inter_broker.name, "PLAINTEXT");
    }
}

#[test]
fn an_upgrade_whose_first_broker_fails_to_start_can_be_reverted() {
    let mut model = settled(json!({"image": "ottla:1"}));
    let before = model.cluster.spec.clone();
    model.broken_image = Some("old".to_owned());
    model.cluster.spec = spec(json!({"image": "old", "tls": {}}));
    run(&mut model, usize::MAX, |_, plan| assert_eq!(plan.listeners.inter_broker.mode, TlsMode::Allow));
    model.cluster.spec = before;
    model.settle();
    assert_eq!(modes(&model), [TlsMode::Disabled; 3]);
}

#[test]
fn a_certificate_is_renewed_after_two_thirds_of_its_lifetime_without_a_restart() {
    let mut model = secure();
    let (first, pods) = (secret(&model), uids(&model));
    model.security.now += DAY * 240;
    model.settle();
    assert_eq!(secret(&model), first);
    model.security.now += DAY * 5;
    model.settle();
    assert_ne!(secret(&model).certificate, first.certificate);
    assert_eq!((secret(&model).ca_pem, uids(&model)), (first.ca_pem, pods));
}

#[test]
fn an_invalid_spec_does_not_let_the_certificate_expire() {
    let mut model = secure();
    let first = secret(&model).certificate.unwrap();
    model.cluster.spec.listeners.as_mut().unwrap()[0].alternative_names.push("not a name".to_owned());
    model.security.now += DAY * 300;
    run(&mut model, usize::MAX, |_, plan| assert!(plan.shapes.is_empty()));
    let renewed = secret(&model).certificate.unwrap();
    assert!(renewed.validity.not_after > first.validity.not_after);
    assert_eq!(renewed.names, first.names);
}

#[test]
fn each_step_of_a_ca_replacement_waits_for_every_broker() {
    let mut model = secure();
    let (first, pods) = (secret(&model), uids(&model));
    tls(&mut model).cluster_ca.generation = 1;
    tls(&mut model).cluster_ca.overlap_seconds = 0;
    for waiting_in in [CaPhase::TrustingNew, CaPhase::RetiringOld] {
        model.security.stale = [2].into();
        run(&mut model, 1, |_, _| {});
        assert_eq!(phase(&model, CaKind::Cluster), waiting_in);
        assert_eq!(wait_of(&model), Some(WaitReason::CertificateReload));
        model.security.stale.clear();
        model.tick();
    }
    model.settle();
    assert_eq!(phase(&model, CaKind::Cluster), CaPhase::Stable);
    assert!(!secret(&model).ca_pem.contains(&first.ca_pem));
    assert_eq!((secret(&model).clients_ca_pem, uids(&model)), (first.clients_ca_pem, pods));
}

#[test]
fn an_aging_ca_is_replaced_with_time_for_clients_between_the_steps() {
    let mut model = secure();
    let now = model.security.now;
    let client =
        model.security.secrets.clients_ca.as_ref().unwrap().issue_client("alice", 900_000_000, now).unwrap();
    for (days, expected, is_outdated) in [
        (2430, CaPhase::Stable, false),
        (5, CaPhase::TrustingNew, false),
        (6, CaPhase::TrustingNew, false),
        (2, CaPhase::RetiringOld, true),
        (6, CaPhase::RetiringOld, true),
        (2, CaPhase::Stable, true),
    ] {
        model.security.now += DAY * days;
        model.settle();
        assert_eq!(CaKind::ALL.map(|kind| phase(&model, kind)), [expected; 2]);
        let ca = model.security.secrets.clients_ca.as_ref().unwrap();
        assert_eq!(
            ca.needs_renewal(client.certificate_pem.as_bytes(), 900_000_000, model.security.now),
            is_outdated
        );
    }
}

#[test]
fn a_cluster_wakes_with_valid_certificates_after_its_ca_has_expired() {
    let mut model = secure();
    model.cluster.spec.hibernate = true;
    model.settle();
    model.security.now += DAY * 4000;
    model.settle();
    model.cluster.spec.hibernate = false;
    model.settle();
    let ca = model.security.secrets.cluster_ca.as_ref().unwrap().status(CaKind::Cluster.spec(&model.cluster));
    assert!(ca.phase == CaPhase::Stable && ca.not_after.0 > model.security.now);
}

#[test]
fn scaling_up_needs_no_new_certificate_and_no_restart() {
    let mut model = secure();
    let (first, pods) = (secret(&model), uids(&model));
    model.cluster.spec.replicas = 5;
    model.settle();
    assert_eq!((secret(&model), &uids(&model)[..3]), (first, &pods[..]));
}

#[test]
fn no_broker_restarts_until_cert_manager_has_issued_the_certificate() {
    let mut model = secure();
    let pods = uids(&model);
    tls(&mut model).issuer_ref = serde_json::from_value(json!({"name": "corporate"})).unwrap();
    run(&mut model, usize::MAX, |_, plan| assert!(plan.certificate.is_some()));
    assert_eq!((wait_of(&model), uids(&model)), (Some(WaitReason::CertificatePending), pods));
    let issued = secret(&secure());
    model.security.secrets.mounted.insert("prod-listener-tls".to_owned(), issued.clone());
    model.settle();
    assert_eq!(next(&model.observe()).ca_bundle.unwrap()["tls"], issued.ca_pem);
    assert_eq!(json!(next(&model.observe()).certificate)["spec"]["commonName"], "prod-bootstrap");
}

#[test]
fn a_deleted_ca_is_replaced_only_on_a_request_that_follows_the_report() {
    for (kind, has_status) in [(CaKind::Cluster, true), (CaKind::Clients, true), (CaKind::Cluster, false)] {
        let mut model = settled(json!({"replicas": 1, "listeners": [scram()]}));
        run_with_status(&mut model, usize::from(has_status));
        let before = secret(&model);
        let raise = |model: &mut Model| match kind {
            CaKind::Cluster => tls(model).cluster_ca.generation += 1,
            CaKind::Clients => tls(model).clients_ca.generation += 1,
        };
        raise(&mut model);
        *model.security.ca(kind) = None;
        run_with_status(&mut model, 5);
        assert_eq!(secret(&model), before);
        assert_condition(&model, "Stalled", &["True/CaLost", &kind.secret_name("prod"), "generation to 2"]);
        raise(&mut model);
        run_with_status(&mut model, 5);
        assert_ne!(secret(&model), before);
        assert_condition(&model, "Stalled", &["absent"]);
    }
}
