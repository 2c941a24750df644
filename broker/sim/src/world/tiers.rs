//! Connects the bucket to the brokers, the faults and the invariants of a run.

use super::World;
use crate::bucket::{BucketFault, Store};
use crate::invariants::tiers::{losses, manifests, replicas};
use crate::scenario::{FAULT_PHASE_MS, Fault, SESSION_TIMEOUT_MS};
use crate::system::now_ms;
use crate::workload::TRIMMED_TOPIC;
use ottla_types::BrokerId;
use rand::seq::IndexedRandom;
use rand::{random_bool, random_range, rng};

impl World {
    pub(super) fn connect_bucket(&mut self) {
        for (id, host) in &mut self.hosts {
            host.bucket = self.store.as_ref().map(|store| store.connect(*id));
        }
    }

    /// The bucket of a run with tiered topics. That of a backup is judged by the restores from it.
    pub(super) fn store_of_tiers(&self) -> Option<&Store> {
        self.scenario.tiering.and(self.store.as_deref())
    }

    pub(super) fn step_bucket(&self) {
        let Some(store) = self.store_of_tiers() else {
            return self.store.iter().for_each(|store| store.tick(drop));
        };
        store.tick(|change| manifests::observe(&mut self.history.lock(), &store.content, change));
        store.content.objects.lock().extend(losses::due_back(&mut self.history.lock()));
    }

    /// Must follow the broker's step at once, because retention is judged by the broker's clock.
    pub(super) fn check_tiered_replicas(&self, broker: BrokerId) {
        if self.scenario.tiering.is_some() {
            replicas::check_all(&mut self.history.lock(), &self.scenario, broker);
            losses::check(&mut self.history.lock(), broker);
        }
    }

    /// Separates a leader from the other brokers, and lets it reach the bucket again at about the time of its
    /// replacement. Random faults seldom leave a deposed leader running for that long.
    pub(super) fn strand_uploader(&mut self) {
        if !self.scenario.faults.contains(&Fault::Bucket(BucketFault::Outage)) {
            return;
        }
        let image = self.history.lock().image.clone();
        let partitions = image.topic_by_name(TRIMMED_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
        let mut leaders = partitions.map(|partition| partition.leader).filter(|leader| !leader.is_none());
        let Some(leader) = leaders.find(|leader| Some(*leader) != self.controller()) else { return };
        tracing::info!(%leader, "stranded an uploader");
        self.injected_faults += 1;
        self.isolate(leader, 2 * SESSION_TIMEOUT_MS);
        self.delay_uploads(leader, SESSION_TIMEOUT_MS + random_range(0..1_000));
        self.advance(SESSION_TIMEOUT_MS + 1_500);
    }

    /// A leader that misses its replacement then still has records to upload after its successor's claim.
    pub(super) fn delay_uploads(&self, leader: BrokerId, ms: u64) {
        if let Some(store) = &self.store {
            store.impair(leader, BucketFault::Outage, now_ms() + ms);
        }
    }

    /// Damages some of the objects that a replica still has on its disk, or had a moment ago.
    pub(super) fn damage_objects(&self, ms: u64) -> Option<()> {
        let store = self.store.as_ref()?;
        let mut history = self.history.lock();
        let candidates = losses::candidates(&history);
        for (id, name) in candidates.sample(&mut rng(), random_range(1..8)) {
            let mut objects = store.content.objects.lock();
            let content = objects.remove(name).expect("the latest manifest names only existing objects");
            let mut damaged = content.to_vec();
            let position = random_range(0..damaged.len());
            match random_range(0..4) {
                0 => damaged.truncate(position),
                _ => damaged[position] ^= 1,
            }
            if random_bool(0.75) {
                objects.insert(name.clone(), damaged.into());
            }
            let until_ms = FAULT_PHASE_MS.end.min(now_ms() + 3 * ms);
            history.partition(*id).tier.losses.insert(name.clone(), losses::Loss::new(content, until_ms));
        }
        candidates.first().map(drop)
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
