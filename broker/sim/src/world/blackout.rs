//! A power outage of all brokers without `flush.messages=1`: each disk keeps another part of each log.

use super::{Event, World};
use crate::node::DATA_DIR;
use ottla_storage::{Log, Recovery};
use ottla_types::{BrokerId, Offset};
use std::path::Path;
use std::sync::Arc;

/// How long after the others a late broker returns; far longer than unclean recovery waits for it.
const LATE_US: u64 = 14_000_000;

impl World {
    /// Cuts the power for about `down_us`, and records for each partition what its next leader must have.
    pub(super) fn blackout(&mut self, down_us: u64, late: Option<BrokerId>) -> Option<()> {
        let image = self.newest_image()?.clone();
        for broker in self.broker_ids.clone() {
            let boot_us = if late == Some(broker) { LATE_US } else { self.random.below(2_000_000) };
            self.lose_power(broker.0, down_us + boot_us);
        }
        if late.is_some() {
            self.schedule(down_us + LATE_US - 1, Event::ExpectRecovery);
        }
        for id in self.oracle.committed.keys().copied().collect::<Vec<_>>() {
            let dir =
                Path::new(DATA_DIR).join(format!("{}-{}", image.topic(id.topic_id)?.name, id.partition));
            let in_time = image.partition(id)?.replicas.iter().filter(|replica| late != Some(**replica));
            let longest = in_time.filter_map(|replica| self.surviving_end(*replica, &dir)).max().unwrap_or(0);
            self.oracle.must_survive.insert(id, longest.min(self.oracle.of(id).len() as Offset));
        }
        Some(())
    }

    /// Recovers the log on a copy of the broker's disk.
    fn surviving_end(&self, broker: BrokerId, dir: &Path) -> Option<Offset> {
        let disk = Arc::new(self.slots.get(&broker.0)?.disk()?.copy());
        let (log, _) = Log::open(disk, dir, Arc::default(), Recovery::default(), 0).ok()?;
        Some(log.log_end_offset())
    }

    pub(super) fn expect_recovery(&mut self) {
        for id in self.oracle.must_survive.keys() {
            self.broken.push(format!("{id:?} waits for the last broker after a blackout"));
        }
    }
}
