//! Rewrites the header of a produced batch for appending.
//!
//! The CRC does not cover the base offset or the leader epoch, so the producer's CRC normally stays valid.

use crate::crc::crc32c_parts;
use crate::header::{BatchHeader, CRC_START, HEADER_BYTES, TIMESTAMP_TYPE_BIT};
use ottla_types::{Offset, TimestampMs};

/// Returns the header to write in front of `body`. The CRC is recomputed only if `log_append_time` is set.
#[must_use]
pub fn assign(
    header: &BatchHeader,
    base_offset: Offset,
    leader_epoch: i32,
    log_append_time: Option<TimestampMs>,
    body: &[u8],
) -> [u8; HEADER_BYTES] {
    let mut header = BatchHeader { base_offset, leader_epoch, ..*header };
    let Some(now) = log_append_time else { return header.encode() };
    header.attributes |= TIMESTAMP_TYPE_BIT;
    header.max_timestamp = now;
    seal(header, body)
}

/// Encodes `header` with a CRC computed over it and `body`.
pub(crate) fn seal(mut header: BatchHeader, body: &[u8]) -> [u8; HEADER_BYTES] {
    let mut out = header.encode();
    header.crc = crc32c_parts(&[&out[CRC_START..], body]);
    out[17..CRC_START].copy_from_slice(&header.crc.to_be_bytes());
    out
}
