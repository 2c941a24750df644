//! Tells which batches of one read belong to aborted transactions.

use crate::header::BatchHeader;
use ottla_types::Offset;
use std::cmp::Reverse;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub struct AbortedFilter {
    /// The producers and first offsets of the transactions that no batch has reached yet, the earliest last.
    upcoming: Vec<(i64, Offset)>,
    /// The producers that are within an aborted transaction.
    aborting: BTreeSet<i64>,
}

impl AbortedFilter {
    /// Takes the producer id and the first offset of each aborted transaction, in any order.
    pub fn new(transactions: impl IntoIterator<Item = (i64, Offset)>) -> Self {
        let mut upcoming = Vec::from_iter(transactions);
        upcoming.sort_by_key(|(_, first_offset)| Reverse(*first_offset));
        Self { upcoming, aborting: BTreeSet::new() }
    }

    /// Must see every batch of the read in order, including the markers. A marker itself is never aborted.
    pub fn is_aborted(&mut self, batch: &BatchHeader) -> bool {
        while let Some((producer_id, _)) = self.upcoming.pop_if(|(_, first)| *first <= batch.last_offset()) {
            self.aborting.insert(producer_id);
        }
        if batch.is_control() {
            self.aborting.remove(&batch.producer_id);
        }
        batch.is_transactional() && self.aborting.contains(&batch.producer_id)
    }
}
