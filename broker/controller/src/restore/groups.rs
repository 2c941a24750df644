//! The records of `__consumer_offsets` that a restore needs. Members are left out, because they join again.

use bytes::Bytes;
use ottla_groups_core::records::{Decoded, OffsetValue, Record, ShareRecord};
use ottla_metadata::Image;
use ottla_types::TimestampMs;
use std::sync::Arc;

/// The group of a key, or `None` if records with this key are not backed up.
#[must_use]
pub fn group_of(key: &[u8]) -> Option<Arc<str>> {
    match Record::decode(key, None) {
        Ok(Decoded::Known(Record::Offset(key, _))) => Some(key.group),
        Ok(Decoded::Known(Record::Share(group, ShareRecord::Epoch(_) | ShareRecord::State(_)))) => {
            Some(group)
        }
        _ => None,
    }
}

/// Lowers a committed offset to the end of its restored partition, where new records will follow. Returns `None` if
/// the topic is not restored.
#[must_use]
pub fn restored_group_value(image: &Image, key: &[u8], value: Bytes, now: TimestampMs) -> Option<Bytes> {
    let Ok(Decoded::Known(Record::Offset(key, Some(committed)))) = Record::decode(key, Some(&value)) else {
        return Some(value);
    };
    let topic = image
        .topic_by_name(&key.topic)
        .filter(|topic| committed.topic_id.is_zero() || committed.topic_id == topic.id)?;
    topic.partition(key.partition)?;
    let end =
        image.latest_tier(topic.id).and_then(|tier| tier.restored_ends.get(key.partition as usize).copied());
    let restored = OffsetValue {
        offset: committed.offset.min(end.unwrap_or(0)),
        leader_epoch: -1,
        // The group has no members yet, so an old offset would expire at once.
        commit_timestamp_ms: now,
        expire_timestamp_ms: None,
        is_mirrored: false,
        mirror_era: 0,
        ..committed
    };
    Record::Offset(key, Some(restored)).encode().1
}
