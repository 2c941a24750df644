//! Fits the replicas of a drain into the volumes that are to receive them.

use crate::observed::{BrokersView, PartitionView};
use ottla_metadata::placement::{
    AllowedRacks, Broker, Capacity, Freedom, Leveling, Move, Weight, check_room, scaling_room,
};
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
        let free_bytes = free_bytes(view, broker).ok_or(Shortage::Unknown(broker))?;
        check_room(BrokerId(broker), bytes.unsigned_abs(), free_bytes).map_err(Shortage::Known)?;
    }
    Ok(())
}

/// Gives the copies for which a broker has no room to others. The result can still fail [`check`].
pub(super) fn fit(
    view: &BrokersView,
    brokers: &[Broker],
    current: &[Vec<BrokerId>],
    allowed: &AllowedRacks<'_>,
    moves: Vec<Move>,
) -> Vec<Move> {
    if !matches!(check(view, &moves), Err(Shortage::Known(_))) {
        return moves;
    }
    let mut planned = current.to_vec();
    let mut weights = vec![Weight::default(); current.len()];
    for Move { partition, replicas } in moves {
        planned[partition] = replicas;
        if let Ok(bytes) = bytes_of(view, &view.partitions[partition]) {
            weights[partition] =
                Weight { bytes: bytes.unsigned_abs(), freedom: Freedom::NoNewCopies, ..Weight::default() };
        }
    }
    let capacities =
        Vec::from_iter(brokers.iter().map(|broker| Capacity {
            share: 1.0,
            room: free_bytes(view, broker.id.0).map_or(0, scaling_room),
        }));
    Leveling { brokers, capacities: &capacities, current, planned: &planned, weights: &weights, allowed }
        .fit()
}

fn free_bytes(view: &BrokersView, broker: i32) -> Option<u64> {
    let usage = view.brokers.get(&broker)?.usage.as_ref()?;
    Some(usage.free_bytes.max(0).unsigned_abs())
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
