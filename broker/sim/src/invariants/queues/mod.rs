//! The properties of the share group (KIP-932), which reads one topic with `read_committed`.

pub mod backlog;
pub mod blame;
pub mod counts;
mod dead_letters;
pub mod deliveries;
pub mod idleness;
mod returns;
pub mod state;
pub mod workers;

use crate::history::{History, PartitionHistory};
use crate::records::{Record, RecordId};
use crate::scenario::Scenario;
use ottla_records::control::Marker;
use ottla_types::{Offset, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};

pub const DELIVERY_LIMIT: i16 = 4;
pub const BACKOFF_MS: i64 = 150;
pub const LOCK_MS: u64 = 1_000;
/// A second queue of the same topic, beside one that has an administrator.
pub const BYSTANDER: &str = "bystander";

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
    /// The records that a member has released in their last attempt, other than by closing its session.
    pub released_at_limit: BTreeSet<Offset>,
    /// The records with a confirmed accept.
    accepted: BTreeSet<Offset>,
    attempts: BTreeMap<Offset, blame::Attempt>,
    /// The time of the last delivery.
    delivered_ms: u64,
    confirmed: BTreeMap<Offset, Vec<deliveries::Confirmation>>,
    /// The records that have a committed dead letter.
    dead: BTreeSet<Offset>,
    /// The number of each single job's letters.
    letters: BTreeMap<Offset, usize>,
    stored: state::Stored,
    pub managed: returns::Managed,
}

/// Checks a record of any topic that has just been committed.
pub fn observe_committed(history: &mut History, scenario: &Scenario, id: TopicIdPartition, record: Record) {
    match record.id {
        RecordId::DeadLetter(letter) => {
            dead_letters::observe_committed(history, scenario.queue_topic(), letter)
        }
        _ => state::observe_committed(history, id, record),
    }
}

/// Checks the queue, if the run has one, once nothing is [`state::unfinished`].
pub fn check_finished(history: &History, scenario: &Scenario) {
    let topic_id = history.image.topic_id(scenario.queue_topic()).filter(|_| scenario.has_queue);
    for (id, partition) in history.partitions.iter().filter(|(id, _)| Some(id.topic_id) == topic_id) {
        dead_letters::all_jobs_are_accounted_for(partition, &history.name(*id), scenario.has_managed_jobs());
        returns::all_were_delivered(partition, &history.name(*id));
    }
}

fn stable_end(partition: &PartitionHistory) -> Offset {
    partition.transactions.first_open().unwrap_or(partition.committed_end())
}

/// Returns the record at an offset that the group has reached, unless it is a marker or aborted.
fn deliverable(partition: &PartitionHistory, offset: Offset) -> Option<Record> {
    let stable = stable_end(partition);
    assert!(offset < stable, "a share group reached offset {offset} of a log that is stable up to {stable}");
    let (record, _) = partition.committed[offset as usize];
    let is_aborted = partition.transactions.ending(offset).is_some_and(|it| it.outcome == Marker::Abort);
    (!is_aborted && !matches!(record.id, RecordId::Marker { .. })).then_some(record)
}
