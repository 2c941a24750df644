//! Follows a certificate up to its root, to find a CA above it that is revoked.
//!
//! A path ends at the first trusted certificate, which is often an intermediate CA. Revocation does not end there.

use super::names::{Name, is_self_issued};
use super::refusal::{Refusal, require};
use super::{CertificateId, RevocationLists, Trusted, signature};
use crate::certificates;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::X509Certificate;

/// Bounds the work for a chain from a peer that has not authenticated.
const MAX_ISSUERS_TRIED: usize = 64;

pub(super) struct Ancestry<'a> {
    pub trusted: Option<&'a Trusted>,
    pub revoked: &'a RevocationLists,
    /// The CAs that come with the certificate.
    pub sent: &'a [CertificateDer<'a>],
}

impl<'a> Ancestry<'a> {
    /// Returns `certificate` and the intermediate CAs above it, or nothing if there are no lists. A CA that has
    /// several certificates is revoked only if all of them are.
    pub fn check(&self, certificate: &X509Certificate<'_>) -> Result<Vec<CertificateId>, Refusal> {
        if self.revoked.is_empty() {
            return Ok(Vec::new());
        }
        self.ascend(certificate, Vec::new(), &mut 0)
    }

    fn ascend(
        &self,
        certificate: &X509Certificate<'_>,
        mut path: Vec<CertificateId>,
        tried: &mut usize,
    ) -> Result<Vec<CertificateId>, Refusal> {
        let id = CertificateId::of(certificate);
        // Two CAs can have signed each other.
        if path.contains(&id) {
            return Ok(path);
        }
        self.revoked.check(certificate)?;
        path.push(id);
        let issuers = self.issuers_of(certificate, tried)?;
        if issuers.iter().any(is_self_issued) {
            return Ok(path);
        }
        let mut refusal = None;
        for issuer in &issuers {
            match self.ascend(issuer, path.clone(), tried) {
                Ok(whole) => return Ok(whole),
                Err(cause) => refusal = refusal.or(Some(cause)),
            }
        }
        refusal.map_or(Ok(path), Err)
    }

    /// A peer can make up a certificate for a CA's key, so the sent ones count only if the trust store has none.
    fn issuers_of(
        &self,
        certificate: &X509Certificate<'_>,
        tried: &mut usize,
    ) -> Result<Vec<X509Certificate<'a>>, Refusal> {
        let name = Name::of(certificate.issuer());
        let trusted = self.trusted.into_iter().flat_map(|trusted| trusted.named(&name));
        let mut issuers: Vec<_> =
            trusted.filter(|issuer| signature::check(certificate, issuer).is_ok()).collect();
        let is_in_trust_store = !issuers.is_empty();
        if !is_in_trust_store {
            let sent = self.sent.iter().filter_map(|der| certificates::parse(der).ok());
            issuers.extend(sent.filter(|issuer| Name::of(issuer.subject()) == name));
        }
        *tried += issuers.len();
        require(*tried <= MAX_ISSUERS_TRIED, certificate, "has too long a chain")?;
        issuers.retain(|issuer| is_in_trust_store || signature::check(certificate, issuer).is_ok());
        Ok(issuers)
    }
}
