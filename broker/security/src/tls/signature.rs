//! Verifies signatures with webpki, and names the keys and algorithms that it does not support.

use super::ber::Value;
use super::refusal::{Refusal, SUPPORTED_KEYS, quote, require};
use rustls::pki_types::SignatureVerificationAlgorithm;
use std::sync::LazyLock;
use x509_parser::oid_registry::{self as oid, Oid};
use x509_parser::prelude::{CertificateRevocationList, X509Certificate};
use x509_parser::public_key::PublicKey;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// The algorithms with this identifier, of which there is one for each type of key.
fn algorithms_named(used: &Oid<'_>) -> Vec<Algorithm> {
    static ALL: LazyLock<&[Algorithm]> =
        LazyLock::new(|| rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.all);
    let is_used = |algorithm: &&Algorithm| {
        Value::parse(&algorithm.signature_alg_id()).is_some_and(|id| id.content == used.as_bytes())
    };
    ALL.iter().filter(is_used).copied().collect()
}

pub(super) fn is_supported(certificate: &X509Certificate<'_>) -> bool {
    !algorithms_named(&certificate.signature_algorithm.algorithm).is_empty()
}

pub(super) fn has_signed_list(issuer: &X509Certificate<'_>, list: &CertificateRevocationList<'_>) -> bool {
    let algorithms = algorithms_named(&list.signature_algorithm.algorithm);
    has_signed(issuer, &algorithms, list.tbs_cert_list.as_ref(), &list.signature_value.data)
}

pub(super) fn check(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> Result<(), Refusal> {
    check_key(issuer)?;
    let used = &certificate.signature_algorithm.algorithm;
    let algorithms = algorithms_named(used);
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
