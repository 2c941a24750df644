//! The keys of a key store, and the choice among them.
//!
//! Like Java's PKIX key manager, each handshake takes the key that suits it best, and of equal ones the first.

use super::names::{self, Name};
use super::refusal::{SUPPORTED_KEYS, name_of};
use super::settings::KEYSTORE;
use super::stores::{self, KeyEntry};
use super::usage::{self, Role};
use super::{TlsError, TlsSettings, path, unix_time};
use crate::certificates::{self, CertificateError, CertificateInfo};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;
use x509_parser::prelude::{FromDer, X509Name};

/// Bounds the work of choosing a key in each handshake.
const MAX_KEYS: usize = 64;

#[derive(Debug)]
pub struct Keys {
    /// There is at least one.
    all: Vec<Arc<CertifiedKey>>,
    was_requested: AtomicBool,
}

/// A certificate determines its key.
impl PartialEq for Keys {
    fn eq(&self, other: &Self) -> bool {
        self.all.iter().map(|key| &key.cert).eq(other.all.iter().map(|key| &key.cert))
    }
}

/// The wishes of the other side of a handshake. An empty field accepts every key.
#[derive(Default)]
pub(super) struct Wishes<'a> {
    pub schemes: &'a [SignatureScheme],
    pub issuers: &'a [&'a [u8]],
    pub host: Option<&'a str>,
}

impl Keys {
    /// Decodes the content of the key store that `settings` name. An unusable key is skipped if there are others.
    pub fn decode(settings: &TlsSettings, bytes: &[u8]) -> Result<Arc<Self>, TlsError> {
        let store = settings.keystore.as_ref().ok_or_else(|| TlsError::new(KEYSTORE, "is not set"))?;
        let refuse = |reason: String| TlsError::new(store.key, reason);
        let entries = stores::key_entries(settings, store, bytes).map_err(refuse)?;
        let mut all = Vec::new();
        let mut first_error = None;
        for entry in entries.into_iter().take(MAX_KEYS) {
            match load(settings, entry) {
                Ok(key) => all.push(Arc::new(key)),
                Err(reason) => first_error = first_error.or(Some(reason)),
            }
        }
        if all.is_empty() {
            return Err(refuse(first_error.unwrap_or_default()));
        }
        Ok(Arc::new(Self { all, was_requested: AtomicBool::new(false) }))
    }

    /// The chain that a client gets which names no host, leaf first.
    #[must_use]
    pub fn served_chain(&self, now: SystemTime) -> Vec<CertificateInfo> {
        let chain = &self.choose(Role::Server, &Wishes::default(), unix_time(now)).cert;
        chain.iter().filter_map(|der| CertificateInfo::from_der(der).ok()).collect()
    }

    pub fn leaves(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        self.all.iter().map(|key| &key.cert[0])
    }

    /// True once a server has asked for one of these keys.
    pub fn was_requested(&self) -> bool {
        self.was_requested.load(Ordering::Relaxed)
    }

    pub(super) fn all(&self) -> &[Arc<CertifiedKey>] {
        &self.all
    }

    pub(super) fn choose(&self, role: Role, wishes: &Wishes<'_>, now: UnixTime) -> &Arc<CertifiedKey> {
        if let [only] = self.all.as_slice() {
            return only;
        }
        let issuers = wishes.issuers.iter().filter_map(|der| X509Name::from_der(der).ok());
        let issuers: Vec<Name> = issuers.map(|(_, name)| Name::of(&name)).collect();
        // A client sends no name if it connects to an address (RFC 6066).
        let host = wishes.host.and_then(|host| ServerName::try_from(host).ok());
        let host = host.filter(|host| matches!(host, ServerName::DnsName(_)));
        let merits = |key: &CertifiedKey| {
            let chain: Vec<_> = key.cert.iter().filter_map(|der| certificates::parse(der).ok()).collect();
            [
                key.key.choose_scheme(wishes.schemes).is_some(),
                chain.iter().any(|certificate| issuers.contains(&Name::of(certificate.issuer()))),
                usage::check_leaf(&chain[0], role).is_ok(),
                path::check_validity(&chain[0], now).is_ok(),
                host.as_ref().is_some_and(|host| names::check_host(&chain[0], host).is_ok()),
            ]
        };
        self.all.iter().min_by_key(|key| Reverse(merits(key))).expect("a key store has a key")
    }
}

/// Checks that the private key belongs to the first certificate of its chain.
fn load(settings: &TlsSettings, entry: KeyEntry) -> Result<CertifiedKey, String> {
    let chain = stores::checked(entry.chain)?;
    let subject = name_of(&chain[0]);
    let key = PrivateKeyDer::try_from(entry.key)
        .ok()
        .and_then(|key| settings.provider.key_provider.load_private_key(key).ok())
        .ok_or_else(|| format!("the private key of {subject} must be {SUPPORTED_KEYS}"))?;
    // The check of rustls itself would reject X.509 version 1.
    let leaf = certificates::parse(&chain[0]).map_err(|error| error.to_string())?;
    if key.public_key().is_none_or(|public| *public != *leaf.public_key().raw) {
        return Err(format!("{} {subject}, which comes first in the chain", CertificateError::KeyMismatch));
    }
    Ok(CertifiedKey::new(chain, key))
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let wishes = Wishes { schemes: hello.signature_schemes(), host: hello.server_name(), issuers: &[] };
        Some(self.choose(Role::Server, &wishes, UnixTime::now()).clone())
    }
}

impl ResolvesClientCert for Keys {
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.was_requested.store(true, Ordering::Relaxed);
        Some(self.choose(Role::Client, &Wishes { schemes, issuers, host: None }, UnixTime::now()).clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}
