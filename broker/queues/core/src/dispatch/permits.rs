//! Enforces `ottla.share.max.in.flight` across brokers. The group's coordinator divides the limit, and leases each
//! broker its part as *permits*, one for each lock.
//!
//! Invariant: a permit goes to another broker only after its holder has reported that it no longer has it, or has
//! been silent for longer than a broker can lead without the controller.

use ottla_types::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A broker uses its permits for new locks for this long after it has asked for them.
pub(super) const LEASE_MS: u64 = 1_000;
const SILENCE_MS: u64 = 10_000;
/// The permits that cannot be divided evenly go to the next broker this often.
const ROTATION_MS: u64 = 700;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Demand {
    /// The broker has no more locks than this until it gets the reply.
    pub held: i64,
    pub wanted: i64,
}

/// The coordinator's record of one group's permits, which is kept only in memory.
#[derive(Debug)]
pub struct Ledger {
    /// Until this time, a broker may have permits from the previous coordinator that it has not reported.
    complete_ms: u64,
    /// Each demand has the time of its report.
    brokers: BTreeMap<BrokerId, (Demand, u64)>,
}

impl Ledger {
    #[must_use]
    pub const fn new(now_ms: u64) -> Self {
        Self { complete_ms: now_ms + LEASE_MS, brokers: BTreeMap::new() }
    }

    /// Returns the broker's permits.
    pub fn grant(&mut self, broker: BrokerId, demand: Demand, limit: i64, now_ms: u64) -> i64 {
        self.brokers.retain(|_, (_, reported_ms)| now_ms < *reported_ms + SILENCE_MS);
        self.brokers.insert(broker, (demand, now_ms));
        let held_elsewhere = self.brokers.values().map(|(other, _)| other.held).sum::<i64>() - demand.held;
        let mut permits = self.fair_part(broker, limit, now_ms).min(limit - held_elsewhere).max(0);
        if now_ms < self.complete_ms {
            permits = permits.min(demand.held);
        }
        self.brokers.insert(broker, (Demand { held: demand.held.max(permits), ..demand }, now_ms));
        permits
    }

    /// The brokers that want least are served first. The rest is spread over those that want any, ahead of their need.
    fn fair_part(&self, broker: BrokerId, limit: i64, now_ms: u64) -> i64 {
        let current = self.brokers.iter().filter(|(_, (_, reported_ms))| now_ms < reported_ms + LEASE_MS);
        let mut wishes: Vec<_> = current.map(|(id, (demand, _))| (*id, demand.wanted)).collect();
        wishes.retain(|(_, wanted)| *wanted > 0);
        let brokers = wishes.len();
        wishes.rotate_left((now_ms / ROTATION_MS) as usize % brokers.max(1));
        if limit >= brokers as i64 {
            wishes.sort_by_key(|(_, wanted)| *wanted);
        }
        let mut left = limit;
        let mut own = None;
        for (index, (id, wanted)) in wishes.into_iter().enumerate() {
            let part = wanted.min(left / (brokers - index) as i64);
            left -= part;
            if id == broker {
                own = Some(part);
            }
        }
        own.map_or(0, |part| part + left / brokers as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three brokers use all their permits. Returns these after each round.
    fn run(limit: i64, wanted: [i64; 3], mut held: [i64; 3]) -> Vec<[i64; 3]> {
        let mut ledger = Ledger::new(0);
        let rounds = (0..50).map(|round| {
            for index in 0..3 {
                let demand = Demand { held: held[index], wanted: wanted[index] };
                held[index] = ledger.grant(BrokerId(index as i32), demand, limit, round * 100);
                assert!(held.iter().sum::<i64>() <= limit, "{held:?}");
            }
            held
        });
        rounds.collect()
    }

    #[test]
    fn the_permits_follow_the_demand_and_respect_those_of_a_former_coordinator() {
        assert_eq!(run(10, [50, 0, 0], [0, 0, 10])[49], [10, 0, 0]);
        assert_eq!(run(10, [50, 2, 50], [0, 10, 0])[49], [4, 2, 4]);
    }

    #[test]
    fn a_single_permit_reaches_every_broker_that_has_jobs() {
        let rounds = run(1, [1, 5, 9], [0; 3]);
        assert!([[1, 0, 0], [0, 1, 0], [0, 0, 1]].iter().all(|turn| rounds.contains(turn)));
    }
}
