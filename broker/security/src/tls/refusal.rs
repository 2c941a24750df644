//! Says in words which certificate is refused, and why.

use crate::certificates::{self, rfc2253};
use rustls::{CertificateError, Error, OtherError};
use std::fmt;
use std::sync::Arc;
use x509_parser::prelude::{X509Certificate, X509Name};

pub(super) const SUPPORTED_KEYS: &str = "RSA with 2048 to 8192 bits, ECDSA P-256, P-384 or P-521, or Ed25519";
/// A peer chooses its names before it has authenticated, so messages quote only this much of one.
const NAME_BYTES: usize = 200;

#[derive(Clone, thiserror::Error)]
#[error("{0}")]
pub(super) struct Refusal(String);

/// rustls prints the errors of a verifier with `Debug`.
impl fmt::Debug for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl Refusal {
    /// `predicate` continues a sentence that begins with the certificate's subject.
    pub fn of(certificate: &X509Certificate<'_>, predicate: impl fmt::Display) -> Self {
        Self(format!("{} {predicate}", quote(certificate.subject())))
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

pub(super) fn require(
    holds: bool,
    certificate: &X509Certificate<'_>,
    otherwise: &str,
) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err(Refusal::of(certificate, otherwise)) }
}

pub(super) fn quote(name: &X509Name<'_>) -> String {
    let name = rfc2253(name).replace(char::is_control, "?");
    format!("'{}'", &name[..name.floor_char_boundary(NAME_BYTES)])
}

pub(super) fn name_of(der: &[u8]) -> String {
    certificates::parse(der).map(|certificate| quote(certificate.subject())).unwrap_or_default()
}

/// The message of a failed handshake.
#[must_use]
pub fn explain(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(CertificateError::Other(cause)) => {
            format!("invalid peer certificate: {cause}")
        }
        Error::InvalidCertificate(CertificateError::BadEncoding) => {
            "invalid peer certificate: it is malformed".to_owned()
        }
        other => other.to_string(),
    }
}
