//! Remembers which topics and users the Kubernetes operator manages, so that the console leaves them alone.

use ottla_protocol::cluster_admin::activity::{Activity, MANAGED_LIFETIME_MS, ManagedKind, ManagedResources};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The latest declaration of each kind, with its time.
#[derive(Debug, Default)]
pub struct Declarations(Mutex<BTreeMap<ManagedKind, (u64, ManagedResources)>>);

impl Declarations {
    pub fn replace(&self, kind: ManagedKind, resources: ManagedResources, now_ms: u64) {
        self.0.lock().insert(kind, (now_ms, resources));
    }

    pub fn describe(&self, kind: ManagedKind, names: &[String], now_ms: u64) -> Activity {
        let mut all = self.0.lock();
        all.retain(|_, (declared_ms, _)| now_ms < *declared_ms + MANAGED_LIFETIME_MS);
        let Some((declared_ms, resources)) = all.get(&kind) else { return Activity::default() };
        Activity {
            managed: names
                .iter()
                .filter_map(|name| Some((name.clone(), resources.get(name)?.clone())))
                .collect(),
            managed_age_ms: Some(now_ms.saturating_sub(*declared_ms)),
            ..Activity::default()
        }
    }
}
