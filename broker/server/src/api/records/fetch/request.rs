//! Decodes a Fetch request in one pass, into the terms of its session.

use bytes::Bytes;
use kafka_protocol::messages as m;
use ottla_protocol::ApiKey;
use ottla_protocol::fetch_response::PartitionData;
use ottla_protocol::wire::{Reader, WireError, lossy_string};
use ottla_replication_core::fetch_session::{FetchPartition, PartitionKey, SessionHeader, TopicRef};
use ottla_types::{BrokerEpoch, BrokerId, LeaderEpoch, TopicId};
use smallvec::SmallVec;
use std::sync::Arc;

const LOG_START_OFFSET_FROM: i16 = 5;
const SESSIONS_FROM: i16 = 7;
const LEADER_EPOCH_FROM: i16 = 9;
pub(super) const RACK_FROM: i16 = 11;
const LAST_FETCHED_EPOCH_FROM: i16 = 12;
pub(super) const TOPIC_IDS_FROM: i16 = 13;
const REPLICA_STATE_FROM: i16 = 15;
const REPLICA_STATE_TAG: i32 = 1;
const MIN_TOPIC_BYTES: usize = 3;
const MIN_PARTITION_BYTES: usize = 16;

/// A Fetch request. It does not refer to the buffer in which it was received.
#[derive(Debug, PartialEq, Eq)]
pub struct FetchRequest {
    /// Negative for a consumer.
    pub(super) replica: BrokerId,
    pub(super) replica_epoch: BrokerEpoch,
    pub(super) max_wait_ms: i32,
    pub(super) min_bytes: i32,
    pub(super) max_bytes: i32,
    pub(super) isolation_level: i8,
    pub(super) header: SessionHeader,
    pub(super) partitions: SmallVec<(PartitionKey, FetchPartition), 1>,
    pub(super) forgotten: Vec<PartitionKey>,
    pub(super) rack: String,
    /// The consumer is a mirror, which asks for [`PartitionData::arrival_ms`].
    pub(super) wants_arrivals: bool,
}

impl FetchRequest {
    pub fn decode(body: Bytes, version: i16) -> Result<Self, WireError> {
        let reader = &mut Reader::new(body, ApiKey::Fetch.is_flexible(version));
        let mut request = Self {
            replica: if version < REPLICA_STATE_FROM { BrokerId(reader.i32()?) } else { BrokerId::NONE },
            replica_epoch: BrokerEpoch::NONE,
            max_wait_ms: reader.i32()?,
            min_bytes: reader.i32()?,
            max_bytes: reader.i32()?,
            isolation_level: reader.i8()?,
            header: match version {
                SESSIONS_FROM.. => SessionHeader { id: reader.i32()?, epoch: reader.i32()? },
                _ => SessionHeader::LEGACY,
            },
            partitions: SmallVec::new(),
            forgotten: Vec::new(),
            rack: String::new(),
            wants_arrivals: false,
        };
        for _ in 0..reader.count(MIN_TOPIC_BYTES)? {
            let topic = read_topic(reader, version)?;
            let count = reader.count(MIN_PARTITION_BYTES)?;
            request.partitions.reserve(count);
            for _ in 0..count {
                let key = PartitionKey { topic: topic.clone(), partition: reader.i32()? };
                request.partitions.push((key, read_position(reader, version)?));
            }
            reader.skip_tagged_fields()?;
        }
        let forgotten_topics = if version >= SESSIONS_FROM { reader.count(MIN_TOPIC_BYTES)? } else { 0 };
        for _ in 0..forgotten_topics {
            let topic = read_topic(reader, version)?;
            for _ in 0..reader.count(size_of::<i32>())? {
                request.forgotten.push(PartitionKey { topic: topic.clone(), partition: reader.i32()? });
            }
            reader.skip_tagged_fields()?;
        }
        if version >= RACK_FROM {
            let rack = reader.raw_string()?.ok_or(WireError::NegativeLength)?;
            if !rack.is_empty() {
                request.rack.push_str(&lossy_string(&rack));
            }
        }
        reader.each_tagged_field(|tag, field| {
            if tag == REPLICA_STATE_TAG && version >= REPLICA_STATE_FROM {
                request.replica = BrokerId(field.i32()?);
                request.replica_epoch = BrokerEpoch(field.i64()?);
            }
            request.wants_arrivals |= tag == PartitionData::ARRIVAL_TAG;
            Ok(())
        })?;
        Ok(request)
    }

    /// Converts a request that was large enough to pass through admission and the general decoder.
    pub fn from_message(message: m::FetchRequest, version: i16) -> Self {
        let topic_ref = |name: &str, id| {
            if version >= TOPIC_IDS_FROM {
                TopicRef::Id(TopicId(id))
            } else {
                TopicRef::Name(Arc::from(name))
            }
        };
        let mut partitions = SmallVec::new();
        for requested in message.topics {
            let topic = topic_ref(&requested.topic, requested.topic_id);
            partitions.extend(requested.partitions.iter().map(|entry| {
                let position = FetchPartition {
                    fetch_offset: entry.fetch_offset,
                    log_start_offset: entry.log_start_offset,
                    max_bytes: entry.partition_max_bytes,
                    current_leader_epoch: LeaderEpoch(entry.current_leader_epoch),
                    last_fetched_epoch: LeaderEpoch(entry.last_fetched_epoch),
                };
                (PartitionKey { topic: topic.clone(), partition: entry.partition }, position)
            }));
        }
        let forgotten = message.forgotten_topics_data.iter().flat_map(|forgotten| {
            let topic = topic_ref(&forgotten.topic, forgotten.topic_id);
            forgotten
                .partitions
                .iter()
                .map(move |&partition| PartitionKey { topic: topic.clone(), partition })
        });
        let replica =
            if version >= REPLICA_STATE_FROM { message.replica_state.replica_id } else { message.replica_id };
        // A field that the version lacks has its default.
        Self {
            replica: BrokerId(replica.0),
            replica_epoch: BrokerEpoch(message.replica_state.replica_epoch),
            max_wait_ms: message.max_wait_ms,
            min_bytes: message.min_bytes,
            max_bytes: message.max_bytes,
            isolation_level: message.isolation_level,
            header: SessionHeader { id: message.session_id, epoch: message.session_epoch },
            partitions,
            forgotten: forgotten.collect(),
            rack: message.rack_id.to_string(),
            wants_arrivals: message.unknown_tagged_fields.contains_key(&PartitionData::ARRIVAL_TAG),
        }
    }

    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }
}

fn read_topic(reader: &mut Reader, version: i16) -> Result<TopicRef, WireError> {
    if version >= TOPIC_IDS_FROM {
        return Ok(TopicRef::Id(TopicId(reader.uuid()?)));
    }
    let name = reader.raw_string()?.ok_or(WireError::NegativeLength)?;
    Ok(TopicRef::Name(Arc::from(&*lossy_string(&name))))
}

fn read_position(reader: &mut Reader, version: i16) -> Result<FetchPartition, WireError> {
    let position = FetchPartition {
        current_leader_epoch: LeaderEpoch(if version >= LEADER_EPOCH_FROM { reader.i32()? } else { -1 }),
        fetch_offset: reader.i64()?,
        last_fetched_epoch: LeaderEpoch(if version >= LAST_FETCHED_EPOCH_FROM { reader.i32()? } else { -1 }),
        log_start_offset: if version >= LOG_START_OFFSET_FROM { reader.i64()? } else { -1 },
        max_bytes: reader.i32()?,
    };
    reader.skip_tagged_fields()?;
    Ok(position)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::fetch_request as parts;
    use kafka_protocol::protocol::Encodable;
    use ottla_protocol::{RequestBody, decode_request};
    use proptest::prelude::*;

    fn encoded(version: i16, [a, b, c]: [i32; 3], count: usize) -> Vec<u8> {
        let from = |first, value, default| if version >= first { value } else { default };
        let name = m::TopicName("orders".into());
        let id = ottla_types::Uuid::from_u128(a as u128);
        let partition = parts::FetchPartition::default()
            .with_partition(a)
            .with_current_leader_epoch(b)
            .with_fetch_offset(c.into())
            .with_last_fetched_epoch(from(LAST_FETCHED_EPOCH_FROM, c, -1))
            .with_log_start_offset(a.into())
            .with_partition_max_bytes(b)
            .with_replica_directory_id(id);
        let topic = parts::FetchTopic::default()
            .with_topic(name.clone())
            .with_topic_id(id)
            .with_partitions(vec![partition; count]);
        let forgotten =
            parts::ForgottenTopic::default().with_topic(name).with_topic_id(id).with_partitions(vec![a, b]);
        let state = parts::ReplicaState::default()
            .with_replica_id(from(REPLICA_STATE_FROM, b, -1).into())
            .with_replica_epoch(from(REPLICA_STATE_FROM, c, -1).into());
        let message = m::FetchRequest::default()
            .with_cluster_id(Some("cluster".into()))
            .with_replica_id(from(REPLICA_STATE_FROM, -1, b).into())
            .with_replica_state(state)
            .with_max_wait_ms(a)
            .with_min_bytes(b)
            .with_max_bytes(c)
            .with_isolation_level(a as i8)
            .with_session_id(b)
            .with_session_epoch(c)
            .with_topics(vec![topic; count])
            .with_forgotten_topics_data(vec![forgotten; if version >= SESSIONS_FROM { count } else { 0 }])
            .with_rack_id("r".repeat(count).into());
        let mut body = Vec::new();
        message.encode(&mut body, version).unwrap();
        body
    }

    fn by_the_general_decoder(body: Bytes, version: i16) -> FetchRequest {
        let Ok(RequestBody::Fetch(message)) = decode_request(ApiKey::Fetch, version, body) else {
            panic!("refused")
        };
        FetchRequest::from_message(message, version)
    }

    proptest! {
        #[test]
        fn both_decoders_agree_and_a_shortened_request_is_refused(
            version in ApiKey::Fetch.api().min..=ApiKey::Fetch.api().max, values: [i32; 3], count in 0..3usize,
        ) {
            let body = Bytes::from(encoded(version, values, count));
            let expected = by_the_general_decoder(body.clone(), version);
            prop_assert_eq!(FetchRequest::decode(body.clone(), version), Ok(expected));
            for length in 0..body.len() {
                prop_assert!(FetchRequest::decode(body.slice(..length), version).is_err());
            }
        }

        #[test]
        fn a_damaged_request_allocates_no_more_than_its_size_allows(version in 4..=18i16, byte: u8) {
            let body = encoded(version, [1, 2, 3], 2);
            for position in 0..body.len() {
                let mut damaged = body.clone();
                damaged[position] = byte;
                if let Ok(request) = FetchRequest::decode(damaged.into(), version) {
                    prop_assert!(request.partitions.capacity() + request.forgotten.capacity() <= body.len());
                }
            }
        }
    }
}
