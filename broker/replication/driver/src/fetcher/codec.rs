//! Writes a follower's Fetch requests and reads their responses, in [`FETCH_VERSION`] and without intermediate types.

use bytes::{BufMut, Bytes};
use ottla_node::rpc::versions::FETCH_VERSION;
use ottla_protocol::fetch_response::{PartitionData, Replicated, Tiered};
use ottla_protocol::wire::{Reader, WireError, put_unsigned_varint};
use ottla_replication_core::fetch_session::SessionRequest;
use ottla_replication_core::{EpochEnd, FetchResult};
use ottla_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, TimestampMs, TopicId, TopicIdPartition};

const _: () = assert!(FETCH_VERSION == 17, "another version may have other fields");

const READ_UNCOMMITTED: i8 = 0;
const NO_TAGGED_FIELDS: u8 = 0;
const REPLICA_STATE_TAG: u8 = 1;
const REPLICA_STATE_BYTES: u8 = 4 + 8 + 1;
const DIVERGING_EPOCH_TAG: i32 = 0;
const ABORTED_TRANSACTION_BYTES: usize = 8 + 8;

/// The fields of a request that its session does not determine.
pub(super) struct RequestFields {
    pub follower: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    pub max_bytes: i32,
    /// Replaces a lower limit of a partition.
    pub partition_bytes: i32,
}

pub(super) fn write_request(
    out: &mut Vec<u8>,
    fields: &RequestFields,
    request: &SessionRequest<TopicIdPartition>,
) {
    out.put_i32(fields.max_wait_ms);
    out.put_i32(fields.min_bytes);
    out.put_i32(fields.max_bytes);
    out.put_i8(READ_UNCOMMITTED);
    out.put_i32(request.header.id);
    out.put_i32(request.header.epoch);
    write_by_topic(
        out,
        &request.partitions,
        |(id, _)| id.topic_id,
        |out, (id, position)| {
            out.put_i32(id.partition);
            out.put_i32(position.current_leader_epoch.0);
            out.put_i64(position.fetch_offset);
            out.put_i32(position.last_fetched_epoch.0);
            out.put_i64(position.log_start_offset);
            out.put_i32(position.max_bytes.max(fields.partition_bytes));
            out.put_u8(NO_TAGGED_FIELDS);
        },
    );
    write_by_topic(out, &request.forgotten, |id| id.topic_id, |out, id| out.put_i32(id.partition));
    let rack_bytes = 0;
    write_length(out, rack_bytes);
    let tagged_fields = 1;
    out.put_slice(&[tagged_fields, REPLICA_STATE_TAG, REPLICA_STATE_BYTES]);
    out.put_i32(fields.follower.0);
    out.put_i64(fields.broker_epoch.0);
    out.put_u8(NO_TAGGED_FIELDS);
}

fn write_by_topic<T>(
    out: &mut Vec<u8>,
    partitions: &[T],
    topic_of: impl Fn(&T) -> TopicId,
    write: impl Fn(&mut Vec<u8>, &T),
) {
    let topics = || partitions.chunk_by(|a, b| topic_of(a) == topic_of(b));
    write_length(out, topics().count());
    for topic in topics() {
        out.put_slice(topic_of(&topic[0]).0.as_bytes());
        write_length(out, topic.len());
        topic.iter().for_each(|partition| write(out, partition));
        out.put_u8(NO_TAGGED_FIELDS);
    }
}

fn write_length(out: &mut Vec<u8>, length: usize) {
    put_unsigned_varint(out, length as u32 + 1);
}

/// The top level of a response.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ResponseHead {
    pub error: ErrorCode,
    pub session_id: i32,
}

/// One partition of a response.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Received {
    pub fetched: FetchResult,
    pub records: Bytes,
    pub replicated: Option<Replicated>,
    pub tiered: Option<Tiered>,
    pub arrival_ms: Option<TimestampMs>,
}

/// Calls `receive` for each partition. After an error, the caller must discard them all.
pub(super) fn read_response(
    body: Bytes,
    mut receive: impl FnMut(TopicIdPartition, Received),
) -> Result<ResponseHead, WireError> {
    let reader = &mut Reader::new(body, true);
    let _throttle_time_ms = reader.i32()?;
    let head = ResponseHead { error: ErrorCode::from_code(reader.i16()?), session_id: reader.i32()? };
    for _ in 0..reader.count(1)? {
        let topic_id = TopicId(reader.uuid()?);
        for _ in 0..reader.count(1)? {
            receive(TopicIdPartition { topic_id, partition: reader.i32()? }, read_partition(reader)?);
        }
        reader.skip_tagged_fields()?;
    }
    reader.skip_tagged_fields()?;
    Ok(head)
}

fn read_partition(reader: &mut Reader) -> Result<Received, WireError> {
    let error = ErrorCode::from_code(reader.i16()?);
    let high_watermark = reader.i64()?;
    let _last_stable_offset = reader.i64()?;
    let log_start_offset = reader.i64()?;
    for _ in 0..reader.nullable_count(ABORTED_TRANSACTION_BYTES)?.unwrap_or(0) {
        reader.skip(ABORTED_TRANSACTION_BYTES)?;
        reader.skip_tagged_fields()?;
    }
    let _preferred_read_replica = reader.i32()?;
    let records = reader.nullable_bytes()?.unwrap_or_default();
    let mut fetched = FetchResult {
        error,
        high_watermark,
        log_start_offset,
        diverging: None,
        purged_offset: 0,
        records_bytes: records.len(),
    };
    let mut replicated = None;
    let mut tiered = None;
    let mut arrival_ms = None;
    reader.each_tagged_field(|tag, field| {
        match tag {
            DIVERGING_EPOCH_TAG => {
                let end = EpochEnd { epoch: LeaderEpoch(field.i32()?), end_offset: field.i64()? };
                fetched.diverging = (end.epoch.0 >= 0).then_some(end);
            }
            Tiered::TAG => tiered = Some(Tiered::read(field)?),
            Replicated::TAG => replicated = Some(Replicated::read(field)?),
            PartitionData::PURGED_OFFSET_TAG => fetched.purged_offset = field.i64()?,
            PartitionData::ARRIVAL_TAG => arrival_ms = Some(field.i64()?),
            _ => {}
        }
        Ok(())
    })?;
    Ok(Received { fetched, records, replicated, tiered, arrival_ms })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::FetchRequest;
    use kafka_protocol::protocol::Decodable;
    use ottla_protocol::fetch_response::{self as wire, FetchResponse, Records, TopicData};
    use ottla_replication_core::fetch_session::{FetchPartition, SessionHeader};
    use ottla_types::Uuid;

    fn id(topic: u128, partition: i32) -> TopicIdPartition {
        TopicIdPartition { topic_id: TopicId(Uuid::from_u128(topic)), partition }
    }

    #[test]
    fn the_general_decoder_reads_a_request() {
        let fields = RequestFields {
            follower: BrokerId(1),
            broker_epoch: BrokerEpoch(2),
            max_wait_ms: 3,
            min_bytes: 4,
            max_bytes: 5,
            partition_bytes: 60,
        };
        let position = FetchPartition {
            fetch_offset: 7,
            log_start_offset: 8,
            max_bytes: 9,
            current_leader_epoch: LeaderEpoch(10),
            last_fetched_epoch: LeaderEpoch(11),
        };
        let partitions = [id(1, 0), id(1, 4), id(2, 3)].map(|id| (id, position)).into();
        let request = SessionRequest {
            header: SessionHeader { id: 12, epoch: 13 },
            partitions,
            forgotten: vec![id(3, 5), id(3, 6)],
        };
        let mut body = Vec::new();
        write_request(&mut body, &fields, &request);
        let mut body = Bytes::from(body);
        let read = FetchRequest::decode(&mut body, FETCH_VERSION).unwrap();
        assert!(body.is_empty());
        assert_eq!((read.replica_state.replica_id.0, read.replica_state.replica_epoch), (1, 2));
        assert_eq!(
            [read.max_wait_ms, read.min_bytes, read.max_bytes, read.session_id, read.session_epoch],
            [3, 4, 5, 12, 13]
        );
        let topics: Vec<_> =
            read.topics.iter().map(|topic| (topic.topic_id.as_u128(), topic.partitions.len())).collect();
        assert_eq!(topics, [(1, 2), (2, 1)]);
        let last = &read.topics[1].partitions[0];
        assert_eq!([last.fetch_offset, last.log_start_offset], [7, 8]);
        assert_eq!(
            [last.partition, last.partition_max_bytes, last.current_leader_epoch, last.last_fetched_epoch],
            [3, 60, 10, 11]
        );
        assert_eq!(read.forgotten_topics_data[0].partitions, [5, 6]);
    }

    #[test]
    fn a_response_is_read_with_all_its_tagged_fields_unless_it_is_shortened() {
        let records = Bytes::from_static(b"batch");
        let replicated = Some(Replicated { partition_epoch: 5, offset: 6 });
        let tiered = Some(Tiered { tier_id: 11, offset: 12 });
        let partition = PartitionData {
            high_watermark: 1,
            log_start_offset: 2,
            aborted_transactions: Some(vec![wire::AbortedTransaction { producer_id: 0, first_offset: 0 }]),
            diverging_epoch: Some(wire::EpochEnd { epoch: 3, end_offset: 4 }),
            current_leader: Some(wire::LeaderAndEpoch { leader_id: 0, leader_epoch: 0 }),
            replicated,
            purged_offset: Some(7),
            arrival_ms: Some(15),
            tiered,
            records: Records::Bytes(records.clone()),
            ..PartitionData::empty(8, ErrorCode::FencedLeaderEpoch)
        };
        let topic = TopicData {
            topic_id: Uuid::from_u128(9),
            partitions: [partition].into(),
            ..TopicData::default()
        };
        let response = FetchResponse { session_id: 10, topics: [topic].into(), ..FetchResponse::default() };
        let body = Bytes::from(wire::encode(&response, FETCH_VERSION, 0).unwrap().bytes).slice(4 + 5..);
        let mut read = Vec::new();
        let head = read_response(body.clone(), |id, received| read.push((id, received)));
        assert_eq!(head, Ok(ResponseHead { error: ErrorCode::None, session_id: 10 }));
        let fetched = FetchResult {
            error: ErrorCode::FencedLeaderEpoch,
            high_watermark: 1,
            log_start_offset: 2,
            diverging: Some(EpochEnd { epoch: LeaderEpoch(3), end_offset: 4 }),
            purged_offset: 7,
            records_bytes: 5,
        };
        assert_eq!(
            read,
            [(id(9, 8), Received { fetched, records, replicated, tiered, arrival_ms: Some(15) })]
        );
        assert!((0..body.len()).all(|length| read_response(body.slice(..length), |_, _| ()).is_err()));
    }
}
