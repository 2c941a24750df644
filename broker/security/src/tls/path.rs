//! Validates a certification path by RFC 5280, section 6, where the stricter rules of the public web refuse it.
//!
//! As in Java, a leaf may have version 1 or be marked as a CA, and a chain may have `anyExtendedKeyUsage`,
//! critical certificate policies and constraints on directory names. Any policy is acceptable, so the extensions
//! that demand a particular one are refused if they are critical.

use super::ber::Value;
use super::name_constraints;
use super::refusal::{Refusal, SUPPORTED_KEYS, quote};
use crate::certificates;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use x509_parser::oid_registry as oid;
use x509_parser::prelude::{ParsedExtension, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

/// Bound the work for a chain from a peer that has not authenticated.
const MAX_PATH_LENGTH: usize = 8;
const MAX_ISSUERS_TRIED: usize = 24;

pub(super) type Algorithm = &'static dyn SignatureVerificationAlgorithm;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Server,
    Client,
}

/// The inputs of the search for a path from one leaf to a trusted CA.
pub(super) struct Search<'a> {
    /// Each trusted certificate, after its encoded subject.
    pub trusted: &'a [(Vec<u8>, CertificateDer<'static>)],
    pub intermediates: &'a [CertificateDer<'a>],
    pub algorithms: &'a [Algorithm],
    pub role: Role,
    pub now: UnixTime,
}

impl Search<'_> {
    pub fn verify(&self, leaf: &X509Certificate<'_>) -> Result<(), Refusal> {
        self.check(leaf)?;
        let may_sign =
            leaf.key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.digital_signature()));
        require(may_sign, leaf, "lacks the key usage digitalSignature")?;
        self.extend(&[leaf], &mut 0)
    }

    /// Succeeds if `path`, which begins with the leaf, can be continued to a trusted CA.
    fn extend(&self, path: &[&X509Certificate<'_>], tried: &mut usize) -> Result<(), Refusal> {
        let last = path[path.len() - 1];
        let wanted = last.issuer().as_raw();
        let trusted =
            self.trusted.iter().filter(|(subject, _)| subject == wanted).map(|(_, der)| (der, true));
        let mut refusal = None;
        for (der, is_trusted) in trusted.chain(self.intermediates.iter().map(|der| (der, false))) {
            let Ok(issuer) = certificates::parse(der) else { continue };
            if issuer.subject().as_raw() != wanted
                || path.iter().any(|known| known.as_raw() == issuer.as_raw())
            {
                continue;
            }
            *tried += 1;
            require(
                *tried <= MAX_ISSUERS_TRIED && path.len() < MAX_PATH_LENGTH,
                path[0],
                "has too long a chain",
            )?;
            let mut checked =
                self.check_signature(last, &issuer).and_then(|()| check_issuer(&issuer, is_trusted, path));
            if checked.is_ok() && !is_trusted {
                checked = self.check(&issuer).and_then(|()| self.extend(&[path, &[&issuer]].concat(), tried));
            }
            match checked {
                Ok(()) => return Ok(()),
                Err(cause) => refusal = refusal.or(Some(cause)),
            }
        }
        Err(refusal.unwrap_or_else(|| {
            let issuer = quote(last.issuer());
            Refusal::of(
                path[0],
                format!("has the CA {issuer}, which is not in the trust store (ssl.truststore.location)"),
            )
        }))
    }

    /// Checks what must hold for every certificate below the trusted one.
    fn check(&self, certificate: &X509Certificate<'_>) -> Result<(), Refusal> {
        use ParsedExtension as Extension;
        check_validity(certificate, self.now)?;
        let is_well_formed = certificate.extensions_map().is_ok()
            && (certificate.version() == X509Version::V3 || certificate.extensions().is_empty())
            && certificate.signature_algorithm == certificate.tbs_certificate.signature
            && certificate.extended_key_usage().is_ok()
            && certificate.subject_alternative_name().is_ok();
        require(is_well_formed, certificate, "is malformed")?;
        certificate.extensions().iter().try_for_each(|extension| {
            match (extension.parsed_extension(), self.role) {
                (Extension::ExtendedKeyUsage(usage), Role::Server) => require(
                    usage.any || usage.server_auth,
                    certificate,
                    "lacks the extended key usage serverAuth",
                ),
                (Extension::ExtendedKeyUsage(usage), Role::Client) => require(
                    usage.any || usage.client_auth,
                    certificate,
                    "lacks the extended key usage clientAuth",
                ),
                (
                    Extension::BasicConstraints(_)
                    | Extension::KeyUsage(_)
                    | Extension::SubjectAlternativeName(_)
                    | Extension::NameConstraints(_)
                    | Extension::CertificatePolicies(_),
                    _,
                ) => Ok(()),
                _ => require(
                    !extension.critical,
                    certificate,
                    &format!("has the unsupported critical extension {}", extension.oid),
                ),
            }
        })
    }

    fn check_signature(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
    ) -> Result<(), Refusal> {
        check_key(issuer)?;
        let used = &certificate.signature_algorithm.algorithm;
        let is_used = |algorithm: &&Algorithm| {
            Value::parse(&algorithm.signature_alg_id()).is_some_and(|id| id.content == used.as_bytes())
        };
        let algorithms: Vec<_> = self.algorithms.iter().filter(is_used).copied().collect();
        if has_signed(
            issuer,
            &algorithms,
            certificate.tbs_certificate.as_ref(),
            &certificate.signature_value.data,
        ) {
            return Ok(());
        }
        let issuer = quote(issuer.subject());
        let predicate = match &*used.to_id_string() {
            "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.3.14.3.2.29" => {
                "is signed with SHA-1, which can be forged".to_owned()
            }
            other if algorithms.is_empty() => format!("is signed with the unsupported algorithm {other}"),
            _ if *used == oid::OID_PKCS1_RSASSAPSS => {
                format!(
                    "has an RSA-PSS signature whose salt is not as long as its digest, or that is not from {issuer}"
                )
            }
            _ => format!(
                "was not signed by the key of {issuer}; check ssl.truststore.location for another CA of that name"
            ),
        };
        Err(Refusal::of(certificate, predicate))
    }
}

/// Checks that `issuer` may vouch for the certificates `below` it, of which the first is the leaf.
fn check_issuer(
    issuer: &X509Certificate<'_>,
    is_trusted: bool,
    below: &[&X509Certificate<'_>],
) -> Result<(), Refusal> {
    let leaf = quote(below[0].subject());
    let allow =
        |holds, cause: &str| require(holds, issuer, &format!("cannot vouch for {leaf}, because {cause}"));
    allow(if is_trusted { is_authority(issuer) } else { issuer.is_ca() }, "it is not a CA")?;
    allow(is_trusted || may_sign_certificates(issuer), "it lacks the key usage keyCertSign")?;
    let limit = issuer.basic_constraints().ok().flatten().and_then(|it| it.value.path_len_constraint);
    allow(limit.is_none_or(|limit| below.len() - 1 <= limit as usize), "the chain exceeds its path length")?;
    let are_permitted = issuer.name_constraints().is_ok_and(|constraints| {
        constraints
            .is_none_or(|it| below.iter().all(|certificate| name_constraints::permit(it.value, certificate)))
    });
    allow(are_permitted, "of its name constraints")
}

fn require(holds: bool, certificate: &X509Certificate<'_>, otherwise: &str) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err(Refusal::of(certificate, otherwise)) }
}

/// As in Java, a trusted self-signed certificate of version 1 is a CA, because it cannot declare that it is one.
pub(super) fn is_authority(trusted: &X509Certificate<'_>) -> bool {
    let is_self_signed = trusted.subject().as_raw() == trusted.issuer().as_raw();
    trusted.is_ca() || (trusted.version() == X509Version::V1 && is_self_signed)
}

pub(super) fn may_sign_certificates(certificate: &X509Certificate<'_>) -> bool {
    certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

pub(super) fn check_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Refusal> {
    let (from, until) = (certificate.validity().not_before, certificate.validity().not_after);
    match now.as_secs().cast_signed() {
        now if now < from.timestamp() => Err(Refusal::of(certificate, format!("is not valid before {from}"))),
        now if now > until.timestamp() => Err(Refusal::of(certificate, format!("expired on {until}"))),
        _ => Ok(()),
    }
}

/// Names an unsupported key as the cause, which would otherwise appear as a wrong signature.
pub(super) fn check_key(certificate: &X509Certificate<'_>) -> Result<(), Refusal> {
    let key = certificate.public_key();
    let curve = key.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
    let is_supported = match key.parsed() {
        Ok(PublicKey::RSA(key)) => (256..=1025).contains(&key.modulus.len()),
        Ok(PublicKey::EC(_)) => curve
            .is_some_and(|it| [oid::OID_EC_P256, oid::OID_NIST_EC_P384, oid::OID_NIST_EC_P521].contains(&it)),
        _ => key.algorithm.algorithm == oid::OID_SIG_ED25519,
    };
    require(is_supported, certificate, &format!("has a key that is not {SUPPORTED_KEYS}"))
}

pub(super) fn has_signed(
    signer: &X509Certificate<'_>,
    algorithms: &[Algorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    webpki::RawPublicKeyEntity::try_from(&signer.public_key().raw.into())
        .is_ok_and(|key| algorithms.iter().any(|it| key.verify_signature(*it, message, signature).is_ok()))
}
