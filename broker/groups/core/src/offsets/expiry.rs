//! Retention of committed offsets (KIP-211).
//!
//! An offset that has not been used for the retention time is stale. It expires only if somebody has asked for that:
//! the administrator with `offsets.retention.minutes`, or the client in its commit.

use super::store::{Committed, Store};
use crate::Topics;
use crate::records::{OffsetKey, Record};
use ottla_coordinator_core::{Presence, UnknownPartitions};
use ottla_types::{TimestampMs, Timestamps, TopicIdPartition};
use std::sync::Arc;

/// The start of an offset's retention period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpiryBase {
    /// The offset's own commit timestamp.
    Commit,
    /// The group's last rebalance, which may have left it empty.
    Since(TimestampMs),
}

/// Decides when an offset that no member uses becomes stale.
#[derive(Debug, Clone, Copy)]
pub struct Retention {
    pub retention_ms: i64,
    pub base: ExpiryBase,
}

impl Retention {
    /// The wall-clock time from which the offset is stale, which is when Kafka would delete it.
    pub fn end_ms(&self, committed: &Committed) -> TimestampMs {
        let since = match self.base {
            ExpiryBase::Commit => committed.value.commit_timestamp_ms,
            // An offset that a tool commits to an empty group gets the full retention period.
            ExpiryBase::Since(empty) => empty.max(committed.value.commit_timestamp_ms),
        };
        committed.value.expire_timestamp_ms.unwrap_or(since.saturating_add(self.retention_ms))
    }
}

/// The inputs that decide which offsets of one group expire.
pub struct GroupExpiry<'a> {
    /// `None` while retention is suspended for the group.
    pub retention: Option<Retention>,
    /// False if only the offsets expire whose commit has named a retention time.
    pub expires_stale_offsets: bool,
    /// Offsets of subscribed topics are exempt from retention.
    pub is_subscribed_to: &'a dyn Fn(&str) -> bool,
    pub topics: &'a dyn Topics,
    /// The retention of the offsets of unknown partitions; `None` while cleanup is paused.
    pub unknown_retention_ms: Option<i64>,
    pub at: Timestamps,
}

impl GroupExpiry<'_> {
    fn is_expired(&self, retention: Retention, committed: &Committed) -> bool {
        let may_expire = self.expires_stale_offsets || committed.value.expire_timestamp_ms.is_some();
        may_expire && self.at.wall_ms >= retention.end_ms(committed)
    }
}

/// The presence of the partition for which an offset was committed.
pub(super) fn presence(topics: &dyn Topics, name: &str, id: TopicIdPartition) -> Presence {
    if !id.topic_id.is_zero() {
        return topics.presence(id);
    }
    if topics.has(name, id.topic_id) { Presence::Exists } else { Presence::Unknown }
}

/// Returns up to `limit` tombstones for expired offsets, and whether they cover all of the group's offsets.
pub fn expired(
    store: &Store,
    group: &Arc<str>,
    expiry: &GroupExpiry<'_>,
    unknown: &mut UnknownPartitions,
    limit: usize,
) -> (Vec<Record>, bool) {
    let mut tombstones = Vec::new();
    let mut all = !store.has_open_transactions(group);
    for (topic, partitions) in store.group(group).into_iter().flatten() {
        let retention = expiry.retention.filter(|_| !(expiry.is_subscribed_to)(topic));
        for (partition, committed) in partitions {
            let pending = store.is_pending(group, topic, *partition);
            let id = TopicIdPartition { topic_id: committed.value.topic_id, partition: *partition };
            let is_old = match presence(expiry.topics, topic, id) {
                Presence::Exists => {
                    retention.is_some_and(|retention| expiry.is_expired(retention, committed))
                }
                // No deletion can be matched to an offset without a topic id, and a new topic of the name would
                // inherit it. Only a pause keeps it.
                Presence::Unknown if id.topic_id.is_zero() => expiry.unknown_retention_ms.is_some(),
                missing => unknown.is_obsolete(id, missing, expiry.unknown_retention_ms, expiry.at.now_ms),
            };
            if pending || tombstones.len() >= limit || !is_old {
                all = false;
                continue;
            }
            let key = OffsetKey { group: Arc::clone(group), topic: Arc::clone(topic), partition: *partition };
            tombstones.push(Record::Offset(key, None));
        }
    }
    (tombstones, all)
}
