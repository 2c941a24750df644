//! Decodes key stores and trust stores.
//!
//! The format is recognized by content. `ssl.keystore.type` defaults to JKS, but `keytool` has written PKCS12
//! since Java 9, so the setting is often wrong.

use super::pem::{self, Pem};
use super::refusal::{SUPPORTED_KEYS, name_of};
use super::settings::{KEYSTORE, Store, TRUSTSTORE};
use super::{StoreContents, TlsError, TlsSettings, jks, path, pkcs12};
use crate::certificates::{self, CertificateError, CertificateInfo};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use std::sync::Arc;

const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

type Certificates = Vec<CertificateDer<'static>>;

/// The content of a JKS or PKCS12 store.
#[derive(Default)]
pub(super) struct Entries {
    /// The first key that could be decrypted.
    pub key: Option<KeyEntry>,
    pub has_locked_key: bool,
    pub trusted: Certificates,
}

pub(super) struct KeyEntry {
    /// The key in PKCS#8 format.
    pub key: Vec<u8>,
    pub chain: Certificates,
}

/// The decoded contents of a key store and a trust store.
#[derive(Clone)]
pub struct Stores {
    pub(super) identity: Option<Arc<CertifiedKey>>,
    pub(super) trusted: Option<Certificates>,
}

impl Stores {
    /// Decodes both stores, and checks that the private key belongs to the first certificate of its chain.
    pub fn decode(settings: &TlsSettings, contents: &StoreContents) -> Result<Self, TlsError> {
        let identity = settings.keystore.as_ref().zip(contents.keystore.as_ref()).map(|(store, bytes)| {
            identity(settings, store, bytes).map_err(|reason| TlsError::new(store.key, reason))
        });
        let trusted =
            settings.truststore.as_ref().zip(contents.truststore.as_ref()).map(|(store, bytes)| {
                trusted(store, bytes).map_err(|reason| TlsError::new(store.key, reason))
            });
        Ok(Self { identity: identity.transpose()?, trusted: trusted.transpose()? })
    }

    /// The certificates of the key store, leaf first.
    #[must_use]
    pub fn chain(&self) -> Vec<CertificateInfo> {
        describe(self.identity.iter().flat_map(|identity| &identity.cert))
    }

    /// The certificates of the trust store.
    #[must_use]
    pub fn trusted(&self) -> Vec<CertificateInfo> {
        describe(self.trusted.iter().flatten())
    }

    /// A sentence for each certificate of the trust store with which nothing can be verified.
    pub fn unusable_trusted(&self) -> impl Iterator<Item = String> {
        let checked = self.trusted.iter().flatten().filter_map(|der| certificates::parse(der).ok());
        checked.filter_map(|certificate| Some(path::check_key(&certificate).err()?.to_string()))
    }

    pub(super) fn require_identity(&self) -> Result<&Arc<CertifiedKey>, TlsError> {
        self.identity
            .as_ref()
            .ok_or_else(|| TlsError::new(KEYSTORE, "a TLS listener needs a certificate and its key"))
    }

    /// As in Java, the system's CAs are used if there is no trust store.
    pub(super) fn trusted_or_system(&self) -> Result<Certificates, TlsError> {
        let trusted = self.trusted.clone().unwrap_or_else(|| rustls_native_certs::load_native_certs().certs);
        if trusted.is_empty() {
            return Err(TlsError::new(TRUSTSTORE, "is needed, because this system has no CA certificates"));
        }
        Ok(trusted)
    }
}

fn describe<'a>(certificates: impl Iterator<Item = &'a CertificateDer<'static>>) -> Vec<CertificateInfo> {
    certificates.filter_map(|der| CertificateInfo::from_der(der).ok()).collect()
}

pub(super) fn key_and_chain(
    settings: &TlsSettings,
    store: &Store,
    bytes: &[u8],
) -> Result<(Vec<u8>, Certificates), String> {
    let (key, chain) = if pem::is_pem(bytes) {
        let pem = Pem::parse(bytes)?;
        (pem.private_key(settings.key_password.as_deref())?, pem.into_certificates())
    } else {
        let entries = entries(bytes, &store.password, settings.key_password.as_deref())?;
        let KeyEntry { key, chain } = entries.key.ok_or(if entries.has_locked_key {
            "the private key has a password of its own, and ssl.key.password is missing or wrong"
        } else {
            "the store has no private key with a certificate"
        })?;
        (key, chain)
    };
    Ok((key, checked(chain)?))
}

fn identity(settings: &TlsSettings, store: &Store, bytes: &[u8]) -> Result<Arc<CertifiedKey>, String> {
    let (key, chain) = key_and_chain(settings, store, bytes)?;
    let key = PrivateKeyDer::try_from(key)
        .ok()
        .and_then(|key| settings.provider.key_provider.load_private_key(key).ok())
        .ok_or_else(|| format!("the private key of {} must be {SUPPORTED_KEYS}", name_of(&chain[0])))?;
    // The check of rustls itself would reject X.509 version 1.
    let leaf = certificates::parse(&chain[0]).map_err(|error| error.to_string())?;
    if key.public_key().is_none_or(|public| *public != *leaf.public_key().raw) {
        return Err(format!(
            "{} {}, which comes first in the chain",
            CertificateError::KeyMismatch,
            name_of(&chain[0])
        ));
    }
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}

fn trusted(store: &Store, bytes: &[u8]) -> Result<Certificates, String> {
    if pem::is_pem(bytes) {
        return checked(Pem::parse(bytes)?.into_certificates());
    }
    checked(entries(bytes, &store.password, None)?.trusted)
}

fn checked(certificates: Certificates) -> Result<Certificates, String> {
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
