//! A CA and its replacement in three steps: trust the new CA, sign with it, and stop trusting the old one.
//!
//! The whole state is in one Secret, so each step is one atomic write.

use super::{CA_CERTIFICATE, CERTIFICATE, PRIVATE_KEY, Signer, not_after, text};
use crate::cluster::{CaPhase, CaSpec, CaStatus, Cluster, Tls};
use crate::{names, objects};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use ottla_security::certificates::{
    CertificateAuthority, CertificateError, CertificateInfo, IssuedCertificate, LeafRequest, Usage, Validity,
};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

const NEXT_CERTIFICATE: &str = "next.crt";
const NEXT_KEY: &str = "next.key";
const PREVIOUS_CERTIFICATE: &str = "previous.crt";
const ISSUERS: &str = "issuers.crt";
/// The issuers of the next or the previous CA.
const OTHER_ISSUERS: &str = "other-issuers.crt";
const GENERATION: &str = "generation";
const CHANGED_AT: &str = "changed-at";

/// The two CAs of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CaKind {
    Cluster,
    Clients,
}

impl CaKind {
    pub const ALL: [Self; 2] = [Self::Cluster, Self::Clients];

    #[must_use]
    pub fn secret_name(self, cluster: &str) -> String {
        match self {
            Self::Cluster => names::cluster_ca(cluster),
            Self::Clients => names::clients_ca(cluster),
        }
    }

    #[must_use]
    pub fn spec(self, cluster: &Cluster) -> &CaSpec {
        static DEFAULT: LazyLock<Tls> = LazyLock::new(Tls::default);
        let tls = cluster.spec.tls.as_ref().unwrap_or(&DEFAULT);
        if self == Self::Cluster { &tls.cluster_ca } else { &tls.clients_ca }
    }

    /// The path of [`Self::spec`], for messages.
    pub(crate) fn field(self) -> &'static str {
        if self == Self::Cluster { "spec.tls.clusterCa" } else { "spec.tls.clientsCa" }
    }
}

/// The transition that [`super::CertificatesView::advance`] has made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaChange {
    Created,
    NewTrusted,
    NewWithdrawn,
    NewSigns,
    OldRetired,
}

/// A CA, together with its successor or predecessor while it is being replaced.
#[derive(Debug, Clone)]
pub struct Authority {
    signer: Signer,
    rotation: Rotation,
    /// The `generation` of the spec when the newest CA was created.
    generation: i64,
    changed_at: Timestamp,
}

#[derive(Debug, Clone)]
enum Rotation {
    None,
    Next(Signer),
    Previous { pem: String, issuers: String, not_after: Timestamp },
}

impl Authority {
    /// Reads a Secret that [`Self::to_secret`] has built.
    pub fn from_secret(secret: &Secret) -> Result<Self, CertificateError> {
        let issuers = |key| text(secret, key).unwrap_or_default().to_owned();
        let load = |certificate, key, above| {
            let bytes = |key| text(secret, key).unwrap_or_default().as_bytes();
            CertificateAuthority::from_pem(bytes(certificate), bytes(key))
                .map(|ca| Signer::new(ca, issuers(above)))
        };
        let rotation = match (text(secret, NEXT_CERTIFICATE), text(secret, PREVIOUS_CERTIFICATE)) {
            (Some(_), _) => Rotation::Next(load(NEXT_CERTIFICATE, NEXT_KEY, OTHER_ISSUERS)?),
            (None, Some(pem)) => {
                let not_after = not_after(&CertificateInfo::from_pem(pem.as_bytes())?);
                Rotation::Previous { pem: pem.to_owned(), issuers: issuers(OTHER_ISSUERS), not_after }
            }
            (None, None) => Rotation::None,
        };
        Ok(Self {
            signer: load(CERTIFICATE, PRIVATE_KEY, ISSUERS)?,
            rotation,
            generation: text(secret, GENERATION).and_then(|text| text.parse().ok()).unwrap_or(0),
            changed_at: text(secret, CHANGED_AT).and_then(|text| text.parse().ok()).unwrap_or_default(),
        })
    }

    #[must_use]
    pub fn to_secret(&self, cluster: &Cluster, kind: CaKind) -> Secret {
        let mut values = BTreeMap::from([
            (CERTIFICATE, self.signer.certificate_pem().to_owned()),
            (PRIVATE_KEY, self.signer.key_pem()),
            (CA_CERTIFICATE, self.bundle()),
            (ISSUERS, self.signer.issuers.clone()),
            (OTHER_ISSUERS, self.other_issuers().to_owned()),
            (GENERATION, self.generation.to_string()),
            (CHANGED_AT, self.changed_at.to_string()),
        ]);
        match &self.rotation {
            Rotation::None => {}
            Rotation::Next(next) => {
                values.extend([
                    (NEXT_CERTIFICATE, next.certificate_pem().to_owned()),
                    (NEXT_KEY, next.key_pem()),
                ]);
            }
            Rotation::Previous { pem, .. } => values.extend([(PREVIOUS_CERTIFICATE, pem.clone())]),
        }
        values.retain(|_, value| !value.is_empty());
        let mut secret = objects::secret(cluster, kind.secret_name(&cluster.name_any()), values);
        secret.metadata.owner_references = objects::volume_owner(cluster).map(|owner| vec![owner]);
        secret.labels_mut().remove(names::INSTANCE_LABEL);
        secret
    }

    /// Like [`Self::advance_to`], without a provided CA.
    #[cfg(test)]
    pub(crate) fn advance(
        current: Option<&Self>,
        cluster: &Cluster,
        kind: CaKind,
        now: Timestamp,
    ) -> Result<(Self, CaChange), CertificateError> {
        Self::advance_to(current, None, cluster, kind, now)
    }

    /// Creates the CA, or takes the next step of its replacement. A new CA is `provided`, or else generated.
    pub(super) fn advance_to(
        current: Option<&Self>,
        provided: Option<&Signer>,
        cluster: &Cluster,
        kind: CaKind,
        now: Timestamp,
    ) -> Result<(Self, CaChange), CertificateError> {
        let spec = kind.spec(cluster);
        let generate = || {
            if let Some(provided) = provided {
                return Ok(provided.clone());
            }
            // Some TLS libraries confuse trusted CAs that have the same subject.
            let name = format!("{} {}", kind.secret_name(&cluster.name_any()), now.as_second());
            CertificateAuthority::generate(&name, validity(now, spec.validity_seconds))
                .map(|ca| Signer::new(ca, String::new()))
        };
        let Some(Self { signer, rotation, generation, .. }) = current.cloned() else {
            let created = Self {
                signer: generate()?,
                rotation: Rotation::None,
                generation: spec.generation,
                changed_at: now,
            };
            return Ok((created, CaChange::Created));
        };
        let (signer, rotation, generation, change) = match rotation {
            Rotation::None => (signer, Rotation::Next(generate()?), spec.generation, CaChange::NewTrusted),
            // A CA that has signed nothing yet can be withdrawn or exchanged at once.
            Rotation::Next(_) if provided == Some(&signer) => {
                (signer, Rotation::None, generation, CaChange::NewWithdrawn)
            }
            Rotation::Next(next) if provided.is_some_and(|provided| *provided != next) => {
                (signer, Rotation::Next(generate()?), generation, CaChange::NewTrusted)
            }
            Rotation::Next(next) => {
                let (pem, not_after) = (signer.certificate_pem().to_owned(), not_after(signer.info()));
                (
                    next,
                    Rotation::Previous { pem, issuers: signer.issuers, not_after },
                    generation,
                    CaChange::NewSigns,
                )
            }
            Rotation::Previous { .. } => (signer, Rotation::None, generation, CaChange::OldRetired),
        };
        Ok((Self { signer, rotation, generation, changed_at: now }, change))
    }

    /// True if the next step may be taken. `is_loaded` tells whether every broker uses the current state.
    #[must_use]
    pub(super) fn can_advance(
        &self,
        spec: &CaSpec,
        provided: Option<&Signer>,
        is_loaded: bool,
        now: Timestamp,
    ) -> bool {
        let is_due = now >= self.next_step_at(spec);
        let differs = |ca: &Signer| provided.is_some_and(|provided| provided != ca);
        match &self.rotation {
            Rotation::Next(next) if differs(next) => true,
            Rotation::None if spec.secret_name.is_some() => differs(&self.signer),
            Rotation::None => is_due || spec.generation > self.generation,
            // An expired CA protects nothing, and waiting for the brokers would prolong their outage.
            _ => is_due && is_loaded || now >= self.oldest_not_after(),
        }
    }

    fn next_step_at(&self, spec: &CaSpec) -> Timestamp {
        let (changed_at, end) = (self.changed_at.as_second(), self.oldest_not_after().as_second());
        let second = if matches!(self.rotation, Rotation::None) {
            let Validity { not_before, not_after } = self.signer.info().validity;
            let lifetime = not_after.duration_since(not_before).unwrap_or_default();
            end.saturating_sub_unsigned(lifetime.as_secs() / 3)
        } else {
            // The overlap is shortened so that both remaining steps happen before the old CA expires.
            changed_at + spec.overlap_seconds.min((end - changed_at) / 2)
        };
        Timestamp::from_second(second).unwrap_or_default()
    }

    fn oldest_not_after(&self) -> Timestamp {
        match self.rotation {
            Rotation::Previous { not_after, .. } => not_after,
            _ => not_after(self.signer.info()),
        }
    }

    #[must_use]
    pub fn status(&self, spec: &CaSpec) -> CaStatus {
        CaStatus {
            generation: self.generation,
            phase: match self.rotation {
                Rotation::None => CaPhase::Stable,
                Rotation::Next(_) => CaPhase::TrustingNew,
                Rotation::Previous { .. } => CaPhase::RetiringOld,
            },
            not_after: Time(not_after(self.signer.info())),
            next_step_at: Time(self.next_step_at(spec)),
        }
    }

    /// The certificates that are trusted, oldest first.
    #[must_use]
    pub fn bundle(&self) -> String {
        let signer = self.signer.certificate_pem();
        match &self.rotation {
            Rotation::None => signer.to_owned(),
            Rotation::Next(next) => format!("{signer}{}", next.certificate_pem()),
            Rotation::Previous { pem, .. } => format!("{pem}{signer}"),
        }
    }

    /// The CAs above those of [`Self::bundle`]. Clients need them, because OpenSSL accepts only a chain that
    /// ends at a root. Brokers must not trust them, because they also sign for others.
    #[must_use]
    pub fn issuers(&self) -> String {
        let (own, other) = (&self.signer.issuers, self.other_issuers());
        if own == other { own.clone() } else { format!("{own}{other}") }
    }

    fn other_issuers(&self) -> &str {
        match &self.rotation {
            Rotation::None => "",
            Rotation::Next(Signer { issuers, .. }) | Rotation::Previous { issuers, .. } => issuers,
        }
    }

    pub(crate) fn signer(&self) -> &Signer {
        &self.signer
    }

    /// Identifies the trusted CAs and which of them signs.
    #[must_use]
    pub fn version(&self) -> String {
        objects::stable_hash([self.signer.certificate_pem(), &self.bundle()].concat().as_bytes())
    }

    /// Issues a client certificate with the subject `CN=<name>`.
    pub fn issue_client(
        &self,
        name: &str,
        lifetime_seconds: i64,
        now: Timestamp,
    ) -> Result<IssuedCertificate, CertificateError> {
        self.signer.issue(&request(name, &[], Usage::Client, now, lifetime_seconds))
    }

    /// Issues the operator's certificate, which is kept only in memory and is valid as long as its CA.
    pub fn issue_for_operator(&self, now: Timestamp) -> Result<IssuedCertificate, CertificateError> {
        operator_certificate(&self.signer, now)
    }

    /// Issues an operator's certificate from the newest CA, which only brokers that trust this CA accept.
    pub fn issue_for_probe(&self, now: Timestamp) -> Result<IssuedCertificate, CertificateError> {
        operator_certificate(if let Rotation::Next(next) = &self.rotation { next } else { &self.signer }, now)
    }

    /// True if another CA has signed the certificate, or if less than a third of `lifetime_seconds` or more
    /// than all of it remains.
    #[must_use]
    pub fn needs_renewal(&self, certificate_pem: &[u8], lifetime_seconds: i64, now: Timestamp) -> bool {
        let Ok(certificate) = CertificateInfo::from_pem(certificate_pem) else { return true };
        let remaining = not_after(&certificate).as_second() - now.as_second();
        !(lifetime_seconds / 3..=lifetime_seconds).contains(&remaining)
            || !self.signer.has_issued(certificate_pem)
    }
}

fn operator_certificate(
    ca: &CertificateAuthority,
    now: Timestamp,
) -> Result<IssuedCertificate, CertificateError> {
    let lifetime = not_after(ca.info()).as_second() - now.as_second();
    ca.issue(&request(names::OPERATOR_IDENTITY, &[], Usage::Client, now, lifetime))
}

pub(super) fn request<'a>(
    common_name: &'a str,
    names: &'a [String],
    usage: Usage,
    now: Timestamp,
    lifetime_seconds: i64,
) -> LeafRequest<'a> {
    LeafRequest { common_name, organization: None, names, usage, validity: validity(now, lifetime_seconds) }
}

fn validity(now: Timestamp, lifetime_seconds: i64) -> Validity {
    Validity::starting(now.into(), Duration::from_secs(lifetime_seconds.try_into().unwrap_or(0)))
}
