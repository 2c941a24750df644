//! A record reaches the delivery limit only by its own release, or while its member holds nothing else. A late
//! acknowledgement of a job counts unless another member has taken the job.
//!
//! Both are judged only on a calm cluster. A fault can lose a response, and a broker that does not answer a notice
//! counts as holding nothing.

use super::DELIVERY_LIMIT;
use super::workers::{Delivery, TRANSIT_MS};
use crate::coverage::Path;
use crate::history::History;
use ottla_types::{Offset, TopicIdPartition};

/// The latest delivery of a record that a member has seen.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    pub delivery: Delivery,
    pub was_alone: bool,
}

/// Whether the members have seen every delivery since this one.
fn is_history_complete(history: &History, since: &Delivery) -> bool {
    history.calm.has_lasted_since(since.received_ms)
        && history.workers.stopped_ms + TRANSIT_MS < since.received_ms
}

/// Checks a record that was given up at the delivery limit.
pub(super) fn has_failed_alone(history: &mut History, id: TopicIdPartition, offset: Offset) {
    let queue = &history.partitions[&id].queue;
    let Some(attempt) = queue.attempts.get(&offset) else { return };
    // The letter may be a duplicate from the job's earlier life.
    let has_returned = queue.managed.has_returned(offset);
    if has_returned
        || queue.released_at_limit.contains(&offset)
        || !is_history_complete(history, &attempt.delivery)
    {
        return;
    }
    assert!(
        attempt.was_alone && attempt.delivery.count == DELIVERY_LIMIT,
        "a record was given up without failing alone in its last attempt: {attempt:?}"
    );
    history.coverage.count(Path::DeadLetterAfterIsolation);
}

/// Checks the jobs of one partition, [`TRANSIT_MS`] after their acknowledgement was refused.
pub fn refusal_has_cause(history: &History, refused: &[Delivery]) {
    let may_be_gone = |delivery: &Delivery| {
        let partition = &history.partitions[&delivery.id];
        let latest = partition.queue.attempts[&delivery.offset].delivery;
        latest.received_ms > delivery.received_ms
            || delivery.count == DELIVERY_LIMIT
            || partition.queue.managed.may_be_dropped(delivery.offset)
            || delivery.offset < partition.log_start_offset
            || !is_history_complete(history, delivery)
    };
    assert!(
        refused.iter().any(may_be_gone),
        "a late acknowledgement was refused, although nobody else has taken its jobs: {refused:?}"
    );
}
