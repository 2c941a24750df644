//! WriteTxnMarkers requests in Ottla's types. Version 2 adds the transaction version to each marker (KIP-1228).

use crate::codec::Field;
use crate::newer_messages::write_txn_markers_request as wire;
use crate::wire::{Reader, WireError};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::TopicName;
pub use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarkerTopic;
use ottla_types::{ProducerIdAndEpoch, TransactionVersion};

/// The tag of Ottla's own field in the request and the response, far above those that Kafka assigns.
pub const RECEIPTS_TAG: u16 = 10_000;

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
        let mut request = wire::WriteTxnMarkersRequest::read(&mut Reader::new(body, true), version)?;
        let receipts = request.unknown_tagged_fields.remove(&RECEIPTS_TAG.into());
        Ok(Self { markers: request.markers.into_iter().map(from_wire).collect(), receipts })
    }

    /// Encodes a request body.
    pub fn encode(&self, out: &mut BytesMut, version: i16) {
        let request = wire::WriteTxnMarkersRequest {
            markers: self.markers.iter().map(to_wire).collect(),
            unknown_tagged_fields: self.receipts.iter().map(|it| (RECEIPTS_TAG.into(), it.clone())).collect(),
        };
        request.write_to(out, version, true);
    }
}

fn from_wire(marker: wire::WritableTxnMarker) -> WritableMarker {
    let topics = marker.topics.into_iter().map(|topic| {
        WritableTxnMarkerTopic::default()
            .with_name(TopicName(topic.name))
            .with_partition_indexes(topic.partition_indexes)
    });
    WritableMarker {
        producer: ProducerIdAndEpoch::new(marker.producer_id, marker.producer_epoch),
        is_commit: marker.transaction_result,
        coordinator_epoch: marker.coordinator_epoch,
        version: TransactionVersion::from_level(marker.transaction_version.into()),
        topics: topics.collect(),
    }
}

fn to_wire(marker: &WritableMarker) -> wire::WritableTxnMarker {
    let topics = marker.topics.iter().map(|topic| wire::WritableTxnMarkerTopic {
        name: topic.name.0.clone(),
        partition_indexes: topic.partition_indexes.clone(),
        ..Default::default()
    });
    wire::WritableTxnMarker {
        producer_id: marker.producer.id.0,
        producer_epoch: marker.producer.epoch.0,
        transaction_result: marker.is_commit,
        topics: topics.collect(),
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: marker.version.level(),
        ..Default::default()
    }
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
