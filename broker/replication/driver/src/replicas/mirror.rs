//! The operations of a leader on the log of a mirror partition. Each checks the state under the replica's lock.

use super::append::writable_leader;
use super::partition::ReplicaState;
use super::{Partition, ProduceFailed, Role, lock_log};
use ottla_controller::{PartitionEvent, PartitionReport};
use ottla_metadata::Mirrored;
use ottla_mirror_core::Append;
use ottla_records::control::{Marker, MarkerOptions, RESET_PRODUCER_ID, marker_batch};
use ottla_records::{BatchError, BatchHeader, RecordBatch};
use ottla_replication_core::Leader;
use ottla_storage::{Log, cache_only};
use ottla_types::mirror::{AbortedTransaction, MirrorState};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TimestampMs, Timestamps, fail_point};
use std::sync::Arc;

/// A mirror partition that this broker leads, at one moment.
#[derive(Debug, Clone)]
pub struct LocalCopy {
    pub mirrored: Mirrored,
    pub leader_epoch: LeaderEpoch,
    pub since_epoch: LeaderEpoch,
    pub start: Offset,
    pub end: Offset,
    pub high_watermark: Offset,
}

impl LocalCopy {
    fn of(state: &ReplicaState) -> Option<Self> {
        let (mirrored, leader, log) = (state.mirrored.clone()?, state.leader().ok()?, state.log().ok()?);
        Some(Self {
            mirrored,
            leader_epoch: leader.leader_epoch(),
            since_epoch: leader.since_epoch(),
            start: log.log_start_offset(),
            end: log.log_end_offset(),
            high_watermark: leader.high_watermark(),
        })
    }

    /// True if the partition still copies, and its log has not changed since `earlier`.
    pub fn continues(&self, earlier: &Self) -> bool {
        self.mirrored.state().is_copying()
            && (self.leader_epoch, self.end) == (earlier.leader_epoch, earlier.end)
    }

    pub fn report(&self, event: PartitionEvent) -> PartitionReport {
        let partition = &self.mirrored.partition;
        PartitionReport {
            id: partition.id(),
            leader_epoch: self.leader_epoch,
            version: partition.version,
            event,
        }
    }
}

impl ReplicaState {
    /// The offset below which the cleaner may compact, or `None` while a mirror forbids it.
    pub fn compaction_limit(&self) -> Option<Offset> {
        if self.is_compaction_held {
            return None;
        }
        let limit = if self.mirrored.is_some() { self.confirmed_offset? } else { Offset::MAX };
        let of_backup = [self.tier.compaction_limit, self.tier.mark.compaction_limit];
        let limit = of_backup.into_iter().flatten().fold(limit, Offset::min);
        Some(limit.min(self.high_watermark()).min(self.cleanup_limit(&*self.log().ok()?)))
    }

    /// Keeps a copied transaction whose records are deleted from holding back the last stable offset for ever. A
    /// leader waits until its followers have deleted them too, which [`has_undecided_records`] relies on.
    pub(super) fn forget_deleted_transactions(&self) {
        if self.copied_end_offset > 0
            && let Ok(mut log) = self.log()
        {
            let deleted_offset = self.leader().map_or(Offset::MAX, Leader::low_watermark);
            // The log handles a disk error, and the next tick tries again.
            let _ = log.forget_deleted_transactions(deleted_offset.min(self.copied_end_offset));
        }
    }
}

impl Partition {
    pub fn local_copy(&self) -> Option<LocalCopy> {
        LocalCopy::of(&*self.lock_unless_hung()?)
    }

    pub fn last_batch(self: &Arc<Self>) -> Result<Option<BatchHeader>, ErrorCode> {
        let mut remote = None;
        let local = cache_only::retry(|| {
            let state = self.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?;
            let mut log = state.log()?;
            remote = state.remote_range(&log, log.log_end_offset() - 1);
            log.last_batch().map_err(|error| error.code())
        })?;
        remote.map_or(Ok(local), |range| self.remote_header(range))
    }

    /// Appends the source's batches to the log that `copy` describes, and describes the result.
    pub fn append_mirrored(
        self: &Arc<Self>,
        copy: &LocalCopy,
        append: &Append,
        now: Timestamps,
    ) -> Result<LocalCopy, ProduceFailed> {
        let changed = || ProduceFailed::Refused(ErrorCode::NotLeaderOrFollower);
        let mut state =
            self.lock_unless_hung().ok_or(ProduceFailed::Refused(ErrorCode::KafkaStorageError))?;
        LocalCopy::of(&state).filter(|it| it.continues(copy)).ok_or_else(changed)?;
        if state.tier.is_backlogged && state.tier.id.is_some() || now.now_ms < state.tier.closed_until_ms {
            return Err(ProduceFailed::Refused(ErrorCode::ThrottlingQuotaExceeded));
        }
        let begins_with_reset =
            append.batches.first().is_some_and(|first| first.header.producer_id == RESET_PRODUCER_ID);
        if append.skips_deleted || begins_with_reset {
            if has_undecided_records(&state) {
                return Err(ProduceFailed::Refused(ErrorCode::NotEnoughReplicas));
            }
            state.forget_deleted_transactions();
        }
        if let Some(time_ms) = append.arrival_ms {
            state.log().map_err(ProduceFailed::Refused)?.record_arrival(time_ms)?;
        }
        self.write_mirrored(&mut state, &append.batches, now)?;
        LocalCopy::of(&state).ok_or_else(changed)
    }

    fn write_mirrored(
        self: &Arc<Self>,
        state: &mut ReplicaState,
        batches: &[RecordBatch],
        now: Timestamps,
    ) -> Result<(), ProduceFailed> {
        let mut log = lock_log(&state.log).map_err(ProduceFailed::Refused)?;
        let leader = writable_leader(&mut state.role, -1).map_err(ProduceFailed::Refused)?;
        let appended = log.append_mirrored(batches, leader.leader_epoch(), now.wall_ms);
        #[cfg(feature = "simulation")]
        for batch in batches.iter().filter(|it| it.header.base_offset < log.log_end_offset()) {
            ottla_node::probe!(Appended {
                id: self.id,
                epoch: leader.leader_epoch(),
                base_offset: batch.header.base_offset,
                batch
            });
        }
        leader.handle_append(now.now_ms, log.log_end_offset());
        if log.reached_flush_messages() {
            self.request_flush();
        }
        drop(log);
        self.run_effects(state);
        state.followers.wake_all();
        Ok(appended?)
    }

    /// Deletes the committed records below the source's log start offset.
    pub fn follow_log_start(self: &Arc<Self>, copy: &LocalCopy, offset: Offset) {
        let offset = offset.min(copy.high_watermark);
        let Some(mut guard) = (offset > copy.start).then(|| self.lock_unless_hung()).flatten() else {
            return;
        };
        let state = &mut *guard;
        if LocalCopy::of(state).is_some_and(|it| it.continues(copy))
            && let (Role::Leader(leader), Ok(mut log)) = (&mut state.role, lock_log(&state.log))
            && let Ok(start) = log.delete_records_before(offset)
        {
            ottla_node::probe!(RecordsDeleted {
                id: self.id,
                log: &log,
                high_watermark: leader.high_watermark()
            });
            leader.handle_log_start_change(start);
        }
        self.run_effects(state);
        state.data.wake_all();
        state.followers.wake_all();
    }

    /// The end of the records that may have replaced earlier ones in this replica. `None` unless compaction is held, so
    /// that it stays there.
    pub fn compacted_end(&self) -> Option<Offset> {
        let state = self.lock_unless_hung().filter(|state| state.is_compaction_held)?;
        state.log().ok().map(|log| log.compacted_end())
    }

    /// Takes the next step of an alignment or a stop, and returns its result once there is one. It may read the disk.
    pub fn advance_mirror(self: &Arc<Self>, now: Timestamps) -> Option<PartitionReport> {
        let mut state = self.lock_unless_hung()?;
        let copy = LocalCopy::of(&state)?;
        let event = match copy.mirrored.state() {
            MirrorState::LogAlignment => {
                let theirs = copy.mirrored.partition.shared_end?;
                let epoch_end = state.log().ok()?.end_offset_for_epoch(LeaderEpoch(theirs.epoch));
                PartitionEvent::Compared {
                    shared: epoch_end.map_or(copy.end, |it| it.1).min(theirs.offset),
                    end: copy.end,
                    is_uncompacted: false,
                }
            }
            MirrorState::Stopping => self.stop_mirror(&mut state, &copy, now)?,
            _ => return None,
        };
        Some(copy.report(event))
    }

    fn stop_mirror(
        self: &Arc<Self>,
        state: &mut ReplicaState,
        copy: &LocalCopy,
        now: Timestamps,
    ) -> Option<PartitionEvent> {
        let stop_epoch = LeaderEpoch(copy.mirrored.partition.stop_epoch);
        let markers = abort_markers(&*state.log().ok()?, now.wall_ms).ok()?;
        if !markers.is_empty() {
            self.write_mirrored(state, &markers, now).ok()?;
        }
        // A later leader must neither lack a record nor add one, because the stop offset is final.
        let is_final = state.leader().ok()?.is_fully_replicated();
        fail_point!("mirror-stops-before-commit", let is_final = true);
        if !is_final {
            return None;
        }
        let mut log = state.log().ok()?;
        let offset = log.start_of_epochs_from(stop_epoch);
        let end = log.log_end_offset();
        let aborted = log.aborted_transactions(offset, end).ok()?.into_iter();
        let aborted = aborted
            .map(|it| AbortedTransaction { producer_id: it.producer_id.0, first_offset: it.first_offset });
        Some(PartitionEvent::Stopped { offset, aborted: aborted.collect() })
    }
}

/// The markers of open transactions may be among the skipped offsets, so all replicas must delete their records
/// first. A reset marker, or the same producer's next commit, would expose them.
fn has_undecided_records(state: &ReplicaState) -> bool {
    let (Ok(leader), Ok(log)) = (state.leader(), state.log()) else { return false };
    leader.low_watermark() < log.log_end_offset()
        && log.producers().any(|it| it.transaction_start_offset >= 0)
}

/// A marker for each open transaction, at consecutive offsets from the end of the log.
fn abort_markers(log: &Log, timestamp: TimestampMs) -> Result<Vec<RecordBatch>, BatchError> {
    let (mut markers, mut base_offset) = (Vec::new(), log.log_end_offset());
    for open in log.producers().filter(|it| it.transaction_start_offset >= 0) {
        fail_point!("mirror-leaves-transactions-open", continue);
        let (producer_id, producer_epoch) = (open.producer_id.0, open.producer_epoch.0);
        let options = MarkerOptions {
            base_offset,
            leader_epoch: -1,
            timestamp,
            producer_id,
            producer_epoch,
            coordinator_epoch: 0,
        };
        markers.push(RecordBatch::new(&marker_batch(Marker::Abort, &options)?)?);
        base_offset += 1;
    }
    Ok(markers)
}
