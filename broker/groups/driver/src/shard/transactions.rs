//! Writes the offsets of transactions and the markers that end them.
//!
//! Markers are appended without the shard's lock, so that a long rebalance does not delay any transaction.
//! They wait in a queue that is replayed whenever the lock is acquired and before a later record is replayed.
//! The state machine therefore sees the log in order, and no request sees it without an appended marker.

use super::Shard;
use ottla_groups_core as machine;
use ottla_groups_core::offsets::{CommitReply, CommitRequest};
use ottla_records::control::Marker;
use ottla_storage::{TransactionMarker, Verification};
use ottla_types::{ErrorCode, Offset, ProducerIdAndEpoch};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

/// The transaction in which records are written, and the proof that it includes this partition.
#[derive(Debug, Clone, Copy)]
pub struct TransactionalWrite {
    pub producer: ProducerIdAndEpoch,
    pub verification: Verification,
}

/// The markers that were appended but not replayed, by ascending offset. The shard's timers acquire its lock
/// twice a second, which bounds the queue. It is `None` while the shard is loading.
#[derive(Debug, Default)]
pub(super) struct MarkerQueue(Mutex<Option<VecDeque<(Offset, TransactionMarker)>>>);

impl MarkerQueue {
    /// Starts to accept markers. The load would have missed one that was appended after its last read.
    pub(super) fn open(&self) {
        *self.0.lock() = Some(VecDeque::new());
    }

    pub(super) fn is_open(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Holds the lock during `append`, so that the writer of a later record always finds the markers queued.
    fn append(
        &self,
        markers: &[TransactionMarker],
        append: impl FnOnce() -> Vec<Result<Offset, ErrorCode>>,
    ) -> Vec<Result<Offset, ErrorCode>> {
        let mut queue = self.0.lock();
        let Some(queue) = &mut *queue else {
            return vec![Err(ErrorCode::CoordinatorLoadInProgress); markers.len()];
        };
        let results = append();
        queue
            .extend(results.iter().zip(markers).filter_map(|(result, marker)| Some((result.ok()?, *marker))));
        results
    }

    /// Replays the markers whose offset is below `end`.
    pub(super) fn replay_before(&self, end: Offset, machine: &mut machine::Shard) {
        let Some(queue) = &mut *self.0.lock() else { return };
        for (_, marker) in queue.drain(..queue.partition_point(|(offset, _)| *offset < end)) {
            machine.end_transaction(marker.producer.id, marker.outcome == Marker::Commit);
        }
    }
}

impl Shard {
    /// Handles a TxnOffsetCommit and waits until its records are committed.
    ///
    /// # Errors
    /// Fails if the group rejects the member, the log rejects the producer, or the records are not replicated.
    pub async fn commit_in_transaction(
        self: &Arc<Self>,
        transaction: TransactionalWrite,
        request: &CommitRequest<'_>,
    ) -> Result<CommitReply, ErrorCode> {
        let mut state = self.lock().await;
        let machine = state.machine.as_mut().ok_or(ErrorCode::NotCoordinator)?;
        let outcome = self.context.with_call(|call| machine.commit_offsets(call, request))?;
        let reply = self.apply_in(Some(transaction), &mut state, outcome)?;
        let commit = self.commit();
        drop(state);
        self.committed_in_time(commit).await.map(|()| reply)
    }

    pub fn append_markers(&self, markers: &[TransactionMarker]) -> Vec<Result<Offset, ErrorCode>> {
        // The shard of a later leadership may already be loading, and must not miss a marker.
        if !self.is_current() {
            return vec![Err(ErrorCode::NotLeaderOrFollower); markers.len()];
        }
        self.markers.append(markers, || self.replica.append_markers(markers, self.context.clock.now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_groups_core::records::{OffsetKey, OffsetValue, Record};
    use ottla_groups_core::{NoTopics, RequestContext};
    use ottla_types::Timestamps;
    use ottla_types::{TopicId, TransactionVersion};

    const PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch::new(7, 0);

    fn marker(outcome: Marker) -> TransactionMarker {
        TransactionMarker {
            producer: PRODUCER,
            outcome,
            coordinator_epoch: 0,
            version: TransactionVersion::V0,
        }
    }

    /// Replays a pending offset for the partition with the same number as the record.
    fn replay_pending(machine: &mut machine::Shard, partition: i32) {
        let key = OffsetKey { group: "g".into(), topic: "t".into(), partition };
        let value = OffsetValue {
            is_mirrored: false,
            mirror_era: 0,
            offset: 1,
            leader_epoch: -1,
            metadata: None,
            commit_timestamp_ms: 0,
            expire_timestamp_ms: None,
            topic_id: TopicId::ZERO,
        };
        machine.replay(&Record::Offset(key, Some(value)), partition.into(), PRODUCER.id);
    }

    #[test]
    fn a_loading_shard_appends_no_markers() {
        let results = MarkerQueue::default().append(&[marker(Marker::Commit)], || unreachable!());
        assert_eq!(results, [Err(ErrorCode::CoordinatorLoadInProgress)]);
    }

    #[test]
    fn appended_markers_are_replayed_in_log_order_and_refused_ones_never() {
        let (queue, mut machine) = (MarkerQueue::default(), machine::Shard::default());
        let at = Timestamps { now_ms: 0, wall_ms: 0 };
        let _ = machine.loaded(RequestContext { at, topics: &NoTopics });
        queue.open();
        replay_pending(&mut machine, 0);
        let markers = [Marker::Commit, Marker::Abort, Marker::Commit].map(marker);
        queue.append(&markers, || vec![Err(ErrorCode::InvalidProducerEpoch), Ok(1), Ok(3)]);
        queue.replay_before(2, &mut machine);
        replay_pending(&mut machine, 2);
        queue.replay_before(Offset::MAX, &mut machine);
        let offsets = machine.observe().find_map(|group| group.offsets).unwrap();
        assert_eq!(offsets.get("t").unwrap().keys().collect::<Vec<_>>(), [&2]);
    }
}
