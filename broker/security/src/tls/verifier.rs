//! Verifies the peer's certificate for rustls: its chain, its host name, and its signature of the handshake.

use super::ancestry::{Ancestry, Lineage};
use super::path::Search;
use super::refusal::Refusal;
use super::usage::Role;
use super::{ClientAuth, RevocationLists, TlsSettings, Trusted, names, signature};
use crate::certificates;
use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::collections::BTreeSet;
use x509_parser::prelude::X509Certificate;

/// The SHA-256 digest of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint([u8; SHA256_OUTPUT_LEN]);

impl Fingerprint {
    #[must_use]
    pub fn of(der: &[u8]) -> Self {
        let mut bytes = [0; SHA256_OUTPUT_LEN];
        bytes.copy_from_slice(digest(&SHA256, der).as_ref());
        Self(bytes)
    }
}

/// The certificates of the other nodes, which a former trust store still admits after their CA was removed.
#[derive(Debug, Clone)]
pub struct KnownPeers {
    pub certificates: BTreeSet<Fingerprint>,
    pub trusted: Trusted,
}

#[derive(Debug)]
pub struct Verifier {
    trusted: Trusted,
    revoked: RevocationLists,
    peers: Option<KnownPeers>,
    algorithms: WebPkiSupportedAlgorithms,
    requires_client_certificate: bool,
    verifies_host_name: bool,
    name_for_addresses: Option<ServerName<'static>>,
}

impl Verifier {
    pub(super) fn new(trusted: Trusted, revoked: RevocationLists, settings: &TlsSettings) -> Self {
        Self {
            trusted,
            revoked,
            peers: None,
            algorithms: settings.provider.signature_verification_algorithms,
            requires_client_certificate: true,
            verifies_host_name: settings.verifies_host_name,
            name_for_addresses: settings.name_for_addresses.clone(),
        }
    }

    pub(super) fn for_clients(self, client_auth: ClientAuth, peers: Option<KnownPeers>) -> Self {
        Self { requires_client_certificate: client_auth == ClientAuth::Required, peers, ..self }
    }

    #[must_use]
    pub fn has_revocation_lists(&self) -> bool {
        !self.revoked.is_empty()
    }

    /// True if a client that an earlier verifier has admitted is revoked now.
    #[must_use]
    pub fn is_revoked(&self, lineage: &Lineage, now: UnixTime) -> bool {
        Ancestry { trusted: Some(&self.trusted), revoked: &self.revoked, sent: &[], now }.is_revoked(lineage)
    }

    pub fn verify_client(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Lineage, Error> {
        Ok(self.find_path(&parse(leaf)?, intermediates, Role::Client, now)?)
    }

    pub(super) fn find_path(
        &self,
        leaf: &X509Certificate<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<Lineage, Refusal> {
        let search =
            |trusted| Search { trusted, revoked: &self.revoked, intermediates, role, now }.verify(leaf);
        search(&self.trusted).or_else(|refusal| match &self.peers {
            Some(peers) if peers.certificates.contains(&Fingerprint::of(leaf.as_raw())) => {
                // The new trust store may have the CA that shows a revocation.
                Ancestry { trusted: Some(&self.trusted), revoked: &self.revoked, sent: intermediates, now }
                    .check(leaf)?;
                search(&peers.trusted)
            }
            _ => Err(refusal),
        })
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
            signature::has_signed(&certificate, algorithms, message, signed.signature())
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

fn bad_signature(leaf: &X509Certificate<'_>) -> Error {
    let other_key = || Refusal::of(leaf, "does not belong to the key that signed the handshake");
    signature::check_key(leaf).err().unwrap_or_else(other_key).into()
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
        let leaf = parse(leaf)?;
        self.find_path(&leaf, intermediates, Role::Server, now)?;
        if self.verifies_host_name {
            let alternative =
                self.name_for_addresses.as_ref().filter(|_| matches!(name, ServerName::IpAddress(_)));
            names::check_host(&leaf, name)
                .or_else(|error| alternative.map_or(Err(error), |name| names::check_host(&leaf, name)))?;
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
        self.trusted.hints()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify_client(leaf, intermediates, now).map(|_| ClientCertVerified::assertion())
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
