//! Judges stores for one of their uses: a listener, the connections to other nodes, or both.
//!
//! A broker cannot see the trust stores of others, so some checks fail for stores that work. A renewal is therefore
//! refused only for a check that the stores in use pass. This module reads neither files nor clocks.

use super::ancestry::{Ancestry, is_root};
use super::keys::Wishes;
use super::names;
use super::refusal::{Refusal, quote};
use super::sent_chain::{check_issuers, intermediates, is_issued_within, leaf_of, top_of};
use super::settings::KEYSTORE;
use super::usage::{self, Role};
use super::verifier::Verifier;
use super::{PrincipalMapper, Stores, TlsError, TlsSettings, path, server, signature, unix_time};
use crate::certificates::rfc2253;
use ottla_types::security::Principal;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;
use x509_parser::prelude::X509Certificate;

/// The demands of one use on the stores.
#[derive(Debug, Clone)]
pub struct Demands {
    pub settings: TlsSettings,
    pub is_listener: bool,
    /// The hosts for which the listener's certificate must stay valid.
    pub hosts: Vec<String>,
    /// Set if this node connects to others with the stores.
    pub link: Option<Link>,
}

/// The other nodes, which are assumed to have the trust store and the settings of this one.
#[derive(Debug, Clone)]
pub struct Link {
    pub asks_for_certificate: bool,
    /// `None` if SASL determines the principal.
    pub principals: Option<PrincipalMapper>,
    /// `None` without an authorizer.
    pub super_users: Option<BTreeSet<Principal>>,
    /// The value of `ssl.allow.dn.changes`.
    pub allows_other_principal: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Check {
    /// The certificate is within its dates, and is not revoked.
    Validity(Role),
    CipherSuites,
    Usage(Role),
    Host(String),
    /// A chain of several certificates has an issuer of its leaf, and is valid as far as it reaches.
    Issuer(Role),
    /// The own trust store accepts the chain.
    Trust(Role),
    Mapping,
    /// The principal is a super user. Each principal is a check of its own, unless it may change.
    Rights(Option<Principal>),
}

type Faults = BTreeMap<Check, String>;

impl Demands {
    /// Fails if this use would work less well with `renewed` than with `current`.
    pub fn judge(&self, current: &Stores, renewed: &Stores, now: SystemTime) -> Result<(), TlsError> {
        let now = unix_time(now);
        let mut known = self.faults(current, now);
        let has_new_keys = current.keys != renewed.keys;
        if has_new_keys {
            // An expired certificate fails at the trust store too, which excuses nothing in its successor.
            for role in [Role::Server, Role::Client] {
                if known.remove(&Check::Validity(role)).is_some() && self.is_listener {
                    known.remove(&Check::Trust(role));
                }
            }
        }
        let faults = self.faults(renewed, now).into_iter();
        let mut reasons = faults.filter(|(check, _)| !known.contains_key(check)).map(|(_, reason)| reason);
        let reason = match reasons.next() {
            None if has_new_keys => self.lost_issuer(current, renewed, now),
            None => self.lost_authority(current, renewed, now),
            reason => reason,
        };
        reason.map_or(Ok(()), |reason| Err(TlsError::new(KEYSTORE, reason)))
    }

    /// A fault of the stores in use for which every peer refuses them.
    #[must_use]
    pub fn certain_fault(&self, stores: &Stores, now: SystemTime) -> Option<TlsError> {
        let now = unix_time(now);
        let refusal = self
            .chains_in_use(stores, now)
            .into_iter()
            .find_map(|chain| check_validity(stores, chain, now).err())?;
        Some(TlsError::new(KEYSTORE, refusal))
    }

    /// The checks of a renewal that `stores` fail. Peers with other settings may accept the stores nevertheless.
    #[must_use]
    pub fn failed_checks(&self, stores: &Stores, now: SystemTime) -> Vec<TlsError> {
        self.faults(stores, unix_time(now))
            .into_values()
            .map(|reason| TlsError::new(KEYSTORE, reason))
            .collect()
    }

    /// True if other nodes refuse new connections with this one, because its certificate or a CA of it is revoked.
    #[must_use]
    pub fn is_revoked_for_nodes(&self, stores: &Stores, now: SystemTime) -> bool {
        let now = unix_time(now);
        let chains = self.chains_in_use(stores, now);
        self.link.is_some() && chains.into_iter().any(|chain| check_revocation(stores, chain, now).is_err())
    }

    fn chains_in_use<'a>(&self, stores: &'a Stores, now: UnixTime) -> Vec<&'a [CertificateDer<'static>]> {
        let Some(keys) = &stores.keys else { return Vec::new() };
        let served =
            self.is_listener.then(|| keys.choose(Role::Server, &Wishes::default(), now).cert.as_slice());
        let presented =
            self.link.iter().filter(|link| link.asks_for_certificate).map(|_| stores.client_chain(keys, now));
        served.into_iter().chain(presented).collect()
    }

    fn faults(&self, stores: &Stores, now: UnixTime) -> Faults {
        let mut faults = Faults::new();
        let Some(keys) = &stores.keys else { return faults };
        if self.is_listener {
            let wishes = Wishes { host: self.hosts.first().map(String::as_str), ..Wishes::default() };
            faults.extend(self.faults_of_chain(
                stores,
                &keys.choose(Role::Server, &wishes, now).cert,
                Role::Server,
                now,
            ));
            if let Err(error) = server::check_suites(&self.settings, keys) {
                faults.insert(Check::CipherSuites, error.to_string());
            }
        }
        for host in &self.hosts {
            let Ok(name) = ServerName::try_from(host.as_str()) else { continue };
            let key = keys.choose(Role::Server, &Wishes { host: Some(host), ..Wishes::default() }, now);
            if let Err(refusal) = names::check_host(&leaf_of(&key.cert), &name) {
                faults.insert(Check::Host(host.clone()), self.rejection(Role::Server, &refusal));
            }
        }
        if let Some(link) = self.link.as_ref().filter(|link| link.asks_for_certificate) {
            let chain = stores.client_chain(keys, now);
            faults.extend(self.faults_of_chain(stores, chain, Role::Client, now));
            faults.extend(link.fault_of_principal(&leaf_of(chain)));
        }
        faults
    }

    fn faults_of_chain(
        &self,
        stores: &Stores,
        chain: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Faults {
        let leaf = leaf_of(chain);
        let trust = if self.link.is_some() { self.check_trust(stores, chain, role, now) } else { Ok(()) };
        let results = [
            (Check::Validity(role), check_validity(stores, chain, now)),
            (Check::Usage(role), usage::check_leaf(&leaf, role).and_then(|()| path::check_form(&leaf))),
            (Check::Issuer(role), check_issuers(chain, role, now)),
            (Check::Trust(role), trust),
        ];
        results
            .into_iter()
            .filter_map(|(check, result)| Some((check, self.rejection(role, &result.err()?))))
            .collect()
    }

    fn check_trust(
        &self,
        stores: &Stores,
        chain: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        let Some(trusted) = stores.trusted.clone() else { return Ok(()) };
        let verifier = Verifier::new(trusted, stores.revoked.clone(), &self.settings);
        verifier.find_path(&leaf_of(chain), &chain[1..], role, now).map(drop)
    }

    fn rejection(&self, role: Role, refusal: &Refusal) -> String {
        let peers = if self.link.is_some() { "other brokers" } else { "clients" };
        format!("{peers} would reject the certificate of a {}: {refusal}", role.name())
    }

    /// Clients that trust only a root need the intermediate CAs. A shorter chain is fine if it ends at a new root, so
    /// it is refused only if the missing issuer is known to be no root, or if the own trust store no longer accepts it.
    fn lost_issuer(&self, current: &Stores, renewed: &Stores, now: UnixTime) -> Option<String> {
        let served = |stores: &Stores| {
            Some(stores.keys.as_ref()?.choose(Role::Server, &Wishes::default(), now).clone())
        };
        let before = served(current).filter(|_| self.is_listener)?;
        // Any chain is better than an expired one.
        path::check_validity(&leaf_of(&before.cert), now).ok()?;
        let after = served(renewed)?;
        let top = top_of(&after.cert);
        let is_trusted = |chain| self.check_trust(renewed, chain, Role::Server, now).is_ok();
        // The top of a chain still has an issuer in it if two keys of a CA have signed each other.
        let is_issuer_dropped = is_issued_within(&top, &before.cert) && !is_issued_within(&top, &after.cert);
        // A root that was cross-signed looks like an intermediate CA, unless the own trust store has it.
        let is_lost = if after.cert.len() == 1 {
            let had_intermediates = intermediates(&before.cert).next().is_some();
            (is_issuer_dropped && !is_signed_by_trusted_root(&top, renewed))
                || (had_intermediates && is_trusted(&before.cert) && !is_trusted(&after.cert))
        } else {
            let ends_at_root = is_root(&top) || (renewed.trusted.is_some() && is_trusted(&after.cert));
            is_issuer_dropped && !ends_at_root
        };
        is_lost.then(|| format!("the chain lacks the intermediate CA {}", quote(top.issuer())))
    }

    /// If a link presents no certificate, the CA of the own one is the best guess at that of the other nodes.
    fn lost_authority(&self, current: &Stores, renewed: &Stores, now: UnixTime) -> Option<String> {
        let keys = current.keys.as_ref().filter(|_| self.link.is_some())?;
        let chain = &keys.choose(Role::Server, &Wishes::default(), now).cert;
        self.check_trust(current, chain, Role::Server, now).ok()?;
        Some(self.rejection(Role::Server, &self.check_trust(renewed, chain, Role::Server, now).err()?))
    }
}

impl Link {
    /// An ACL does not do, because a starting broker admits only super users.
    fn fault_of_principal(&self, leaf: &X509Certificate<'_>) -> Option<(Check, String)> {
        let Some(name) = self.principals.as_ref()?.user_name(&rfc2253(leaf.subject())) else {
            let reason = format!("no rule in ssl.principal.mapping.rules matches {}", quote(leaf.subject()));
            return Some((Check::Mapping, reason));
        };
        let principal = Principal::user(&name);
        if self.super_users.as_ref()?.contains(&principal) {
            return None;
        }
        let reason =
            format!("other brokers would deny the requests of {principal}, which is not in super.users");
        Some((Check::Rights((!self.allows_other_principal).then_some(principal)), reason))
    }
}

fn is_signed_by_trusted_root(certificate: &X509Certificate<'_>, stores: &Stores) -> bool {
    let name = names::Name::of(certificate.issuer());
    let mut issuers = stores.trusted.iter().flat_map(|trusted| trusted.named(&name));
    issuers.any(|issuer| is_root(&issuer) && signature::check(certificate, &issuer).is_ok())
}

fn check_validity(stores: &Stores, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Refusal> {
    path::check_validity(&leaf_of(chain), now)?;
    check_revocation(stores, chain, now)
}

fn check_revocation(stores: &Stores, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Refusal> {
    let ancestry =
        Ancestry { trusted: stores.trusted.as_ref(), revoked: &stores.revoked, sent: &chain[1..], now };
    ancestry.check(&leaf_of(chain)).map(drop)
}
