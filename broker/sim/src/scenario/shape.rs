//! The nodes of a cluster, their racks and directories, and the distance between them.
//!
//! A small shape has three or five brokers without racks. A production shape has 4 to 12 brokers in two to four
//! racks, and may have several log directories, dedicated controllers and slow links.

use super::{LOG_DIRS, Profile};
use ottla_types::BrokerId;
use rand::seq::SliceRandom;
use rand::{random_bool, random_range, rng};

/// A value of `broker.rack`.
pub type Rack = &'static str;

const RACKS: [Rack; 4] = ["a", "b", "c", "d"];
/// The round trip between two regions.
const SLOW_ROUND_TRIP_MS: u64 = 100;

#[derive(Debug, Clone)]
pub struct Shape {
    /// The number of nodes that hold partitions. Their ids begin at 1.
    pub brokers: i32,
    /// The number of dedicated controllers, whose ids follow those of the brokers. Without any, the brokers vote.
    pub controllers: i32,
    /// The rack of each node in the order of the ids; empty in a small shape.
    racks: Vec<Rack>,
    /// The number of log directories of each broker.
    pub log_dirs: usize,
    /// The time that a round trip between two racks takes longer than one within a rack.
    pub round_trip_ms: u64,
}

impl Shape {
    pub fn random(profile: Profile) -> Self {
        let mut shape =
            if random_bool(profile.production_share()) { Self::production() } else { Self::small(profile) };
        if profile == Profile::LogDirs {
            shape.log_dirs = random_range(2..=LOG_DIRS.len());
        }
        if profile == Profile::Distance {
            shape.round_trip_ms = SLOW_ROUND_TRIP_MS;
        }
        shape
    }

    fn small(profile: Profile) -> Self {
        let has_five = profile == Profile::Scaling || profile != Profile::Mirror && random_bool(0.15);
        let brokers = if has_five { 5 } else { 3 };
        Self { brokers, controllers: 0, racks: Vec::new(), log_dirs: 1, round_trip_ms: 0 }
    }

    fn production() -> Self {
        // A run costs about as much as it has nodes, so half of the clusters have at most six brokers.
        let brokers = if random_bool(0.5) { random_range(4..=6) } else { random_range(7..=12) };
        let controllers = if random_bool(0.3) { random_range(3..=5) } else { 0 };
        let names = &RACKS[..one_of([2, 3, 3, 3, 3, 4])];
        // Each rack has a broker. The others fall anywhere, and so do the founders.
        let mut racks = names.to_vec();
        racks.resize_with(brokers as usize, || names[random_range(0..names.len())]);
        racks.shuffle(&mut rng());
        racks.extend(names.iter().cycle().take(controllers as usize));
        racks[brokers as usize..].shuffle(&mut rng());
        Self {
            brokers,
            controllers,
            racks,
            log_dirs: one_of([1, 1, 2, 3]),
            round_trip_ms: one_of([0, 4, 30, SLOW_ROUND_TRIP_MS]),
        }
    }

    /// The brokers, and then the dedicated controllers.
    pub fn nodes(&self) -> impl Iterator<Item = BrokerId> + use<> {
        (1..=self.brokers + self.controllers).map(BrokerId)
    }

    /// The nodes in `controller.quorum.voters`. The others join the running cluster, which then grows its quorum.
    pub fn founders(&self) -> [BrokerId; 3] {
        let first = if self.controllers > 0 { self.brokers + 1 } else { 1 };
        [first, first + 1, first + 2].map(BrokerId)
    }

    pub fn is_dedicated_controller(&self, node: BrokerId) -> bool {
        node.0 > self.brokers
    }

    pub fn rack(&self, node: BrokerId) -> Option<Rack> {
        self.racks.get(node.0 as usize - 1).copied()
    }

    pub fn has_racks(&self) -> bool {
        !self.racks.is_empty()
    }

    /// Whether one rack has at least two brokers more than another.
    pub fn has_uneven_racks(&self) -> bool {
        let of_brokers = || self.racks.iter().take(self.brokers as usize);
        let sizes = || of_brokers().map(|rack| of_brokers().filter(|other| *other == rack).count());
        sizes().any(|size| sizes().any(|other| size >= other + 2))
    }

    pub fn has_slow_links(&self) -> bool {
        self.round_trip_ms >= SLOW_ROUND_TRIP_MS
    }
}

fn one_of<T: Copy, const N: usize>(values: [T; N]) -> T {
    values[random_range(0..N)]
}
