//! Replicas agree on what a consumer can see. Each log is read from its disk and compared with the committed
//! records, of which it may lack only those that retention or compaction may remove.

use super::compaction::{Obsolete, why_obsolete};
use super::transactions::isolation::AbortedFilter;
use super::{directories, retention};
use crate::coverage::{Coverage, Path};
use crate::history::{History, PartitionHistory};
use crate::records::{Key, Record, parse};
use ottla_records::control::Marker;
use ottla_storage::Log;
use ottla_types::{BrokerId, Offset, TopicIdPartition};
use std::collections::BTreeMap;
use std::error::Error;
use std::ops::Range;

/// The content of one replica's log.
pub(super) struct Stored {
    replica: String,
    log_start_offset: Offset,
    /// The first offset on the disk.
    pub start: Offset,
    pub records: BTreeMap<Offset, Record>,
    pub aborted: AbortedFilter,
}

/// Checks a replica at any moment, up to its last committed record. A log that cannot be read is skipped.
pub fn audit(history: &mut History, broker: BrokerId, id: TopicIdPartition) {
    let Some(Ok(stored)) = Stored::read(history, broker, id) else { return };
    let partition = history.partitions.entry(id).or_default();
    // Two logs that have a record of the same epoch at the same offset must be equal before it.
    let last = stored.records.values().rfind(|record| {
        partition.committed.get(record.offset as usize).is_some_and(|(it, _)| it.epoch == record.epoch)
    });
    let offsets = stored.start..last.map_or(0, |last| last.offset + 1);
    stored.check(partition, offsets, &mut history.coverage);
}

/// After the recovery, every replica has all committed records.
pub fn all_are_complete(history: &mut History) {
    for id in history.partitions.keys().copied().collect::<Vec<_>>() {
        for broker in history.image.partition(id).map_or_else(Vec::new, |current| current.replicas.to_vec()) {
            let stored = Stored::read(history, broker, id).unwrap_or(Err("it is offline".into()));
            let stored = stored.unwrap_or_else(|error| {
                panic!("{} on broker {broker} cannot be read: {error}", history.name(id))
            });
            let partition = &history.partitions[&id];
            let offsets = stored.start..partition.committed_end();
            stored.check(partition, offsets, &mut history.coverage);
        }
    }
}

impl Stored {
    pub fn read(
        history: &History,
        broker: BrokerId,
        id: TopicIdPartition,
    ) -> Option<Result<Self, Box<dyn Error>>> {
        let mut log = history.log(broker, id)?.lock();
        Some(Self::read_log(&mut log, format!("{} on broker {broker}", history.name(id))))
    }

    fn read_log(log: &mut Log, replica: String) -> Result<Self, Box<dyn Error>> {
        let (start, end) = (log.local_start_offset(), log.log_end_offset());
        let (mut records, mut offset) = (Vec::new(), start);
        loop {
            let slice = log.read(offset, 1 << 20, true, end)?;
            if slice.is_empty() {
                break;
            }
            records.extend(parse(slice.read()?.into()));
            offset = slice.next_offset.min(end);
        }
        let records = records.into_iter().map(|record| (record.offset, record)).collect();
        let aborted = log.aborted_transactions(start, end)?;
        let aborted = AbortedFilter::new(aborted.iter().map(|it| (it.producer_id, it.first_offset)));
        directories::log_is_unique(log, &replica);
        Ok(Self { replica, log_start_offset: log.log_start_offset(), start, records, aborted })
    }

    fn check(mut self, partition: &PartitionHistory, offsets: Range<Offset>, coverage: &mut Coverage) {
        retention::start_is_justified(partition, self.log_start_offset, &self.replica);
        let visible = self.visible_records(partition, offsets.clone());
        partition.compaction.keys_are_current(&visible, &offsets, &self.replica);
        for offset in offsets {
            let (committed, _) = &partition.committed[offset as usize];
            let Some(stored) = self.records.get(&offset) else {
                coverage.count(match why_obsolete(partition, offset) {
                    Some(Obsolete::Superseded) => Path::CompactedValue,
                    Some(Obsolete::Tombstone) => Path::CompactedTombstone,
                    Some(Obsolete::Aborted) => Path::CompactedAbortedRecord,
                    Some(Obsolete::Marker) => Path::CompactedMarker,
                    None => panic!("{} lacks a committed record: {committed:?}", self.replica),
                });
                continue;
            };
            assert_eq!(stored, committed, "{} has a record that was not committed", self.replica);
        }
    }

    /// The last record of each key that a `read_committed` consumer of this replica receives.
    fn visible_records(
        &mut self,
        partition: &PartitionHistory,
        offsets: Range<Offset>,
    ) -> BTreeMap<Key, Record> {
        let (mut visible, replica) = (BTreeMap::new(), &self.replica);
        for &record in self.records.values().filter(|record| offsets.contains(&record.offset)) {
            let is_listed_as_aborted = self.aborted.is_aborted(record);
            if record.transaction.is_some() {
                let Some(ending) = partition.transactions.ending(record.offset) else { continue };
                let is_aborted = ending.outcome == Marker::Abort;
                if ending.marker_offset < offsets.end {
                    let has_marker = self.records.contains_key(&ending.marker_offset);
                    assert!(has_marker, "{replica} lacks the marker of {record:?}");
                    assert_eq!(
                        is_listed_as_aborted, is_aborted,
                        "{replica} has the wrong outcome for {record:?}"
                    );
                }
                if is_aborted {
                    continue;
                }
            }
            visible.extend(record.key.map(|key| (key, record)));
        }
        visible
    }
}
