//! Estimates the bytes and the time that moves still need.

use super::measurements::Measurements;
use ottla_metadata::Image;
use ottla_types::balance::Effort;
use ottla_types::{BrokerId, TopicIdPartition};
use std::collections::BTreeMap;

/// The bytes that each broker has yet to receive and to send.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    pub incoming: BTreeMap<BrokerId, u64>,
    outgoing: BTreeMap<BrokerId, u64>,
    lacks_sizes: bool,
}

impl Transfers {
    pub fn add(
        &mut self,
        image: &Image,
        measurements: &Measurements,
        key: TopicIdPartition,
        target: &[BrokerId],
    ) {
        let Some(partition) = image.partition(key) else { return };
        for broker in target.iter().filter(|broker| !partition.isr.contains(broker)) {
            if partition.replicas.contains(broker) && !partition.adding.contains(broker) {
                continue;
            }
            let size = measurements.size(key);
            self.lacks_sizes |= size.is_none();
            let bytes = size.unwrap_or(0).saturating_sub(measurements.received(*broker, key));
            *self.incoming.entry(*broker).or_default() += bytes;
            *self.outgoing.entry(partition.leader).or_default() += bytes;
        }
    }

    /// The rate applies to each broker and direction, so the busiest of those determines the time.
    pub fn effort(&self, bytes_per_second: u64) -> Effort {
        let longest = self.incoming.values().chain(self.outgoing.values()).max().copied().unwrap_or(0);
        Effort { bytes: self.incoming.values().sum(), seconds: longest.div_ceil(bytes_per_second) }
    }
}

pub(super) fn of_plans(image: &Image, measurements: &Measurements) -> BTreeMap<String, Effort> {
    let mut efforts = BTreeMap::new();
    for plan in image.unfinished_plans() {
        let mut transfers = Transfers::default();
        for (key, planned) in plan.moving.iter().chain(&plan.pending) {
            transfers.add(image, measurements, *key, &planned.target);
        }
        if !transfers.lacks_sizes {
            efforts.insert(plan.name.clone(), transfers.effort(plan.bytes_per_second()));
        }
    }
    efforts
}
