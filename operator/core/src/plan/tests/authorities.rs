//! CAs that the user provides, on the model, which asserts that the brokers always trust each other.

use super::*;
use crate::certificates::Signer;
use ottla_security::certificates::{CertificateAuthority, Validity};
use std::time::Duration;

pub(super) const DAY: Duration = Duration::from_secs(86_400);

pub(super) fn authority(model: &Model, name: &str) -> CertificateAuthority {
    CertificateAuthority::generate(name, Validity::starting(model.security.now.into(), DAY * 100)).unwrap()
}

fn provide(model: &mut Model, kind: CaKind, certificate: &CertificateAuthority, key: &CertificateAuthority) {
    let values = [("tls.crt", certificate.certificate_pem().to_owned()), ("tls.key", key.key_pem())];
    let secret = objects::secret(&model.cluster, "mine".to_owned(), values.into());
    model.security.secrets.provided.insert(kind, Signer::from_secret(&secret));
    run_with_status(model, 12);
}

fn trusted(model: &Model) -> &str {
    &model.security.secrets.published["tls.ca.crt"]
}

/// A cluster whose spec names a CA that does not exist yet.
fn waiting(overlap_seconds: i64) -> Model {
    let tls = json!({"clusterCa": {"secretName": "mine", "overlapSeconds": overlap_seconds}});
    Model::new(spec(json!({"listeners": [{"name": "tls", "port": 9093}], "tls": tls})))
}

#[test]
fn brokers_wait_for_a_provided_ca_and_follow_its_replacement_without_a_restart() {
    let mut model = waiting(0);
    run_with_status(&mut model, 5);
    assert_condition(&model, "Ready", &["False/InvalidCertificate", "Secret mine", "does not exist"]);
    assert!(model.pods().is_empty() && model.security.secrets.cluster_ca.is_none());
    for name in ["first", "second"] {
        let ca = authority(&model, name);
        provide(&mut model, CaKind::Cluster, &ca, &ca);
        assert_eq!(trusted(&model), ca.certificate_pem());
        assert_eq!(uids(&model), ["1", "2", "3"]);
    }
}

#[test]
fn an_unusable_or_aging_ca_is_reported_and_never_replaced_by_a_generated_one() {
    let mut model = waiting(0);
    let (ca, other) = (authority(&model, "good"), authority(&model, "other"));
    provide(&mut model, CaKind::Cluster, &ca, &ca);
    provide(&mut model, CaKind::Cluster, &other, &ca);
    assert_condition(&model, "Stalled", &["InvalidCertificate", "does not belong"]);
    assert_condition(&model, "Ready", &["True"]);
    for (days, cause) in [(95, "expires at"), (10, "expired at")] {
        model.security.now += DAY * days;
        provide(&mut model, CaKind::Cluster, &ca, &ca);
        assert_condition(&model, "Stalled", &["Secret mine", cause]);
        assert_eq!(trusted(&model), ca.certificate_pem());
    }
}

#[test]
fn a_ca_that_does_not_sign_yet_can_be_exchanged_or_withdrawn() {
    let mut model = waiting(86_400);
    let cas = ["first", "mistake", "second"].map(|name| authority(&model, name));
    cas.iter().for_each(|ca| provide(&mut model, CaKind::Cluster, ca, ca));
    assert_eq!(trusted(&model), [cas[0].certificate_pem(), cas[2].certificate_pem()].concat());
    provide(&mut model, CaKind::Cluster, &cas[0], &cas[0]);
    assert_eq!(trusted(&model), cas[0].certificate_pem());
}

#[test]
fn one_ca_cannot_sign_for_both_brokers_and_clients() {
    for [first, second] in [CaKind::ALL, [CaKind::Clients, CaKind::Cluster]] {
        let mut model = waiting(0);
        model.cluster.spec.tls.as_mut().unwrap().clients_ca.secret_name = Some("copy".to_owned());
        let ca = authority(&model, "shared");
        provide(&mut model, first, &ca, &ca);
        provide(&mut model, second, &ca, &ca);
        assert_condition(&model, "Stalled", &["clients could act as brokers"]);
        assert!(model.security.secrets.authority(second).is_none());
    }
}

#[test]
fn the_deleted_copy_of_a_provided_ca_is_restored_only_from_the_same_ca() {
    let mut model = waiting(0);
    let first = authority(&model, "first");
    provide(&mut model, CaKind::Cluster, &first, &first);
    *model.security.ca(CaKind::Cluster) = None;
    let second = authority(&model, "second");
    provide(&mut model, CaKind::Cluster, &second, &second);
    assert_condition(&model, "Stalled", &["True/CaLost"]);
    provide(&mut model, CaKind::Cluster, &first, &first);
    assert_condition(&model, "Stalled", &["absent"]);
    assert_eq!(trusted(&model), first.certificate_pem());
}
