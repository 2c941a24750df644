//! Tracks transactions during a cleaning pass (Kafka's `CleanedTransactionMetadata`).
//!
//! Aborted records are dropped. Once no batch of a transaction remains, its marker is treated like a
//! tombstone.

use crate::segment::index::AbortedEntry;
use ottla_records::BatchHeader;
use ottla_records::control::Marker;
use ottla_types::{Offset, ProducerId};
use std::collections::{BTreeMap, BTreeSet};

/// Must observe all batches in offset order.
#[derive(Debug, Clone, Default)]
pub(crate) struct Transactions {
    /// Aborted transactions of the current segment not reached yet, in descending order of first offset.
    ahead: Vec<AbortedEntry>,
    /// Ongoing aborted transactions, and whether any of their batches was seen.
    aborted: BTreeMap<ProducerId, (AbortedEntry, bool)>,
    /// Producers with batches in an ongoing transaction that is not aborted.
    committed: BTreeSet<ProducerId>,
}

/// The state of a transaction when its marker is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TransactionEnd {
    /// No batch remains, so the marker can be discarded.
    Empty,
    Committed,
    /// Aborted batches were seen, so the new segment needs this transaction index entry.
    Aborted(AbortedEntry),
}

impl Transactions {
    /// Sets the aborted transactions that overlap the next segment.
    pub(crate) fn begin_segment(&mut self, mut aborted: Vec<AbortedEntry>) {
        // A transaction that continues from an earlier segment must remember whether a batch was seen.
        aborted.retain(|entry| self.aborted.get(&entry.producer_id).is_none_or(|(known, _)| known != entry));
        aborted.sort_unstable_by_key(|entry| std::cmp::Reverse(entry.first_offset));
        self.ahead = aborted;
    }

    fn advance(&mut self, last_offset: Offset) {
        while let Some(entry) = self.ahead.pop_if(|entry| entry.first_offset <= last_offset) {
            self.aborted.insert(entry.producer_id, (entry, false));
        }
    }

    /// Observes a data batch and returns true if it was aborted.
    pub(crate) fn observe_batch(&mut self, header: &BatchHeader) -> bool {
        self.advance(header.last_offset());
        if !header.is_transactional() {
            return false;
        }
        let producer_id = ProducerId(header.producer_id);
        if let Some((_, seen)) = self.aborted.get_mut(&producer_id) {
            *seen = true;
            return true;
        }
        self.committed.insert(producer_id);
        false
    }

    pub(crate) fn observe_marker(&mut self, header: &BatchHeader, marker: Marker) -> TransactionEnd {
        self.advance(header.last_offset());
        let producer_id = ProducerId(header.producer_id);
        match marker {
            Marker::Abort => match self.aborted.remove(&producer_id) {
                Some((entry, true)) => TransactionEnd::Aborted(entry),
                Some((_, false)) | None => TransactionEnd::Empty,
            },
            Marker::Commit if self.committed.remove(&producer_id) => TransactionEnd::Committed,
            Marker::Commit => TransactionEnd::Empty,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};

    fn header(base_offset: Offset, producer_id: i64) -> BatchHeader {
        let options = BuilderOptions {
            base_offset,
            producer: Some((producer_id, 0, 0)),
            transactional: true,
            ..BuilderOptions::default()
        };
        let mut builder = RecordBatchBuilder::new(options);
        builder.append(0, Some(b"k"), None, &[]).unwrap();
        RecordBatch::new(&builder.build()).unwrap().header
    }

    fn aborted(producer_id: i64, first_offset: Offset, last_offset: Offset) -> AbortedEntry {
        let producer_id = ProducerId(producer_id);
        AbortedEntry { producer_id, first_offset, last_offset, last_stable_offset: last_offset + 1 }
    }

    #[test]
    fn batches_between_the_first_offset_and_the_marker_are_aborted() {
        let mut transactions = Transactions::default();
        transactions.begin_segment(vec![aborted(1, 10, 14)]);
        assert!(!transactions.observe_batch(&header(8, 1)), "an older transaction");
        assert_eq!(transactions.observe_marker(&header(9, 1), Marker::Commit), TransactionEnd::Committed);
        assert!(transactions.observe_batch(&header(10, 1)));
        assert!(!transactions.observe_batch(&header(12, 2)), "another producer");
        assert_eq!(
            transactions.observe_marker(&header(14, 1), Marker::Abort),
            TransactionEnd::Aborted(aborted(1, 10, 14))
        );
        assert!(!transactions.observe_batch(&header(15, 1)), "a later transaction");
    }

    #[test]
    fn a_marker_without_batches_is_discardable() {
        let mut transactions = Transactions::default();
        transactions.begin_segment(vec![aborted(1, 10, 14)]);
        assert_eq!(transactions.observe_marker(&header(14, 1), Marker::Abort), TransactionEnd::Empty);
        assert_eq!(transactions.observe_marker(&header(20, 2), Marker::Commit), TransactionEnd::Empty);
    }
}
