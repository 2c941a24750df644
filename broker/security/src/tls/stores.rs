//! Decodes key stores and trust stores.
//!
//! The format is recognized by content. `ssl.keystore.type` defaults to JKS, but `keytool` has written PKCS12
//! since Java 9, so the setting is often wrong.

use super::keys::Wishes;
use super::pem::{self, Pem};
use super::settings::{KEYSTORE, Store};
use super::usage::Role;
use super::{Keys, RevocationLists, StoreContents, TlsError, TlsSettings, Trusted, jks, pkcs12};
use crate::certificates;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::sync::Arc;

const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

type Certificates = Vec<CertificateDer<'static>>;

/// The content of a JKS or PKCS12 store.
#[derive(Default)]
pub(super) struct Entries {
    /// The keys that could be decrypted.
    pub keys: Vec<KeyEntry>,
    pub has_locked_key: bool,
    pub trusted: Certificates,
}

pub(super) struct KeyEntry {
    /// The key in PKCS#8 format.
    pub key: Vec<u8>,
    pub chain: Certificates,
}

/// The decoded contents of a key store, a trust store and the revocation lists.
#[derive(Debug, Clone, PartialEq)]
pub struct Stores {
    pub keys: Option<Arc<Keys>>,
    pub trusted: Option<Trusted>,
    pub revoked: RevocationLists,
}

impl Stores {
    /// Decodes both stores. No certificate is revoked.
    pub fn decode(settings: &TlsSettings, contents: &StoreContents) -> Result<Self, TlsError> {
        Ok(Self {
            keys: contents.keystore.as_ref().map(|bytes| Keys::decode(settings, bytes)).transpose()?,
            trusted: contents
                .truststore
                .as_ref()
                .map(|bytes| Trusted::decode(settings, bytes))
                .transpose()?,
            revoked: RevocationLists::default(),
        })
    }

    pub(super) fn require_keys(&self) -> Result<&Arc<Keys>, TlsError> {
        self.keys
            .as_ref()
            .ok_or_else(|| TlsError::new(KEYSTORE, "a TLS listener needs a certificate and its key"))
    }

    pub fn trusted_or_system(&self) -> Result<Trusted, TlsError> {
        self.trusted.clone().map_or_else(Trusted::of_system, Ok)
    }

    /// The chain among `keys` that a server with this trust store would get.
    pub(super) fn client_chain<'a>(&self, keys: &'a Keys, now: UnixTime) -> &'a [CertificateDer<'static>] {
        let issuers: Vec<&[u8]> = self.trusted.iter().flat_map(Trusted::hints).map(AsRef::as_ref).collect();
        &keys.choose(Role::Client, &Wishes { issuers: &issuers, ..Wishes::default() }, now).cert
    }
}

/// The result is never empty.
pub(super) fn key_entries(
    settings: &TlsSettings,
    store: &Store,
    bytes: &[u8],
) -> Result<Vec<KeyEntry>, String> {
    let key_password = settings.key_password.as_deref();
    if pem::is_pem(bytes) {
        let pem = Pem::parse(bytes)?;
        return Ok(vec![KeyEntry { key: pem.private_key(key_password)?, chain: pem.into_certificates() }]);
    }
    let entries = entries(bytes, &store.password, key_password)?;
    if !entries.keys.is_empty() {
        Ok(entries.keys)
    } else if entries.has_locked_key {
        Err("the private key has a password of its own, and ssl.key.password is missing or wrong".to_owned())
    } else {
        Err("the store has no private key with a certificate".to_owned())
    }
}

pub(super) fn trusted(store: &Store, bytes: &[u8]) -> Result<Certificates, String> {
    if pem::is_pem(bytes) {
        return checked(Pem::parse(bytes)?.into_certificates());
    }
    // Unlike an empty PEM file, an empty store of these formats cannot be the result of an interrupted write.
    let trusted = entries(bytes, &store.password, None)?.trusted;
    if trusted.is_empty() { Ok(trusted) } else { checked(trusted) }
}

pub(super) fn checked(certificates: Certificates) -> Result<Certificates, String> {
    for certificate in &certificates {
        certificates::parse(certificate).map_err(|error| error.to_string())?;
    }
    if certificates.is_empty() { Err("the store has no certificate".to_owned()) } else { Ok(certificates) }
}

fn entries(bytes: &[u8], password: &str, key_password: Option<&str>) -> Result<Entries, String> {
    match bytes.first_chunk() {
        Some(&JCEKS_MAGIC) => Err("the JCEKS format is not supported; convert the store with `keytool \
             -importkeystore -srckeystore STORE -destkeystore STORE.p12 -deststoretype PKCS12`"
            .to_owned()),
        Some(&jks::MAGIC) => jks::read(bytes, password, key_password),
        _ => pkcs12::read(bytes, password, key_password),
    }
}
