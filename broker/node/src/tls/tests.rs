//! Tests of the decision to reload.

#![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

use super::reload::{self, Reloader};
use super::trial::{Response, conclude};
use super::watched::Files;
use ottla_security::certificates::{CertificateAuthority, LeafRequest, Usage, Validity};
use ottla_security::tls::{Demands, Link, PrincipalMapper, TlsError, TlsSettings, Trusted};
use ottla_types::BrokerId;
use ottla_types::security::Principal;
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(86_400);

fn day(number: u32) -> SystemTime {
    SystemTime::UNIX_EPOCH + (20_000 + number) * DAY
}

fn authority(name: &str) -> CertificateAuthority {
    CertificateAuthority::generate(name, Validity::starting(day(0), 100 * DAY)).unwrap()
}

fn stores_for(ca: &CertificateAuthority, host: &str, first_day: u32, usage: Usage) -> Files {
    let validity = Validity::starting(day(first_day), 10 * DAY);
    let own = ca
        .issue(&LeafRequest { common_name: host, organization: None, names: &[], usage, validity })
        .unwrap();
    Files {
        keystore: Ok(Some((own.key_pem + &own.certificate_pem).into())),
        truststore: Ok(Some(ca.certificate_pem().into())),
        revocation_lists: Ok(None),
    }
}

/// Stores that trust `ca`, with a certificate for `host` that is valid for ten days from `first_day`.
fn stores(ca: &CertificateAuthority, host: &str, first_day: u32) -> Files {
    stores_for(ca, host, first_day, Usage::ServerAndClient)
}

fn for_clients() -> Demands {
    let settings =
        TlsSettings::parse(&|key| key.ends_with(".location").then(|| "unread".to_owned())).unwrap();
    Demands { settings, is_listener: true, hosts: Vec::new(), link: None }
}

fn to_controllers() -> Demands {
    let link = Link {
        asks_for_certificate: true,
        principals: PrincipalMapper::parse("DEFAULT").ok(),
        super_users: Some(["CN=a", "CN=b"].map(Principal::user).into()),
        allows_other_principal: false,
    };
    Demands { is_listener: false, link: Some(link), ..for_clients() }
}

fn between_brokers() -> Demands {
    Demands { is_listener: true, hosts: vec!["a".to_owned()], ..to_controllers() }
}

fn start<const N: usize>(files: &Files, uses: [Demands; N]) -> [Reloader; N] {
    uses.map(|demands| Reloader::start("NAME", demands, files.clone()).unwrap())
}

/// Whether each of three polls that see `files` causes a reload. Every trial succeeds.
fn poll(uses: &mut [Reloader], files: &Files, now: SystemTime) -> [bool; 3] {
    let reloads = |uses: &[Reloader]| uses.iter().map(|one| one.reloads).sum::<u64>();
    [(); 3].map(|()| {
        let before = reloads(uses);
        reload::observe(uses, vec![files.clone(); uses.len()], now);
        for trial in uses.iter_mut().flat_map(Reloader::trials) {
            if let Some(stores) = trial.due(now) {
                trial.record(&stores, &Ok(()), now);
            }
        }
        reloads(uses) > before
    })
}

fn subject(reloader: &Reloader) -> String {
    reloader.stores.keys.as_ref().unwrap().served_chain(day(0)).remove(0).subject
}

fn ca_of(trusted: Option<&Trusted>) -> &str {
    &trusted.unwrap().describe()[0].subject
}

fn failures(reloader: &Reloader) -> String {
    reloader.failures().iter().map(ToString::to_string).collect()
}

fn unreadable() -> TlsError {
    TlsError { key: "store", reason: "cannot read".to_owned() }
}

#[test]
fn new_content_is_used_once_two_polls_agree() {
    let ca = authority("ca");
    let mut uses = start(&stores(&ca, "a", 0), [for_clients()]);
    assert_eq!(poll(&mut uses, &stores(&ca, "b", 0), day(1)), [false, true, false]);
    assert_eq!(subject(&uses[0]), "CN=b");
}

#[test]
fn a_certificate_is_used_as_soon_as_it_becomes_valid() {
    let ca = authority("ca");
    let mut uses = start(&stores(&ca, "a", 0), [for_clients()]);
    let early = stores(&ca, "a", 5);
    assert_eq!(poll(&mut uses, &early, day(1)), [false; 3]);
    assert!(failures(&uses[0]).contains("is not valid before"));
    assert_eq!(poll(&mut uses, &early, day(5)), [true, false, false]);
    assert_eq!(failures(&uses[0]), "");
}

#[test]
fn a_broken_key_store_does_not_delay_the_removal_of_a_ca() {
    for keystore in [Ok(Some(Vec::new())), Err(unreadable())] {
        let mut uses = start(&stores(&authority("old"), "a", 0), [for_clients()]);
        let broken = Files { keystore, ..stores(&authority("new"), "b", 0) };
        assert_eq!(poll(&mut uses, &broken, day(20)), [false, true, false]);
        assert_eq!(subject(&uses[0]), "CN=a");
        assert_eq!(ca_of(uses[0].stores.trusted.as_ref()), "CN=new");
        assert_eq!(uses[0].failures().len(), 1);
    }
}

#[test]
fn a_broken_or_unsuitable_trust_store_does_not_delay_a_renewal() {
    let ca = authority("ca");
    for truststore in [Err(unreadable()), stores(&authority("other"), "a", 0).truststore] {
        let mut uses = start(&stores(&ca, "a", 0), [to_controllers()]);
        poll(&mut uses, &Files { truststore, ..stores(&ca, "b", 0) }, day(1));
        assert_eq!(subject(&uses[0]), "CN=b");
        assert_eq!(ca_of(uses[0].peer_trust.as_ref()), "CN=ca");
        assert_eq!(uses[0].failures().len(), 1);
    }
}

#[test]
fn a_key_that_fails_for_one_use_is_taken_by_none() {
    let ca = authority("ca");
    let first = stores(&ca, "a", 0);
    let untrusted = Files { keystore: stores(&authority("other"), "a", 0).keystore, ..first.clone() };
    for (demands, renewed, cause) in [
        (between_brokers(), stores(&ca, "b", 0), "is not valid for name"),
        (between_brokers(), untrusted.clone(), "other brokers would reject"),
        (to_controllers(), untrusted, "other brokers would reject"),
        (to_controllers(), stores_for(&ca, "a", 0, Usage::Server), "clientAuth"),
        (to_controllers(), stores_for(&ca, "a", 0, Usage::Client), "serverAuth"),
        (to_controllers(), stores(&ca, "c", 0), "User:CN=c, which is not in super.users"),
    ] {
        let mut uses = start(&first, [for_clients(), demands]);
        // The file changes between the reads of one poll.
        reload::observe(&mut uses, vec![renewed.clone(), first.clone()], day(1));
        assert_eq!(poll(&mut uses, &renewed, day(1)), [false; 3], "{cause}");
        assert!(uses.iter().all(|one| failures(one).contains(cause)), "{cause}: {}", failures(&uses[1]));
        assert_eq!(poll(&mut uses, &first, day(1)), [false; 3]);
        assert!(uses.iter().all(|one| one.failures().is_empty()));
    }
}

#[test]
fn the_removal_of_the_own_ca_applies_to_clients_at_once_and_to_brokers_with_the_next_key() {
    let first = stores(&authority("old"), "a", 0);
    let next = stores(&authority("new"), "a", 0);
    let mut uses = start(&first, [between_brokers()]);
    poll(&mut uses, &Files { keystore: first.keystore, ..next.clone() }, day(1));
    assert_eq!(ca_of(uses[0].stores.trusted.as_ref()), "CN=new");
    assert_eq!(ca_of(uses[0].peer_trust.as_ref()), "CN=old");
    assert!(failures(&uses[0]).contains("applies only to clients"));
    assert_eq!(poll(&mut uses, &next, day(1)), [false, false, true], "the key waits for its trial");
    assert_eq!(poll(&mut uses, &next, day(1)), [true, false, false], "and then the trust store for its own");
    assert_eq!(ca_of(uses[0].peer_trust.as_ref()), "CN=new");
    assert_eq!(failures(&uses[0]), "");
}

#[test]
fn an_expired_certificate_is_a_fault_until_a_pair_of_another_ca_replaces_it() {
    let mut uses = start(&stores(&authority("old"), "a", 0), [between_brokers()]);
    assert!(uses[0].faults(day(20))[0].reason.contains("expired"));
    poll(&mut uses, &stores(&authority("new"), "a", 20), day(20));
    assert_eq!(uses[0].faults(day(20)), []);
    assert_eq!(failures(&uses[0]), "");
}

#[test]
fn silence_is_no_consent_unless_the_node_is_fenced_or_the_renewal_mends_a_link() {
    let is_accepted = |responses: [Response; 2], awaited: &[i32]| {
        let responses = [BrokerId(2), BrokerId(3)].into_iter().zip(responses).collect();
        conclude(&responses, &awaited.iter().copied().map(BrokerId).collect()).is_ok()
    };
    assert!(!is_accepted([Response::Silent, Response::Silent], &[2, 3]));
    assert!(!is_accepted([Response::ServesRenewed, Response::Silent], &[2, 3]));
    assert!(!is_accepted([Response::RefusesBoth, Response::Silent], &[2, 3]));
    assert!(is_accepted([Response::RefusesBoth, Response::RefusesBoth], &[2, 3]));
    assert!(is_accepted([Response::ServesRenewed, Response::Silent], &[2]));
    assert!(is_accepted([Response::ServesOnlyRenewed, Response::Silent], &[2, 3]));
    assert!(!is_accepted([Response::ServesOnlyRenewed, Response::RefusesOnlyRenewed(String::new())], &[]));
}

#[test]
fn only_the_successor_of_an_expiring_certificate_is_urgent() {
    let ca = authority("ca");
    let [current] = start(&stores(&ca, "a", 0), [between_brokers()]);
    let [renewed] = start(&stores(&ca, "a", 5), [between_brokers()]);
    let last_second = day(10) - Duration::from_secs(1);
    assert!(!current.is_urgent(&renewed.stores, day(9)));
    assert!(current.is_urgent(&renewed.stores, last_second));
    assert!(!current.is_urgent(&current.stores, last_second));
}
