//! The history of one partition in one of two clusters. Unlike other logs, it may have gaps and be truncated.

use crate::invariants::transactions::isolation::{Ending, PartitionTransactions};
use crate::records::{Record, RecordId, parse_batch};
use ottla_records::RecordBatch;
use ottla_records::control::{Marker, RESET_PRODUCER_ID, reset_marker};
use ottla_types::mirror::MirrorState;
use ottla_types::{BrokerId, LeaderEpoch, Offset};
use std::collections::{BTreeMap, BTreeSet};

pub type Records = BTreeMap<Offset, Record>;

#[derive(Debug, Default)]
pub struct Ledger {
    /// The partition and its site, for messages.
    pub name: String,
    pub appended: BTreeMap<(LeaderEpoch, Offset), Record>,
    pub committed: Records,
    /// The committed records as they were before each truncation.
    pub former: Vec<Records>,
    /// The highest offset that DeleteRecords has set here.
    pub log_start_offset: Offset,
    /// The log end offset with which each leader epoch began.
    pub epoch_starts: BTreeMap<LeaderEpoch, Offset>,
    pub leader: Option<BrokerId>,
    /// The state in the newest metadata, if the partition is or was a mirror.
    pub state: Option<MirrorState>,
    /// The leader epochs during which the metadata has allowed clients to write.
    pub writable_epochs: BTreeSet<LeaderEpoch>,
    /// The leader epochs during which the metadata has asked for a copy.
    pub copying_epochs: BTreeSet<LeaderEpoch>,
    /// The partition has one replica, or the administrator has agreed to a truncation.
    pub may_truncate: bool,
    /// The end of the source that the current promotion must reach.
    pub promised_end: Option<Offset>,
}

impl Ledger {
    pub fn end(&self) -> Offset {
        end_of(&self.committed)
    }

    /// The committed records, and their versions before each truncation.
    pub fn versions(&self) -> impl Iterator<Item = &Records> {
        self.former.iter().chain([&self.committed])
    }

    pub fn highest_end(&self) -> Offset {
        self.versions().map(end_of).max().unwrap_or(0)
    }

    pub fn is_writable(&self) -> bool {
        matches!(self.state, None | Some(MirrorState::Stopped))
    }

    /// Records an election, and returns whether it has discarded committed records.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch, end: Offset) -> bool {
        let name = &self.name;
        assert!(self.epoch_starts.insert(epoch, end).is_none(), "epoch {epoch} of {name} began twice");
        // A paused broker may learn of its election after later leaders have committed more.
        let is_truncated = end < self.end() && self.epoch_starts.keys().last() == Some(&epoch);
        if is_truncated {
            assert!(self.may_truncate, "{name} is led with {end} of {} committed records", self.end());
            self.former.push(self.committed.clone());
            self.committed.split_off(&end);
        }
        is_truncated
    }

    /// The offset from which later leaders have replaced the log of this epoch.
    pub fn superseded_from(&self, epoch: LeaderEpoch) -> Offset {
        let later = self.epoch_starts.iter().filter(|(later, _)| **later > epoch);
        later.map(|(_, start)| *start).min().unwrap_or(Offset::MAX)
    }

    /// A transaction that is open at a reset marker or at skipped offsets never receives an outcome.
    pub fn transactions(&self) -> PartitionTransactions {
        let mut transactions = PartitionTransactions::default();
        for &record in self.committed.values() {
            if is_reset(&record) {
                transactions.forget_open();
            } else if let Some(producer_id) = record.transaction {
                transactions.add(producer_id, record);
            } else if let RecordId::Marker { producer, outcome, .. } = record.id {
                transactions.end(producer.id, Ending { outcome, marker_offset: record.offset });
            }
        }
        transactions
    }

    /// Checks a record that a `read_committed` consumer receives, and discards if it `is_aborted`.
    pub fn check_read(&self, transactions: &PartitionTransactions, record: Record, is_aborted: bool) {
        let outcome = transactions.ending(record.offset).map(|ending| ending.outcome);
        assert!(
            record.transaction.is_none() || is_aborted != (outcome == Some(Marker::Commit)),
            "{} has the outcome {outcome:?}, but a consumer sees another for {record:?}",
            self.name
        );
    }
}

fn end_of(records: &Records) -> Offset {
    records.last_key_value().map_or(0, |(offset, _)| offset + 1)
}

/// Whether the record is at the same offset in `records`. Each cluster has its own leader epochs.
pub fn contains(records: &Records, record: &Record) -> bool {
    records.get(&record.offset).is_some_and(|found| Record { epoch: record.epoch, ..*found } == *record)
}

pub fn is_marker(record: &Record) -> bool {
    matches!(record.id, RecordId::Marker { .. })
}

pub fn is_reset(record: &Record) -> bool {
    matches!(record.id, RecordId::Marker { producer, .. } if producer.id.0 == RESET_PRODUCER_ID)
}

/// The ledger's entries for a batch. A placeholder after skipped offsets has no record, but moves the end of the
/// log. It is entered as the reset marker that has its place below metadata version 6.
pub fn entries(batch: &RecordBatch) -> Vec<Record> {
    let header = &batch.header;
    if header.record_count > 0 {
        return parse_batch(batch);
    }
    parse_batch(&reset_marker(header.base_offset, header.max_timestamp).expect("a marker is small"))
}
