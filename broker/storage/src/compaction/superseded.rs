//! Remembers with one bit per record which records an earlier key map of the same pass has superseded.
//!
//! Records are numbered from 0 in the order of the pass's source segments, including markers and aborted records.
//! Offsets would not do, because those of a log that was compacted for years are far apart.

use super::filter::decoded;
use super::key_map::KeyMap;
use ottla_records::{BatchError, BatchHeader, RecordRefs};

#[derive(Debug)]
pub(super) struct Superseded {
    bits: Vec<u8>,
    max_bytes: usize,
}

impl Superseded {
    pub(super) const fn new(max_bytes: usize) -> Self {
        Self { bits: Vec::new(), max_bytes }
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        self.bits.get((number / 8) as usize).is_some_and(|byte| byte & (1 << (number % 8)) != 0)
    }

    /// Marks the records of a batch whose keys have later offsets in `latest`. Its first record has the number
    /// `first`. Returns false, and marks nothing, if the batch lies beyond the memory limit.
    pub(super) fn mark(
        &mut self,
        latest: &KeyMap,
        header: &BatchHeader,
        bytes: &[u8],
        first: u64,
    ) -> Result<bool, BatchError> {
        let needed_bytes = (first + record_count(header)).div_ceil(8) as usize;
        if needed_bytes > self.max_bytes {
            return Ok(false);
        }
        if header.is_control() {
            return Ok(true);
        }
        self.bits.resize(needed_bytes.max(self.bits.len()), 0);
        let records = decoded(header, bytes)?;
        let mut records = RecordRefs::new(&records, header.record_count);
        let mut chunk = Vec::new();
        let mut number = first;
        while latest.prefetch_chunk(&mut records, &mut chunk)? {
            for (record, key) in chunk.drain(..) {
                let offset = header.base_offset + i64::from(record.offset_delta);
                if key.and_then(|key| latest.get(key)).is_some_and(|later| later > offset) {
                    self.bits[(number / 8) as usize] |= 1 << (number % 8);
                }
                number += 1;
            }
        }
        Ok(true)
    }
}

/// How many numbers a batch takes.
pub(super) fn record_count(header: &BatchHeader) -> u64 {
    u64::from(header.record_count.max(0).unsigned_abs())
}
