//! The persistent state of a share-partition. Brokers exchange these types as JSON.

use ottla_types::share::UNRESOLVED;
use ottla_types::{LeaderEpoch, Offset, TimestampMs, TopicIdPartition, base64_uuid};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ShareKey {
    pub group: Arc<str>,
    pub id: TopicIdPartition,
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: Kind,
}

/// What the records of a partition are to a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    #[default]
    Jobs,
    /// A finished record is a letter that was retried or discarded, or that of another group.
    Letters,
}

impl ShareKey {
    pub fn of_jobs(group: impl Into<Arc<str>>, id: TopicIdPartition) -> Self {
        Self { group: group.into(), id, kind: Kind::Jobs }
    }

    pub fn of_letters(group: impl Into<Arc<str>>, id: TopicIdPartition) -> Self {
        Self { group: group.into(), id, kind: Kind::Letters }
    }
}

/// As in Kafka, the hash of this text selects the share coordinator.
impl std::fmt::Display for ShareKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}:{}", self.group, base64_uuid(self.id.topic_id.0), self.id.partition)
    }
}

/// The reason why a record is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    Rejected = 0,
    DeliveryLimit = 1,
    Expired = 2,
    Removed = 3,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordState {
    /// The record has had `count` deliveries, and is not offered before `at_ms`. Locks are not stored.
    Available {
        count: i16,
        at_ms: TimestampMs,
        /// The deliveries, counted or not, that ended with a close, a crash or an expired lock.
        #[serde(default, skip_serializing_if = "is_default")]
        interruptions: i8,
    },
    /// An SQS worker has the record until this time. `count` includes that delivery. This needs `share.version` 4.
    Leased { count: i16, until_ms: TimestampMs },
    /// The record's dead letter may not have been written yet.
    Archiving { count: i16, cause: Cause },
    /// The record is acknowledged, archived, or left to the schedule.
    Finished,
}

impl RecordState {
    /// The state of every offset that no range covers.
    pub const NEW: Self = Self::Available { count: 0, at_ms: 0, interruptions: 0 };
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Jobs that left the log before their first delivery, and await one dead letter for all of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removed {
    /// Other records may lie between the jobs.
    pub offsets: Range<Offset>,
    pub jobs: i64,
}

/// The offsets at the first load after the subscription or an offset reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// This is [`UNRESOLVED`] if 0.4.0 has loaded the state first.
    pub start_offset: Offset,
    pub log_end_offset: Offset,
}

/// Identifies the delayed records that still wait: those from `first_offset` whose time and offset are after `cursor`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchedulePosition {
    pub first_offset: Offset,
    pub cursor: (TimestampMs, Offset),
    pub waiting: i64,
}

/// The letters from which jobs have returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LetterRef {
    pub id: TopicIdPartition,
    /// A letter's offset less that of its job, which neighbours have in common.
    pub shift: i64,
    /// The jobs have this timestamp, so that their time to live starts again.
    pub at_ms: TimestampMs,
}

/// What is known about a few records, besides their state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Note {
    /// The unfinished job has returned from the dead. It does not hold back the start offset, so it may precede that.
    #[serde(skip_serializing_if = "is_default")]
    pub letter: Option<LetterRef>,
    /// The worker's words about the last failure.
    #[serde(skip_serializing_if = "is_default")]
    pub reason: Option<Arc<str>>,
    /// The worker has chosen the time of the retry, which no setting shortens.
    #[serde(skip_serializing_if = "is_default")]
    pub has_own_time: bool,
    /// The record's delay header no longer counts, because the job was cancelled or made due.
    #[serde(skip_serializing_if = "is_default")]
    pub is_withdrawn: bool,
}

/// What has become of the records from before the subscription.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Backlog {
    /// The start offset is what somebody has chosen.
    #[default]
    Settled,
    /// The group has not been a declared queue yet. A declaration with `earliest` delivers these records.
    Skipped,
    /// The records before this offset became jobs later than those after it.
    Reopened(Offset),
}

/// A dead job on its way back to its share-partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnedJob {
    pub offset: Offset,
    pub letter_offset: Offset,
    /// `None` for a job without a key, and for a letter without a copy.
    pub key_hash: Option<u64>,
    pub has_copy: bool,
}

/// The jobs that one step of a retry returns to one share-partition, which takes all or none of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    pub from: TopicIdPartition,
    pub to: TopicIdPartition,
    /// The time of the step, which rises with each one.
    pub at_ms: TimestampMs,
    pub jobs: Vec<ReturnedJob>,
}

/// A share-partition's answer to the last transfer from a dead-letter partition. A repetition gets the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub from: TopicIdPartition,
    pub at_ms: TimestampMs,
    pub is_taken: bool,
}

/// The fields that seldom change. The first three belong to [`Kind::Jobs`], and the others to [`Kind::Letters`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    pub backlog: Backlog,
    pub receipts: Vec<Receipt>,
    /// Jobs may be unfinished although the start offset is at the end of the log.
    pub has_returned: bool,
    /// The transfers that have no answer yet.
    pub transfers: Vec<Transfer>,
    pub last_transfer_ms: TimestampMs,
    /// The first letter from which each share-partition may still read a job.
    pub in_use: Vec<(TopicIdPartition, Offset)>,
}

/// Replaces the state of some ranges, and all other fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    pub leader_epoch: LeaderEpoch,
    /// All records before this offset are finished, except those whose notes name a letter.
    pub start_offset: Offset,
    /// A later range overrides an earlier one.
    pub ranges: Vec<(Range<Offset>, RecordState)>,
    pub schedule: Option<SchedulePosition>,
    pub dead: i64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub removed: Vec<Removed>,
    /// An update without this keeps the stored one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: Option<Origin>,
    /// The records that the group's filter has skipped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub filtered: i64,
    /// Like the ranges, a later note replaces an earlier one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub notes: Vec<(Range<Offset>, Note)>,
    /// An update without these keeps the stored ones.
    #[serde(default, skip_serializing_if = "is_default")]
    pub details: Option<Box<Details>>,
}

impl Update {
    #[must_use]
    pub const fn starting_at(start_offset: Offset) -> Self {
        Self {
            leader_epoch: LeaderEpoch::NONE,
            start_offset,
            ranges: Vec::new(),
            schedule: None,
            dead: 0,
            removed: Vec::new(),
            origin: None,
            filtered: 0,
            notes: Vec::new(),
            details: None,
        }
    }

    /// The number of entries, on which the size of a record or a call depends.
    #[must_use]
    pub fn entries(&self) -> usize {
        let transfers = self.details.iter().flat_map(|details| &details.transfers);
        self.ranges.len() + self.notes.len() + transfers.map(|transfer| transfer.jobs.len()).sum::<usize>()
    }

    /// Sets the origin at the first load. The records that the `log` had lost by then were never jobs.
    pub fn begin_in(&mut self, log: Range<Offset>) {
        let is_new = self.leader_epoch.is_none();
        if is_new {
            self.start_offset = self.start_offset.max(log.start);
        }
        let start_offset = if is_new { self.start_offset } else { UNRESOLVED };
        self.origin.get_or_insert(Origin { start_offset, log_end_offset: log.end });
    }
}

/// Fences former leaders, and requests that arrive late.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Differs after every offset reset.
    pub created_ms: TimestampMs,
    pub number: i64,
}

impl Version {
    #[must_use]
    pub const fn next(self) -> Self {
        Self { number: self.number + 1, ..self }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub version: Version,
    /// The ranges ascend without overlap.
    pub state: Update,
}
