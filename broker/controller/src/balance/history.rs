//! Condenses the traffic of a partition to its busiest hour, so that a nightly job weighs the same all day.

use super::{HOUR, REST, Traffic};
use ottla_types::BrokerId;
use ottla_types::random::mix;
use serde::{Deserialize, Serialize};

const DAY: u32 = 24 * HOUR;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The number of rounds since the first traffic of the partition's topic.
    pub(super) rounds: u32,
    /// The moving average over an hour.
    average: Traffic,
    /// The highest averages. A day begins with the first round, and not at midnight.
    today: Traffic,
    yesterday: Traffic,
    /// A hash of the replicas, by which a move is noticed.
    placement: u32,
    rests_until_round: u32,
}

impl History {
    /// The history of a partition that has had no traffic in the last `rounds`.
    pub(super) fn idle(rounds: u32, replicas: &[BrokerId]) -> Self {
        Self { rounds, placement: hash_of(replicas), ..Self::default() }
    }

    pub(super) fn record(&mut self, traffic: Traffic, replicas: &[BrokerId]) {
        let placement = hash_of(replicas);
        if placement != self.placement {
            self.rests_until_round = self.rounds + REST;
        }
        self.placement = placement;
        self.rounds += 1;
        let span = u64::from(self.rounds.min(HOUR));
        self.average = self.average.combine(traffic, |average, new| (average * (span - 1) + new) / span);
        if self.rounds.is_multiple_of(DAY) {
            self.yesterday = std::mem::take(&mut self.today);
        }
        if self.rounds >= HOUR {
            self.today = self.today.combine(self.average, u64::max);
        }
    }

    pub(super) fn peak(&self) -> Traffic {
        self.average.combine(self.today, u64::max).combine(self.yesterday, u64::max)
    }

    pub(super) const fn is_resting(&self) -> bool {
        self.rounds < self.rests_until_round
    }
}

fn hash_of(replicas: &[BrokerId]) -> u32 {
    replicas.iter().fold(0, |hash, broker| mix(hash ^ broker.0 as u64)) as u32
}
