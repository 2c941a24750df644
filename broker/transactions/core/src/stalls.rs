//! Finds the producers that wait forever for a group coordinator which has left the cluster (decision 0058).
//!
//! librdkafka caches the group coordinator to which it sends TxnOffsetCommit. If that broker disappears from the
//! metadata between two transactions, the client neither reconnects nor looks for the successor until one of its
//! other connections opens or closes. It blocks just after AddOffsetsToTxn, so the transaction coordinator sees a
//! connection on which no EndTxn follows. Closing that connection makes the client continue.
//!
//! A slow application looks the same. A producer is therefore disconnected once for each leader epoch of its group's
//! partition, and once more if the epoch changes during a wait. No transaction is affected by it.

use ottla_types::{LeaderEpoch, ProducerId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The wait while the cached coordinator may be the broker that is down.
const OUTAGE_PATIENCE_MS: u64 = 250;
/// Exceeds the 500 ms after which librdkafka repeats a commit that a running broker has refused.
const PATIENCE_MS: u64 = 1_000;
/// The bound of [`Stalls::disconnected`]. A forgotten producer may be disconnected again.
const MAX_REMEMBERED: usize = 10_000;

/// A producer that is about to commit offsets to a partition of `__consumer_offsets`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetsAdded {
    pub producer: ProducerId,
    pub partition: i32,
    /// The partition's epoch at the time of AddOffsetsToTxn.
    pub leader_epoch: LeaderEpoch,
}

/// The current state of a partition of `__consumer_offsets`.
#[derive(Debug, Clone, Copy)]
pub struct OffsetsPartition {
    pub leader_epoch: LeaderEpoch,
    /// A broker with a replica is fenced or shutting down.
    pub has_inactive_replica: bool,
}

#[derive(Debug, Clone, Copy)]
struct Wait {
    added: OffsetsAdded,
    since_ms: u64,
}

/// The connections between an AddOffsetsToTxn and the next EndTxn.
#[derive(Debug, Default)]
pub struct Stalls {
    /// At most one for each open connection, by its id.
    waits: BTreeMap<u64, Wait>,
    /// The producers that have had the chance to find the coordinator of that epoch.
    disconnected: BTreeSet<OffsetsAdded>,
    /// The elements of `disconnected`, oldest first.
    order: VecDeque<OffsetsAdded>,
}

impl Stalls {
    pub fn begin_wait(&mut self, connection: u64, added: OffsetsAdded, now_ms: u64) {
        self.waits.insert(connection, Wait { added, since_ms: now_ms });
    }

    /// The producer has sent EndTxn, or the connection has closed.
    pub fn end_wait(&mut self, connection: u64) {
        self.waits.remove(&connection);
    }

    #[must_use]
    pub fn has_waits(&self) -> bool {
        !self.waits.is_empty()
    }

    /// Returns the connections to close, and ends their waits.
    pub fn take_stalled(
        &mut self,
        now_ms: u64,
        partition: impl Fn(i32) -> Option<OffsetsPartition>,
    ) -> BTreeSet<u64> {
        let mut stalled = BTreeSet::new();
        let mut settled = Vec::new();
        for (&connection, wait) in &self.waits {
            let Some(current) = partition(wait.added.partition) else { continue };
            if !self.is_stalled(wait, current, now_ms) {
                continue;
            }
            stalled.insert(connection);
            // If the coordinator has moved during the wait, the producer may have committed to the former one in
            // time, and may stall only in its next transaction.
            if wait.added.leader_epoch == current.leader_epoch {
                settled.push(wait.added);
            }
        }
        self.waits.retain(|connection, _| !stalled.contains(connection));
        for added in settled {
            self.remember(added);
        }
        stalled
    }

    fn is_stalled(&self, wait: &Wait, current: OffsetsPartition, now_ms: u64) -> bool {
        let has_ever_moved = current.leader_epoch > LeaderEpoch(0);
        let in_current_epoch = OffsetsAdded { leader_epoch: current.leader_epoch, ..wait.added };
        let patience_ms = if current.has_inactive_replica { OUTAGE_PATIENCE_MS } else { PATIENCE_MS };
        has_ever_moved
            && now_ms >= wait.since_ms + patience_ms
            && !self.disconnected.contains(&in_current_epoch)
    }

    fn remember(&mut self, added: OffsetsAdded) {
        if self.disconnected.insert(added) {
            self.order.push_back(added);
        }
        if self.order.len() > MAX_REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.disconnected.remove(&oldest);
        }
        assert_eq!(self.order.len(), self.disconnected.len(), "each remembered producer is listed once");
    }
}

/// Whether the client software of ApiVersions (KIP-511) is librdkafka, or one of the libraries that wrap it.
#[must_use]
pub fn is_librdkafka(name: &str, version: &str) -> bool {
    name.contains("rdkafka") || version.contains("rdkafka") || name.starts_with("confluent-kafka-")
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: [u64; 0] = [];

    fn added(producer: i64, leader_epoch: i32) -> OffsetsAdded {
        OffsetsAdded { producer: ProducerId(producer), partition: 3, leader_epoch: LeaderEpoch(leader_epoch) }
    }

    fn stalled(stalls: &mut Stalls, now_ms: u64, leader_epoch: i32, has_inactive_replica: bool) -> Vec<u64> {
        let partition = OffsetsPartition { leader_epoch: LeaderEpoch(leader_epoch), has_inactive_replica };
        stalls.take_stalled(now_ms, |index| (index == 3).then_some(partition)).into_iter().collect()
    }

    #[test]
    fn a_silent_producer_is_disconnected_sooner_while_a_replica_is_down() {
        for (is_down, patience_ms) in [(true, 250), (false, 1_000)] {
            let mut stalls = Stalls::default();
            stalls.begin_wait(7, added(1, 1), 100);
            assert_eq!(stalled(&mut stalls, 99 + patience_ms, 1, is_down), NONE);
            assert_eq!(stalled(&mut stalls, 100 + patience_ms, 1, is_down), [7]);
            assert!(!stalls.has_waits());
        }
    }

    #[test]
    fn a_producer_that_ends_its_transaction_stays_connected() {
        let mut stalls = Stalls::default();
        stalls.begin_wait(7, added(1, 1), 0);
        stalls.begin_wait(8, added(2, 1), 0);
        stalls.end_wait(7);
        assert_eq!(stalled(&mut stalls, 5_000, 1, true), [8]);
    }

    #[test]
    fn a_producer_stays_connected_until_its_coordinator_first_moves() {
        let mut stalls = Stalls::default();
        stalls.begin_wait(7, added(1, 0), 0);
        assert_eq!(stalled(&mut stalls, 5_000, 0, true), NONE);
        assert_eq!(stalled(&mut stalls, 5_000, 1, true), [7]);
    }

    #[test]
    fn a_slow_producer_is_disconnected_once_for_each_leader_epoch() {
        let mut stalls = Stalls::default();
        stalls.begin_wait(7, added(1, 1), 0);
        assert_eq!(stalled(&mut stalls, 5_000, 1, false), [7]);
        stalls.begin_wait(8, added(1, 1), 5_000);
        assert_eq!(stalled(&mut stalls, 10_000, 1, false), NONE);
        stalls.begin_wait(8, added(1, 2), 10_000);
        assert_eq!(stalled(&mut stalls, 15_000, 2, false), [8]);
    }

    #[test]
    fn a_move_during_one_transaction_does_not_hide_a_stall_in_the_next() {
        let mut stalls = Stalls::default();
        stalls.begin_wait(7, added(1, 1), 0);
        assert_eq!(stalled(&mut stalls, 5_000, 2, true), [7]);
        stalls.begin_wait(8, added(1, 2), 5_000);
        assert_eq!(stalled(&mut stalls, 10_000, 2, true), [8]);
    }

    #[test]
    fn the_producer_that_was_disconnected_first_is_forgotten_first() {
        let mut stalls = Stalls::default();
        for producer in 0..=MAX_REMEMBERED {
            stalls.begin_wait(7, added(producer as i64, 1), 0);
            assert_eq!(stalled(&mut stalls, 5_000, 1, false), [7]);
        }
        stalls.begin_wait(8, added(0, 1), 0);
        stalls.begin_wait(9, added(1, 1), 0);
        assert_eq!(stalled(&mut stalls, 5_000, 1, false), [8]);
    }

    #[test]
    fn librdkafka_is_recognized_behind_its_wrappers() {
        assert!(is_librdkafka("librdkafka", "2.12.0"));
        assert!(is_librdkafka("confluent-kafka-go", "2.12.0"));
        assert!(is_librdkafka("waterdrop", "v2.8.0-librdkafka-v2.12.0"));
        assert!(!is_librdkafka("apache-kafka-java", "4.3.1"));
        assert!(!is_librdkafka("kgo", "1.20.0"));
    }
}
