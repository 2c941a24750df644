//! Applies records from the log. No other code changes the shard's durable state.

use super::{Group, Shard};
use crate::records::{ClassicGroupValue, OffsetKey, OffsetValue, Record};
use crate::{classic, consumer};
use ottla_types::{Offset, ProducerId};
use std::sync::Arc;

impl Shard {
    /// Replays the record at `record_offset`. `producer` is [`ProducerId::NONE`] unless the record is
    /// transactional.
    pub fn replay(&mut self, record: &Record, record_offset: Offset, producer: ProducerId) {
        self.memory.replayed(record);
        match record {
            Record::Offset(key, value) => self.replay_offset(key, value.as_ref(), record_offset, producer),
            Record::ClassicGroup(group, value) => self.replay_classic(group, value.as_ref()),
            Record::ConsumerGroup(group, None) => {
                if matches!(self.groups.get(group), Some(Group::Consumer(_))) {
                    self.groups.remove(group);
                }
            }
            Record::ConsumerGroup(group, value) => self.replay_consumer(group, record, value.is_some()),
            Record::PartitionMetadata(group, value) => self.replay_consumer(group, record, value.is_some()),
            Record::Target(group, value) => self.replay_consumer(group, record, value.is_some()),
            Record::Member(key, value) => self.replay_consumer(&key.group, record, value.is_some()),
            Record::TargetMember(key, value) => self.replay_consumer(&key.group, record, value.is_some()),
            Record::Current(key, value) => self.replay_consumer(&key.group, record, value.is_some()),
            Record::Share(group, record) => self.replay_share(group, record),
            Record::Regex { group, value, .. } => self.replay_consumer(group, record, value.is_some()),
        }
    }

    /// Any record but a tombstone creates the consumer group, replacing an empty classic group.
    fn replay_consumer(&mut self, id: &Arc<str>, record: &Record, creates: bool) {
        if creates && !matches!(self.groups.get(id), Some(Group::Consumer(_))) {
            let group = consumer::Group::new(Arc::clone(id));
            self.groups.insert(Arc::clone(id), Group::Consumer(Box::new(group)));
        }
        if let Some(Group::Consumer(group)) = self.groups.get_mut(id) {
            group.apply(record);
        }
        self.check(Some(id));
    }

    fn replay_offset(
        &mut self,
        key: &OffsetKey,
        value: Option<&OffsetValue>,
        record_offset: Offset,
        producer: ProducerId,
    ) {
        let is_new_group = value.is_some() && !self.groups.contains_key(&key.group);
        if is_new_group {
            let commit_timestamp_ms = value.map_or(-1, |value| value.commit_timestamp_ms);
            let group = classic::Group::new(Arc::clone(&key.group), commit_timestamp_ms);
            self.groups.insert(Arc::clone(&key.group), Group::Classic(Box::new(group)));
        }
        let count_before = self.offsets.count();
        self.offsets.replay(key, value, record_offset, producer);
        if let Some(value) = value.filter(|_| !self.active && self.offsets.count() > count_before) {
            self.count_loaded_offset(&key.group, value, is_new_group);
        }
        self.memory.set_pending(self.offsets.pending_memory_bytes());
    }

    /// An active classic group is already ahead of its record, so the record only matters for loads and
    /// downgrades.
    fn replay_classic(&mut self, id: &Arc<str>, value: Option<&ClassicGroupValue>) {
        let live = matches!(self.groups.get(id), Some(Group::Classic(_)));
        let Some(value) = value else {
            if live {
                self.groups.remove(id);
            }
            return;
        };
        if self.active && live {
            return;
        }
        let downgrades = self.downgrades.remove(id);
        let group = downgrades.unwrap_or_else(|| classic::Group::from_record(Arc::clone(id), value));
        self.groups.insert(Arc::clone(id), Group::Classic(Box::new(group)));
        self.check(Some(id));
    }

    /// Replays a transaction marker, which commits or discards the producer's pending offsets. A repeated
    /// marker changes nothing.
    pub fn end_transaction(&mut self, producer: ProducerId, is_commit: bool) {
        self.memory.is_estimate |= self.offsets.end_transaction(producer, is_commit);
        self.memory.set_pending(self.offsets.pending_memory_bytes());
    }
}
