//! Subjects, principal mapping, issuing and verification.

#![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

use ottla_security::certificates::{
    CertificateAuthority, CertificateError, CertificateInfo, IssuedCertificate, LeafRequest, Usage, Validity,
};
use ottla_security::tls::{ClientAuth, ClientTls, PrincipalMapper, Stores, TlsError, TlsSettings};
use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(86_400);

fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + 20_000 * DAY
}

fn authority(name: &str) -> CertificateAuthority {
    CertificateAuthority::generate(name, Validity::starting(now(), 100 * DAY)).unwrap()
}

fn issue(authority: &CertificateAuthority, names: &[&str], usage: Usage) -> IssuedCertificate {
    let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
    let validity = Validity::starting(now(), DAY);
    let request =
        LeafRequest { common_name: "broker", organization: Some("Example"), names: &names, usage, validity };
    authority.issue(&request).unwrap()
}

fn settings(trusted: &str, own: &IssuedCertificate) -> TlsSettings {
    TlsSettings::from_pem(trusted.as_bytes(), Some((own.certificate_pem.as_bytes(), own.key_pem.as_bytes())))
        .unwrap()
}

fn verify(settings: &TlsSettings, host: &str, at: SystemTime) -> Result<(), TlsError> {
    Stores::decode(settings, &settings.read()?)?.verify_for_inter_broker(
        settings,
        ClientAuth::Required,
        host,
        at,
    )
}

#[test]
fn a_stored_authority_issues_what_was_requested() {
    let original = authority("ca");
    let (certificate, key) = (original.certificate_pem().as_bytes(), original.key_pem());
    let stored = CertificateAuthority::from_pem(certificate, key.as_bytes()).unwrap();
    let issued = issue(&stored, &["*.example.com", "10.0.0.1"], Usage::Server);
    let info = CertificateInfo::from_pem(issued.certificate_pem.as_bytes()).unwrap();
    assert_eq!((&*info.subject, &*info.issuer), ("CN=broker,O=Example", "CN=ca"));
    assert_eq!(info.names, ["*.example.com", "10.0.0.1"]);
    assert_eq!(info.validity, Validity::starting(now(), DAY));
    assert!(original.has_issued(issued.certificate_pem.as_bytes()));
    assert!(!authority("ca").has_issued(issued.certificate_pem.as_bytes()));
    let mismatch = CertificateAuthority::from_pem(certificate, issued.key_pem.as_bytes());
    assert_eq!(mismatch.unwrap_err(), CertificateError::KeyMismatch);
}

#[test]
fn verification_checks_issuer_time_name_and_usage() {
    let ca = authority("ca");
    let own = issue(&ca, &["*.brokers.svc", "brokers.svc"], Usage::ServerAndClient);
    let good = settings(ca.certificate_pem(), &own);
    assert_eq!(verify(&good, "a.brokers.svc", now()), Ok(()));
    assert!(verify(&good, "a.brokers.svc", now() + 2 * DAY).is_err());
    assert!(verify(&good, "broker", now()).is_err(), "DNS names take the place of the common name");
    assert!(verify(&good, "10.0.0.1", now()).is_err());
    let behind_service = good.with_name_for_addresses("brokers.svc");
    assert_eq!(verify(&behind_service, "10.0.0.1", now()), Ok(()));
    assert!(verify(&behind_service, "other.svc", now()).is_err());

    assert!(verify(&settings(authority("ca").certificate_pem(), &own), "brokers.svc", now()).is_err());
    let server_only = settings(ca.certificate_pem(), &issue(&ca, &["a"], Usage::Server));
    assert!(verify(&server_only, "a", now()).unwrap_err().reason.contains("of a client"));
}

#[test]
fn a_certificate_in_the_trust_store_is_trusted_while_it_is_valid() {
    let own = issue(&authority("ca"), &[], Usage::ServerAndClient);
    let pinned = settings(&own.certificate_pem, &own);
    assert_eq!(verify(&pinned, "BROKER", now()), Ok(()));
    assert!(verify(&pinned, "other", now()).is_err());
    assert!(verify(&pinned, "broker", now() + 2 * DAY).is_err());
}

#[test]
fn a_trusted_leaf_cannot_issue_certificates() {
    let (parameters, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    let trusted = parameters.self_signed(&key).unwrap().pem();
    let mut forged = CertificateParams::new(["admin".to_owned()]).unwrap();
    forged.distinguished_name.push(DnType::CommonName, "admin");
    let forged = forged.signed_by(&key, &rcgen::Issuer::new(parameters, &key)).unwrap();
    let forged = IssuedCertificate { certificate_pem: forged.pem(), key_pem: key.serialize_pem() };
    assert!(
        verify(&settings(&trusted, &forged), "admin", now()).unwrap_err().reason.contains("it is not a CA")
    );
}

#[test]
fn truncated_and_empty_stores_are_rejected() {
    let ca = authority("ca");
    let own = issue(&ca, &[], Usage::Client);
    let pem = own.certificate_pem.trim_end();
    for length in 0..pem.len() {
        let truncated = IssuedCertificate { certificate_pem: pem[..length].to_owned(), ..own.clone() };
        assert!(ClientTls::load(&settings(ca.certificate_pem(), &truncated)).is_err(), "{length}");
    }
    assert!(ClientTls::load(&settings("", &own)).is_err());
    assert!(ClientTls::load(&settings(&ca.certificate_pem().replace('\n', ""), &own)).is_ok());
}

#[test]
fn subjects_are_formatted_as_java_formats_them() {
    let subject = |attributes: Vec<(DnType, DnValue)>| {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name = DistinguishedName::new();
        attributes.into_iter().for_each(|(kind, value)| parameters.distinguished_name.push(kind, value));
        let certificate = parameters.self_signed(&KeyPair::generate().unwrap()).unwrap();
        CertificateInfo::from_der(certificate.der()).unwrap().subject
    };
    let email =
        (DnType::from_oid(&[1, 2, 840, 113_549, 1, 9, 1]), DnValue::Ia5String("a@b".try_into().unwrap()));
    assert_eq!(
        subject(vec![(DnType::CountryName, "DE".into()), (DnType::CommonName, "Jürgen".into()), email]),
        "1.2.840.113549.1.9.1=#1603614062,CN=Jürgen,C=DE"
    );
    assert_eq!(subject(vec![(DnType::CommonName, " a,O=b+#\\ c ".into())]), r"CN=\ a\,O\=b\+\#\\ c\ ");
}

#[test]
fn the_first_matching_rule_maps_a_subject() {
    let rules = "RULE:^CN=(.*?),OU=Services.*$/$1/L, RULE:^CN=(.*?),OU=(.*?),O=.*$/$1@$2/U,\nDEFAULT";
    for (rules, subject, expected) in [
        (rules, "CN=Billing,OU=Services,O=x", Some("billing")),
        (rules, "CN=ann,OU=Sales,O=x", Some("ANN@SALES")),
        (rules, "OU=none", Some("OU=none")),
        ("RULE:CN=a/b/", "CN=admin", None),
        ("RULE:CN=a|CN=b/x/", "CN=a,O=evil", None),
        (r"RULE:^CN=(\w+)$/$1/", "CN=ädmin", None),
        (r"RULE:^CN=([\w.]+)\/(.*)$/$2\/$1_x/", "CN=a.b/c", Some("c/a.b_x")),
        (r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/,DEFAULT", r"CN=Tkac\, Adam,OU=x", Some(r"Tkac\, Adam")),
        (r"RULE:^CN=(?<n>.*)$/${n}-$10-$2-\$1/", "CN=a", Some("a-a0-$2-$1")),
        ("", "CN=a", None),
        (r"RULE:^CN=(\p{Alnum}+)\h\Q(a.b)\E\Z/$1/", "CN=a1 (a.b)", Some("a1")),
        (r"RULE:^CN=\Qa.b\E$/x/", "CN=a-b", None),
        (r"RULE:^CN=([\p{Lower}-]+)$/$1/", "CN=ädmin", None),
        (r"RULE:^CN=(\p{L}+)$/$1/U", "CN=ädmin", Some("ÄDMIN")),
        ("RULE:^CN=(.*)$/$1/U,DEFAULT", "CN=adm\u{131}n", None),
        ("RULE:^CN=(.*)$/$1/L", "CN=\u{212a}afka", None),
        ("RULE:(?i)^CN=system$/admin/", "CN=\u{17f}ystem", None),
        ("RULE:^CN=([a-z]*).*$/$1/", "CN=1", None),
    ] {
        assert_eq!(PrincipalMapper::parse(rules).unwrap().user_name(subject).as_deref(), expected, "{rules}");
    }
}

#[test]
fn malformed_rules_are_rejected() {
    for rules in
        ["default", "DEFAULT/L", "RULE:a/b", "rule:a/b/", "RULE:(/b/", "RULE:a)|(b/c/", r"RULE:(a)\1/b/"]
    {
        assert!(PrincipalMapper::parse(rules).is_err(), "{rules}");
    }
}

#[test]
fn wildcards_match_within_any_label_but_the_last() {
    let ca = authority("ca");
    for (pattern, host, matches) in [
        ("*.brokers", "node-0.brokers", true),
        ("broker*.corp.test", "broker.corp.test", true),
        ("*.*.svc", "node-0.brokers.svc", true),
        ("*.svc", "node-0.brokers.svc", false),
        ("ab*ba.test", "aba.test", false),
        ("node.*", "node.test", false),
        ("*", "node", false),
    ] {
        let own = settings(ca.certificate_pem(), &issue(&ca, &[pattern], Usage::ServerAndClient));
        assert_eq!(verify(&own, host, now()).is_ok(), matches, "{pattern} for {host}");
    }
}
