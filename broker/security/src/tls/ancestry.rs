//! Follows a certificate up to its root, to find a CA above it that is revoked.
//!
//! A path ends at the first trusted certificate, which is often an intermediate CA. Revocation does not end there.

use super::names::{Name, is_self_issued};
use super::path::check_validity;
use super::refusal::{Refusal, require};
use super::revocation::{authority_key_id, subject_key_id};
use super::{CertificateId, RevocationLists, Trusted, signature};
use crate::certificates;
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::X509Certificate;

/// Bounds the work for a chain from a peer that has not authenticated.
const MAX_ISSUERS_TRIED: usize = 64;

pub(super) struct Ancestry<'a> {
    pub trusted: Option<&'a Trusted>,
    pub revoked: &'a RevocationLists,
    /// The CAs that come with the certificate.
    pub sent: &'a [CertificateDer<'a>],
    pub now: UnixTime,
}

/// The certificates whose revocation ends a connection. The default has none.
#[derive(Debug, Default)]
pub struct Lineage {
    pub(super) ids: Vec<CertificateId>,
    /// The certificates whose issuer is unknown. A later trust store may continue the lineage from them.
    loose_ends: Vec<CertificateDer<'static>>,
}

impl Lineage {
    pub(super) fn append(&mut self, other: Self) {
        self.ids.extend(other.ids);
        self.loose_ends.extend(other.loose_ends);
        self.loose_ends.dedup();
    }
}

/// The result of a walk upwards that has met no revocation.
#[derive(Default)]
struct Branch {
    lineage: Lineage,
    /// The walk has reached a root, or a CA that has a list. Only such a branch outweighs a revoked one.
    is_confirmed: bool,
    /// False if the walk has only led in a circle.
    has_end: bool,
}

impl<'a> Ancestry<'a> {
    /// Returns `certificate` and the intermediate CAs above it, or nothing if there are no lists.
    pub fn check(&self, certificate: &X509Certificate<'_>) -> Result<Lineage, Refusal> {
        if self.revoked.is_empty() {
            return Ok(Lineage::default());
        }
        self.ascend(certificate, &[], &mut 0).map(|branch| branch.lineage)
    }

    /// Checks a lineage that was found with earlier stores.
    pub fn is_revoked(&self, lineage: &Lineage) -> bool {
        let mut loose_ends = lineage.loose_ends.iter().filter_map(|der| certificates::parse(der).ok());
        lineage.ids.iter().any(|id| self.revoked.contains(id))
            || loose_ends.any(|end| self.check(&end).is_err())
    }

    /// `below` has the encoded certificates that have led to this one.
    fn ascend(
        &self,
        certificate: &X509Certificate<'_>,
        below: &[&[u8]],
        tried: &mut usize,
    ) -> Result<Branch, Refusal> {
        // Two CAs can have signed each other.
        if below.contains(&certificate.as_raw()) {
            return Ok(Branch::default());
        }
        self.revoked.check(certificate)?;
        let id = CertificateId::of(certificate);
        let issuers = self.issuers_of(certificate, tried)?;
        let mut branch = Branch { has_end: true, ..Branch::default() };
        if issuers.is_empty() {
            branch.lineage.loose_ends.push(certificate.as_raw().to_vec().into());
        } else if issuers.iter().any(is_root) {
            branch.is_confirmed = true;
        } else {
            let path = [below, &[certificate.as_raw()]].concat();
            branch = self.choose_among(&issuers, &path, tried)?;
        }
        branch.is_confirmed |= branch.has_end && !is_self_issued(certificate) && self.revoked.covers(&id);
        branch.lineage.ids.push(id);
        Ok(branch)
    }

    /// A CA has several certificates after it was certified again, or by a second CA.
    fn choose_among(
        &self,
        issuers: &[X509Certificate<'_>],
        below: &[&[u8]],
        tried: &mut usize,
    ) -> Result<Branch, Refusal> {
        let mut unconfirmed = Branch::default();
        let mut refusal = None;
        for issuer in issuers {
            // A list omits the certificates that have expired.
            let can_be_listed = check_validity(issuer, self.now).is_ok();
            match self.ascend(issuer, below, tried) {
                Ok(branch) if branch.is_confirmed && can_be_listed => return Ok(branch),
                Ok(branch) => {
                    unconfirmed.has_end |= branch.has_end;
                    unconfirmed.lineage.append(branch.lineage);
                }
                Err(cause) => refusal = refusal.or(Some(cause)),
            }
        }
        refusal.map_or(Ok(unconfirmed), Err)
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

/// A CA that signs its new key with the former one also issues a certificate to itself, which is no root.
pub(super) fn is_root(certificate: &X509Certificate<'_>) -> bool {
    if !is_self_issued(certificate) {
        return false;
    }
    // Many roots have signed themselves with SHA-1, which cannot be verified here.
    let looks_self_signed = match subject_key_id(certificate).zip(authority_key_id(certificate.extensions()))
    {
        Some((own, signer)) => own == signer,
        None => !signature::is_supported(certificate),
    };
    looks_self_signed || signature::check(certificate, certificate).is_ok()
}
