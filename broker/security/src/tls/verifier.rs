//! Verifies the peer's certificate.
//!
//! Chains are verified by webpki, which follows the rules for the public web. Java accepts three more cases,
//! and common instructions for Kafka produce all of them:
//! - The peer's own certificate is in the trust store, as with a self-signed one.
//! - The certificate has X.509 version 1, as `openssl x509 -req` writes it. A trusted CA must have signed it
//!   directly, and it cannot act as a CA itself.
//! - The certificate has no DNS names, so its common name is compared with the host name.

use super::{ClientAuth, TlsSettings};
use crate::certificates::{self, alternative_names};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::prelude::{GeneralName, X509Certificate, X509Version};

#[derive(Debug)]
pub(super) struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    /// The subjects of `trusted`, by which a client selects its certificate.
    subjects: Vec<DistinguishedName>,
    /// `None` if none of `trusted` is a CA.
    clients: Option<Arc<dyn ClientCertVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
    requires_client_certificate: bool,
    verifies_host_name: bool,
    name_for_addresses: Option<ServerName<'static>>,
}

impl Verifier {
    pub(super) fn new(trusted: Vec<CertificateDer<'static>>, settings: &TlsSettings) -> Self {
        let mut roots = RootCertStore::empty();
        // webpki lets any root issue certificates, so the holder of a trusted leaf could impersonate anyone.
        let authorities =
            trusted.iter().filter(|der| parse(der).is_ok_and(|certificate| is_authority(&certificate)));
        roots.add_parsable_certificates(authorities.cloned());
        let roots = Arc::new(roots);
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), settings.provider.clone());
        let subjects =
            trusted.iter().filter_map(|der| Some(parse(der).ok()?.subject().as_raw().to_vec().into()));
        Self {
            subjects: subjects.collect(),
            trusted,
            roots,
            clients: clients.build().ok(),
            algorithms: settings.provider.signature_verification_algorithms,
            requires_client_certificate: true,
            verifies_host_name: settings.verifies_host_name,
            name_for_addresses: settings.name_for_addresses.clone(),
        }
    }

    pub(super) fn with_client_auth(self, client_auth: ClientAuth) -> Self {
        Self { requires_client_certificate: client_auth == ClientAuth::Required, ..self }
    }

    /// Whether `leaf` is trusted without a chain. If so, it must be valid at `now`.
    fn trusts_directly(&self, leaf: &CertificateDer<'_>, now: UnixTime) -> Result<bool, Error> {
        let certificate = parse(leaf)?;
        if !self.trusted.iter().any(|trusted| trusted == leaf) {
            if certificate.version() != X509Version::V1 {
                return Ok(false);
            }
            let mut authorities = self.trusted.iter().filter_map(|der| parse(der).ok());
            if !authorities.any(|authority| has_signed_version_1(&authority, &certificate)) {
                return Err(CertificateError::UnknownIssuer.into());
            }
        }
        let validity = certificates::validity(&certificate);
        match SystemTime::UNIX_EPOCH + Duration::from_secs(now.as_secs()) {
            now if now < validity.not_before => Err(CertificateError::NotValidYet.into()),
            now if now > validity.not_after => Err(CertificateError::Expired.into()),
            _ => Ok(true),
        }
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(leaf)?;
        if certificate.version() != X509Version::V1 {
            return rustls::crypto::verify_tls12_signature(message, leaf, signed, &self.algorithms);
        }
        let key = certificate.public_key().raw.into();
        let key = webpki::RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
        if algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(leaf)?;
        verify_tls13_signature_with_raw_key(
            message,
            &certificate.public_key().raw.into(),
            signed,
            &self.algorithms,
        )
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    certificates::parse(der).map_err(|_| CertificateError::BadEncoding.into())
}

/// As in Java, a self-signed certificate of version 1 counts as a CA, because it cannot declare that it is one.
fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    let is_self_signed = certificate.subject().as_raw() == certificate.issuer().as_raw();
    certificate.is_ca() || (certificate.version() == X509Version::V1 && is_self_signed)
}

/// Name constraints and SHA-1 are refused here, because this path does not evaluate the former and the
/// latter can be forged.
fn has_signed_version_1(authority: &X509Certificate<'_>, leaf: &X509Certificate<'_>) -> bool {
    authority.subject().as_raw() == leaf.issuer().as_raw()
        && is_authority(authority)
        && matches!(authority.name_constraints(), Ok(None))
        && leaf.extensions().is_empty()
        && ![OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(&leaf.signature_algorithm.algorithm)
        && leaf.verify_signature(Some(authority.public_key())).is_ok()
}

fn verify_name(leaf: &CertificateDer<'_>, expected: &ServerName<'_>) -> Result<(), Error> {
    let certificate = parse(leaf)?;
    let has_dns_names =
        alternative_names(&certificate).iter().any(|name| matches!(name, GeneralName::DNSName(_)));
    match expected {
        ServerName::DnsName(host) if !has_dns_names => {
            let common_name =
                certificate.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
            if common_name.is_some_and(|pattern| matches_host(pattern, host.as_ref())) {
                Ok(())
            } else {
                Err(CertificateError::NotValidForName.into())
            }
        }
        _ if certificate.version() == X509Version::V1 => Err(CertificateError::NotValidForName.into()),
        _ => verify_server_name(&ParsedCertificate::try_from(leaf)?, expected),
    }
}

fn matches_host(pattern: &str, host: &str) -> bool {
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, parent))) => domain.contains('.') && domain.eq_ignore_ascii_case(parent),
        _ => pattern.eq_ignore_ascii_case(host),
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.trusts_directly(leaf, now)? {
            let leaf = ParsedCertificate::try_from(leaf)?;
            verify_server_cert_signed_by_trust_anchor(
                &leaf,
                &self.roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
        }
        if self.verifies_host_name {
            let alternative =
                self.name_for_addresses.as_ref().filter(|_| matches!(name, ServerName::IpAddress(_)));
            verify_name(leaf, name)
                .or_else(|error| alternative.map_or(Err(error), |name| verify_name(leaf, name)))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls13(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_client_certificate
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.trusts_directly(leaf, now)? {
            return Ok(ClientCertVerified::assertion());
        }
        self.clients.as_ref().ok_or(CertificateError::UnknownIssuer)?.verify_client_cert(
            leaf,
            intermediates,
            now,
        )
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls13(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
