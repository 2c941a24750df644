//! Remembers the certificates with which other nodes have connected to a listener.

use ottla_security::tls::Fingerprint;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

const MAX_CERTIFICATES: usize = 4096;

/// A leaf, and the CAs that were sent with it.
pub type Chain = Arc<[CertificateDer<'static>]>;

#[derive(Debug, Default)]
pub struct NodeCertificates {
    /// The one that has not been used for the longest time comes first.
    known: Mutex<VecDeque<Fingerprint>>,
    /// The id and the chain of each node's newest connection. Older connections outlive a renewal.
    newest: Mutex<BTreeMap<BrokerId, (u64, Chain)>>,
}

impl NodeCertificates {
    pub(super) fn note(&self, fingerprint: Fingerprint) {
        let mut known = self.known.lock();
        known.retain(|other| *other != fingerprint);
        if known.len() == MAX_CERTIFICATES {
            known.pop_front();
        }
        known.push_back(fingerprint);
    }

    pub fn all(&self) -> BTreeSet<Fingerprint> {
        self.known.lock().iter().copied().collect()
    }

    pub(super) fn note_chain(&self, node: BrokerId, connection: u64, chain: &Chain) {
        let mut newest = self.newest.lock();
        let has_room = newest.len() < MAX_CERTIFICATES;
        if newest.get(&node).map_or(has_room, |(earlier, _)| *earlier < connection) {
            newest.insert(node, (connection, chain.clone()));
        }
    }

    /// The chain with which `node` would connect again.
    pub fn chain_of(&self, node: BrokerId) -> Option<Chain> {
        self.newest.lock().get(&node).map(|(_, chain)| chain.clone())
    }
}
