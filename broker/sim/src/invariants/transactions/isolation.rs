//! A `read_committed` consumer receives exactly the records of committed transactions, and nothing beyond the
//! start of an open one.

use crate::records::{Record, RecordId};
use ottla_records::control::Marker;
use ottla_types::{Offset, ProducerId};
use std::collections::{BTreeMap, BTreeSet};

/// The transactions in the committed records of one partition.
#[derive(Debug, Default)]
pub struct PartitionTransactions {
    /// The records of each producer that no marker has ended yet.
    open: BTreeMap<ProducerId, Vec<Record>>,
    /// The marker of each other transactional record.
    endings: BTreeMap<Offset, Ending>,
}

#[derive(Debug, Clone, Copy)]
pub struct Ending {
    pub outcome: Marker,
    pub marker_offset: Offset,
}

/// Recognizes the aborted records among consecutive ones, as the Java consumer does.
pub struct AbortedFilter {
    /// The producer and the first offset of each listed transaction that has not begun yet.
    upcoming: Vec<(ProducerId, Offset)>,
    aborting_producers: BTreeSet<ProducerId>,
}

impl AbortedFilter {
    pub fn new(listed: impl Iterator<Item = (ProducerId, Offset)>) -> Self {
        Self { upcoming: listed.collect(), aborting_producers: BTreeSet::new() }
    }

    /// Must be called for every record, in order.
    pub fn is_aborted(&mut self, record: Record) -> bool {
        let begun = self.upcoming.extract_if(.., |(_, first_offset)| *first_offset <= record.offset);
        self.aborting_producers.extend(begun.map(|(producer_id, _)| producer_id));
        if let RecordId::Marker { producer, outcome: Marker::Abort, .. } = record.id {
            self.aborting_producers.remove(&producer.id);
        }
        record.transaction.is_some_and(|producer_id| self.aborting_producers.contains(&producer_id))
    }
}

impl PartitionTransactions {
    pub fn add(&mut self, producer_id: ProducerId, record: Record) {
        self.open.entry(producer_id).or_default().push(record);
    }

    /// Applies a marker and returns the records that it ends.
    pub fn end(&mut self, producer_id: ProducerId, ending: Ending) -> Vec<Record> {
        let records = self.open.remove(&producer_id).unwrap_or_default();
        self.endings.extend(records.iter().map(|record| (record.offset, ending)));
        records
    }

    pub fn forget_open(&mut self) {
        self.open.clear();
    }

    /// The marker that ends the record at `offset`, if the record is transactional and has one.
    pub fn ending(&self, offset: Offset) -> Option<Ending> {
        self.endings.get(&offset).copied()
    }

    pub fn first_open(&self) -> Option<Offset> {
        self.open.values().map(|records| records[0].offset).min()
    }

    /// Checks a fetched record, which the consumer has discarded if it `is_listed_as_aborted`.
    pub fn check_read(&self, record: Record, is_listed_as_aborted: bool) {
        assert!(
            self.first_open().is_none_or(|first_open| record.offset < first_open),
            "a read_committed consumer passed an open transaction: {record:?}"
        );
        if matches!(record.id, RecordId::Transactional { .. }) {
            match self.endings[&record.offset].outcome {
                Marker::Abort => assert!(is_listed_as_aborted, "an aborted record was read: {record:?}"),
                Marker::Commit => {
                    assert!(!is_listed_as_aborted, "a committed record was skipped: {record:?}")
                }
            }
        }
    }
}
