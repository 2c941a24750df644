//! Decides when a coordinator removes the state of a partition that the metadata lacks.
//!
//! Only a recorded deletion removes it at once. Absence proves nothing: after a recovery, a partition is missing
//! until a broker that has its log starts, or until its stray log is adopted. The state of such a partition is
//! kept while `ottla.cleanup.paused` is set, and for `offsets.retention.minutes` afterwards.
//!
//! The time is not stored, so it starts again when a shard is loaded.

use ottla_types::TopicIdPartition;
use std::collections::BTreeMap;

/// The status of a partition in the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    Exists,
    /// The metadata records the deletion of its topic.
    Deleted,
    Unknown,
}

/// The unknown partitions for which a shard has state. The shard reports them in periodic scans.
#[derive(Debug, Default)]
pub struct UnknownPartitions {
    /// The monotonic time since which each partition of the running scan has been unknown.
    current: BTreeMap<TopicIdPartition, u64>,
    /// The same for the previous scan.
    previous: BTreeMap<TopicIdPartition, u64>,
}

impl UnknownPartitions {
    /// Whether the state of a partition is to be removed. `retention_ms` is `None` while cleanup is paused.
    pub fn is_obsolete(
        &mut self,
        id: TopicIdPartition,
        presence: Presence,
        retention_ms: Option<i64>,
        now_ms: u64,
    ) -> bool {
        match (presence, retention_ms) {
            (Presence::Deleted, _) => true,
            (Presence::Exists, _) | (Presence::Unknown, None) => false,
            (Presence::Unknown, Some(retention_ms)) => {
                let first_seen_ms = self.previous.get(&id).copied().unwrap_or(now_ms);
                let since_ms = *self.current.entry(id).or_insert(first_seen_ms);
                now_ms.saturating_sub(since_ms) >= retention_ms.max(0).unsigned_abs()
            }
        }
    }

    /// Forgets the partitions that have returned or have no state left.
    pub fn end_scan(&mut self) {
        self.previous = std::mem::take(&mut self.current);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::TopicId;

    fn scan(
        unknown: &mut UnknownPartitions,
        presence: Presence,
        retention_ms: Option<i64>,
        now_ms: u64,
    ) -> bool {
        let id = TopicIdPartition { topic_id: TopicId::ZERO, partition: 0 };
        let is_obsolete = unknown.is_obsolete(id, presence, retention_ms, now_ms);
        unknown.end_scan();
        is_obsolete
    }

    #[test]
    fn a_deletion_counts_even_while_cleanup_is_paused() {
        assert!(scan(&mut UnknownPartitions::default(), Presence::Deleted, None, 0));
    }

    #[test]
    fn the_retention_starts_again_after_a_pause_or_a_return() {
        for (presence, retention_ms) in [(Presence::Unknown, None), (Presence::Exists, Some(100))] {
            let mut unknown = UnknownPartitions::default();
            assert!(!scan(&mut unknown, Presence::Unknown, Some(100), 0));
            assert!(!scan(&mut unknown, presence, retention_ms, 500));
            assert!(!scan(&mut unknown, Presence::Unknown, Some(100), 1_000));
            assert!(!scan(&mut unknown, Presence::Unknown, Some(100), 1_099));
            assert!(scan(&mut unknown, Presence::Unknown, Some(100), 1_100));
        }
    }
}
