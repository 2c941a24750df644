//! Divides the partitions that a broker follows from one leader among streams, each with its own connection and
//! fetch session, and sizes their fetches by the distance.

use ottla_types::TopicIdPartition;
use std::time::Duration;

/// One partition may reach this rate at any distance, as far as the size of a response allows.
const PARTITION_BYTES_PER_US: u128 = 300;
/// A single exchange may have been slow for another reason than the distance.
const MIN_SAMPLES: u32 = 4;

/// The kinds of traffic that must not wait for each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    Live,
    /// Each fetch waits for a sync (`flush.messages=1`).
    Synced,
    /// No producer waits for the records, because the replica is outside of the ISR or belongs to a mirror.
    Copy,
}

impl Traffic {
    #[must_use]
    pub fn of(is_copy: bool, flush_first: bool) -> Self {
        match (is_copy, flush_first) {
            (true, _) => Self::Copy,
            (false, true) => Self::Synced,
            (false, false) => Self::Live,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    pub traffic: Traffic,
    pub index: u32,
}

impl StreamId {
    /// The stream for everything, if the leader serves only one for each follower.
    pub const FIRST: Self = Self { traffic: Traffic::Live, index: 0 };

    /// The stream of a partition, if each kind of traffic has `count` (`num.replica.fetchers`).
    #[must_use]
    pub fn of(partition: TopicIdPartition, traffic: Traffic, count: u32) -> Self {
        // A broker often leads every third partition, so a remainder would leave streams unused. The multiples of
        // the golden ratio spread any such series.
        let start = partition.topic_id.0.as_u128() as u32;
        let fraction = start.wrapping_add(partition.partition.cast_unsigned().wrapping_mul(0x9E37_79B9));
        Self { traffic, index: ((u64::from(fraction) * u64::from(count)) >> 32) as u32 }
    }
}

/// The round-trip time of a connection, taken from its fastest exchange.
#[derive(Debug, Clone, Copy)]
pub struct Distance {
    round_trip: Duration,
    samples: u32,
}

impl Distance {
    #[must_use]
    pub fn new(handshake: Duration) -> Self {
        Self { round_trip: handshake, samples: 1 }
    }

    pub fn record(&mut self, exchange: Duration) {
        self.round_trip = self.round_trip.min(exchange);
        self.samples = self.samples.saturating_add(1);
    }

    /// The bytes that a fetch must allow a partition so that the round trips do not limit it.
    #[must_use]
    pub fn partition_bytes(&self) -> i32 {
        if self.samples < MIN_SAMPLES {
            return 0;
        }
        i32::try_from(self.round_trip.as_micros() * PARTITION_BYTES_PER_US).unwrap_or(i32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::{TopicId, Uuid};

    #[test]
    fn the_partitions_of_one_leader_are_spread_over_all_streams() {
        for (brokers, count) in [(3, 3), (2, 4), (4, 2), (6, 3), (3, 1)] {
            let mut loads = vec![0; count];
            for nth in 0..10 * count as i32 {
                let partition =
                    TopicIdPartition { topic_id: TopicId(Uuid::from_u128(7)), partition: nth * brokers };
                loads[StreamId::of(partition, Traffic::Live, count as u32).index as usize] += 1;
            }
            assert!(loads.iter().all(|load| (8..=12).contains(load)), "{brokers} brokers: {loads:?}");
        }
    }

    #[test]
    fn only_several_slow_exchanges_enlarge_a_fetch() {
        let mut distance = Distance::new(Duration::from_millis(30));
        let sizes = [500, 40, 31, 1].map(|ms| {
            distance.record(Duration::from_millis(ms));
            distance.partition_bytes()
        });
        assert_eq!(sizes, [0, 0, 9_000_000, 300_000]);
    }
}
