//! Remembers the certificates with which other nodes have connected to a listener.

use ottla_security::tls::Fingerprint;
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};

const MAX_CERTIFICATES: usize = 4096;

/// The one that has not been used for the longest time comes first.
#[derive(Debug, Default)]
pub struct NodeCertificates(Mutex<VecDeque<Fingerprint>>);

impl NodeCertificates {
    pub(super) fn note(&self, fingerprint: Fingerprint) {
        let mut known = self.0.lock();
        known.retain(|other| *other != fingerprint);
        if known.len() == MAX_CERTIFICATES {
            known.pop_front();
        }
        known.push_back(fingerprint);
    }

    pub fn all(&self) -> BTreeSet<Fingerprint> {
        self.0.lock().iter().copied().collect()
    }
}
