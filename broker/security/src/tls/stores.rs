//! Decodes key stores and trust stores.
//!
//! The format is recognized by content. `ssl.keystore.type` defaults to JKS, but `keytool` has written PKCS12
//! since Java 9, so the setting is often wrong.

use super::pem::{self, Pem};
use super::settings::{KEYSTORE, Store, TRUSTSTORE};
use super::{StoreContents, TlsError, TlsSettings};
use crate::certificates::{self, CertificateError, CertificateInfo};
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use std::sync::Arc;

const JKS_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

type Certificates = Vec<CertificateDer<'static>>;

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

fn identity(settings: &TlsSettings, store: &Store, bytes: &[u8]) -> Result<Arc<CertifiedKey>, String> {
    let (key, chain) = if pem::is_pem(bytes) {
        let pem = Pem::parse(bytes)?;
        (pem.private_key(settings.key_password.as_deref())?, pem.into_certificates())
    } else {
        let store = pkcs12(bytes, &store.password, Pkcs12ImportPolicy::Strict)?;
        let (_, entry) =
            store.private_key_chain().ok_or("the store has no private key with a certificate")?;
        let chain = entry.certs().iter().map(|certificate| certificate.as_der().to_vec().into());
        (entry.key().as_der().to_vec(), chain.collect())
    };
    let key = PrivateKeyDer::try_from(key)
        .ok()
        .and_then(|key| settings.provider.key_provider.load_private_key(key).ok())
        .ok_or("the private key must be RSA with 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519")?;
    let chain = checked(chain)?;
    // The check of rustls itself would reject X.509 version 1.
    let leaf = certificates::parse(&chain[0]).map_err(|error| error.to_string())?;
    if key.public_key().is_none_or(|public| *public != *leaf.public_key().raw) {
        return Err(CertificateError::KeyMismatch.to_string());
    }
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}

fn trusted(store: &Store, bytes: &[u8]) -> Result<Certificates, String> {
    if pem::is_pem(bytes) {
        return checked(Pem::parse(bytes)?.into_certificates());
    }
    let certificates = |policy| -> Result<Certificates, String> {
        let store = pkcs12(bytes, &store.password, policy)?;
        let certificates = store.entries().filter_map(|(_, entry)| match entry {
            KeyStoreEntry::Certificate(certificate) => Some(certificate),
            KeyStoreEntry::PrivateKeyChain(entry) => entry.certs().first(),
            KeyStoreEntry::Secret(_) => None,
        });
        Ok(certificates.map(|certificate| certificate.as_der().to_vec().into()).collect())
    };
    // Java trusts the marked certificates and the leaf of each key. OpenSSL before 3.2 marks none.
    let marked = certificates(Pkcs12ImportPolicy::Strict)?;
    checked(if marked.is_empty() { certificates(Pkcs12ImportPolicy::Raw)? } else { marked })
}

fn checked(certificates: Certificates) -> Result<Certificates, String> {
    for certificate in &certificates {
        certificates::parse(certificate).map_err(|error| error.to_string())?;
    }
    if certificates.is_empty() { Err("the store has no certificate".to_owned()) } else { Ok(certificates) }
}

fn pkcs12(bytes: &[u8], password: &str, policy: Pkcs12ImportPolicy) -> Result<KeyStore, String> {
    if bytes.starts_with(&JKS_MAGIC) || bytes.starts_with(&JCEKS_MAGIC) {
        return Err("the JKS format is not supported; convert the store with `keytool -importkeystore \
                    -srckeystore STORE.jks -destkeystore STORE.p12 -deststoretype PKCS12`"
            .to_owned());
    }
    KeyStore::from_pkcs12(bytes, password, policy).map_err(|error| match error {
        p12_keystore::error::Error::MacError(_) => "the password of the PKCS12 store is wrong".to_owned(),
        error => format!("the content is neither PEM nor a readable PKCS12 store ({error})"),
    })
}
