//! OffsetCommitKey (types 0 and 1) and OffsetCommitValue (versions 0 to 4).

use bytes::Bytes;
use ottla_coordinator_core::codec::{Reader, RecordError, Writer};
use ottla_types::{Offset, TimestampMs, TopicId};
use std::sync::Arc;

/// The key type that is written. Legacy type 0 has the same layout.
pub const KEY_TYPE: i16 = 1;
/// An empty tagged field and a number, far from the tags that Kafka assigns.
const MIRRORED_TAG: u32 = 10_000;
const MIRROR_ERA_TAG: u32 = 10_001;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetKey {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: i32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetValue {
    /// The next offset that the group will consume.
    pub offset: Offset,
    /// The leader epoch of the last consumed record; -1 if unknown.
    pub leader_epoch: i32,
    /// Opaque client data; `None` stands for the empty string.
    pub metadata: Option<Arc<str>>,
    pub commit_timestamp_ms: TimestampMs,
    /// Set if the commit specified its own retention (OffsetCommit before version 5).
    pub expire_timestamp_ms: Option<TimestampMs>,
    /// Zero if the id is unknown.
    pub topic_id: TopicId,
    /// A mirror has copied the offset, and no client has committed it here.
    pub is_mirrored: bool,
    /// Zero unless a mirror has replaced records of the partition.
    pub mirror_era: u32,
}

impl OffsetValue {
    #[must_use]
    pub fn metadata(&self) -> &str {
        self.metadata.as_deref().unwrap_or("")
    }
}

impl OffsetKey {
    pub(super) fn encode(&self) -> Bytes {
        let mut writer = Writer::new(KEY_TYPE, false, self.group.len() + self.topic.len() + 8);
        writer.str(&self.group);
        writer.str(&self.topic);
        writer.i32(self.partition);
        writer.finish()
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, RecordError> {
        Ok(Self {
            group: reader.str("group")?,
            topic: reader.str("topic")?,
            partition: reader.i32("partition")?,
        })
    }
}

impl OffsetValue {
    /// Like Kafka, writes version 1 if there is an expiry time, 4 if the topic id is known and 3 otherwise.
    pub(super) fn encode(&self) -> Bytes {
        // Version 1 has no room for the era, whose loss would rewind the group.
        let expiry = self.expire_timestamp_ms.filter(|_| self.mirror_era == 0);
        let version = match expiry {
            Some(_) => 1,
            None if !self.topic_id.is_zero() => 4,
            None => 3,
        };
        let mut writer = Writer::new(version, version >= 4, self.metadata().len() + 48);
        writer.i64(self.offset);
        if version >= 3 {
            writer.i32(self.leader_epoch);
        }
        writer.str(self.metadata());
        writer.i64(self.commit_timestamp_ms);
        if let Some(expire_timestamp_ms) = expiry {
            writer.i64(expire_timestamp_ms);
        }
        if version >= 4 {
            let era = self.mirror_era.to_be_bytes();
            let era = (self.mirror_era > 0).then_some((MIRROR_ERA_TAG, &era[..]));
            let mirrored = self.is_mirrored.then_some((MIRRORED_TAG, &[][..]));
            writer.tags([(0, &self.topic_id.0.as_bytes()[..])].into_iter().chain(mirrored).chain(era));
        }
        writer.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::new(bytes);
        let version = reader.i16("version")?;
        if !(0..=4).contains(&version) {
            return Err(RecordError::Version { record: "OffsetCommitValue", version });
        }
        reader.set_flexible(version >= 4);
        let offset = reader.i64("offset")?;
        let leader_epoch = if version >= 3 { reader.i32("leader epoch")? } else { -1 };
        let metadata = Some(reader.str("metadata")?).filter(|text| !text.is_empty());
        let commit_timestamp_ms = reader.i64("commit timestamp")?;
        let expire = if version == 1 { reader.i64("expire timestamp")? } else { -1 };
        let (mut topic_id, mut is_mirrored, mut mirror_era) = (TopicId::ZERO, false, 0);
        reader.tags(|tag, body| {
            is_mirrored |= tag == MIRRORED_TAG;
            if tag == MIRROR_ERA_TAG {
                mirror_era = body.i32("mirror era")?.cast_unsigned();
            } else if tag == 0 {
                topic_id = TopicId(body.uuid("topic id")?);
            }
            Ok(())
        })?;
        let expire_timestamp_ms = (expire != -1).then_some(expire);
        Ok(Self {
            offset,
            leader_epoch,
            metadata,
            commit_timestamp_ms,
            expire_timestamp_ms,
            topic_id,
            mirror_era,
            is_mirrored,
        })
    }
}
