//! Verifies the peer's certificate.
//!
//! Chains are verified by webpki, which follows the rules for the public web. Those that it refuses are passed to
//! [`super::path`], which accepts what Java does and explains the rest. Common instructions for Kafka need two
//! more of Java's rules:
//! - The peer's own certificate may be in the trust store, as with a self-signed one.
//! - If the certificate has no DNS names, its common name is compared with the host name.

use super::path::{self, Role, Search};
use super::refusal::Refusal;
use super::{ClientAuth, TlsSettings};
use crate::certificates::{self, alternative_names};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, IpAddr, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};
use x509_parser::prelude::{GeneralName, X509Certificate};

/// Java refuses a handshake message above 32 KiB, and the list's length field overflows at 64 KiB.
const HINT_BYTES: usize = 30 << 10;

#[derive(Debug)]
pub(super) struct Verifier {
    /// Each trusted certificate, after its encoded subject.
    trusted: Vec<(Vec<u8>, CertificateDer<'static>)>,
    roots: RootCertStore,
    /// The subjects of `trusted`, by which a client selects its certificate. Without any, it may send any.
    subjects: Vec<DistinguishedName>,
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
            trusted.iter().filter(|der| parse(der).is_ok_and(|certificate| path::is_authority(&certificate)));
        roots.add_parsable_certificates(authorities.cloned());
        let subject = |der: &CertificateDer<'_>| Some(parse(der).ok()?.subject().as_raw().to_vec());
        let trusted: Vec<_> = trusted.into_iter().filter_map(|der| Some((subject(&der)?, der))).collect();
        let hints_fit = trusted.iter().map(|(subject, _)| 2 + subject.len()).sum::<usize>() <= HINT_BYTES;
        Self {
            subjects: trusted
                .iter()
                .filter(|_| hints_fit)
                .map(|(subject, _)| subject.clone().into())
                .collect(),
            trusted,
            roots,
            algorithms: settings.provider.signature_verification_algorithms,
            requires_client_certificate: true,
            verifies_host_name: settings.verifies_host_name,
            name_for_addresses: settings.name_for_addresses.clone(),
        }
    }

    pub(super) fn with_client_auth(self, client_auth: ClientAuth) -> Self {
        Self { requires_client_certificate: client_auth == ClientAuth::Required, ..self }
    }

    fn verify_chain(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.trusted.iter().any(|(_, trusted)| trusted == leaf) {
            return Ok(path::check_validity(&parse(leaf)?, now)?);
        }
        let usage = if role == Role::Server { KeyUsage::server_auth() } else { KeyUsage::client_auth() };
        let (algorithms, roots) = (self.algorithms.all, &self.roots.roots);
        let is_valid_on_the_web = EndEntityCert::try_from(leaf).is_ok_and(|leaf| {
            leaf.verify_for_usage(algorithms, roots, intermediates, now, usage, None, Some(&check_key_usages))
                .is_ok()
        });
        if !is_valid_on_the_web {
            Search { trusted: &self.trusted, intermediates, algorithms, role, now }.verify(&parse(leaf)?)?;
        }
        Ok(())
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(leaf)?;
        let scheme = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        if scheme.is_some_and(|(_, algorithms)| {
            path::has_signed(&certificate, algorithms, message, signed.signature())
        }) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(bad_signature(&certificate))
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
        .map_err(|_| bad_signature(&certificate))
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    certificates::parse(der).map_err(|_| CertificateError::BadEncoding.into())
}

/// webpki leaves out RFC 5280, section 6.1.4 (n).
fn check_key_usages(path: &VerifiedPath<'_>) -> Result<(), webpki::Error> {
    let may_sign = |der: &CertificateDer<'_>| parse(der).is_ok_and(|it| path::may_sign_certificates(&it));
    let are_allowed = path.intermediate_certificates().all(|issuer| may_sign(&issuer.der()));
    if are_allowed { Ok(()) } else { Err(webpki::Error::EndEntityUsedAsCa) }
}

fn bad_signature(leaf: &X509Certificate<'_>) -> Error {
    let other_key = || Refusal::of(leaf, "does not belong to the key that signed the handshake");
    path::check_key(leaf).err().unwrap_or_else(other_key).into()
}

fn verify_name(leaf: &CertificateDer<'_>, expected: &ServerName<'_>) -> Result<(), Error> {
    let certificate = parse(leaf)?;
    let mut names = alternative_names(&certificate).to_vec();
    if !names.iter().any(|name| matches!(name, GeneralName::DNSName(_))) {
        let common_name = certificate.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        names.extend(common_name.map(GeneralName::DNSName));
    }
    let matches = names.iter().any(|name| match (name, expected) {
        (GeneralName::DNSName(pattern), ServerName::DnsName(host)) => {
            matches_host(pattern, host.as_ref().trim_end_matches('.'))
        }
        (GeneralName::IPAddress(octets), ServerName::IpAddress(IpAddr::V4(address))) => {
            *octets == address.as_ref()
        }
        (GeneralName::IPAddress(octets), ServerName::IpAddress(IpAddr::V6(address))) => {
            *octets == address.as_ref()
        }
        _ => false,
    });
    if matches {
        return Ok(());
    }
    let listed: Vec<_> = names.iter().filter_map(certificates::host_name).take(10).collect();
    Err(Refusal::of(
        &certificate,
        format!("is not valid for name {:?}, but for {listed:?}", expected.to_str()),
    )
    .into())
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
        self.verify_chain(leaf, intermediates, Role::Server, now)?;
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
        self.verify_chain(leaf, intermediates, Role::Client, now).map(|()| ClientCertVerified::assertion())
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
