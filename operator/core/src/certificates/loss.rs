//! Tells a CA that was lost from one that is not yet created.
//!
//! A new CA would lock out every client at once, whereas the issued certificates stay valid for months. A lost CA
//! is therefore replaced only if its `generation` is raised after the status has reported the loss.

use super::{CaKind, CertificatesView};
use crate::cluster::{Cluster, TlsStatus};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

impl CertificatesView {
    /// If the CA is lost, the `generation` that the spec had when this was noticed.
    pub(crate) fn lost_at_generation(&self, cluster: &Cluster, kind: CaKind, now: Timestamp) -> Option<i64> {
        if self.authority(kind).is_some() || self.has_original(cluster, kind, now) {
            return None;
        }
        // A new Cluster may briefly see the Secrets of a deleted predecessor.
        let is_new = cluster.status.as_ref().is_none_or(|status| status.cluster_id.is_none());
        if is_new && self.of_brokers(cluster).is_none() {
            return None;
        }
        let status = cluster.status.as_ref().and_then(|status| status.tls.as_ref());
        let secret = kind.secret_name(&cluster.name_any());
        let reported = status.and_then(|status| status.lost_cas.get(&secret).copied());
        let is_in = |status: &TlsStatus| match kind {
            CaKind::Cluster => status.cluster_ca.is_some(),
            CaKind::Clients => status.clients_ca.is_some(),
        };
        // A restored Cluster has no status, but its brokers' certificate was issued only after both CAs.
        let has_existed = status.is_some_and(is_in) || self.of_brokers(cluster).is_some();
        reported.or(has_existed.then_some(kind.spec(cluster).generation))
    }

    /// The loss and its remedies, unless the CA exists or may be created.
    pub(crate) fn loss(&self, cluster: &Cluster, kind: CaKind, now: Timestamp) -> Option<String> {
        let generation = self.lost_at_generation(cluster, kind, now)?;
        if kind.spec(cluster).generation > generation {
            return None;
        }
        Some(format!(
            "Secret {} was deleted, so no certificate can be renewed: restore it, or set {}.generation to {} for \
             a new CA, which shuts out the clients until they have their new certificates",
            kind.secret_name(&cluster.name_any()),
            kind.field(),
            generation.saturating_add(1)
        ))
    }

    /// True if the user's own Secret has the only CA of this kind that the brokers trust.
    fn has_original(&self, cluster: &Cluster, kind: CaKind, now: Timestamp) -> bool {
        let Ok(Some(provided)) = self.usable(cluster, kind, now) else { return false };
        let Some((secret, _)) = self.of_brokers(cluster) else { return false };
        let trusted = match kind {
            CaKind::Cluster => &secret.ca_pem,
            CaKind::Clients => &secret.clients_ca_pem,
        };
        trusted == provided.certificate_pem()
    }
}
