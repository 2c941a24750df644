//! Tests of the decision to reload.

#![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

use super::reload::{Loader, Reloader};
use crate::config::ListenerTlsConfig;
use ottla_security::certificates::{CertificateAuthority, LeafRequest, Usage, Validity};
use ottla_security::tls::{ClientAuth, StoreContents, TlsSettings};
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(86_400);

fn day(number: u32) -> SystemTime {
    SystemTime::UNIX_EPOCH + (20_000 + number) * DAY
}

fn authority(name: &str) -> CertificateAuthority {
    CertificateAuthority::generate(name, Validity::starting(day(0), 100 * DAY)).unwrap()
}

/// Stores that trust `ca`, with a certificate for `host` that is valid for ten days from `first_day`.
fn stores(ca: &CertificateAuthority, host: &str, first_day: u32) -> StoreContents {
    let validity = Validity::starting(day(first_day), 10 * DAY);
    let request = LeafRequest {
        common_name: host,
        organization: None,
        names: &[],
        usage: Usage::ServerAndClient,
        validity,
    };
    let own = ca.issue(&request).unwrap();
    StoreContents {
        keystore: Some((own.key_pem + &own.certificate_pem).into()),
        truststore: Some(ca.certificate_pem().into()),
    }
}

fn start(contents: StoreContents, inter_broker_host: Option<&str>) -> Reloader {
    let settings =
        TlsSettings::parse(&|key| key.ends_with(".location").then(|| "unread".to_owned())).unwrap();
    let config = ListenerTlsConfig { settings, client_auth: ClientAuth::Required, principals: None };
    let loader = Loader { config, inter_broker_host: inter_broker_host.map(str::to_owned) };
    Reloader::start(loader, contents, day(0)).unwrap().0
}

/// Whether each of three polls that see `contents` causes a reload.
fn poll(reloader: &mut Reloader, contents: &StoreContents, now: SystemTime) -> [bool; 3] {
    [(); 3].map(|()| reloader.observe(Ok(contents.clone()), now).is_some())
}

#[test]
fn new_content_is_used_once_two_polls_agree() {
    let ca = authority("ca");
    let mut reloader = start(stores(&ca, "a", 0), None);
    assert_eq!(poll(&mut reloader, &stores(&ca, "b", 0), day(1)), [false, true, false]);
    assert_eq!((&*reloader.certificate().subject, reloader.reloads()), ("CN=b", 1));
}

#[test]
fn a_certificate_is_used_as_soon_as_it_becomes_valid() {
    let ca = authority("ca");
    let (mut reloader, early) = (start(stores(&ca, "a", 0), None), stores(&ca, "a", 5));
    assert_eq!(poll(&mut reloader, &early, day(1)), [false; 3]);
    assert!(reloader.failure().is_some());
    assert_eq!(poll(&mut reloader, &early, day(5)), [true, false, false]);
    assert!(reloader.failure().is_none());
}

#[test]
fn a_broken_key_store_does_not_delay_the_removal_of_a_ca() {
    let mut reloader = start(stores(&authority("old"), "a", 0), None);
    let broken = StoreContents { keystore: Some(Vec::new()), ..stores(&authority("new"), "b", 0) };
    assert_eq!(poll(&mut reloader, &broken, day(20)), [false, true, false]);
    assert_eq!(reloader.stores().map(|(_, certificates)| &*certificates[0].subject), ["CN=a", "CN=new"]);
    assert!(reloader.failure().is_some());
}

#[test]
fn stores_that_would_cut_a_broker_off_are_not_used() {
    let (ca, other) = (authority("ca"), authority("other"));
    let mut reloader = start(stores(&ca, "a", 0), Some("a"));
    let untrusted = StoreContents { truststore: Some(other.certificate_pem().into()), ..stores(&ca, "a", 0) };
    for contents in [stores(&ca, "misnamed", 0), untrusted] {
        assert_eq!(poll(&mut reloader, &contents, day(1)), [false; 3]);
        assert!(reloader.failure().unwrap().reason.contains("other brokers would reject"));
    }
}
