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
    /// The record's dead letter may not have been written yet.
    Archiving { count: i16, cause: Cause },
    /// The record is acknowledged, archived, or left to the schedule.
    Finished,
}

impl RecordState {
    /// The state of every offset that no range covers.
    pub const NEW: Self = Self::Available { count: 0, at_ms: 0, interruptions: 0 };
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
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

/// Replaces the state of some ranges, and all other fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    pub leader_epoch: LeaderEpoch,
    /// All records before this offset are finished.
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
        }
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
