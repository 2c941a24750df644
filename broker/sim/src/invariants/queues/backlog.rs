//! Derives the unfinished jobs from the committed records and share state. No job overtakes one of its key.

use super::{deliverable, stable_end};
use crate::coverage::Path;
use crate::history::{History, PartitionHistory};
use crate::records::Record;
use ottla_types::{Offset, TimestampMs, TopicIdPartition};
use std::collections::BTreeSet;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Job {
    pub offset: Offset,
    /// The job's age counts from this time.
    pub born_at: TimestampMs,
    /// The end of its delay and of its backoff.
    pub ready_at: TimestampMs,
    pub is_behind_key: bool,
}

impl Job {
    pub fn is_due(&self, wall_ms: TimestampMs) -> bool {
        self.ready_at <= wall_ms && !self.is_behind_key
    }
}

fn unfinished_before(partition: &PartitionHistory, end: Offset) -> impl Iterator<Item = Record> {
    let stored = &partition.queue.stored;
    let records = (stored.start_offset..end).filter_map(|offset| deliverable(partition, offset));
    records.filter(|record| !stored.has_ended(record))
}

/// The jobs that may still be delivered, including those in flight.
pub(super) fn jobs(partition: &PartitionHistory, is_ordered: bool) -> Vec<Job> {
    let mut keys = BTreeSet::new();
    let jobs = unfinished_before(partition, stable_end(partition)).map(|record| Job {
        offset: record.offset,
        born_at: record.deliver_at.unwrap_or(record.timestamp_ms),
        ready_at: partition.queue.stored.retry_at(record.offset).max(record.deliver_at.unwrap_or(0)),
        is_behind_key: is_ordered && record.key.is_some_and(|key| !keys.insert(key)),
    });
    jobs.collect()
}

/// Checks a delivered job. No leader can know the key of an earlier one that has left the log.
pub fn is_first_of_key(history: &mut History, id: TopicIdPartition, job: Record) {
    if job.key.is_none() {
        return;
    }
    let partition = &history.partitions[&id];
    let earlier = unfinished_before(partition, job.offset)
        .find(|earlier| earlier.key == job.key && earlier.offset >= partition.log_start_offset);
    assert!(earlier.is_none(), "{job:?} of {} was delivered before the end of {earlier:?}", history.name(id));
    history.coverage.count(Path::DeliveredInKeyOrder);
}
