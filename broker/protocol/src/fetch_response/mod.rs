//! A zero-copy encoder for Fetch responses, versions 4-18.
//!
//! Record data is left as holes, which the network layer fills with `sendfile`. The encoder runs twice, first
//! to compute the length prefix and then to write.

use crate::api::ApiKey;
use crate::frame::LENGTH_BYTES;
use crate::header::{put_response_header, response_header_bytes};
use crate::response::EncodeError;
use crate::wire::{Reader, WireError};
use bytes::{BufMut, Bytes};
use kafka_protocol::protocol::StrBytes;
use ottla_types::ErrorCode;
use smallvec::SmallVec;
use uuid::Uuid;

const MIN_VERSION: i16 = 4;
const MAX_VERSION: i16 = 18;
const LOG_START_OFFSET_FROM: i16 = 5;
const SESSION_FROM: i16 = 7;
const PREFERRED_REPLICA_FROM: i16 = 11;
const TOPIC_ID_FROM: i16 = 13;
const ENDPOINTS_FROM: i16 = 16;

/// A Fetch response. The encoder omits fields that the requested version does not have.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct FetchResponse {
    pub throttle_time_ms: i32,
    /// The top-level error (v7+).
    pub error_code: i16,
    /// The incremental fetch session, or 0 for none (KIP-227, v7+).
    pub session_id: i32,
    pub topics: SmallVec<TopicData, 1>,
    /// The endpoints of the brokers named in `current_leader` (KIP-951, v16+).
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// One topic of a Fetch response.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct TopicData {
    /// Identifies the topic before v13.
    pub name: StrBytes,
    /// Identifies the topic from v13.
    pub topic_id: Uuid,
    pub partitions: SmallVec<PartitionData, 1>,
}

/// One partition of a Fetch response.
#[derive(Debug, Clone, PartialEq)]
pub struct PartitionData {
    pub index: i32,
    pub error_code: i16,
    /// The exclusive end of the committed records, or -1 if unknown.
    pub high_watermark: i64,
    /// The exclusive end of the records visible to `read_committed` consumers, or -1 if unknown.
    pub last_stable_offset: i64,
    /// The first available offset, or -1 if unknown (v5+).
    pub log_start_offset: i64,
    /// Ordered by first offset; `None` for `read_uncommitted` consumers.
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
    /// The replica to fetch from instead, or -1 for none (KIP-392, v11+).
    pub preferred_read_replica: i32,
    /// The point at which the fetcher's log diverges from the leader's (KIP-595, v12+).
    pub diverging_epoch: Option<EpochEnd>,
    /// Set if the request reached a broker that is not the leader (v12+).
    pub current_leader: Option<LeaderAndEpoch>,
    /// Sent to followers only (v12+).
    pub replicated: Option<Replicated>,
    /// Sent to a follower that fetches below it: the leader may lack tombstones below this offset (v12+).
    pub purged_offset: Option<i64>,
    /// Sent to the followers of a tiered partition only (v12+).
    pub tiered: Option<Tiered>,
    /// Sent with records to followers and mirrors: retention takes them to be no older than this time (v12+).
    pub arrival_ms: Option<i64>,
    pub records: Records,
}

impl PartitionData {
    /// The tag of `purged_offset`, which is an Ottla extension.
    pub const PURGED_OFFSET_TAG: i32 = Replicated::TAG + 1;
    /// The tag of `arrival_ms`, which is an Ottla extension. A mirror asks for it with an empty field of the same tag at
    /// the top level of its request.
    pub const ARRIVAL_TAG: i32 = Replicated::TAG + 3;

    /// A partition response with no records and unknown offsets.
    #[must_use]
    pub fn empty(index: i32, error: ErrorCode) -> Self {
        Self {
            index,
            error_code: error.code(),
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            aborted_transactions: None,
            preferred_read_replica: -1,
            diverging_epoch: None,
            current_leader: None,
            replicated: None,
            purged_offset: None,
            tiered: None,
            arrival_ms: None,
            records: Records::Empty,
        }
    }
}

/// The batches of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Records {
    /// Encoded with length zero rather than as null, which is what clients expect from Kafka.
    #[default]
    Empty,
    Bytes(Bytes),
    /// A placeholder that the sender must fill with exactly this many bytes.
    Hole {
        bytes: usize,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
}

/// A leader epoch and its exclusive end offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: i32,
    pub end_offset: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderAndEpoch {
    pub leader_id: i32,
    pub leader_epoch: i32,
}

/// The offset that every replica has reached, for the followers' log cleaners. This tagged field is an Ottla
/// extension.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replicated {
    /// Identifies the replica set that `offset` was computed over.
    pub partition_epoch: i32,
    /// Every replica has all records below this offset.
    pub offset: i64,
}

impl Replicated {
    /// Chosen far above the tags that Kafka assigns.
    pub const TAG: i32 = 10_000;
    const BYTES: usize = 4 + 8;

    /// Reads the content of the tagged field.
    pub fn read(field: &mut Reader) -> Result<Self, WireError> {
        Ok(Self { partition_epoch: field.i32()?, offset: field.i64()? })
    }
}

/// An Ottla extension that tells a follower which records it need not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tiered {
    pub tier_id: u64,
    /// The bucket has the records below this offset. With `OFFSET_MOVED_TO_TIERED_STORAGE`, the follower starts here.
    pub offset: i64,
}

impl Tiered {
    pub const TAG: i32 = Replicated::TAG + 2;

    /// Reads the content of the tagged field.
    pub fn read(field: &mut Reader) -> Result<Self, WireError> {
        Ok(Self { tier_id: field.i64()?.cast_unsigned(), offset: field.i64()? })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeEndpoint {
    pub node_id: i32,
    pub host: StrBytes,
    pub port: i32,
    pub rack: Option<StrBytes>,
}

/// An encoded response, without the contents of its holes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    pub bytes: Vec<u8>,
    /// The position in `bytes` at which each [`Records::Hole`] belongs, in order.
    pub holes: Vec<usize>,
}

/// Encodes a response frame, including the length prefix and the header.
///
/// # Errors
///
/// Fails if the version is unsupported or the frame would exceed 2 GiB.
pub fn encode(response: &FetchResponse, version: i16, correlation_id: i32) -> Result<Frame, EncodeError> {
    let fail = |reason: String| EncodeError { key: ApiKey::Fetch, version, reason };
    if !(MIN_VERSION..=MAX_VERSION).contains(&version) {
        return Err(fail("unsupported version".to_owned()));
    }
    let header_bytes = response_header_bytes(ApiKey::Fetch, version);
    let mut size = Size::default();
    put_response(&mut size, response, version);
    let frame_bytes = header_bytes + size.memory_bytes + size.hole_bytes;
    let length = i32::try_from(frame_bytes)
        .map_err(|_| fail(format!("a frame of {frame_bytes} bytes exceeds 2 GiB")))?;
    let mut frame = Frame {
        bytes: Vec::with_capacity(LENGTH_BYTES + header_bytes + size.memory_bytes),
        holes: Vec::with_capacity(size.holes),
    };
    frame.bytes.put_i32(length);
    put_response_header(&mut frame.bytes, ApiKey::Fetch, version, correlation_id);
    put_response(&mut frame, response, version);
    Ok(frame)
}

/// The encoder's output: [`Size`] in the sizing pass, [`Frame`] in the writing pass.
trait Sink {
    fn put(&mut self, bytes: &[u8]);
    fn hole(&mut self, bytes: usize);

    fn i16(&mut self, value: i16) {
        self.put(&value.to_be_bytes());
    }
    fn i32(&mut self, value: i32) {
        self.put(&value.to_be_bytes());
    }
    fn i64(&mut self, value: i64) {
        self.put(&value.to_be_bytes());
    }
    #[inline]
    fn varint(&mut self, mut value: usize) {
        while value >= 0x80 {
            self.put(&[value as u8 | 0x80]);
            value >>= 7;
        }
        self.put(&[value as u8]);
    }
    fn count(&mut self, flexible: bool, count: usize) {
        if flexible { self.varint(count + 1) } else { self.i32(count as i32) }
    }
    fn text(&mut self, flexible: bool, text: &str) {
        if flexible {
            self.varint(text.len() + 1)
        } else {
            self.i16(text.len() as i16)
        }
        self.put(text.as_bytes());
    }
}

#[derive(Debug, Default)]
struct Size {
    memory_bytes: usize,
    hole_bytes: usize,
    holes: usize,
}

impl Sink for Size {
    fn put(&mut self, bytes: &[u8]) {
        self.memory_bytes += bytes.len();
    }
    fn hole(&mut self, bytes: usize) {
        self.hole_bytes += bytes;
        self.holes += 1;
    }
}

impl Sink for Frame {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }
    fn hole(&mut self, _bytes: usize) {
        self.holes.push(self.bytes.len());
    }
}

fn put_response(out: &mut impl Sink, response: &FetchResponse, version: i16) {
    let flexible = ApiKey::Fetch.is_flexible(version);
    out.i32(response.throttle_time_ms);
    if version >= SESSION_FROM {
        out.i16(response.error_code);
        out.i32(response.session_id);
    }
    out.count(flexible, response.topics.len());
    for topic in &response.topics {
        if version >= TOPIC_ID_FROM {
            out.put(topic.topic_id.as_bytes());
        } else {
            out.text(flexible, &topic.name);
        }
        out.count(flexible, topic.partitions.len());
        for partition in &topic.partitions {
            put_partition(out, partition, version);
        }
        if flexible {
            out.varint(0);
        }
    }
    if flexible {
        put_endpoints(out, response, version);
    }
}

fn put_endpoints(out: &mut impl Sink, response: &FetchResponse, version: i16) {
    if version < ENDPOINTS_FROM || response.node_endpoints.is_empty() {
        out.varint(0);
        return;
    }
    let mut size = Size::default();
    put_endpoint_array(&mut size, &response.node_endpoints);
    out.varint(1);
    out.varint(0);
    out.varint(size.memory_bytes);
    put_endpoint_array(out, &response.node_endpoints);
}

fn put_endpoint_array(out: &mut impl Sink, endpoints: &[NodeEndpoint]) {
    out.count(true, endpoints.len());
    for endpoint in endpoints {
        out.i32(endpoint.node_id);
        out.text(true, &endpoint.host);
        out.i32(endpoint.port);
        match &endpoint.rack {
            None => out.varint(0),
            Some(rack) => out.text(true, rack),
        }
        out.varint(0);
    }
}

fn put_partition(out: &mut impl Sink, partition: &PartitionData, version: i16) {
    let flexible = ApiKey::Fetch.is_flexible(version);
    out.i32(partition.index);
    out.i16(partition.error_code);
    out.i64(partition.high_watermark);
    out.i64(partition.last_stable_offset);
    if version >= LOG_START_OFFSET_FROM {
        out.i64(partition.log_start_offset);
    }
    put_aborted(out, partition.aborted_transactions.as_deref(), flexible);
    if version >= PREFERRED_REPLICA_FROM {
        out.i32(partition.preferred_read_replica);
    }
    match &partition.records {
        Records::Empty => out.count(flexible, 0),
        Records::Bytes(records) => {
            out.count(flexible, records.len());
            out.put(records);
        }
        Records::Hole { bytes } => {
            out.count(flexible, *bytes);
            out.hole(*bytes);
        }
    }
    if flexible {
        put_partition_tags(out, partition);
    }
}

fn put_aborted(out: &mut impl Sink, aborted: Option<&[AbortedTransaction]>, flexible: bool) {
    let Some(aborted) = aborted else {
        return if flexible { out.varint(0) } else { out.i32(-1) };
    };
    out.count(flexible, aborted.len());
    for transaction in aborted {
        out.i64(transaction.producer_id);
        out.i64(transaction.first_offset);
        if flexible {
            out.varint(0);
        }
    }
}

fn put_partition_tags(out: &mut impl Sink, partition: &PartitionData) {
    let tags =
        usize::from(partition.diverging_epoch.is_some()) + usize::from(partition.current_leader.is_some());
    out.varint(
        tags + usize::from(partition.replicated.is_some())
            + usize::from(partition.purged_offset.is_some())
            + usize::from(partition.tiered.is_some())
            + usize::from(partition.arrival_ms.is_some()),
    );
    if let Some(end) = partition.diverging_epoch {
        out.varint(0);
        out.varint(4 + 8 + 1);
        out.i32(end.epoch);
        out.i64(end.end_offset);
        out.varint(0);
    }
    if let Some(leader) = partition.current_leader {
        out.varint(1);
        out.varint(4 + 4 + 1);
        out.i32(leader.leader_id);
        out.i32(leader.leader_epoch);
        out.varint(0);
    }
    if let Some(replicated) = partition.replicated {
        out.varint(Replicated::TAG as usize);
        out.varint(Replicated::BYTES);
        out.i32(replicated.partition_epoch);
        out.i64(replicated.offset);
    }
    if let Some(offset) = partition.purged_offset {
        out.varint(PartitionData::PURGED_OFFSET_TAG as usize);
        out.varint(8);
        out.i64(offset);
    }
    if let Some(tiered) = partition.tiered {
        out.varint(Tiered::TAG as usize);
        out.varint(8 + 8 + 8 + 4);
        out.i64(tiered.tier_id.cast_signed());
        out.i64(tiered.offset);
        // A follower of 0.5.0 reads two more fields. These values make it keep its records.
        out.i64(-1);
        out.i32(-1);
    }
    if let Some(time_ms) = partition.arrival_ms {
        out.varint(PartitionData::ARRIVAL_TAG as usize);
        out.varint(8);
        out.i64(time_ms);
    }
}

#[cfg(test)]
mod tests;
