//! The records of a share group (KIP-932): key types 10 to 15, values of version 0.

use super::consumer::{decode_target, encode_target, read_partitions, write_partitions};
use super::{Reader, RecordError, TargetValue, TopicNames, TopicPartitions, Writer, name_key};
use crate::consumer::Partitions;
use bytes::Bytes;
use ottla_coordinator_core::EncodedRecord;
use ottla_types::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Kafka ignores this tagged field.
const SUBSCRIPTIONS_TAG: u32 = 100;

/// A record without its group id. The strings are member ids, and a value of `None` is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareRecord {
    Member(Arc<str>, Option<ShareMember>),
    Epoch(Option<i32>),
    Target(Option<TargetValue>),
    TargetMember(Arc<str>, Option<Partitions>),
    Current(Arc<str>, Option<ShareAssignment>),
    State(Option<StatePartitions>),
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShareMember {
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub subscribed_topics: TopicNames,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShareAssignment {
    pub member_epoch: i32,
    /// Still accepted from a member that lost the response with its new epoch.
    pub previous_member_epoch: i32,
    pub assigned: Partitions,
}

/// The partitions for which the share coordinators have state of a group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StatePartitions {
    /// The state of these may exist, because it is being created or deleted.
    pub uncertain: Partitions,
    /// Only these partitions are assigned.
    pub initialized: Partitions,
    /// The id that each topic had when the group subscribed to its name, or zero if it did not exist.
    pub subscriptions: BTreeMap<Arc<str>, TopicId>,
}

fn to_list(partitions: &Partitions) -> Vec<TopicPartitions> {
    let topics = partitions.iter().map(|(&topic_id, indexes)| TopicPartitions {
        topic_id,
        partitions: indexes.iter().copied().collect(),
        assignment_epochs: Vec::new(),
    });
    topics.collect()
}

fn from_list(topics: Vec<TopicPartitions>) -> Partitions {
    topics.into_iter().map(|topic| (topic.topic_id, topic.partitions.into_iter().collect())).collect()
}

fn write<T>(value: &Option<T>, fields: impl FnOnce(&T, &mut Writer)) -> Option<Bytes> {
    let mut writer = Writer::new(0, true, 64);
    fields(value.as_ref()?, &mut writer);
    writer.no_tags();
    Some(writer.finish())
}

fn read<T>(
    value: Option<&[u8]>,
    fields: impl FnOnce(&mut Reader<'_>) -> Result<T, RecordError>,
) -> Result<Option<T>, RecordError> {
    value.map(|bytes| fields(&mut Reader::flexible_value(bytes, "a share group's record")?)).transpose()
}

impl ShareRecord {
    #[must_use]
    pub const fn is_tombstone(&self) -> bool {
        use ShareRecord::*;
        matches!(
            self,
            Member(_, None)
                | Epoch(None)
                | Target(None)
                | TargetMember(_, None)
                | Current(_, None)
                | State(None)
        )
    }

    pub(super) fn encode(&self, group: &str) -> EncodedRecord {
        match self {
            Self::Member(member, value) => (name_key(10, &[group, member]), write(value, ShareMember::write)),
            Self::Epoch(value) => (name_key(11, &[group]), write(value, write_epoch)),
            Self::Target(value) => (name_key(12, &[group]), value.map(TargetValue::encode)),
            Self::TargetMember(member, value) => {
                (name_key(13, &[group, member]), value.as_ref().map(|it| encode_target(&to_list(it))))
            }
            Self::Current(member, value) => {
                (name_key(14, &[group, member]), write(value, ShareAssignment::write))
            }
            Self::State(value) => (name_key(15, &[group]), value.as_ref().map(StatePartitions::encode)),
        }
    }

    /// Continues to read a `key` after its group id.
    pub(super) fn decode(
        key_type: i16,
        key: &mut Reader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Self, RecordError> {
        Ok(match key_type {
            10 => Self::Member(key.str("member id")?, read(value, ShareMember::read)?),
            11 => Self::Epoch(read(value, |reader| reader.i32("epoch"))?),
            12 => Self::Target(value.map(TargetValue::decode).transpose()?),
            13 => Self::TargetMember(
                key.str("member id")?,
                value.map(decode_target).transpose()?.map(from_list),
            ),
            14 => Self::Current(key.str("member id")?, read(value, ShareAssignment::read)?),
            _ => Self::State(read(value, StatePartitions::read)?),
        })
    }
}

/// The hash of the topics stays 0, because the initialized partitions show every change of them.
fn write_epoch(epoch: &i32, writer: &mut Writer) {
    writer.i32(*epoch);
    writer.i64(0);
}

impl ShareMember {
    fn write(&self, writer: &mut Writer) {
        writer.nullable_str(self.rack_id.as_deref());
        writer.str(&self.client_id);
        writer.str(&self.client_host);
        writer.list(self.subscribed_topics.iter(), |writer, topic| writer.str(topic));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, RecordError> {
        Ok(Self {
            rack_id: reader.nullable_str("rack id")?,
            client_id: reader.str("client id")?,
            client_host: reader.str("client host")?,
            subscribed_topics: reader.list("topic names", |reader| reader.str("topic name"))?.into(),
        })
    }
}

impl ShareAssignment {
    fn write(&self, writer: &mut Writer) {
        writer.i32(self.member_epoch);
        writer.i32(self.previous_member_epoch);
        writer.i8(0);
        writer.list(to_list(&self.assigned).iter(), write_partitions);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, RecordError> {
        let (member_epoch, previous_member_epoch) =
            (reader.i32("member epoch")?, reader.i32("previous epoch")?);
        reader.i8("state")?;
        Ok(Self {
            member_epoch,
            previous_member_epoch,
            assigned: from_list(reader.list("partitions", read_partitions)?),
        })
    }
}

impl StatePartitions {
    /// The names of the topics and Kafka's list of topics to delete stay empty.
    fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true, 64);
        for topics in [&self.uncertain, &self.initialized, &Partitions::new()] {
            writer.list(topics.iter(), |writer, (topic, indexes)| {
                writer.uuid(topic.0);
                writer.str("");
                writer.list(indexes.iter(), |writer, index| writer.i32(*index));
                writer.no_tags();
            });
        }
        let subscriptions = |writer: &mut Writer| {
            writer.list(self.subscriptions.iter(), |writer, (name, id)| {
                writer.str(name);
                writer.uuid(id.0);
            });
        };
        writer.tag(SUBSCRIPTIONS_TAG, (!self.subscriptions.is_empty()).then_some(subscriptions));
        writer.finish()
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, RecordError> {
        let topic = |reader: &mut Reader<'_>| {
            let (id, _) = (TopicId(reader.uuid("topic id")?), reader.str("topic name")?);
            let indexes = reader.list("partitions", |reader| reader.i32("partition"))?;
            reader.tags(|_, _| Ok(()))?;
            Ok((id, indexes.into_iter().collect()))
        };
        let mut topics = || reader.list("topics", topic).map(Partitions::from_iter);
        let mut state = Self { uncertain: topics()?, initialized: topics()?, subscriptions: BTreeMap::new() };
        reader.list("topics to delete", |reader| {
            reader.uuid("topic id")?;
            reader.str("topic name")?;
            reader.tags(|_, _| Ok(()))
        })?;
        reader.tags(|tag, body| {
            if tag == SUBSCRIPTIONS_TAG {
                let pair = |reader: &mut Reader<'_>| {
                    Ok((reader.str("topic name")?, TopicId(reader.uuid("topic id")?)))
                };
                state.subscriptions.extend(body.list("subscriptions", pair)?);
            }
            Ok(())
        })?;
        Ok(state)
    }
}
