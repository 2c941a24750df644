//! The certificates of a trust store.

use super::names::Name;
use super::settings::TRUSTSTORE;
use super::{TlsError, TlsSettings, signature, stores};
use crate::certificates::{self, CertificateInfo};
use rustls::DistinguishedName;
use rustls::pki_types::CertificateDer;
use std::sync::Arc;
use x509_parser::prelude::X509Certificate;

/// Java refuses a handshake message above 32 KiB, and the list's length field overflows at 64 KiB.
const HINT_BYTES: usize = 30 << 10;

/// A decoded trust store, which is cheap to clone.
#[derive(Debug, Clone)]
pub struct Trusted(Arc<Contents>);

#[derive(Debug, Default)]
struct Contents {
    /// Each certificate after its subject.
    certificates: Vec<(Name, CertificateDer<'static>)>,
    descriptions: Vec<CertificateInfo>,
    hints: Vec<DistinguishedName>,
}

impl PartialEq for Trusted {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.all().eq(other.all())
    }
}

impl Trusted {
    /// Decodes the content of the trust store that `settings` name.
    pub fn decode(settings: &TlsSettings, bytes: &[u8]) -> Result<Self, TlsError> {
        let trusted = Self::decode_renewed(settings, bytes)?;
        if trusted.describe().is_empty() {
            return Err(TlsError::new(TRUSTSTORE, "the store has no certificate"));
        }
        Ok(trusted)
    }

    /// Like [`Self::decode`], but a PKCS12 or JKS store may be empty, so that its last CA can be removed.
    pub fn decode_renewed(settings: &TlsSettings, bytes: &[u8]) -> Result<Self, TlsError> {
        let store = settings.truststore.as_ref().ok_or_else(|| TlsError::new(TRUSTSTORE, "is not set"))?;
        stores::trusted(store, bytes).map(Self::new).map_err(|reason| TlsError::new(store.key, reason))
    }

    /// As in Java, outgoing connections use the system's CAs if there is no trust store.
    pub fn of_system() -> Result<Self, TlsError> {
        let certificates = rustls_native_certs::load_native_certs().certs;
        if certificates.is_empty() {
            return Err(TlsError::new(TRUSTSTORE, "is needed, because this system has no CA certificates"));
        }
        Ok(Self::new(certificates))
    }

    fn new(all: Vec<CertificateDer<'static>>) -> Self {
        let mut contents = Contents::default();
        for der in all {
            let Ok(certificate) = certificates::parse(&der) else { continue };
            let subject = Name::of(certificate.subject());
            contents.hints.push(certificate.subject().as_raw().to_vec().into());
            contents.descriptions.extend(CertificateInfo::from_der(&der));
            contents.certificates.push((subject, der));
        }
        if contents.hints.iter().map(|subject| 2 + subject.as_ref().len()).sum::<usize>() > HINT_BYTES {
            contents.hints.clear();
        }
        Self(Arc::new(contents))
    }

    /// The certificates of both.
    #[must_use]
    pub fn joined(&self, other: &Self) -> Self {
        if self == other {
            return self.clone();
        }
        let added = other.all().filter(|der| self.all().all(|known| known != *der));
        Self::new(self.all().chain(added).cloned().collect())
    }

    #[must_use]
    pub fn describe(&self) -> &[CertificateInfo] {
        &self.0.descriptions
    }

    /// A sentence for each certificate with which nothing can be verified.
    pub fn unusable(&self) -> impl Iterator<Item = String> {
        let parsed = self.all().filter_map(|der| certificates::parse(der).ok());
        parsed.filter_map(|certificate| Some(signature::check_key(&certificate).err()?.to_string()))
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        self.0.certificates.iter().map(|(_, der)| der)
    }

    pub(super) fn named(&self, subject: &Name) -> impl Iterator<Item = X509Certificate<'_>> {
        let matching = self.0.certificates.iter().filter(move |(name, _)| name == subject);
        matching.filter_map(|(_, der)| certificates::parse(der).ok())
    }

    /// The subjects by which a client selects its certificate. Without any, it may send any.
    pub(super) fn hints(&self) -> &[DistinguishedName] {
        &self.0.hints
    }
}
