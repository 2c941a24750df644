//! The share coordinator for one partition of `__share_group_state`.
//!
//! Invariants:
//! - Replaying the log, compacted or not, and then `unwritten` yields `entries`.
//! - A response is sent only once all records before it are committed.
//! - A write succeeds only for the leader that loaded the state last, and only in its order.

use super::memory::{Charge, MemoryQuota, RANGE_BYTES};
use super::partition::Notes;
use super::record::Record;
use super::stored::{Backlog, Details, RecordState, ShareKey, Snapshot, Update, Version, is_default};
use ottla_coordinator_core::{Batch, EncodedRecord, Presence, Sequence, UnknownPartitions};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, TimestampMs, Timestamps, TopicIdPartition, fail_point};
use rangemap::RangeMap;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const ENTRY_BYTES: usize = 320;
/// A group that uses this percentage of the free memory gets no new share-partitions.
const CREATION_PERCENT: usize = 400;
/// A snapshot follows this many updates, or as many as it has ranges.
const MIN_UPDATES_PER_SNAPSHOT: usize = 32;
/// Whatever the brokers' setting is, a snapshot costs each update at most this many ranges.
const MAX_RANGES_PER_UPDATE: usize = 16;
const MAX_WAITING: usize = 4_096;
const RETRY_BACKOFF_MS: u64 = 100;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    Read,
    /// Reads the state without its ranges and notes. This needs `share.version` 4.
    Peek,
    /// Reads the state for a partition's leader, and fences the previous one.
    Load(LeaderEpoch),
    /// Advances the state to this version. Repeating the last write only confirms it.
    Write(Version, Update),
    /// Fails unless the state is still at this version.
    Confirm(Version),
    /// Replaces the state that was `created_ms`, if any. Without a start offset, it is deleted.
    Reset {
        created_ms: Option<TimestampMs>,
        start_offset: Option<Offset>,
        /// The start offset follows from a subscription, and not from an administrator or a mirror.
        #[serde(default, skip_serializing_if = "is_default")]
        is_subscription: bool,
    },
}

/// `Read`, `Peek` and `Load` return the state if it exists.
pub type Response = Result<Option<Snapshot>, ErrorCode>;

#[derive(Debug)]
struct Entry {
    /// `None` if the log has only updates, whose snapshot was compacted or deleted.
    version: Option<Version>,
    /// The ranges and the notes of this state are in the next two fields.
    state: Update,
    ranges: RangeMap<Offset, RecordState>,
    notes: Notes,
    next_slot: i16,
    /// The log has no updates from this slot on.
    used_slots: i16,
    charge: Charge,
}

impl Entry {
    fn apply(&mut self, key: &ShareKey, mut update: Update) {
        let start = update.start_offset.max(0);
        let passed = self.state.start_offset.clamp(0, start)..start;
        let mut changed = Vec::new();
        for (offsets, note) in std::mem::take(&mut update.notes) {
            self.notes.set(offsets.clone(), note);
            changed.push(offsets);
        }
        for (offsets, state) in
            std::mem::take(&mut update.ranges).into_iter().filter(|(it, _)| !it.is_empty())
        {
            if state == RecordState::NEW {
                self.ranges.remove(offsets.clone());
            } else {
                self.ranges.insert(offsets.clone(), state);
            }
            if offsets.start < start {
                changed.push(offsets);
            }
        }
        for offsets in changed.into_iter().chain([passed]) {
            for finished in self.notes.forget_unless_returned(offsets.start..offsets.end.min(start)) {
                self.ranges.remove(finished);
            }
        }
        let details = update.details.or(self.state.details.take());
        self.state = Update { origin: update.origin.or(self.state.origin), details, ..update };
        let ranges = self.ranges.len() + self.state.removed.len() + self.state.entries();
        self.charge.set(ENTRY_BYTES + key.group.len() + ranges * RANGE_BYTES + self.notes.memory_bytes());
    }

    fn summary(&self) -> Option<Snapshot> {
        Some(Snapshot { version: self.version?, state: self.state.clone() })
    }

    fn snapshot(&self) -> Option<Snapshot> {
        let mut snapshot = self.summary()?;
        snapshot.state.ranges =
            self.ranges.iter().map(|(offsets, state)| (offsets.clone(), *state)).collect();
        snapshot.state.notes = self.notes.all();
        Some(snapshot)
    }
}

/// `T` identifies a request for its response.
#[derive(Debug)]
pub struct Shard<T> {
    entries: BTreeMap<ShareKey, Entry>,
    unknown: UnknownPartitions,
    quota: Arc<MemoryQuota>,
    max_updates_per_snapshot: usize,
    is_loaded: bool,
    unwritten: VecDeque<(Sequence, EncodedRecord)>,
    latest: Sequence,
    committed: Sequence,
    /// Set after a failed append. Requests are refused until its records are in the log.
    retry_at_ms: Option<u64>,
    waiting: VecDeque<(Sequence, T, Response)>,
}

impl<T> Shard<T> {
    #[must_use]
    pub fn new(quota: Arc<MemoryQuota>, max_updates_per_snapshot: usize) -> Self {
        Self {
            entries: BTreeMap::new(),
            unknown: UnknownPartitions::default(),
            quota,
            max_updates_per_snapshot,
            is_loaded: false,
            unwritten: VecDeque::new(),
            latest: Sequence::LOADED,
            committed: Sequence::default(),
            retry_at_ms: None,
            waiting: VecDeque::new(),
        }
    }

    pub fn replay(&mut self, record: Record) {
        match record {
            Record::Snapshot(key, Some(Snapshot { version, state })) => {
                let entry = self.entry(&key);
                (entry.version, entry.next_slot, entry.ranges) = (Some(version), 0, RangeMap::new());
                (entry.state, entry.notes) = (Update::starting_at(0), Notes::new());
                entry.apply(&key, state);
            }
            Record::Update(key, slot, Some(update)) => {
                let entry = self.entry(&key);
                (entry.version, entry.next_slot) = (entry.version.map(Version::next), slot.saturating_add(1));
                entry.used_slots = entry.used_slots.max(entry.next_slot);
                entry.apply(&key, update);
            }
            // The tombstone of the snapshot precedes those of the updates.
            Record::Snapshot(key, None) => _ = self.entries.remove(&key),
            Record::Update(_, _, None) => {}
        }
    }

    fn entry(&mut self, key: &ShareKey) -> &mut Entry {
        self.entries.entry(key.clone()).or_insert_with(|| Entry {
            version: None,
            state: Update::starting_at(0),
            ranges: RangeMap::new(),
            notes: Notes::new(),
            next_slot: 0,
            used_slots: 0,
            charge: self.quota.account(&key.group).charge(0),
        })
    }

    pub fn loaded(&mut self) {
        self.is_loaded = true;
        self.quota.note_load();
    }

    #[must_use]
    pub const fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// The start offset of each share-partition.
    pub fn start_offsets(&self) -> impl Iterator<Item = (&ShareKey, Offset)> {
        let stored = self.entries.iter().filter(|(_, entry)| entry.version.is_some());
        stored.map(|(key, entry)| (key, entry.state.start_offset))
    }

    /// Handles a request. Its response appears in [`Self::drain_responses`], now or later.
    pub fn handle(&mut self, token: T, key: &ShareKey, operation: Operation, now: TimestampMs) {
        let refusal = if !self.is_loaded {
            ErrorCode::CoordinatorLoadInProgress
        } else if self.retry_at_ms.is_some() || self.waiting.len() >= MAX_WAITING {
            ErrorCode::CoordinatorNotAvailable
        } else {
            let response = self.decide(key, operation, now);
            return self.waiting.push_back((self.latest, token, response));
        };
        self.waiting.push_front((Sequence::default(), token, Err(refusal)));
    }

    fn decide(&mut self, key: &ShareKey, operation: Operation, now: TimestampMs) -> Response {
        let entry = self.entries.get(key);
        let current = entry.and_then(|entry| entry.version);
        match operation {
            Operation::Read => return Ok(entry.and_then(Entry::snapshot)),
            Operation::Peek => return Ok(entry.and_then(Entry::summary)),
            Operation::Load(leader_epoch) => return self.load(key, leader_epoch, now),
            Operation::Confirm(version) | Operation::Write(version, _) if current == Some(version) => {}
            Operation::Write(version, update) if current.map(Version::next) == Some(version) => {
                self.update(key, update, now)
            }
            Operation::Reset { created_ms, start_offset, is_subscription }
                if created_ms == current.map(|it| it.created_ms) =>
            {
                match start_offset {
                    None => self.delete(key, now),
                    Some(_)
                        if current.is_none()
                            && !self.quota.account(&key.group).may_grow(CREATION_PERCENT) =>
                    {
                        return Err(ErrorCode::PolicyViolation);
                    }
                    Some(offset) => {
                        let version = Version { created_ms: now.max(created_ms.unwrap_or(0) + 1), number: 0 };
                        let details = is_subscription
                            .then(|| Box::new(Details { backlog: Backlog::Skipped, ..Details::default() }));
                        let state = Update { details, ..Update::starting_at(offset) };
                        self.write(Record::Snapshot(key.clone(), Some(Snapshot { version, state })), now);
                    }
                }
            }
            _ => return Err(ErrorCode::FencedStateEpoch),
        }
        Ok(None)
    }

    fn load(&mut self, key: &ShareKey, leader_epoch: LeaderEpoch, now: TimestampMs) -> Response {
        let Some(mut snapshot) = self.entries.get(key).and_then(Entry::snapshot) else { return Ok(None) };
        if leader_epoch < snapshot.state.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        fail_point!("load-share-state-without-fencing", return Ok(Some(snapshot)));
        // The version in between is that of the previous leader's next write.
        snapshot.version = snapshot.version.next().next();
        self.write(Record::Snapshot(key.clone(), Some(snapshot.clone())), now);
        Ok(Some(snapshot))
    }

    fn update(&mut self, key: &ShareKey, update: Update, now: TimestampMs) {
        let max_updates = self.max_updates_per_snapshot;
        let entry = self.entry(key);
        let ranges = entry.ranges.len() + entry.notes.ranges();
        let slots = ranges.max(MIN_UPDATES_PER_SNAPSHOT).min(max_updates).max(ranges / MAX_RANGES_PER_UPDATE);
        let record = if (entry.next_slot as usize) < slots.min(i16::MAX as usize) {
            Record::Update(key.clone(), entry.next_slot, Some(update))
        } else {
            entry.version = entry.version.map(Version::next);
            entry.apply(key, update);
            Record::Snapshot(key.clone(), entry.snapshot())
        };
        self.write(record, now);
    }

    fn delete(&mut self, key: &ShareKey, now: TimestampMs) {
        let Some(slots) = self.entries.get(key).map(|entry| entry.used_slots) else { return };
        self.write(Record::Snapshot(key.clone(), None), now);
        (0..slots).for_each(|slot| self.write(Record::Update(key.clone(), slot, None), now));
    }

    fn write(&mut self, record: Record, now: TimestampMs) {
        self.unwritten.push_back((self.latest.advance(), record.encode(now)));
        self.replay(record);
    }

    /// Deletes the state of deleted topics and of partitions that have been unknown for `retention_ms`, which is
    /// `None` while cleanup is paused. Also deletes the updates that an interrupted deletion has left.
    pub fn delete_obsolete(
        &mut self,
        presence: impl Fn(TopicIdPartition) -> Presence,
        retention_ms: Option<i64>,
        now: Timestamps,
    ) {
        if !self.is_loaded {
            return;
        }
        let mut obsolete = Vec::new();
        for (key, entry) in &self.entries {
            if entry.version.is_none()
                || self.unknown.is_obsolete(key.id, presence(key.id), retention_ms, now.now_ms)
            {
                obsolete.push(key.clone());
            }
        }
        self.unknown.end_scan();
        for key in obsolete {
            self.delete(&key, now.wall_ms);
        }
    }

    /// The monotonic time at which [`Self::next_batch`] has records.
    #[must_use]
    pub fn poll_timeout(&self) -> u64 {
        if self.unwritten.is_empty() { u64::MAX } else { self.retry_at_ms.unwrap_or(0) }
    }

    #[must_use]
    pub fn next_batch(&self, now_ms: u64) -> Option<Batch> {
        let due = self.unwritten.iter().take_while(|_| now_ms >= self.poll_timeout());
        Batch::of(due.map(|(sequence, record)| (*sequence, record)))
    }

    pub fn appended(&mut self, sequence: Sequence) {
        self.retry_at_ms = None;
        while self.unwritten.pop_front_if(|(own, _)| *own <= sequence).is_some() {}
    }

    /// Fails the waiting requests. As after a timeout, their changes may still take effect.
    pub fn append_failed(&mut self, now_ms: u64) {
        self.retry_at_ms = Some(now_ms + RETRY_BACKOFF_MS);
        for (sequence, _, response) in &mut self.waiting {
            (*sequence, *response) = (Sequence::default(), Err(ErrorCode::CoordinatorNotAvailable));
        }
    }

    pub const fn committed(&mut self, sequence: Sequence) {
        self.committed = sequence;
    }

    pub fn drain_responses(&mut self) -> impl Iterator<Item = (T, Response)> {
        let committed = self.committed;
        fail_point!("confirm-share-state-before-replication", let committed = self.latest);
        std::iter::from_fn(move || self.waiting.pop_front_if(|(sequence, ..)| *sequence <= committed))
            .map(|(_, token, response)| (token, response))
    }

    /// Panics if an invariant is violated, in the first entries of a large shard.
    pub fn check(&self) {
        assert!(self.committed <= self.latest, "the log has a change that was not decided");
        assert!(
            self.waiting.iter().is_sorted_by_key(|(sequence, ..)| *sequence),
            "a response would wait too long"
        );
        for (key, entry) in self.entries.iter().take(32) {
            assert!(entry.next_slot <= entry.used_slots, "{key}: an update would outlive the deletion");
            let first = entry.ranges.first_range_value().map(|(offsets, _)| offsets.start);
            assert!(
                first.is_none_or(
                    |first| first >= entry.state.start_offset || entry.notes.letter_at(first).is_some()
                ),
                "{key}: a range precedes the start"
            );
        }
    }
}
