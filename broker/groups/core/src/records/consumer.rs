//! The records of a consumer group (KIP-848, KIP-1101, KIP-1263): key types 3 to 8 and 16, values of version
//! 0.

use bytes::Bytes;
use ottla_coordinator_core::codec::{Reader, RecordError, Writer};
use ottla_types::{TimestampMs, TopicId};
use std::sync::Arc;

/// The topic names of a subscription, shared between the members that have it.
pub type TopicNames = Arc<[Arc<str>]>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicPartitions {
    pub topic_id: TopicId,
    /// Partition indexes in ascending order.
    pub partitions: Vec<i32>,
    /// The member epoch at which each of `partitions` was assigned; empty if not recorded.
    pub assignment_epochs: Vec<i32>,
}

/// Key type 3: the group's epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupValue {
    /// Counts the changes of members, subscriptions and subscribed topics.
    pub epoch: i32,
    /// A hash of the subscribed topics (KIP-1101); 0 if not computed.
    pub metadata_hash: i64,
}

/// Key type 5: a member's subscription and client details.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberValue {
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// Topic names in ascending order.
    pub subscribed_topics: TopicNames,
    pub subscribed_regex: Option<Arc<str>>,
    /// The time allowed for revoking partitions.
    pub rebalance_timeout_ms: i32,
    pub server_assignor: Option<Arc<str>>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ClassicMetadata>,
}

/// The JoinGroup data of a classic-protocol member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicMetadata {
    pub session_timeout_ms: i32,
    /// Supported protocols with their metadata, in order of preference.
    pub protocols: Vec<(Arc<str>, Bytes)>,
}

/// Key type 6: the metadata of the target assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TargetValue {
    /// The group epoch for which the target was computed.
    pub assignment_epoch: i32,
    /// The time of the computation; 0 if unknown.
    pub assignment_timestamp_ms: TimestampMs,
}

/// Key type 8: a member's current assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentValue {
    pub member_epoch: i32,
    /// Still accepted from a member that lost the response with its new epoch.
    pub previous_member_epoch: i32,
    /// Kafka's MemberState: 0 stable, 1 unrevoked partitions, 2 unreleased partitions.
    pub state: i8,
    pub assigned: Vec<TopicPartitions>,
    pub pending_revocation: Vec<TopicPartitions>,
}

/// Key type 16: the topics that a regular expression matched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegexValue {
    /// Topic names in ascending order.
    pub topics: Vec<Arc<str>>,
    /// The version of the metadata that was matched.
    pub version: i64,
    pub timestamp_ms: TimestampMs,
}

pub(super) fn read_partitions(reader: &mut Reader<'_>) -> Result<TopicPartitions, RecordError> {
    let topic_id = TopicId(reader.uuid("topic id")?);
    let partitions = reader.list("partitions", |reader| reader.i32("partition"))?;
    let mut assignment_epochs = Vec::new();
    reader.tags(|tag, body| {
        if tag == 0 {
            assignment_epochs = body.list("assignment epochs", |body| body.i32("epoch"))?;
        }
        Ok(())
    })?;
    Ok(TopicPartitions { topic_id, partitions, assignment_epochs })
}

pub(super) fn write_partitions(writer: &mut Writer, topic: &TopicPartitions) {
    writer.uuid(topic.topic_id.0);
    writer.list(topic.partitions.iter(), |writer, partition| writer.i32(*partition));
    let epochs = (!topic.assignment_epochs.is_empty()).then_some(|tag: &mut Writer| {
        tag.list(topic.assignment_epochs.iter(), |tag, epoch| tag.i32(*epoch));
    });
    writer.tag(0, epochs);
}

impl GroupValue {
    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true, 20);
        writer.i32(self.epoch);
        writer.tag(0, (self.metadata_hash != 0).then_some(|tag: &mut Writer| tag.i64(self.metadata_hash)));
        writer.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::flexible_value(bytes, "ConsumerGroupMetadataValue")?;
        let epoch = reader.i32("epoch")?;
        let mut metadata_hash = 0;
        reader.tags(|tag, body| {
            if tag == 0 {
                metadata_hash = body.i64("metadata hash")?;
            }
            Ok(())
        })?;
        Ok(Self { epoch, metadata_hash })
    }
}

impl MemberValue {
    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true, 128);
        writer.nullable_str(self.instance_id.as_deref());
        writer.nullable_str(self.rack_id.as_deref());
        writer.str(&self.client_id);
        writer.str(&self.client_host);
        writer.list(self.subscribed_topics.iter(), |writer, topic| writer.str(topic));
        // Kafka writes an empty string instead of null.
        writer.str(self.subscribed_regex.as_deref().unwrap_or_default());
        writer.i32(self.rebalance_timeout_ms);
        writer.nullable_str(self.server_assignor.as_deref());
        // Kafka writes the tag for null too.
        let classic = |tag: &mut Writer| match &self.classic {
            None => tag.i8(0),
            Some(classic) => classic.write(tag),
        };
        writer.tag(0, Some(classic));
        writer.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::flexible_value(bytes, "ConsumerGroupMemberMetadataValue")?;
        let mut value = Self {
            instance_id: reader.nullable_str("instance id")?,
            rack_id: reader.nullable_str("rack id")?,
            client_id: reader.str("client id")?,
            client_host: reader.str("client host")?,
            subscribed_topics: reader.list("topic names", |reader| reader.str("topic name"))?.into(),
            subscribed_regex: reader.nullable_str("topic regex")?.filter(|regex| !regex.is_empty()),
            rebalance_timeout_ms: reader.i32("rebalance timeout")?,
            server_assignor: reader.nullable_str("server assignor")?,
            classic: None,
        };
        reader.tags(|tag, body| {
            if tag == 0 && body.present("classic member metadata")? {
                value.classic = Some(ClassicMetadata::read(body)?);
            }
            Ok(())
        })?;
        Ok(value)
    }
}

impl ClassicMetadata {
    fn write(&self, writer: &mut Writer) {
        writer.i8(1);
        writer.i32(self.session_timeout_ms);
        writer.list(self.protocols.iter(), |writer, (name, metadata)| {
            writer.str(name);
            writer.bytes(metadata);
            writer.no_tags();
        });
        writer.no_tags();
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, RecordError> {
        let session_timeout_ms = reader.i32("session timeout")?;
        let protocols = reader.list("protocols", |reader| {
            let protocol = (reader.str("protocol")?, reader.bytes("protocol metadata")?);
            reader.tags(|_, _| Ok(()))?;
            Ok(protocol)
        })?;
        reader.tags(|_, _| Ok(()))?;
        Ok(Self { session_timeout_ms, protocols })
    }
}

impl TargetValue {
    pub(super) fn encode(self) -> Bytes {
        let mut writer = Writer::new(0, true, 20);
        writer.i32(self.assignment_epoch);
        let timestamp = self.assignment_timestamp_ms;
        writer.tag(0, (timestamp != 0).then_some(|tag: &mut Writer| tag.i64(timestamp)));
        writer.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::flexible_value(bytes, "ConsumerGroupTargetAssignmentMetadataValue")?;
        let assignment_epoch = reader.i32("assignment epoch")?;
        let mut assignment_timestamp_ms = 0;
        reader.tags(|tag, body| {
            if tag == 0 {
                assignment_timestamp_ms = body.i64("assignment timestamp")?;
            }
            Ok(())
        })?;
        Ok(Self { assignment_epoch, assignment_timestamp_ms })
    }
}

pub(super) fn encode_target(topics: &[TopicPartitions]) -> Bytes {
    let mut writer = Writer::new(0, true, topics.len() * 32 + 8);
    writer.list(topics.iter(), write_partitions);
    writer.no_tags();
    writer.finish()
}

pub(super) fn decode_target(bytes: &[u8]) -> Result<Vec<TopicPartitions>, RecordError> {
    let mut reader = Reader::flexible_value(bytes, "ConsumerGroupTargetAssignmentMemberValue")?;
    let topics = reader.list("target assignment", read_partitions)?;
    reader.tags(|_, _| Ok(()))?;
    Ok(topics)
}

impl CurrentValue {
    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true, 64);
        writer.i32(self.member_epoch);
        writer.i32(self.previous_member_epoch);
        writer.i8(self.state);
        writer.list(self.assigned.iter(), write_partitions);
        writer.list(self.pending_revocation.iter(), write_partitions);
        writer.no_tags();
        writer.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::flexible_value(bytes, "ConsumerGroupCurrentMemberAssignmentValue")?;
        let value = Self {
            member_epoch: reader.i32("member epoch")?,
            previous_member_epoch: reader.i32("previous member epoch")?,
            state: reader.i8("state")?,
            assigned: reader.list("assigned partitions", read_partitions)?,
            pending_revocation: reader.list("partitions pending revocation", read_partitions)?,
        };
        reader.tags(|_, _| Ok(()))?;
        Ok(value)
    }
}

impl RegexValue {
    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::new(0, true, 64);
        writer.list(self.topics.iter(), |writer, topic| writer.str(topic));
        writer.i64(self.version);
        writer.i64(self.timestamp_ms);
        writer.no_tags();
        writer.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::flexible_value(bytes, "ConsumerGroupRegularExpressionValue")?;
        let value = Self {
            topics: reader.list("topics", |reader| reader.str("topic"))?,
            version: reader.i64("version")?,
            timestamp_ms: reader.i64("timestamp")?,
        };
        reader.tags(|_, _| Ok(()))?;
        Ok(value)
    }
}
