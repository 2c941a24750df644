//! The last versions of teams' resources, from their deletion until the next reconciliation of their Cluster.

use kube::ResourceExt;
use ottla_operator_core::teams::cleanup::Cleanup;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The resources by uid.
pub(crate) struct Deletions<K>(Mutex<HashMap<String, K>>);

impl<K> Default for Deletions<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Cleanup> Deletions<K> {
    fn entries(&self) -> MutexGuard<'_, HashMap<String, K>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note(&self, resource: &K) {
        if resource.is_of_team() {
            self.entries().insert(resource.uid().unwrap_or_default(), resource.to_record());
        }
    }

    pub(super) fn of_cluster(&self, namespace: &str, cluster: &str) -> HashMap<String, K> {
        let entries = self.entries();
        let matching = entries.iter().filter(|(_, resource)| resource.refers_to(namespace, cluster));
        matching.map(|(uid, resource)| (uid.clone(), resource.clone())).collect()
    }

    pub(super) fn forget<'a>(&self, uids: impl Iterator<Item = &'a String>) {
        let mut entries = self.entries();
        for uid in uids {
            entries.remove(uid);
        }
    }
}
