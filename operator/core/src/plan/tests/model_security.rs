//! The part of the model that holds the Secrets and what each broker has loaded from them.

use crate::certificates::{Authority, CaKind, CertificatesView, SecretView};
use crate::cluster::{Cluster, TlsMode};
use crate::names;
use crate::observed::PodView;
use crate::plan::Step;
use k8s_openapi::jiff::Timestamp;
use ottla_security::certificates::CertificateInfo;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Security {
    pub now: Timestamp,
    pub secrets: CertificatesView,
    /// The brokers' Secret as each broker has last read it.
    pub loaded: BTreeMap<i32, SecretView>,
    /// Running brokers whose volume is not updated.
    pub stale: BTreeSet<i32>,
}

impl Security {
    pub fn new() -> Self {
        Self { now: Timestamp::from_second(1_800_000_000).unwrap(), ..Self::default() }
    }

    pub fn view<'a>(
        &self,
        cluster: &Cluster,
        pods: impl Iterator<Item = (i32, &'a PodView)>,
    ) -> Option<CertificatesView> {
        let ready = pods.filter(|(_, pod)| pod.is_ready && pod.inter_broker.mode != TlsMode::Disabled);
        let presented = ready
            .filter_map(|(id, _)| Some((id, Ok(self.loaded.get(&id)?.certificate.clone()?.fingerprint))));
        (cluster.spec.needs_certificates() || self.secrets.cluster_ca.is_some())
            .then(|| CertificatesView { presented: presented.collect(), ..self.secrets.clone() })
    }

    pub fn step(&mut self, cluster: &Cluster, step: &Step) {
        match step {
            Step::AdvanceCa(kind) => {
                let (next, _) = self.secrets.advance(cluster, *kind, self.now).unwrap();
                *self.ca(*kind) = Authority::from_secret(&next.to_secret(cluster, *kind)).ok();
            }
            Step::IssueBrokerCertificate { hosts } => {
                let secret = self.secrets.issue_for_brokers(cluster, hosts, self.now).unwrap();
                self.secrets.mounted.insert(names::broker_tls("prod"), SecretView::new(&secret));
            }
            _ => {}
        }
    }

    /// The Secret of a CA, which a test may delete and restore.
    pub fn ca(&mut self, kind: CaKind) -> &mut Option<Authority> {
        match kind {
            CaKind::Cluster => &mut self.secrets.cluster_ca,
            CaKind::Clients => &mut self.secrets.clients_ca,
        }
    }

    /// Lets the running brokers reload one by one, and asserts that any two of them can always connect.
    pub fn tick(&mut self, running: &BTreeMap<i32, TlsMode>) {
        self.now += std::time::Duration::from_secs(1);
        let rank = |mode: &TlsMode| *mode as i32;
        let (lowest, highest) = (running.values().map(rank).min(), running.values().map(rank).max());
        assert!(highest.unwrap_or(0) - lowest.unwrap_or(0) <= 1, "incompatible TLS modes: {running:?}");
        self.loaded.retain(|id, _| running.contains_key(id));
        for (id, _) in running.iter().filter(|(_, mode)| **mode != TlsMode::Disabled) {
            let secret = &self.secrets.mounted[&names::broker_tls("prod")];
            if !self.stale.contains(id) || !self.loaded.contains_key(id) {
                self.loaded.insert(*id, secret.clone());
            }
            self.assert_mutual_trust();
        }
    }

    fn assert_mutual_trust(&self) {
        for (id, trusting) in &self.loaded {
            let trusted = CertificateInfo::all_from_pem(trusting.ca_pem.as_bytes()).unwrap();
            for (other, presenting) in &self.loaded {
                let issuer = &presenting.certificate.as_ref().unwrap().issuer;
                assert!(
                    trusted.iter().any(|ca| ca.subject == *issuer),
                    "broker {id} does not trust broker {other}"
                );
            }
        }
    }
}
