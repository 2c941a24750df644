//! The transitions that the leader of a mirror partition reports.

use crate::draft::Draft;
use ottla_metadata::record::{EpochOffset, MirrorFailure, MirrorPartition, PartitionChange};
use ottla_types::mirror::{AbortedTransaction, Failure, FailureCause, MirrorState};
use ottla_types::{LeaderEpoch, Offset, TimestampMs, TopicIdPartition};
use std::ops::Range;

/// A replica that misses more alignments is out of sync, and is truncated by its leader's epochs instead.
const MAX_ALIGNMENTS: usize = 8;
const MAX_ABORTED: usize = 16;

/// Ignored unless the leader epoch and the version are current.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct PartitionReport {
    pub id: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub version: u64,
    pub event: PartitionEvent,
}

#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum PartitionEvent {
    Checkpoint {
        source_epochs: Vec<EpochOffset>,
        complete_ms: TimestampMs,
    },
    Failed(Failure),
    /// The copy is about to cross compacted offsets below this one, and may miss a tombstone. This event and the next
    /// are sent only at metadata version 8 or later.
    Doubted(Offset),
    /// The copy has no key that the source has deleted below this offset.
    KeysCompared(Offset),
    /// The source has truncated its log to this offset, and the mirror is configured to follow.
    Truncated(Offset),
    /// The source lacks the offsets from `shared` to `end` of a formerly writable log.
    Compared {
        shared: Offset,
        end: Offset,
        /// No replica's cleaner has reached those offsets, so none of their records has replaced an earlier one.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_uncompacted: bool,
    },
    /// No transaction is open, and every replica that can be elected has exactly the leader's log.
    Stopped {
        offset: Offset,
        aborted: Vec<AbortedTransaction>,
    },
}

pub(super) fn apply(draft: &mut Draft, report: PartitionReport) {
    let is_leader = draft.image.partition(report.id).is_some_and(|it| it.leader_epoch == report.leader_epoch);
    let mirrored =
        draft.image.mirrored(report.id).filter(|it| is_leader && it.partition.version == report.version);
    let Some(mirrored) = mirrored else { return };
    let state = mirrored.state();
    update(draft, &mirrored.partition, |draft, record| match report.event {
        PartitionEvent::Checkpoint { source_epochs, complete_ms } if state.is_copying() => {
            (record.source_epochs, record.complete_ms) = (source_epochs, complete_ms);
        }
        PartitionEvent::Doubted(offset) if state.is_copying() => {
            record.doubted_below = record.doubted_below.max(offset)
        }
        PartitionEvent::KeysCompared(offset) if offset >= record.doubted_below => record.doubted_below = 0,
        PartitionEvent::Failed(failure) if state.is_copying() => fail(record, &failure),
        PartitionEvent::Truncated(offset) if state.is_copying() => diverge(draft, record, offset),
        PartitionEvent::Compared { shared, end, is_uncompacted } if state == MirrorState::LogAlignment => {
            record.is_shared_part_whole |= is_uncompacted;
            if shared >= end {
                align(draft, record, shared);
                (record.diverged_offset, record.era) = (shared, record.era + 1);
            } else if !may_discard(record, shared..end) {
                let message = format!("offsets {shared} to {} exist only in this cluster", end - 1);
                fail(record, &Failure::new(FailureCause::Diverged, message).truncating_to(shared));
            } else {
                diverge(draft, record, shared);
            }
        }
        PartitionEvent::Stopped { offset, aborted } if state == MirrorState::Stopping => {
            record.stop_offset = Some(offset);
            record.aborted =
                aborted.iter().take(MAX_ABORTED).map(|it| (it.first_offset, it.producer_id)).collect();
            record.alignments.clear();
            record.writable_epoch = Some(raise_leader_epoch(draft, record.id()));
        }
        _ => {}
    });
}

/// A consent does not cover a record that was written after the user saw the offsets.
fn may_discard(record: &MirrorPartition, offsets: Range<Offset>) -> bool {
    let consented_start = record.shared_end.map_or(0, |end| end.offset);
    record.may_truncate
        && record.consented_end.is_none_or(|end| consented_start <= offsets.start && offsets.end <= end)
}

pub(super) fn update(
    draft: &mut Draft,
    before: &MirrorPartition,
    change: impl FnOnce(&mut Draft, &mut MirrorPartition),
) {
    let mut record = before.clone();
    change(draft, &mut record);
    if record != *before {
        draft.push(MirrorPartition { version: before.version + 1, ..record });
    }
}

pub(super) fn fail(record: &mut MirrorPartition, failure: &Failure) {
    let Failure { cause, message, truncate_to } = failure.clone();
    record.failure = Some(MirrorFailure { cause: cause as i32, message, truncate_to });
}

/// Discards the records from `offset` on, whose offsets will name other records.
pub(super) fn diverge(draft: &mut Draft, record: &mut MirrorPartition, offset: Offset) {
    // Compaction may have removed earlier values in favour of the discarded ones.
    let is_compacted =
        draft.image.mirrored(record.id()).is_some_and(|it| it.topic.tombstone_retention_ms.is_some());
    let is_copied_anew = is_compacted && !record.is_shared_part_whole;
    align(draft, record, if is_copied_anew { record.kept_below.min(offset) } else { offset });
    (record.diverged_offset, record.era) = (offset, record.era + 1);
}

/// Voids the records from `offset` on, in every replica.
pub(super) fn align(draft: &mut Draft, record: &mut MirrorPartition, offset: Offset) {
    let epoch = raise_leader_epoch(draft, record.id());
    if offset == 0 {
        record.doubted_below = 0;
    }
    record.consented_end = None;
    record.is_shared_part_whole = false;
    record.kept_below = record.kept_below.min(offset);
    record.alignments.retain(|it| it.offset < offset);
    record.alignments.push(EpochOffset { epoch, offset });
    record.alignments.drain(..record.alignments.len().saturating_sub(MAX_ALIGNMENTS));
    record.source_epochs.retain(|it| it.offset < offset);
    (record.shared_end, record.may_truncate) = (None, false);
}

pub(super) fn raise_leader_epoch(draft: &mut Draft, id: TopicIdPartition) -> i32 {
    let Some(before) = draft.image.partition(id).cloned() else {
        unreachable!("{id:?} is mirrored, so it exists")
    };
    draft.change_partition(
        id,
        PartitionChange { leader: Some(before.leader.0), ..PartitionChange::epoch_bump(id.partition) },
    );
    before.leader_epoch.next().0
}
