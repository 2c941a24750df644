//! Connects the bucket to the brokers, the faults and the invariants of a run.

use super::World;
use crate::bucket::BucketFault;
use crate::invariants::tiers::{manifests, replicas};
use crate::scenario::FAULT_PHASE_MS;
use crate::system::now_ms;
use ottla_types::BrokerId;
use rand::random_bool;

impl World {
    pub(super) fn connect_bucket(&mut self) {
        for (id, host) in &mut self.hosts {
            host.bucket = self.store.as_ref().map(|store| store.connect(*id));
        }
    }

    pub(super) fn step_bucket(&self) {
        let Some(store) = &self.store else { return };
        store.tick(|change| manifests::observe(&mut self.history.lock(), &store.content, change));
    }

    /// Must follow the broker's step at once, because retention is judged by the broker's clock.
    pub(super) fn check_tiered_replicas(&self, broker: BrokerId) {
        if self.store.is_some() {
            replicas::check_all(&mut self.history.lock(), &self.scenario, broker);
        }
    }

    /// A leader that misses its replacement then still has records to upload after its successor's claim.
    pub(super) fn delay_uploads(&self, leader: BrokerId, ms: u64) {
        if let Some(store) = &self.store {
            store.impair(leader, BucketFault::Outage, now_ms() + ms);
        }
    }

    /// Strikes the requests of `broker`, or those of all brokers.
    pub(super) fn impair_bucket(&self, fault: BucketFault, broker: BrokerId, ms: u64) -> Option<()> {
        let store = self.store.as_ref()?;
        let until_ms = FAULT_PHASE_MS.end.min(now_ms() + 3 * ms);
        let strikes_all = random_bool(0.6);
        for id in self.hosts.keys().filter(|id| strikes_all || **id == broker) {
            store.impair(*id, fault, until_ms);
        }
        Some(())
    }
}
