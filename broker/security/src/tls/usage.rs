//! Checks whether the extensions of a certificate allow its role in a handshake.

use super::refusal::{Refusal, require};
use x509_parser::prelude::{ParsedExtension, X509Certificate};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Server,
    Client,
}

impl Role {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Client => "client",
        }
    }
}

/// Every cipher suite has forward secrecy, so both roles sign and neither decrypts.
pub(super) fn check_leaf(leaf: &X509Certificate<'_>, role: Role) -> Result<(), Refusal> {
    let may_sign =
        leaf.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.digital_signature()));
    require(may_sign, leaf, "lacks the key usage digitalSignature")?;
    let has_type = leaf.extensions().iter().all(|extension| match (extension.parsed_extension(), role) {
        (ParsedExtension::NSCertType(types), Role::Server) => types.ssl_server(),
        (ParsedExtension::NSCertType(types), Role::Client) => types.ssl_client(),
        _ => true,
    });
    require(has_type, leaf, &format!("lacks the Netscape certificate type {}", role.name()))?;
    check_extended(leaf, role)
}

pub(super) fn check_extended(certificate: &X509Certificate<'_>, role: Role) -> Result<(), Refusal> {
    let usage = certificate.extended_key_usage().map_err(|_| Refusal::of(certificate, "is malformed"))?;
    let is_allowed = usage.is_none_or(|usage| match role {
        Role::Server => usage.value.any || usage.value.server_auth,
        Role::Client => usage.value.any || usage.value.client_auth,
    });
    require(is_allowed, certificate, &format!("lacks the extended key usage {}Auth", role.name()))
}

pub(super) fn may_sign_certificates(certificate: &X509Certificate<'_>) -> bool {
    certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}
