//! Receipts for markers that are appended but not yet committed.
//!
//! Responses on a connection are ordered, so a leader that waits for one stalled partition delays the markers of
//! all others. It responds early with `REQUEST_TIMED_OUT` and a receipt instead. The coordinator presents that
//! with its next attempt, which then appends nothing and only reports the state of the first.
//!
//! Receipts travel in a tagged field of WriteTxnMarkers. A leader that ignores it waits for the replicas.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use ottla_replication_core::Ack;
use ottla_types::{ErrorCode, LeaderEpoch, TopicId, Uuid};
use std::collections::BTreeMap;

const ENCODED_BYTES: usize = 4 + 16 + 4 + 8 + 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    /// A topic that is created again repeats the epochs and offsets of its predecessor.
    pub topic_id: TopicId,
    pub ack: Ack,
    /// The result of the marker once `ack` is reached.
    pub code: ErrorCode,
}

/// The key is a position among all partitions of all markers of a request.
pub type Receipts = BTreeMap<usize, Receipt>;

pub fn encode(receipts: &Receipts) -> Bytes {
    let mut out = BytesMut::with_capacity(receipts.len() * ENCODED_BYTES);
    for (&position, receipt) in receipts {
        out.put_u32(position as u32);
        out.put_u128(receipt.topic_id.0.as_u128());
        out.put_i32(receipt.ack.since_epoch.0);
        out.put_i64(receipt.ack.required_offset);
        out.put_i16(receipt.code.code());
    }
    out.freeze()
}

/// Reads at most `limit` receipts. Omitting one is safe, because its marker is then appended again.
pub fn decode(bytes: &[u8], limit: usize) -> Receipts {
    let receipts = bytes.as_chunks::<ENCODED_BYTES>().0.iter().take(limit).map(|entry| {
        let mut entry = &entry[..];
        let (position, topic_id) = (entry.get_u32() as usize, TopicId(Uuid::from_u128(entry.get_u128())));
        let ack = Ack { since_epoch: LeaderEpoch(entry.get_i32()), required_offset: entry.get_i64() };
        (position, Receipt { topic_id, ack, code: ErrorCode::from_code(entry.get_i16()) })
    });
    receipts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_keeps_its_bytes_and_an_incomplete_one_is_ignored() {
        let ack = Ack { since_epoch: LeaderEpoch(3), required_offset: 4 };
        let receipt =
            Receipt { topic_id: TopicId(Uuid::from_u128(2)), ack, code: ErrorCode::InvalidProducerEpoch };
        let receipts = Receipts::from([(1, receipt)]);
        let bytes = [&[0, 0, 0, 1][..], &[0; 15], &[2, 0, 0, 0, 3], &[0; 7], &[4, 0, 47]].concat();
        assert_eq!(encode(&receipts), bytes);
        assert_eq!(decode(&bytes, 1), receipts);
        assert!(decode(&bytes, 0).is_empty() && decode(&bytes[1..], 1).is_empty());
    }
}
