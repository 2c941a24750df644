//! Checks that the replicas of a drain fit on the volumes that are to receive them.

use crate::observed::{BrokersView, PartitionView};
use ottla_core::balance::check_room;
use ottla_core::placement::Move;
use ottla_types::BrokerId;
use std::collections::BTreeMap;

pub(super) enum Shortage {
    Known(String),
    /// This broker has not reported its volume.
    Unknown(i32),
}

pub(super) fn check(view: &BrokersView, moves: &[Move]) -> Result<(), Shortage> {
    let mut incoming: BTreeMap<i32, i64> = BTreeMap::new();
    for planned in moves {
        let Some(partition) = view.partitions.get(planned.partition) else { continue };
        for target in planned.replicas.iter().filter(|id| !partition.is_on(id.0)) {
            *incoming.entry(target.0).or_default() += bytes_of(view, partition)?;
        }
    }
    for (broker, bytes) in incoming {
        let usage =
            view.brokers.get(&broker).and_then(|it| it.usage.as_ref()).ok_or(Shortage::Unknown(broker))?;
        check_room(BrokerId(broker), bytes.unsigned_abs(), usage.free_bytes.max(0).unsigned_abs())
            .map_err(Shortage::Known)?;
    }
    Ok(())
}

fn bytes_of(view: &BrokersView, partition: &PartitionView) -> Result<i64, Shortage> {
    // An offline partition cannot be measured, and must not hold up the others.
    if partition.leader < 0 {
        return Ok(0);
    }
    let key = (partition.topic.clone(), partition.partition);
    let reports = partition.isr.iter().filter_map(|id| view.brokers.get(id)?.usage.as_ref());
    let sizes = reports.map(|usage| usage.replica_bytes.get(&key).copied().unwrap_or(0));
    sizes.max().ok_or(Shortage::Unknown(partition.leader))
}
