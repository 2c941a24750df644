//! A `read_committed` consumer receives exactly the records of committed transactions, and nothing beyond the
//! start of an open one.

use crate::records::{Record, RecordId};
use ottla_records::control::Marker;
use ottla_types::{Offset, ProducerId};
use std::collections::BTreeMap;

/// The transactions in the committed records of one partition.
#[derive(Debug, Default)]
pub struct PartitionTransactions {
    /// The records of each producer that no marker has ended yet.
    open: BTreeMap<ProducerId, Vec<Record>>,
    /// The outcome of each other transactional record.
    outcomes: BTreeMap<Offset, Marker>,
}

impl PartitionTransactions {
    pub fn add(&mut self, producer_id: ProducerId, record: Record) {
        self.open.entry(producer_id).or_default().push(record);
    }

    /// Applies a marker and returns the records that it ends.
    pub fn end(&mut self, producer_id: ProducerId, outcome: Marker) -> Vec<Record> {
        let records = self.open.remove(&producer_id).unwrap_or_default();
        self.outcomes.extend(records.iter().map(|record| (record.offset, outcome)));
        records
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
            match self.outcomes[&record.offset] {
                Marker::Abort => assert!(is_listed_as_aborted, "an aborted record was read: {record:?}"),
                Marker::Commit => {
                    assert!(!is_listed_as_aborted, "a committed record was skipped: {record:?}")
                }
            }
        }
    }
}
