//! The entries of Kafka's indexes (`OffsetIndex`, `TimeIndex`, `TransactionIndex`). Offsets in the first two
//! are relative to the segment's base offset. Ottla adds a file with a checksum for each entry of the third.

use super::index_file::IndexEntry;
use bytes::{Buf, BufMut};
use ottla_records::crc32c;
use ottla_types::{Offset, ProducerId, TimestampMs};

/// An `.index` entry, which maps a batch's last offset to the batch's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct OffsetEntry {
    pub(crate) relative_offset: u32,
    pub(crate) position: u32,
}

/// A `.timeindex` entry: the largest timestamp so far and the last offset of the batch that contains it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TimeEntry {
    pub(crate) timestamp: TimestampMs,
    pub(crate) relative_offset: u32,
}

/// A `.txnindex` entry: an aborted transaction whose marker is in this segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AbortedEntry {
    pub(crate) producer_id: ProducerId,
    pub(crate) first_offset: Offset,
    /// The offset of the abort marker.
    pub(crate) last_offset: Offset,
    /// The last stable offset immediately after the abort.
    pub(crate) last_stable_offset: Offset,
}

/// An `.ottla_aborted` entry, which describes the `.txnindex` entry at the same position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChecksumEntry {
    /// The relative offset that follows the marker. Only an entry that never reached the disk has 0.
    pub(crate) relative_end_offset: u32,
    crc: u32,
}

impl ChecksumEntry {
    pub(crate) fn of(entry: &AbortedEntry, base_offset: Offset) -> Self {
        let mut bytes = [0; AbortedEntry::BYTES];
        entry.encode(&mut bytes);
        // The offset of a damaged entry can have any value.
        let relative_end_offset = entry.last_offset.wrapping_sub(base_offset - 1) as u32;
        Self { relative_end_offset, crc: crc32c(&bytes) }
    }
}

impl IndexEntry for OffsetEntry {
    const BYTES: usize = 8;

    fn encode(&self, out: &mut [u8]) {
        out[..4].copy_from_slice(&self.relative_offset.to_be_bytes());
        out[4..8].copy_from_slice(&self.position.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Self {
        let (offset, position) = bytes.split_at(4);
        Self { relative_offset: be_u32(offset), position: be_u32(position) }
    }
}

impl IndexEntry for TimeEntry {
    const BYTES: usize = 12;

    fn encode(&self, out: &mut [u8]) {
        out[..8].copy_from_slice(&self.timestamp.to_be_bytes());
        out[8..12].copy_from_slice(&self.relative_offset.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Self {
        let (timestamp, offset) = bytes.split_at(8);
        let mut eight = [0; 8];
        eight.copy_from_slice(timestamp);
        Self { timestamp: i64::from_be_bytes(eight), relative_offset: be_u32(offset) }
    }
}

impl IndexEntry for AbortedEntry {
    const BYTES: usize = 34;

    fn encode(&self, mut out: &mut [u8]) {
        // Each entry starts with its format version.
        out.put_i16(0);
        for number in [self.producer_id.0, self.first_offset, self.last_offset, self.last_stable_offset] {
            out.put_i64(number);
        }
    }

    fn decode(bytes: &[u8]) -> Self {
        let mut rest = &bytes[2..];
        Self {
            producer_id: ProducerId(rest.get_i64()),
            first_offset: rest.get_i64(),
            last_offset: rest.get_i64(),
            last_stable_offset: rest.get_i64(),
        }
    }
}

impl IndexEntry for ChecksumEntry {
    const BYTES: usize = 8;

    fn encode(&self, mut out: &mut [u8]) {
        out.put_u32(self.relative_end_offset);
        out.put_u32(self.crc);
    }

    fn decode(mut bytes: &[u8]) -> Self {
        Self { relative_end_offset: bytes.get_u32(), crc: bytes.get_u32() }
    }
}

fn be_u32(bytes: &[u8]) -> u32 {
    let mut four = [0; 4];
    four.copy_from_slice(&bytes[..4]);
    u32::from_be_bytes(four)
}
