//! Decides whether a CA that the user provides may be used. One that fails here never replaces a working CA.

use super::signer::certificates;
use super::verify::{Server, check_dates};
use super::{Authority, CaKind, CertificatesView, Signer, authority, not_after};
use crate::cluster::Cluster;
use crate::{listeners, names};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use ottla_security::certificates::{CertificateInfo, IssuedCertificate, Usage};

/// A provided CA is reported in the last tenth of its lifetime, but at most this long before it expires.
const NOTICE_SECONDS: u64 = 30 * 86_400;

impl CertificatesView {
    /// The CA that the spec names, if it names one, or the reason why it cannot be used.
    pub(super) fn usable(
        &self,
        cluster: &Cluster,
        kind: CaKind,
        now: Timestamp,
    ) -> Result<Option<&Signer>, String> {
        if kind.spec(cluster).secret_name.is_none() {
            return Ok(None);
        }
        let ca =
            self.provided.get(&kind).ok_or("it does not exist")?.as_ref().map_err(ToString::to_string)?;
        check_dates(ca.info(), now)?;
        let trial = Trial::new(ca, cluster, kind, now)?;
        trial.verify(ca.certificate_pem())?;
        let overlaps = match kind {
            CaKind::Cluster => {
                trial.verify(&ca.root().ok_or("the root of its chain is missing from ca.crt")?)?;
                self.signs_for_clients(ca, cluster, now)
            }
            CaKind::Clients => self.cluster_ca.as_ref().is_some_and(|it| trial.verify(&it.bundle()).is_ok()),
        };
        if overlaps {
            return Err(
                "clients could act as brokers if the clients CA is the cluster CA or below it".to_owned()
            );
        }
        Ok(Some(ca))
    }

    /// True if `ca` verifies the certificates of a clients CA that is trusted or about to be.
    fn signs_for_clients(&self, ca: &Signer, cluster: &Cluster, now: Timestamp) -> bool {
        let provided = self.provided.get(&CaKind::Clients).and_then(|provided| provided.as_ref().ok());
        let mut signers = self.clients_ca.iter().map(Authority::signer).chain(provided);
        let trusted: String = self.clients_ca.iter().map(|it| it.bundle() + &it.issuers()).collect();
        certificates(&trusted).any(|pem| pem == ca.certificate_pem() || ca.has_issued(pem.as_bytes()))
            || signers.any(|signer| {
                Trial::new(signer, cluster, CaKind::Clients, now)
                    .is_ok_and(|it| it.verify(ca.certificate_pem()).is_ok())
            })
    }

    /// Describes what the user must do about a provided CA, if anything.
    pub(crate) fn provided_problem(&self, cluster: &Cluster, kind: CaKind, now: Timestamp) -> Option<String> {
        let name = kind.spec(cluster).secret_name.as_ref()?;
        let cause = match self.usable(cluster, kind, now) {
            Ok(ca) => {
                let (validity, end) = (ca?.info().validity, not_after(ca?.info()));
                let lifetime = validity.not_after.duration_since(validity.not_before).unwrap_or_default();
                let left = end.duration_since(now).as_secs().unsigned_abs();
                (left < NOTICE_SECONDS.min(lifetime.as_secs() / 10))
                    .then(|| format!("it expires at {end}"))?
            }
            Err(cause) => cause,
        };
        Some(format!(
            "Secret {name} of {}: {cause}; store a suitable CA in its tls.crt and tls.key",
            kind.field()
        ))
    }
}

/// A certificate that is issued only to see who would accept it.
struct Trial {
    issued: IssuedCertificate,
    /// The name of a server, or `None` for a client.
    host: Option<String>,
    now: Timestamp,
}

impl Trial {
    fn new(ca: &Signer, cluster: &Cluster, kind: CaKind, now: Timestamp) -> Result<Self, String> {
        let is_server = kind == CaKind::Cluster;
        let hosts = if is_server { listeners::internal_names(cluster) } else { Vec::new() };
        let request = authority::request("trial", &hosts, Usage::ServerAndClient, now, 60);
        let issued = ca.issue_with_chain(&request).map_err(|error| error.to_string())?;
        // The issuer name that rcgen writes has only one value of each attribute.
        if CertificateInfo::from_pem(issued.certificate_pem.as_bytes())
            .is_ok_and(|it| it.issuer != ca.info().subject)
        {
            return Err(
                "its subject repeats an attribute, such as DC or OU, which is not supported".to_owned()
            );
        }
        Ok(Self { issued, host: is_server.then(|| names::bootstrap(&cluster.name_any())), now })
    }

    fn verify(&self, trusted: &str) -> Result<(), String> {
        Server::new(&self.issued, trusted)?.verify(self.host.as_deref(), self.now)
    }
}
