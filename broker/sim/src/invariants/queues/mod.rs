//! The properties of the share group (KIP-932), which reads the main topic with `read_committed`.

mod dead_letters;
pub mod deliveries;
pub mod state;

use crate::history::{History, PartitionHistory};
use crate::records::{Record, RecordId};
use ottla_records::control::Marker;
use ottla_types::{Offset, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};

pub const DELIVERY_LIMIT: i16 = 4;
pub const BACKOFF_MS: i64 = 150;

/// A type of acknowledgement, with its value on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// The history of one share-partition.
#[derive(Debug, Default)]
pub struct Queue {
    /// Each of these acknowledgements may have taken effect, whatever the response.
    pub sent: BTreeSet<(Offset, Verdict)>,
    confirmed: BTreeMap<Offset, Vec<deliveries::Confirmation>>,
    /// The records that have a committed dead letter.
    dead: BTreeSet<Offset>,
    stored: state::Stored,
}

/// Checks a record of any topic that has just been committed.
pub fn observe_committed(history: &mut History, id: TopicIdPartition, record: Record) {
    match record.id {
        RecordId::DeadLetter(letter) => dead_letters::observe_committed(history, letter),
        _ => state::observe_committed(history, id, record),
    }
}

/// Returns the record at an offset that the group has reached, unless it is a marker or aborted.
fn deliverable(partition: &PartitionHistory, offset: Offset) -> Option<Record> {
    let stable = partition.transactions.first_open().unwrap_or(partition.committed_end());
    assert!(offset < stable, "a share group reached offset {offset} of a log that is stable up to {stable}");
    let (record, _) = partition.committed[offset as usize];
    let is_aborted = partition.transactions.ending(offset).is_some_and(|it| it.outcome == Marker::Abort);
    (!is_aborted && !matches!(record.id, RecordId::Marker { .. })).then_some(record)
}
