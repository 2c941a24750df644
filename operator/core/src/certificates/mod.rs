//! The certificate authorities of a cluster and the brokers' certificate, as they are stored in Secrets.
//!
//! The cluster CA signs for the brokers and the operator, and the clients CA for clients. Only the
//! inter-broker listener trusts the cluster CA, and it trusts nothing else, so no client certificate can act
//! as a broker. [`crate::plan`] decides when a certificate or a CA is replaced.

mod authority;
mod loss;
mod provided;
mod signer;
mod verify;

pub use authority::{Authority, CaChange, CaKind};
pub use ottla_security::certificates::{CertificateError, IssuedCertificate};
pub use signer::Signer;

use crate::cluster::Cluster;
use crate::{names, objects};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use ottla_security::certificates::{CertificateInfo, Usage};
use std::collections::{BTreeMap, BTreeSet};

/// The key of a certificate chain in a Secret.
pub const CERTIFICATE: &str = "tls.crt";
/// The key of the private key of [`CERTIFICATE`].
pub const PRIVATE_KEY: &str = "tls.key";
/// The key of the CAs that verify [`CERTIFICATE`].
pub const CA_CERTIFICATE: &str = "ca.crt";
/// The key of certificate revocation lists.
pub const REVOCATION_LISTS: &str = "ca.crl";
/// The key of the clients CAs in the brokers' Secret.
pub const CLIENTS_CA_CERTIFICATE: &str = "clients-ca.crt";

/// The observed certificates of a cluster.
#[derive(Debug, Clone, Default)]
pub struct CertificatesView {
    pub cluster_ca: Option<Authority>,
    pub clients_ca: Option<Authority>,
    /// The contents of the existing Secrets in which the user provides a CA.
    pub provided: BTreeMap<CaKind, Result<Signer, CertificateError>>,
    /// The CAs whose Secret does not have the owner that [`objects::volume_owner`] asks for, or has the label
    /// [`names::INSTANCE_LABEL`].
    pub misowned: BTreeSet<CaKind>,
    /// The data of the ConfigMap with the CAs that clients trust.
    pub published: BTreeMap<String, String>,
    /// The existing Secrets that broker pods mount, by name.
    pub mounted: BTreeMap<String, SecretView>,
    /// By broker id, the fingerprint of the certificate that the broker presented to a client of the newest
    /// cluster CA, or why that connection failed. Only ready brokers with TLS are asked.
    pub presented: BTreeMap<i32, Result<String, String>>,
}

impl CertificatesView {
    #[must_use]
    pub fn authority(&self, kind: CaKind) -> Option<&Authority> {
        match kind {
            CaKind::Cluster => self.cluster_ca.as_ref(),
            CaKind::Clients => self.clients_ca.as_ref(),
        }
    }

    /// True if the CA may be created, or take the next step of its replacement. `is_loaded` tells whether
    /// every broker uses the current state.
    pub(crate) fn can_advance(
        &self,
        cluster: &Cluster,
        kind: CaKind,
        is_loaded: bool,
        now: Timestamp,
    ) -> bool {
        let provided = self.usable(cluster, kind, now);
        match self.authority(kind) {
            Some(ca) => ca.can_advance(kind.spec(cluster), provided.ok().flatten(), is_loaded, now),
            None => provided.is_ok() && self.loss(cluster, kind, now).is_none(),
        }
    }

    /// Creates the CA, or takes the next step of its replacement. `now` is the time of the plan.
    pub fn advance(
        &self,
        cluster: &Cluster,
        kind: CaKind,
        now: Timestamp,
    ) -> Result<(Authority, CaChange), CertificateError> {
        let provided = self.usable(cluster, kind, now).ok().flatten();
        Authority::advance_to(self.authority(kind), provided, cluster, kind, now)
    }

    /// The brokers' Secret, if it holds a certificate and a key.
    #[must_use]
    pub fn of_brokers(&self, cluster: &Cluster) -> Option<(&SecretView, &CertificateInfo)> {
        let secret = self.mounted.get(&names::broker_tls(&cluster.name_any()))?;
        Some((secret, secret.certificate.as_ref()?))
    }

    /// Issues a certificate for all brokers. It is stored with the CAs that they trust, because the kubelet
    /// replaces the files of one Secret atomically.
    pub fn issue_for_brokers(
        &self,
        cluster: &Cluster,
        hosts: &BTreeSet<String>,
        now: Timestamp,
    ) -> Result<Secret, CertificateError> {
        let (Some(cluster_ca), Some(clients_ca)) = (&self.cluster_ca, &self.clients_ca) else {
            return Err(CertificateError::Missing);
        };
        let lifetime = cluster.spec.tls.clone().unwrap_or_default().certificate_validity_seconds;
        let hosts: Vec<String> = hosts.iter().cloned().collect();
        let request =
            authority::request(names::BROKER_IDENTITY, &hosts, Usage::ServerAndClient, now, lifetime);
        let issued = cluster_ca.signer().issue_with_chain(&request)?;
        let values = [
            (CERTIFICATE, issued.certificate_pem),
            (PRIVATE_KEY, issued.key_pem),
            (CA_CERTIFICATE, cluster_ca.bundle()),
            (CLIENTS_CA_CERTIFICATE, clients_ca.bundle()),
        ];
        Ok(objects::secret(cluster, names::broker_tls(&cluster.name_any()), values.into()))
    }
}

/// The contents of a mounted Secret. Missing values are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SecretView {
    /// The first certificate of `certificate_pem`, if it is well-formed and the Secret has a private key.
    pub certificate: Option<CertificateInfo>,
    /// The values of `tls.crt` and `tls.key`, which debug output omits.
    pub identity: Option<IssuedCertificate>,
    pub certificate_pem: String,
    pub ca_pem: String,
    pub clients_ca_pem: String,
    /// The value of `ca.crl`, in PEM or DER format.
    pub revocation_lists: Vec<u8>,
}

impl SecretView {
    #[must_use]
    pub fn new(secret: &Secret) -> Self {
        // A PEM file may also hold a key, which must never reach the ConfigMap of trusted CAs.
        let public = |key| text(secret, key).filter(|pem| !pem.contains("PRIVATE KEY")).unwrap_or_default();
        let lists = secret.data.as_ref().and_then(|data| data.get(REVOCATION_LISTS));
        let chain = text(secret, CERTIFICATE).filter(|_| text(secret, PRIVATE_KEY).is_some());
        Self {
            certificate: chain.and_then(|pem| CertificateInfo::from_pem(pem.as_bytes()).ok()),
            identity: chain.zip(text(secret, PRIVATE_KEY)).map(|(chain, key)| IssuedCertificate {
                certificate_pem: chain.to_owned(),
                key_pem: key.to_owned(),
            }),
            certificate_pem: public(CERTIFICATE).to_owned(),
            ca_pem: public(CA_CERTIFICATE).to_owned(),
            clients_ca_pem: public(CLIENTS_CA_CERTIFICATE).to_owned(),
            revocation_lists: lists.map(|lists| lists.0.clone()).unwrap_or_default(),
        }
    }
}

/// The value of `key`, unless it is missing, empty or not UTF-8.
pub(crate) fn text<'a>(secret: &'a Secret, key: &str) -> Option<&'a str> {
    std::str::from_utf8(&secret.data.as_ref()?.get(key)?.0).ok().filter(|text| !text.is_empty())
}

/// The time at which a certificate expires.
#[must_use]
pub fn not_after(certificate: &CertificateInfo) -> Timestamp {
    Timestamp::try_from(certificate.validity.not_after).unwrap_or(Timestamp::MAX)
}
