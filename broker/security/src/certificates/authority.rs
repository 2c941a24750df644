//! A certificate authority (CA). The keys that it generates are ECDSA P-256 keys in PKCS#8 format.

use super::{CertificateError, CertificateInfo, Validity, decode_pem, parse};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};
use std::fmt;
use std::time::SystemTime;

/// The side of a TLS connection that a certificate may authenticate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    Server,
    Client,
    /// Brokers need both, because they also connect to each other.
    ServerAndClient,
}

/// The content of a certificate to issue. Its subject is `CN=<common_name>[,O=<organization>]`.
#[derive(Debug, Clone, Copy)]
pub struct LeafRequest<'a> {
    pub common_name: &'a str,
    pub organization: Option<&'a str>,
    /// DNS names, which may begin with `*.`, and IP addresses.
    pub names: &'a [String],
    pub usage: Usage,
    pub validity: Validity,
}

/// A certificate and its private key.
#[derive(Clone, PartialEq, Eq)]
pub struct IssuedCertificate {
    pub certificate_pem: String,
    pub key_pem: String,
}

impl fmt::Debug for IssuedCertificate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("IssuedCertificate").finish_non_exhaustive()
    }
}

pub struct CertificateAuthority {
    issuer: Issuer<'static, KeyPair>,
    certificate_pem: String,
    info: CertificateInfo,
}

impl fmt::Debug for CertificateAuthority {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("CertificateAuthority").field(&self.info.subject).finish()
    }
}

impl CertificateAuthority {
    /// Creates a self-signed CA with a new key.
    pub fn generate(common_name: &str, validity: Validity) -> Result<Self, CertificateError> {
        let mut parameters = parameters(common_name, None, &[], validity)?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        Self::from_pem(parameters.self_signed(&key)?.pem().as_bytes(), key.serialize_pem().as_bytes())
    }

    /// Loads a CA from the first certificate in `certificate_pem` and its unencrypted PKCS#8 key.
    pub fn from_pem(certificate_pem: &[u8], key_pem: &[u8]) -> Result<Self, CertificateError> {
        let der = decode_pem(certificate_pem)?.swap_remove(0);
        let info = CertificateInfo::from_der(&der)?;
        if !info.is_authority {
            return Err(CertificateError::NotAnAuthority(info.subject));
        }
        let key = KeyPair::from_pem(&String::from_utf8_lossy(key_pem))
            .map_err(|_| CertificateError::UnsupportedKey)?;
        if *parse(&der)?.public_key().subject_public_key.data != *key.public_key_raw() {
            return Err(CertificateError::KeyMismatch);
        }
        let certificate_pem = String::from_utf8_lossy(certificate_pem).into_owned();
        Ok(Self { issuer: Issuer::from_ca_cert_der(&der, key)?, certificate_pem, info })
    }

    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    #[must_use]
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    #[must_use]
    pub fn info(&self) -> &CertificateInfo {
        &self.info
    }

    /// Issues a certificate for a new key.
    pub fn issue(&self, request: &LeafRequest<'_>) -> Result<IssuedCertificate, CertificateError> {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let mut parameters =
            parameters(request.common_name, request.organization, request.names, request.validity)?;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = match request.usage {
            Usage::Server => vec![ServerAuth],
            Usage::Client => vec![ClientAuth],
            Usage::ServerAndClient => vec![ServerAuth, ClientAuth],
        };
        let key = KeyPair::generate()?;
        let certificate = parameters.signed_by(&key, &self.issuer)?;
        Ok(IssuedCertificate { certificate_pem: certificate.pem(), key_pem: key.serialize_pem() })
    }

    /// Whether this CA's key signed the first certificate in `pem`.
    #[must_use]
    pub fn has_issued(&self, pem: &[u8]) -> bool {
        let verify = || {
            let (own, leaf) = (decode_pem(self.certificate_pem.as_bytes()).ok()?, decode_pem(pem).ok()?);
            parse(&leaf[0]).ok()?.verify_signature(Some(parse(&own[0]).ok()?.public_key())).ok()
        };
        verify().is_some()
    }
}

fn parameters(
    common_name: &str,
    organization: Option<&str>,
    names: &[String],
    validity: Validity,
) -> Result<CertificateParams, CertificateError> {
    let date = |time: SystemTime| {
        rcgen::date_time_ymd(1970, 1, 1) + time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
    };
    let mut parameters = CertificateParams::new(names)?;
    (parameters.not_before, parameters.not_after) = (date(validity.not_before), date(validity.not_after));
    parameters.distinguished_name = DistinguishedName::new();
    if let Some(organization) = organization {
        parameters.distinguished_name.push(DnType::OrganizationName, organization);
    }
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    Ok(parameters)
}

impl From<rcgen::Error> for CertificateError {
    fn from(error: rcgen::Error) -> Self {
        Self::Issue(error.to_string())
    }
}
