//! The state and progress of mirrors.

use super::{Failure, FailureCause, Handover, StopReason};
use crate::{Offset, TimestampMs, TopicId, TopicPartition};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The copy of a busy topic always has some lag, and counts as caught up while it is at most this old.
const CAUGHT_UP_MS: u64 = 10_000;

/// The state of a mirror partition. A topic has the first state that any of its partitions has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum MirrorState {
    Failed,
    /// A formerly writable log is being compared with the source's.
    LogAlignment,
    Paused,
    #[default]
    Mirroring,
    /// A promotion waits for the last records.
    Draining,
    Stopping,
    /// The partition is writable.
    Stopped,
}

impl MirrorState {
    pub const ALL: [Self; 7] = [
        Self::Failed,
        Self::LogAlignment,
        Self::Paused,
        Self::Mirroring,
        Self::Draining,
        Self::Stopping,
        Self::Stopped,
    ];

    #[must_use]
    pub const fn is_copying(self) -> bool {
        matches!(self, Self::Mirroring | Self::Draining)
    }

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Failed => "FAILED",
            Self::LogAlignment => "LOG_ALIGNMENT",
            Self::Paused => "PAUSED",
            Self::Mirroring => "MIRRORING",
            Self::Draining => "DRAINING",
            Self::Stopping => "STOPPING",
            Self::Stopped => "STOPPED",
        }
    }
}

impl fmt::Display for MirrorState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorStatus {
    pub name: String,
    pub source_cluster_id: String,
    /// The settings. The value of a secret is `None`.
    pub config: BTreeMap<String, Option<String>>,
    /// The patterns of the topics that were started.
    pub started: Vec<String>,
    pub is_paused: bool,
    /// The reason why the last attempt to read the source's metadata failed.
    pub source_error: Option<String>,
    /// The topics, settings, offsets and ACLs that cannot be copied.
    pub warnings: Vec<String>,
    /// The bytes that the running brokers have copied.
    pub copied_bytes: u64,
    pub topics: Vec<TopicStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub handovers: Vec<Handover>,
    /// The groups whose members read a topic at the source, although its producers have moved here.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups_at_source: Vec<String>,
    /// The groups whose members read the same topic in both clusters.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub split_groups: Vec<String>,
}

impl MirrorStatus {
    /// False if the source may have grown since it last reported the end of `partition`. The partition's lag is then
    /// only a lower bound.
    #[must_use]
    pub fn knows_source_end(&self, partition: &PartitionStatus) -> bool {
        self.source_error.is_none() && partition.source_age_ms.is_some_and(|ms| ms <= CAUGHT_UP_MS)
    }

    /// For each partition, the offset beyond which the two logs may have different records.
    #[must_use]
    pub fn shared_ends(&self) -> BTreeMap<TopicPartition, Offset> {
        let mut ends = BTreeMap::new();
        for topic in &self.topics {
            for partition in &topic.partitions {
                let diverged = partition.failure.as_ref().map(|failure| failure.truncate_to.unwrap_or(0));
                let end = partition.stop_offset.or(diverged).unwrap_or(Offset::MAX);
                ends.insert(TopicPartition::new(&topic.name, partition.partition), end);
            }
        }
        ends
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicStatus {
    pub name: String,
    /// The topic became writable through a stop, and not through a promotion.
    pub has_failed_over: bool,
    /// Unknown for a stop below metadata version 8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_reason: Option<StopReason>,
    pub partitions: Vec<PartitionStatus>,
}

impl TopicStatus {
    #[must_use]
    pub fn state(&self) -> MirrorState {
        self.partitions.iter().map(|partition| partition.state).min().unwrap_or_default()
    }

    /// The offsets that the source is known to have beyond the stop.
    #[must_use]
    pub fn late_offsets(&self) -> u64 {
        let stopped = self.partitions.iter().filter(|partition| partition.stop_offset.is_some());
        stopped.filter_map(PartitionStatus::lag).fold(0, u64::saturating_add)
    }

    #[must_use]
    pub fn is_deleted_at_source(&self) -> bool {
        let mut failures = self.partitions.iter().filter_map(|partition| partition.failure.as_ref());
        failures.any(|failure| failure.cause == FailureCause::TopicDeleted)
    }

    /// How far the slowest partition that has not stopped is behind; `None` if that is unknown for any of them.
    #[must_use]
    pub fn lag_ms(&self) -> Option<u64> {
        let copies = self.partitions.iter().filter(|partition| partition.state != MirrorState::Stopped);
        let lags: Option<Vec<u64>> = copies.map(|partition| partition.lag_ms).collect();
        lags?.into_iter().max()
    }

    /// Describes the first partition that is still a copy, and has not caught up.
    #[must_use]
    pub fn delay(&self) -> Option<String> {
        let mut copies = self.partitions.iter().filter(|partition| partition.state < MirrorState::Stopping);
        copies.find_map(|partition| {
            let why = match partition.lag_ms {
                _ if !partition.state.is_copying() => format!("is {}", partition.state),
                Some(ms) if ms <= CAUGHT_UP_MS => return None,
                Some(ms) => format!("is {} s behind", ms / 1000),
                None => "has not reached the source's end".to_owned(),
            };
            Some(format!("{}-{} {why}", self.name, partition.partition))
        })
    }
}

/// A value is `None` if it does not apply, or if the broker or source that knows it has not responded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionStatus {
    pub partition: i32,
    pub state: MirrorState,
    /// The high watermark in this cluster.
    pub end_offset: Option<Offset>,
    /// The source's high watermark when it was last seen.
    pub source_end_offset: Option<Offset>,
    /// The time since the source's high watermark was seen.
    pub source_age_ms: Option<u64>,
    /// The copy has every record that the source had this long ago.
    pub lag_ms: Option<u64>,
    /// The offsets that the source deleted before this leader could copy them.
    pub skipped_offsets: u64,
    /// The offsets that the source has before the start of the copy.
    pub missing_offsets: u64,
    /// The offsets that the copy keeps before the start of the source's log.
    pub kept_offsets: u64,
    /// The condition that delays the copy or the promotion.
    pub waiting_for: Option<String>,
    pub failure: Option<Failure>,
    /// The source's offsets from here on were not copied, because the partition stopped.
    pub stop_offset: Option<Offset>,
    /// The first of the transactions that the stop aborted.
    pub aborted: Vec<AbortedTransaction>,
}

impl PartitionStatus {
    /// The offsets that only the source has. After a stop, they were lost or written late.
    #[must_use]
    pub fn lag(&self) -> Option<u64> {
        let copied = self.stop_offset.or(self.end_offset)?;
        Some(self.source_end_offset?.saturating_sub(copied).max(0).unsigned_abs())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: Offset,
}

/// The history that a topic shares with a topic of another cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicOrigin {
    pub name: String,
    pub source_cluster_id: String,
    /// Zero if the source has no topic ids.
    pub source_topic_id: TopicId,
    /// Increases with each reversal, so the higher of two origins that name each other is the current one.
    pub generation: u32,
    pub stopped_ms: TimestampMs,
    /// One entry for each mirrored partition, once all have stopped.
    pub stops: Option<Vec<StopPoint>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_reason: Option<StopReason>,
    /// The settings that the stop has made overrides, because the two clusters have different defaults.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pinned: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopPoint {
    pub offset: Offset,
    /// The source's leader epoch of the last copied batch, or -1.
    pub source_epoch: i32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_unknown_lag_makes_that_of_the_topic_unknown_unless_its_partition_has_stopped() {
        for (state, lag_ms, expected) in [
            (MirrorState::Mirroring, Some(9), Some(9)),
            (MirrorState::Mirroring, None, None),
            (MirrorState::Stopped, None, Some(0)),
        ] {
            let current =
                PartitionStatus { state: MirrorState::Mirroring, lag_ms: Some(0), ..Default::default() };
            let partitions = vec![current, PartitionStatus { state, lag_ms, ..Default::default() }];
            assert_eq!(TopicStatus { partitions, ..Default::default() }.lag_ms(), expected);
        }
    }
}
