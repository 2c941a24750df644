//! Retention of committed offsets (KIP-211).

use super::store::{Committed, Store};
use crate::coordinator::{Presence, UnknownPartitions};
use crate::group::Topics;
use crate::group::records::{OffsetKey, Record};
use ottla_types::{TimestampMs, TopicIdPartition};
use std::sync::Arc;

/// The start of an offset's retention period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpiryBase {
    /// The offset's own commit timestamp.
    Commit,
    /// The group's last rebalance, which may have left it empty.
    Since(TimestampMs),
}

#[derive(Debug, Clone, Copy)]
pub struct Retention {
    pub wall_ms: TimestampMs,
    pub retention_ms: i64,
    pub base: ExpiryBase,
}

impl Retention {
    fn is_expired(&self, committed: &Committed) -> bool {
        if let Some(expire_timestamp_ms) = committed.value.expire_timestamp_ms {
            return self.wall_ms >= expire_timestamp_ms;
        }
        let since = match self.base {
            ExpiryBase::Commit => committed.value.commit_timestamp_ms,
            // An offset that a tool commits to an empty group gets the full retention period.
            ExpiryBase::Since(empty) => empty.max(committed.value.commit_timestamp_ms),
        };
        self.wall_ms.saturating_sub(since) >= self.retention_ms
    }
}

/// The inputs that decide which offsets of one group expire.
pub struct GroupExpiry<'a> {
    /// `None` while retention is suspended for the group.
    pub retention: Option<Retention>,
    /// Offsets of subscribed topics are exempt from retention.
    pub is_subscribed_to: &'a dyn Fn(&str) -> bool,
    pub topics: &'a dyn Topics,
    /// The retention of the offsets of unknown partitions; `None` while cleanup is paused.
    pub unknown_retention_ms: Option<i64>,
    pub now_ms: u64,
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
                Presence::Exists => retention.is_some_and(|retention| retention.is_expired(committed)),
                // No deletion can be matched to an offset without a topic id, and a new topic of the name would
                // inherit it. Only a pause keeps it.
                Presence::Unknown if id.topic_id.is_zero() => expiry.unknown_retention_ms.is_some(),
                missing => unknown.is_obsolete(id, missing, expiry.unknown_retention_ms, expiry.now_ms),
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
