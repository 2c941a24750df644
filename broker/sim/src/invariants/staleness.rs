//! A broker that receives no metadata loses its partitions, and is not elected again until it has caught up.

use crate::history::History;
use crate::scenario::SESSION_TIMEOUT_MS;
use crate::system::now_ms;
use ottla_types::BrokerId;

/// A session, and the time for the heartbeats that show the lag and for the commit of the fencing.
pub const MAX_STALE_LEADERSHIP_MS: u64 = SESSION_TIMEOUT_MS + 2_000;

/// Follows the metadata offset of one running broker.
pub struct Staleness {
    broker: BrokerId,
    applied_offset: u64,
    /// The last time at which the broker had all committed metadata, or applied some.
    progressed_ms: u64,
}

impl Staleness {
    pub fn of(broker: BrokerId) -> Self {
        Self { broker, applied_offset: 0, progressed_ms: now_ms() }
    }

    /// Returns whether the broker has been behind for so long that it must lead nothing.
    pub fn check(&mut self, history: &History) -> bool {
        let image = &history.image;
        let applied_offset = history.brokers[&self.broker].metadata_offset;
        if applied_offset == image.offset() || applied_offset > self.applied_offset {
            self.applied_offset = applied_offset;
            self.progressed_ms = now_ms();
        }
        let stale_ms = now_ms() - self.progressed_ms;
        if stale_ms <= MAX_STALE_LEADERSHIP_MS {
            return false;
        }
        for id in image.partitions_of(self.broker) {
            assert!(
                image.partition(id).is_none_or(|partition| partition.leader != self.broker),
                "broker {} leads {} after {stale_ms} ms without metadata",
                self.broker,
                history.name(id)
            );
        }
        true
    }
}
