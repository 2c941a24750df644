//! A CA with its key and the CAs above it.

use super::{CA_CERTIFICATE, CERTIFICATE, PRIVATE_KEY, text};
use k8s_openapi::api::core::v1::Secret;
use ottla_security::certificates::{
    CertificateAuthority, CertificateError, CertificateInfo, IssuedCertificate, LeafRequest,
};
use std::sync::Arc;

/// The greatest number of CAs above a provided one.
const MAX_ISSUERS: usize = 8;

/// A CA that can issue certificates.
#[derive(Debug, Clone)]
pub struct Signer {
    authority: Arc<CertificateAuthority>,
    /// The chain up to the root in PEM format, which is empty for a root.
    pub(super) issuers: String,
}

impl Signer {
    pub(super) fn new(authority: CertificateAuthority, issuers: String) -> Self {
        Self { authority: Arc::new(authority), issuers }
    }

    /// Reads a user's CA from a TLS Secret. Certificates that are not part of its chain are left out.
    pub fn from_secret(secret: &Secret) -> Result<Self, CertificateError> {
        let value = |key| text(secret, key).unwrap_or_default();
        let own = certificates(value(CERTIFICATE)).next().ok_or(CertificateError::Missing)?;
        let authority = CertificateAuthority::from_pem(own.as_bytes(), value(PRIVATE_KEY).as_bytes())?;
        let mut known = Vec::new();
        for pem in certificates(value(CERTIFICATE)).chain(certificates(value(CA_CERTIFICATE))) {
            known.push((CertificateInfo::from_pem(pem.as_bytes())?, pem));
        }
        let chain = std::iter::successors(known.first(), |(below, _)| {
            known.iter().find(|(above, _)| below.issuer != below.subject && above.subject == below.issuer)
        });
        Ok(Self::new(authority, chain.skip(1).take(MAX_ISSUERS).map(|(_, pem)| pem.as_str()).collect()))
    }

    /// Issues a certificate with its chain, which a peer needs if it trusts only the root.
    pub(super) fn issue_with_chain(
        &self,
        request: &LeafRequest<'_>,
    ) -> Result<IssuedCertificate, CertificateError> {
        let mut issued = self.issue(request)?;
        if !self.issuers.is_empty() {
            issued.certificate_pem.extend([self.certificate_pem(), &self.issuers]);
        }
        Ok(issued)
    }

    /// The self-signed certificate at the end of the chain, unless it is missing.
    pub(super) fn root(&self) -> Option<String> {
        let last = certificates(self.certificate_pem()).chain(certificates(&self.issuers)).last()?;
        CertificateInfo::from_pem(last.as_bytes()).is_ok_and(|it| it.issuer == it.subject).then_some(last)
    }
}

impl std::ops::Deref for Signer {
    type Target = CertificateAuthority;

    fn deref(&self) -> &Self::Target {
        &self.authority
    }
}

impl PartialEq for Signer {
    fn eq(&self, other: &Self) -> bool {
        self.info() == other.info() && self.issuers == other.issuers
    }
}

/// Each certificate of a PEM file, without the keys and comments between them.
pub(super) fn certificates(pem: &str) -> impl Iterator<Item = String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    let bodies = pem.split(BEGIN).skip(1).filter_map(|rest| rest.split("-----").next());
    bodies.map(|body| format!("{BEGIN}{body}-----END CERTIFICATE-----\n"))
}
