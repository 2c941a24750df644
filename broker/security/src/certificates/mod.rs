//! Issues and inspects X.509 certificates.

mod authority;
mod distinguished_name;

pub use authority::{CertificateAuthority, IssuedCertificate, LeafRequest, Usage};
pub(crate) use distinguished_name::{rfc2253, text};

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};
use x509_parser::prelude::{ASN1Time, FromDer, GeneralName, X509Certificate};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    #[error("no PEM certificate was found")]
    Missing,
    #[error("a certificate is malformed or incomplete: {0}")]
    Malformed(String),
    #[error("the CA's private key is not an unencrypted PKCS#8 key in PEM format")]
    UnsupportedKey,
    #[error("the private key does not belong to the certificate")]
    KeyMismatch,
    #[error("the certificate of {0} is not a CA certificate")]
    NotAnAuthority(String),
    #[error("cannot issue the certificate: {0}")]
    Issue(String),
}

/// The period in which a certificate is valid. Certificates store it in whole seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    pub not_before: SystemTime,
    pub not_after: SystemTime,
}

impl Validity {
    /// How much earlier than its issue a certificate becomes valid, for peers whose clocks are behind.
    pub const CLOCK_SKEW: Duration = Duration::from_secs(300);

    /// A period that ends `lifetime` after `now`.
    #[must_use]
    pub fn starting(now: SystemTime, lifetime: Duration) -> Self {
        Self { not_before: now - Self::CLOCK_SKEW, not_after: now + lifetime }
    }

    #[must_use]
    pub fn contains(&self, time: SystemTime) -> bool {
        (self.not_before..=self.not_after).contains(&time)
    }
}

/// The public facts of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The distinguished name as Java prints it (RFC 2253), such as `CN=alice,O=Example`.
    pub subject: String,
    /// The issuer's name, in the format of `subject`.
    pub issuer: String,
    /// The DNS names and IP addresses among the subject alternative names.
    pub names: Vec<String>,
    pub validity: Validity,
    pub is_authority: bool,
    /// The SHA-256 digest of the certificate in lower-case hexadecimal.
    pub fingerprint: String,
}

impl CertificateInfo {
    pub fn from_der(der: &[u8]) -> Result<Self, CertificateError> {
        let certificate = parse(der)?;
        Ok(Self {
            subject: rfc2253(certificate.subject()),
            issuer: rfc2253(certificate.issuer()),
            names: alternative_names(&certificate).iter().filter_map(host_name).collect(),
            validity: validity(&certificate),
            is_authority: certificate.is_ca(),
            fingerprint: hex(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, der).as_ref()),
        })
    }

    /// Describes the first certificate in `pem`, which is the leaf of a chain.
    pub fn from_pem(pem: &[u8]) -> Result<Self, CertificateError> {
        Self::from_der(&decode_pem(pem)?[0])
    }

    /// Describes every certificate of a chain or bundle. The result is never empty.
    pub fn all_from_pem(pem: &[u8]) -> Result<Vec<Self>, CertificateError> {
        decode_pem(pem)?.iter().map(|der| Self::from_der(der)).collect()
    }
}

/// The certificates in `pem`, of which there is at least one. Other sections are skipped.
pub(crate) fn decode_pem(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    // The parser's own message may quote a line of a private key.
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(pem)
        .collect::<Result<_, _>>()
        .map_err(|_| CertificateError::Malformed("invalid PEM".to_owned()))?;
    if certificates.is_empty() { Err(CertificateError::Missing) } else { Ok(certificates) }
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        Ok(_) => Err(CertificateError::Malformed("trailing bytes".to_owned())),
        Err(error) => Err(CertificateError::Malformed(error.to_string())),
    }
}

pub(crate) fn validity(certificate: &X509Certificate<'_>) -> Validity {
    let time =
        |time: ASN1Time| SystemTime::UNIX_EPOCH + Duration::from_secs(time.timestamp().max(0).unsigned_abs());
    let period = certificate.validity();
    Validity { not_before: time(period.not_before), not_after: time(period.not_after) }
}

pub(crate) fn alternative_names<'a>(certificate: &'a X509Certificate<'a>) -> &'a [GeneralName<'a>] {
    certificate.subject_alternative_name().ok().flatten().map_or(&[], |names| &names.value.general_names)
}

pub(crate) fn host_name(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(octets) => <[u8; 4]>::try_from(octets)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from))
            .map(|address| address.to_string())
            .ok(),
        _ => None,
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
