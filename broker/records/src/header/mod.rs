//! The 61-byte header of a v2 record batch (Kafka's `DefaultRecordBatch`).

use crate::compression::Compression;
use crate::error::BatchError;
use ottla_types::{Offset, TimestampMs};

pub const HEADER_BYTES: usize = 61;
/// The size of the base offset and length fields, which `batch_length` excludes.
pub const LOG_OVERHEAD_BYTES: usize = 12;
/// The position of the attributes, the first field that the CRC covers.
pub(crate) const CRC_START: usize = 21;

pub(crate) const COMPRESSION_MASK: i16 = 0x07;
pub(crate) const TIMESTAMP_TYPE_BIT: i16 = 0x08;
pub(crate) const TRANSACTIONAL_BIT: i16 = 0x10;
pub(crate) const CONTROL_BIT: i16 = 0x20;
pub(crate) const DELETE_HORIZON_BIT: i16 = 0x40;

const MAGIC_V2: i8 = 2;
/// The position of the magic byte in all message formats.
const MAGIC_AT: usize = 16;

/// The source of record timestamps (`message.timestamp.type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum TimestampType {
    /// The producer sets each record's timestamp.
    #[default]
    CreateTime,
    /// The leader sets the header's `max_timestamp`, which applies to all records.
    LogAppendTime,
}

/// The decoded header of a batch. The producer fields are -1 for a non-idempotent producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    /// The offset of the first record, preserved even if compaction removes that record.
    pub base_offset: Offset,
    /// The number of bytes after this field.
    pub batch_length: i32,
    /// Epoch of the leader that appended the batch; not covered by the CRC.
    pub leader_epoch: i32,
    pub magic: i8,
    /// CRC-32C from the attributes to the end of the batch.
    pub crc: u32,
    /// Bits 0-2 codec, 3 timestamp type, 4 transactional, 5 control, 6 delete horizon.
    pub attributes: i16,
    /// The last offset relative to `base_offset`, preserved by compaction.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas. It doubles as the delete horizon if that attribute is set.
    pub base_timestamp: TimestampMs,
    /// The largest record timestamp, or the log append time.
    pub max_timestamp: TimestampMs,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
    /// After compaction this can be less than the number of offsets that the batch spans.
    pub record_count: i32,
}

impl BatchHeader {
    /// Parses the header at the start of `bytes`, which need not contain the records. Fails unless the magic
    /// is 2 and the length and codec are valid.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        if let Some(&magic) = bytes.get(MAGIC_AT) {
            // The magic is checked before the length because a v0 or v1 message can be shorter than a v2
            // header.
            check_magic(magic.cast_signed())?;
        }
        let Some(head) = bytes.first_chunk::<HEADER_BYTES>() else {
            return Err(BatchError::Truncated { needed: HEADER_BYTES, available: bytes.len() });
        };
        let header = Self {
            base_offset: i64::from_be_bytes(field(head, 0)),
            batch_length: i32::from_be_bytes(field(head, 8)),
            leader_epoch: i32::from_be_bytes(field(head, 12)),
            magic: i8::from_be_bytes(field(head, MAGIC_AT)),
            crc: u32::from_be_bytes(field(head, 17)),
            attributes: i16::from_be_bytes(field(head, 21)),
            last_offset_delta: i32::from_be_bytes(field(head, 23)),
            base_timestamp: i64::from_be_bytes(field(head, 27)),
            max_timestamp: i64::from_be_bytes(field(head, 35)),
            producer_id: i64::from_be_bytes(field(head, 43)),
            producer_epoch: i16::from_be_bytes(field(head, 51)),
            base_sequence: i32::from_be_bytes(field(head, 53)),
            record_count: i32::from_be_bytes(field(head, 57)),
        };
        if header.batch_length < (HEADER_BYTES - LOG_OVERHEAD_BYTES) as i32 {
            return Err(BatchError::InvalidLength { batch_length: header.batch_length });
        }
        let codec = (header.attributes & COMPRESSION_MASK) as u8;
        if Compression::from_id(codec).is_none() {
            return Err(BatchError::UnknownCompression { id: codec });
        }
        Ok(header)
    }

    /// Encodes the fields unchanged, without recomputing the length or CRC.
    #[must_use]
    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut out = [0; HEADER_BYTES];
        out[0..8].copy_from_slice(&self.base_offset.to_be_bytes());
        out[8..12].copy_from_slice(&self.batch_length.to_be_bytes());
        out[12..16].copy_from_slice(&self.leader_epoch.to_be_bytes());
        out[16..17].copy_from_slice(&self.magic.to_be_bytes());
        out[17..21].copy_from_slice(&self.crc.to_be_bytes());
        out[21..23].copy_from_slice(&self.attributes.to_be_bytes());
        out[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        out[27..35].copy_from_slice(&self.base_timestamp.to_be_bytes());
        out[35..43].copy_from_slice(&self.max_timestamp.to_be_bytes());
        out[43..51].copy_from_slice(&self.producer_id.to_be_bytes());
        out[51..53].copy_from_slice(&self.producer_epoch.to_be_bytes());
        out[53..57].copy_from_slice(&self.base_sequence.to_be_bytes());
        out[57..61].copy_from_slice(&self.record_count.to_be_bytes());
        out
    }

    /// The size of the entire batch, at least [`HEADER_BYTES`] for a parsed header.
    #[must_use]
    pub const fn total_bytes(&self) -> usize {
        // Only a hand-built header can have a negative length.
        (if self.batch_length < 0 { 0 } else { self.batch_length as usize }) + LOG_OVERHEAD_BYTES
    }

    #[must_use]
    pub const fn last_offset(&self) -> Offset {
        self.base_offset.saturating_add(self.last_offset_delta as i64)
    }

    #[must_use]
    pub const fn next_offset(&self) -> Offset {
        self.last_offset().saturating_add(1)
    }

    /// The codec of the records. An unknown codec id, which parsing rejects, reads as [`Compression::None`].
    #[must_use]
    pub fn compression(&self) -> Compression {
        Compression::from_id((self.attributes & COMPRESSION_MASK) as u8).unwrap_or(Compression::None)
    }

    #[must_use]
    pub const fn timestamp_type(&self) -> TimestampType {
        if self.attributes & TIMESTAMP_TYPE_BIT == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// True for the data batches and the markers of a transaction.
    #[must_use]
    pub const fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }

    /// True for control batches, which clients hide from applications.
    #[must_use]
    pub const fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }

    /// The time after which the batch's tombstones and markers may be removed, set by the first compaction
    /// (KIP-534).
    #[must_use]
    pub const fn delete_horizon_ms(&self) -> Option<TimestampMs> {
        if self.attributes & DELETE_HORIZON_BIT == 0 { None } else { Some(self.base_timestamp) }
    }

    /// True if an idempotent or transactional producer wrote the batch.
    #[must_use]
    pub const fn has_producer(&self) -> bool {
        self.producer_id >= 0
    }

    /// The sequence of the last record, wrapping from `i32::MAX` to 0; -1 if the batch has no sequence.
    #[must_use]
    pub const fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 {
            return self.base_sequence;
        }
        self.base_sequence.wrapping_add(self.last_offset_delta) & i32::MAX
    }
}

const fn check_magic(magic: i8) -> Result<(), BatchError> {
    match magic {
        MAGIC_V2 => Ok(()),
        0 | 1 => Err(BatchError::OldFormat { magic }),
        _ => Err(BatchError::UnknownMagic { magic }),
    }
}

fn field<const N: usize>(head: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&head[at..at + N]);
    out
}

#[cfg(test)]
mod tests;
