//! Destroys the cluster at random times, as far as its bucket can tell, and restores a new one from each.
//!
//! A destroyed cluster leaves only its bucket. So the run copies the bucket and goes on, and its history later tells
//! what became of every record and transaction.

use super::{RECOVERY_MS, Trigger, World};
use crate::bucket::Store;
use crate::network::{CLIENTS, SharedNetwork};
use crate::process::{Process, Volume};
use crate::scenario::{FAULT_PHASE_MS, Scenario};
use crate::system::now_ms;
use crate::workload;
use bytes::Bytes;
use rand::random_range;
use std::collections::BTreeMap;
use std::sync::Arc;

const DESTRUCTIONS: usize = 3;
const MAX_REMAINS: usize = 6;
/// The marks of a moment are usually being taken this long after its beginning.
const MARKING_MS: u64 = 10;

#[derive(Default)]
pub(super) struct Backups {
    /// When each moment was begun.
    begun_ms: BTreeMap<u64, u64>,
    /// Each copy of the bucket, with the beginning of the last moment that the cluster had announced.
    remains: Vec<(BTreeMap<String, Bytes>, u64)>,
}

impl World {
    pub(super) fn plan_destructions(&mut self) {
        for _ in 0..if self.scenario.has_backup() { DESTRUCTIONS } else { 0 } {
            self.after(random_range(FAULT_PHASE_MS), Self::keep_remains);
        }
    }

    pub(super) fn observe_moments(&mut self) {
        if !self.scenario.has_backup() {
            return;
        }
        let begun = self.history.lock().image.moments().begun;
        if *self.backups.begun_ms.entry(begun).or_insert_with(now_ms) + MARKING_MS != now_ms() {
            return;
        }
        // Random times seldom meet a moment that falls between the markers of a transaction.
        if self.history.lock().transactions.has_unmarked_commit() && self.backups.remains.len() < MAX_REMAINS
        {
            let is_published = move |world: &Self| world.history.lock().image.moments().published >= begun;
            self.triggers
                .push(Trigger { is_due: Box::new(is_published), action: Box::new(Self::keep_remains) });
        }
    }

    fn promised_ms(&self) -> Option<u64> {
        let published = Some(self.history.lock().image.moments().published).filter(|number| *number > 0)?;
        self.backups.begun_ms.get(&published).copied()
    }

    fn keep_remains(&mut self) {
        if let (Some(store), Some(promised_ms)) = (&self.store, self.promised_ms()) {
            tracing::info!(ms = now_ms(), promised_ms, "the bucket is copied");
            self.backups.remains.push((store.content.objects.lock().clone(), promised_ms));
        }
    }

    /// Ends the cluster, whose last backup must have everything.
    pub(super) fn check_restores(&mut self) {
        if !self.scenario.has_backup() {
            return;
        }
        let end_ms = now_ms();
        self.advance_until(|world| {
            let is_current = world.promised_ms().is_some_and(|begun_ms| begun_ms > end_ms);
            is_current.then_some(()).ok_or_else(|| "the backup does not advance".to_owned())
        });
        self.keep_remains();
        ottla_node::probe::subscribe(|_| {});
        self.destroy();
        for (objects, promised_ms) in std::mem::take(&mut self.backups.remains) {
            self.restore(objects, promised_ms);
        }
    }

    fn restore(&self, objects: BTreeMap<String, Bytes>, promised_ms: u64) {
        tracing::info!(promised_ms, "a new cluster is restored");
        // The comparison needs the markers that the restore adds.
        let scenario = Scenario { has_compaction: false, ..self.scenario.clone() };
        let mut world =
            Self::without_clients(scenario.clone(), self.levels.clone(), SharedNetwork::default());
        let store = Store::default();
        *store.content.objects.lock() = objects;
        world.store = Some(Arc::new(store));
        world.connect_bucket();
        let client = workload::restore::run(scenario, self.history.clone(), promised_ms);
        world.clients = Some(Process::spawn(CLIENTS, world.network.clone(), Volume::empty(), client));
        let deadline_ms = now_ms() + 2 * RECOVERY_MS;
        while world.clients.is_some() {
            assert!(now_ms() < deadline_ms, "the restore does not end, or its cluster cannot be read");
            world.advance(10);
        }
        world.destroy();
    }

    fn destroy(&mut self) {
        self.scenario.shape.nodes().for_each(|id| self.kill(id, 0));
    }
}
