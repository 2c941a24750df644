//! The committed share state finishes a record only after an accept or a dead letter, and in the end finishes all.
//!
//! Each write is checked as it commits, so a wrong one fails the run even if no leader ever loads it.

use super::{BYSTANDER, Verdict, deliverable, returns};
use crate::history::{History, PartitionHistory};
use crate::records::Record;
use ottla_queues_core::{Kind, RecordState, Removed, SchedulePosition, Update};
use ottla_records::RecordBatch;
use ottla_types::{LeaderEpoch, Offset, TimestampMs, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};

/// The records of a partition of `__share_group_state` that are appended and not committed yet.
pub type Writes = BTreeMap<(LeaderEpoch, Offset), ottla_queues_core::Record>;

#[derive(Debug, Default)]
pub(super) struct Stored {
    leader_epoch: Option<LeaderEpoch>,
    version: i64,
    /// The last record skipped a version, so the next write of any earlier leader is refused.
    is_fenced: bool,
    pub start_offset: Offset,
    records: BTreeMap<Offset, RecordState>,
    schedule: Option<SchedulePosition>,
    /// The removed jobs that await their letters.
    removed: Vec<Removed>,
    pub dead: i64,
    /// The records that any write has given up.
    pub ever_archiving: BTreeSet<Offset>,
}

impl Stored {
    /// Whether no later leader can deliver the record.
    pub fn has_ended(&self, record: &Record) -> bool {
        match self.records.get(&record.offset) {
            None => record.offset < self.start_offset,
            Some(RecordState::Finished) => !self.is_scheduled(record),
            Some(RecordState::Archiving { .. }) => true,
            Some(RecordState::Available { .. } | RecordState::Leased { .. }) => false,
        }
    }

    fn is_scheduled(&self, record: &Record) -> bool {
        self.schedule.zip(record.deliver_at).is_some_and(|(schedule, at)| {
            record.offset >= schedule.first_offset.max(self.start_offset)
                && (at, record.offset) > schedule.cursor
        })
    }

    /// The end of a record's backoff, or 0.
    pub fn retry_at(&self, offset: Offset) -> TimestampMs {
        match self.records.get(&offset) {
            Some(RecordState::Available { at_ms, .. }) => *at_ms,
            _ => 0,
        }
    }

    /// The number of jobs that are dead or await their letters.
    pub fn given_up(&self) -> i64 {
        let archiving = self.records.values().filter(|state| matches!(state, RecordState::Archiving { .. }));
        self.dead + archiving.count() as i64 + self.removed.iter().map(|range| range.jobs).sum::<i64>()
    }

    /// Whether the state has the effect of an acknowledgement, or that of a later one.
    pub fn reflects(&self, offset: Offset, delivery_count: i16, verdict: Verdict, is_closing: bool) -> bool {
        match self.records.get(&offset) {
            None => offset < self.start_offset,
            Some(RecordState::Finished) => true,
            Some(RecordState::Archiving { .. }) => verdict != Verdict::Accept,
            Some(RecordState::Leased { count, .. }) => verdict == Verdict::Release && *count > delivery_count,
            Some(RecordState::Available { count, interruptions, .. }) => {
                let may_be_forgiven = is_closing && *interruptions > 0;
                verdict == Verdict::Release && *count >= delivery_count - i16::from(may_be_forgiven)
            }
        }
    }
}

pub fn observe_appended(writes: &mut Writes, epoch: LeaderEpoch, base_offset: Offset, batch: &RecordBatch) {
    for (offset, record) in (base_offset..).zip(batch.records(1 << 20).into_iter().flatten().flatten()) {
        let write =
            ottla_queues_core::Record::decode(&record.key.unwrap_or_default(), record.value.as_deref());
        writes.insert((epoch, offset), write.expect("a record of share state is malformed"));
    }
}

pub fn observe_committed(history: &mut History, id: TopicIdPartition, record: Record) {
    let (key, update, version) =
        match history.partition(id).share_writes.remove(&(record.epoch, record.offset)) {
            None => return,
            Some(ottla_queues_core::Record::Update(key, _, Some(update))) => (key, update, None),
            Some(ottla_queues_core::Record::Snapshot(key, Some(snapshot))) => {
                (key, snapshot.state, Some(snapshot.version))
            }
            Some(tombstone) => panic!("the state of a share-partition in use was deleted: {tombstone:?}"),
        };
    tracing::debug!(?key, ?update, "committed share state");
    if key.kind == Kind::Letters && *key.group == *BYSTANDER {
        let transfers = update.details.iter().flat_map(|details| &details.transfers);
        return assert!(transfers.count() == 0, "a second queue returns jobs: {update:?}");
    }
    if key.kind == Kind::Letters {
        return returns::observe_letters(history, key.id, &update);
    }
    let partition = history.partition(key.id);
    if *key.group == *BYSTANDER {
        return returns::bystander_is_untouched(partition, &update);
    }
    if version.is_some() {
        partition.queue.stored.records.clear();
    }
    returns::observe_jobs(&mut partition.queue.managed, &update, version.is_some());
    advance(
        partition,
        version.map_or(partition.queue.stored.version + 1, |version| version.number),
        update.leader_epoch,
    );
    apply(partition, &update);
}

/// Two leaders must never use the same version, or the write of one would count as a repetition of the other's.
fn advance(partition: &mut PartitionHistory, version: i64, epoch: LeaderEpoch) {
    let stored = &mut partition.queue.stored;
    let previous = stored.leader_epoch.replace(epoch).unwrap_or(LeaderEpoch::NONE);
    let is_same_leader =
        previous.is_none() || partition.leaders.get(&previous) == partition.leaders.get(&epoch);
    assert!(previous <= epoch, "leader epoch {epoch} wrote share state after epoch {previous}");
    assert!(
        is_same_leader || stored.is_fenced,
        "leader epoch {epoch} wrote share state without fencing epoch {previous}"
    );
    (stored.is_fenced, stored.version) = (version > stored.version + 1, version);
}

fn apply(partition: &mut PartitionHistory, update: &Update) {
    let (stored, start_offset) = (&mut partition.queue.stored, update.start_offset.max(0));
    let previous_start = std::mem::replace(&mut stored.start_offset, start_offset);
    assert!(
        previous_start <= start_offset,
        "the share state returned from offset {previous_start} to {update:?}"
    );
    assert!(stored.dead <= update.dead, "the dead count fell from {} in {update:?}", stored.dead);
    stored.dead = update.dead;
    stored.schedule = update.schedule;
    stored.removed.clone_from(&update.removed);
    for (offsets, state) in &update.ranges {
        stored.records.extend(offsets.clone().map(|offset| (offset, *state)));
        if matches!(state, RecordState::Archiving { .. }) {
            stored.ever_archiving.extend(offsets.clone());
        }
    }
    stored.records = stored.records.split_off(&start_offset);
    let finished = update.ranges.iter().filter(|(_, state)| *state == RecordState::Finished);
    let offsets = (previous_start..start_offset).chain(finished.flat_map(|(offsets, _)| offsets.clone()));
    for record @ Record { offset, .. } in offsets.filter_map(|offset| deliverable(partition, offset)) {
        let awaits_letter = update.removed.iter().any(|range| range.offsets.contains(&offset));
        let queue = &partition.queue;
        assert!(
            queue.stored.is_scheduled(&record)
                || awaits_letter
                || queue.managed.may_be_dropped(offset)
                || queue.sent.contains(&(offset, Verdict::Accept))
                || queue.dead.contains(&offset),
            "a share group finished a record without an accept or a dead letter: {record:?}"
        );
    }
}

/// Describes the first partition in which the group has not finished all committed records.
pub fn unfinished(history: &History, topic: &str) -> Option<String> {
    if history.partitions.values().any(|partition| partition.queue.managed.is_busy()) {
        return Some("a retry of dead jobs".to_owned());
    }
    let topic_id = history.image.topic_id(topic)?;
    history.partitions.iter().filter(|(id, _)| id.topic_id == topic_id).find_map(|(id, partition)| {
        let (start, end) = (partition.queue.stored.start_offset, partition.committed_end());
        (start < end || !partition.queue.stored.removed.is_empty())
            .then(|| format!("the share group, at offset {start} of {end} in {},", history.name(*id)))
    })
}
