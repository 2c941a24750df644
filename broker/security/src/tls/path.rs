//! Builds and validates a certification path by RFC 5280, section 6.
//!
//! The answers are Java's, which differ from those for the public web: a leaf may have version 1, be marked as a CA,
//! or be in the trust store itself. `docs/security/tls.md` lists the deliberate differences from Java.

use super::ancestry::{Ancestry, Lineage, is_root};
use super::names::{Name, is_self_issued};
use super::refusal::{Refusal, quote, require};
use super::usage::{self, Role};
use super::{CertificateId, RevocationLists, Trusted, name_constraints, policies, signature};
use crate::certificates;
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{ParsedExtension, X509Certificate, X509Version};

/// Bound the work for a chain from a peer that has not authenticated.
pub(super) const MAX_PATH_LENGTH: usize = 8;
const MAX_ISSUERS_TRIED: usize = 24;

/// The inputs of the search for a path from one leaf to a trusted CA.
pub(super) struct Search<'a> {
    pub trusted: &'a Trusted,
    pub revoked: &'a RevocationLists,
    pub intermediates: &'a [CertificateDer<'a>],
    pub role: Role,
    pub now: UnixTime,
}

type Found = Result<Lineage, Refusal>;

impl Search<'_> {
    pub fn verify(&self, leaf: &X509Certificate<'_>) -> Found {
        if self.trusted.all().any(|trusted| **trusted == *leaf.as_raw()) {
            check_validity(leaf, self.now)?;
            return self.ancestry().check(leaf);
        }
        self.check(leaf)?;
        usage::check_leaf(leaf, self.role)?;
        self.extend(&[leaf], &mut 0)
    }

    const fn ancestry(&self) -> Ancestry<'_> {
        Ancestry {
            trusted: Some(self.trusted),
            revoked: self.revoked,
            sent: self.intermediates,
            now: self.now,
        }
    }

    /// Continues `path`, which begins with the leaf, to a trusted CA.
    fn extend(&self, path: &[&X509Certificate<'_>], tried: &mut usize) -> Found {
        let last = path[path.len() - 1];
        let wanted = Name::of(last.issuer());
        let trusted = self.trusted.named(&wanted).map(|issuer| (issuer, true));
        let sent = self.intermediates.iter().filter_map(|der| certificates::parse(der).ok());
        // The trusted certificate of a CA takes the place of the one that the peer has sent.
        let is_replaced = |issuer: &X509Certificate<'_>| {
            self.trusted.named(&wanted).any(|trusted| trusted.public_key().raw == issuer.public_key().raw)
        };
        let sent = sent.filter(|issuer| Name::of(issuer.subject()) == wanted && !is_replaced(issuer));
        let mut wrong_key = None;
        let mut refusal = None;
        for (issuer, is_trusted) in trusted.chain(sent.map(|issuer| (issuer, false))) {
            if path.iter().any(|known| known.as_raw() == issuer.as_raw()) {
                continue;
            }
            *tried += 1;
            require(
                *tried <= MAX_ISSUERS_TRIED && path.len() < MAX_PATH_LENGTH,
                path[0],
                "has too long a chain",
            )?;
            if let Err(cause) = signature::check(last, &issuer) {
                wrong_key = wrong_key.or(Some(cause));
                continue;
            }
            let found = if is_trusted { self.end_at(&issuer, path) } else { self.pass(&issuer, path, tried) };
            match found {
                Ok(found) => return Ok(found),
                Err(cause) => refusal = refusal.or(Some(cause)),
            }
        }
        Err(refusal.or(wrong_key).unwrap_or_else(|| {
            let issuer = quote(last.issuer());
            Refusal::of(
                path[0],
                format!("has the CA {issuer}, which is not in the trust store (ssl.truststore.location)"),
            )
        }))
    }

    /// As in Java, the dates and the path length of a trusted CA do not matter.
    fn end_at(&self, trusted: &X509Certificate<'_>, below: &[&X509Certificate<'_>]) -> Found {
        // A certificate of version 1 cannot declare that it is a CA.
        let is_old_root = trusted.version() == X509Version::V1 && is_root(trusted);
        vouch(trusted.is_ca() || is_old_root, trusted, below, "it is not a CA")?;
        check_issuer(trusted, below, false)?;
        policies::check(below)?;
        // A trust store often has an intermediate CA beside the root that can revoke it. One walk begins below the
        // trusted CA, so that it weighs all certificates of that CA.
        let (highest, others) = below.split_last().expect("a path begins with its leaf");
        let mut lineage = self.ancestry().check(highest)?;
        lineage.ids.extend(others.iter().map(|certificate| CertificateId::of(certificate)));
        // Another certificate of the CA may have other constraints, and so cannot stand in for a revoked one.
        if !is_root(trusted) {
            lineage.append(self.ancestry().check(trusted)?);
        }
        Ok(lineage)
    }

    fn pass(&self, issuer: &X509Certificate<'_>, below: &[&X509Certificate<'_>], tried: &mut usize) -> Found {
        vouch(issuer.is_ca(), issuer, below, "it is not a CA")?;
        let constraints = issuer.basic_constraints().ok().flatten();
        let limit = constraints.and_then(|constraints| constraints.value.path_len_constraint);
        let length = below[1..].iter().filter(|certificate| !is_self_issued(certificate)).count();
        vouch(
            limit.is_none_or(|limit| length <= limit as usize),
            issuer,
            below,
            "the chain exceeds its path length",
        )?;
        self.check(issuer)?;
        usage::check_extended(issuer, self.role)?;
        let found = self.extend(&[below, &[issuer]].concat(), tried)?;
        // Name constraints take quadratic time, so they are compared only once a trusted CA vouches for them.
        check_issuer(issuer, below, true)?;
        Ok(found)
    }

    /// Checks what must hold for every certificate below the trusted one.
    fn check(&self, certificate: &X509Certificate<'_>) -> Result<(), Refusal> {
        check_validity(certificate, self.now)?;
        check_form(certificate)?;
        self.revoked.check(certificate)
    }
}

pub(super) fn check_form(certificate: &X509Certificate<'_>) -> Result<(), Refusal> {
    let is_well_formed = certificate.extensions_map().is_ok()
        && (certificate.version() == X509Version::V3 || certificate.extensions().is_empty())
        && certificate.signature_algorithm == certificate.tbs_certificate.signature
        && certificate.subject_alternative_name().is_ok();
    require(is_well_formed, certificate, "is malformed")?;
    let mut critical = certificate.extensions().iter().filter(|extension| extension.critical);
    if let Some(unknown) = critical.find(|extension| !is_enforced(extension.parsed_extension())) {
        return Err(Refusal::of(
            certificate,
            format!("has the unsupported critical extension {}", unknown.oid),
        ));
    }
    Ok(())
}

const fn is_enforced(extension: &ParsedExtension<'_>) -> bool {
    matches!(
        extension,
        ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::SubjectAlternativeName(_)
            | ParsedExtension::NameConstraints(_)
            | ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::PolicyConstraints(_)
            | ParsedExtension::PolicyMappings(_)
            | ParsedExtension::InhibitAnyPolicy(_)
    )
}

/// Checks that `issuer` may vouch for the certificates `below` it, of which the first is the leaf.
fn check_issuer(
    issuer: &X509Certificate<'_>,
    below: &[&X509Certificate<'_>],
    constrains_common_names: bool,
) -> Result<(), Refusal> {
    vouch(usage::may_sign_certificates(issuer), issuer, below, "it lacks the key usage keyCertSign")?;
    let constraints = issuer.name_constraints().map_err(|_| Refusal::of(issuer, "is malformed"))?;
    let Some(constraints) = constraints.map(|extension| extension.value) else { return Ok(()) };
    let authorities = below[1..].iter().filter(|certificate| !is_self_issued(certificate));
    let are_permitted = authorities.chain(&below[..1]).all(|certificate| {
        name_constraints::permit(constraints, certificate)
            && (!constrains_common_names || name_constraints::permit_common_name(constraints, certificate))
    });
    vouch(are_permitted, issuer, below, "of its name constraints")
}

fn vouch(
    holds: bool,
    issuer: &X509Certificate<'_>,
    below: &[&X509Certificate<'_>],
    cause: &str,
) -> Result<(), Refusal> {
    if holds {
        return Ok(());
    }
    Err(Refusal::of(issuer, format!("cannot vouch for {}, because {cause}", quote(below[0].subject()))))
}

pub(super) fn check_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Refusal> {
    let (from, until) = (certificate.validity().not_before, certificate.validity().not_after);
    match now.as_secs().cast_signed() {
        now if now < from.timestamp() => Err(Refusal::of(certificate, format!("is not valid before {from}"))),
        now if now > until.timestamp() => Err(Refusal::of(certificate, format!("expired on {until}"))),
        _ => Ok(()),
    }
}
