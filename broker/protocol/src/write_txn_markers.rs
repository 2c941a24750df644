//! A codec for WriteTxnMarkers requests, versions 1 and 2. The `kafka-protocol` crate lacks version 2, which
//! adds the transaction version to each marker (KIP-1228). The response is the same in both versions.

use crate::extra::put_string;
use crate::wire::{Reader, WireError, put_unsigned_varint};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::TopicName;
pub use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarkerTopic;
use ottla_types::{ProducerIdAndEpoch, TransactionVersion};

/// The tag of Ottla's own field in the request and the response, far above those that Kafka assigns.
pub const RECEIPTS_TAG: u16 = 10_000;

const TRANSACTION_VERSION_FROM: i16 = 2;
/// The encoded size of a marker without topics in version 1.
const MIN_MARKER_BYTES: usize = 17;

#[derive(Debug, Clone, PartialEq, Default)]
pub struct WriteTxnMarkersRequest {
    pub markers: Vec<WritableMarker>,
    /// The receipts for markers that the leader has already appended; `None` unless the sender accepts receipts.
    pub receipts: Option<Bytes>,
}

/// The outcome of one transaction, with those of its partitions that the receiver leads.
#[derive(Debug, Clone, PartialEq)]
pub struct WritableMarker {
    pub producer: ProducerIdAndEpoch,
    pub is_commit: bool,
    pub coordinator_epoch: i32,
    /// Version 1 of the request omits this field, which then reads as `V0`.
    pub version: TransactionVersion,
    pub topics: Vec<WritableTxnMarkerTopic>,
}

impl WriteTxnMarkersRequest {
    /// Decodes a request body.
    pub fn decode(body: Bytes, version: i16) -> Result<Self, WireError> {
        let mut reader = Reader::new(body, true);
        let count = reader.count(MIN_MARKER_BYTES)?;
        let markers = (0..count).map(|_| decode_marker(&mut reader, version)).collect::<Result<_, _>>()?;
        let mut receipts = None;
        for _ in 0..reader.unsigned_varint()? {
            let (tag, length) = (reader.unsigned_varint()?, reader.unsigned_varint()?);
            let field = reader.take(length as usize)?;
            if tag == u32::from(RECEIPTS_TAG) {
                receipts = Some(field);
            }
        }
        Ok(Self { markers, receipts })
    }

    /// Encodes a request body.
    pub fn encode(&self, out: &mut BytesMut, version: i16) {
        put_unsigned_varint(out, self.markers.len() as u32 + 1);
        for marker in &self.markers {
            out.put_i64(marker.producer.id.0);
            out.put_i16(marker.producer.epoch.0);
            out.put_u8(marker.is_commit.into());
            put_unsigned_varint(out, marker.topics.len() as u32 + 1);
            for topic in &marker.topics {
                put_string(out, Some(&topic.name));
                put_unsigned_varint(out, topic.partition_indexes.len() as u32 + 1);
                topic.partition_indexes.iter().for_each(|&index| out.put_i32(index));
                out.put_u8(0);
            }
            out.put_i32(marker.coordinator_epoch);
            if version >= TRANSACTION_VERSION_FROM {
                out.put_i8(marker.version.level());
            }
            out.put_u8(0);
        }
        out.put_u8(self.receipts.is_some().into());
        if let Some(receipts) = &self.receipts {
            put_unsigned_varint(out, RECEIPTS_TAG.into());
            put_unsigned_varint(out, receipts.len() as u32);
            out.put_slice(receipts);
        }
    }
}

fn decode_marker(reader: &mut Reader, version: i16) -> Result<WritableMarker, WireError> {
    let producer = ProducerIdAndEpoch::new(reader.i64()?, reader.i16()?);
    let is_commit = reader.bool()?;
    let topics = (0..reader.count(3)?).map(|_| decode_topic(reader)).collect::<Result<_, _>>()?;
    let coordinator_epoch = reader.i32()?;
    let level = if version >= TRANSACTION_VERSION_FROM { reader.i8()? } else { 0 };
    reader.skip_tagged_fields()?;
    let version = TransactionVersion::from_level(level.into());
    Ok(WritableMarker { producer, is_commit, coordinator_epoch, version, topics })
}

fn decode_topic(reader: &mut Reader) -> Result<WritableTxnMarkerTopic, WireError> {
    let name = TopicName(reader.string()?);
    let indexes = (0..reader.count(4)?).map(|_| reader.i32()).collect::<Result<_, _>>()?;
    reader.skip_tagged_fields()?;
    Ok(WritableTxnMarkerTopic::default().with_name(name).with_partition_indexes(indexes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ApiKey, RequestBody, StrBytes, decode_request};
    use kafka_protocol::protocol::Decodable;

    fn request(version: TransactionVersion) -> WriteTxnMarkersRequest {
        let topic = WritableTxnMarkerTopic::default()
            .with_name(TopicName(StrBytes::from_static_str("orders")))
            .with_partition_indexes(vec![3, 1]);
        let marker = |id, topics| WritableMarker {
            producer: ProducerIdAndEpoch::new(id, 4),
            is_commit: id == 7,
            coordinator_epoch: 9,
            version,
            topics,
        };
        WriteTxnMarkersRequest {
            markers: vec![marker(7, vec![topic]), marker(8, Vec::new())],
            receipts: Some(Bytes::from_static(b"opaque")),
        }
    }

    fn encoded(version: i16) -> Bytes {
        let mut out = BytesMut::new();
        request(TransactionVersion::V2).encode(&mut out, version);
        out.freeze()
    }

    #[test]
    fn only_version_2_carries_the_transaction_version() {
        for (version, read) in [(1, TransactionVersion::V0), (2, TransactionVersion::V2)] {
            let decoded = decode_request(ApiKey::WriteTxnMarkers, version, encoded(version));
            assert_eq!(decoded, Ok(RequestBody::WriteTxnMarkers(request(read))));
        }
    }

    #[test]
    fn version_1_agrees_with_the_generated_codec() {
        let mut body = encoded(1);
        let read = kafka_protocol::messages::WriteTxnMarkersRequest::decode(&mut body, 1).unwrap();
        assert!(body.is_empty());
        let first = &read.markers[0];
        assert_eq!((first.producer_id.0, first.producer_epoch, first.coordinator_epoch), (7, 4, 9));
        assert!(first.transaction_result);
        assert_eq!(first.topics, request(TransactionVersion::V0).markers[0].topics);
    }

    #[test]
    fn a_truncated_request_is_rejected() {
        let body = encoded(2);
        assert!((0..body.len()).all(|len| WriteTxnMarkersRequest::decode(body.slice(..len), 2).is_err()));
    }
}
