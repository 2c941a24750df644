//! The persistent state of a share-partition. Brokers exchange these types as JSON.

use ottla_types::{LeaderEpoch, Offset, TimestampMs, TopicIdPartition, base64_uuid};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;

/// The start offset until the first fetch has applied `share.auto.offset.reset`.
pub const UNRESOLVED: Offset = -1;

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
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordState {
    /// The record has had `count` deliveries, and is not offered before `at_ms`. Locks are not stored.
    Available { count: i16, at_ms: TimestampMs },
    /// The record's dead letter may not have been written yet.
    Archiving { count: i16, cause: Cause },
    /// The record is acknowledged, archived, or left to the schedule.
    Finished,
}

impl RecordState {
    /// The state of every offset that no range covers.
    pub const NEW: Self = Self::Available { count: 0, at_ms: 0 };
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
}

impl Update {
    #[must_use]
    pub const fn starting_at(start_offset: Offset) -> Self {
        Self { leader_epoch: LeaderEpoch::NONE, start_offset, ranges: Vec::new(), schedule: None, dead: 0 }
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
