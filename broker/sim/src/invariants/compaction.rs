//! Compaction removes only records that no consumer needs: it keeps the latest value of each key, and a deleted
//! key never returns.

use super::transactions::isolation::Ending;
use crate::history::PartitionHistory;
use crate::records::{Key, Record, RecordId};
use ottla_records::control::Marker;
use ottla_types::Offset;
use std::collections::BTreeMap;
use std::ops::Range;

/// The reason why a committed record may be missing from a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obsolete {
    Superseded,
    Tombstone,
    Aborted,
    Marker,
}

/// The compaction of one partition, on all its replicas together.
#[derive(Debug, Default)]
pub struct Compaction {
    /// No replica has compacted records at or above this offset.
    pub end_offset: Offset,
    /// The last record of each key that a `read_committed` consumer receives.
    latest: BTreeMap<Key, Record>,
}

impl Compaction {
    /// Records a committed record that is in no transaction, or in a committed one.
    pub fn observe_visible(&mut self, record: Record) {
        let Some(key) = record.key else { return };
        let latest = self.latest.entry(key).or_insert(record);
        if latest.offset < record.offset {
            *latest = record;
        }
    }

    /// Checks the last `visible` record of each key in a replica that has the committed records at `offsets`.
    pub fn keys_are_current(&self, visible: &BTreeMap<Key, Record>, offsets: &Range<Offset>, replica: &str) {
        for (key, latest) in self.latest.iter().filter(|(_, latest)| offsets.contains(&latest.offset)) {
            let stored = visible.get(key);
            if latest.is_tombstone {
                let value = stored.filter(|stored| !stored.is_tombstone);
                assert!(
                    value.is_none(),
                    "a deleted key has returned in {replica}: {value:?} outlives {latest:?}"
                );
            } else {
                assert_eq!(stored, Some(latest), "{replica} lacks the latest value of a key");
            }
        }
    }
}

/// The cleaner reads only committed records outside of open transactions.
pub fn pass_is_below_stable_offset(partition: &mut PartitionHistory, end_offset: Offset) {
    let stable = partition.transactions.first_open().unwrap_or(partition.committed_end());
    assert!(end_offset <= stable, "a log is compacted up to {end_offset}, but is stable only up to {stable}");
    partition.compaction.end_offset = partition.compaction.end_offset.max(end_offset);
}

/// Returns why compaction may have removed the committed record at `offset`, or `None` if it must exist.
pub fn why_obsolete(partition: &PartitionHistory, offset: Offset) -> Option<Obsolete> {
    if offset >= partition.compaction.end_offset {
        return None;
    }
    let (record, _) = partition.committed[offset as usize];
    if matches!(record.id, RecordId::Marker { .. }) {
        return Some(Obsolete::Marker);
    }
    if let Some(Ending { outcome: Marker::Abort, .. }) = partition.transactions.ending(offset) {
        return Some(Obsolete::Aborted);
    }
    if partition.compaction.latest.get(&record.key?)?.offset > offset {
        return Some(Obsolete::Superseded);
    }
    record.is_tombstone.then_some(Obsolete::Tombstone)
}
