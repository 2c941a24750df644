//! Finds the keys that one of two compacted logs has deleted, and whose tombstones the other has never seen.
//!
//! The two logs had the same records in a range. A cleaner removes a value only for a later record of its key. So if
//! the holder's last record of a key is a value that the witness lacks, and neither log has a later record of that
//! key, the witness has removed a tombstone. Only keys that differ take memory.

use super::Source;
use crate::reader::Records;
use crate::{Admin, ClientError, Isolation};
use bytes::Bytes;
use ottla_records::{Record, crc32c_parts};
use ottla_types::{Offset, TopicPartition};
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

const ENTRY_BYTES: usize = 96;

/// Receives the bytes that were read from the witness, and returns the time to pause for.
type Pace<'a> = &'a (dyn Fn(u64) -> Option<Duration> + Sync);

/// The offsets of the values that only the holder has. If they exceed the table, a pass covers a range of hashes.
struct Suspects {
    hashes: RangeInclusive<u32>,
    offsets: BTreeMap<Bytes, Offset>,
    bytes: usize,
    max_bytes: usize,
}

impl Suspects {
    fn new(first: u32, max_bytes: usize) -> Self {
        Self { hashes: first..=u32::MAX, offsets: BTreeMap::new(), bytes: 0, max_bytes }
    }

    fn remove(&mut self, record: &Record) {
        if let Some((key, _)) = record.key.as_ref().and_then(|key| self.offsets.remove_entry(key)) {
            self.bytes -= ENTRY_BYTES + key.len();
        }
    }

    fn add(&mut self, key: &[u8], offset: Offset) {
        if !self.hashes.contains(&crc32c_parts(&[key])) {
            return;
        }
        // A slice would keep its whole response in memory.
        self.offsets.insert(Bytes::copy_from_slice(key), offset);
        self.bytes += ENTRY_BYTES + key.len();
        while self.bytes > self.max_bytes && self.hashes.start() < self.hashes.end() {
            self.hashes = *self.hashes.start()..=self.hashes.start().midpoint(*self.hashes.end());
            self.offsets.retain(|key, _| self.hashes.contains(&crc32c_parts(&[key])));
            self.bytes = self.offsets.keys().map(|key| ENTRY_BYTES + key.len()).sum();
        }
    }
}

pub(super) struct DeletedKeys<'a> {
    holder: &'a Admin,
    witness: &'a Admin,
    at: &'a TopicPartition,
    /// The end of the shared range, which must be stable in both logs.
    end: Offset,
    table_bytes: usize,
    next_hash: Option<u32>,
}

impl<'a> DeletedKeys<'a> {
    pub(super) fn new(
        holder: &'a Admin,
        witness: &'a Admin,
        at: &'a TopicPartition,
        end: Offset,
        table_bytes: usize,
    ) -> Self {
        Self { holder, witness, at, end, table_bytes, next_hash: Some(0) }
    }

    /// Returns some of the keys with the offsets of their values, or `None` after the last pass.
    pub(super) async fn next_pass(
        &mut self,
        pace: Pace<'_>,
    ) -> Result<Option<BTreeMap<Bytes, Offset>>, ClientError> {
        let Some(mut suspects) = self.next_hash.map(|first| Suspects::new(first, self.table_bytes)) else {
            return Ok(None);
        };
        let start = self.range(self.holder).await?.start.max(self.range(self.witness).await?.start);
        let mut held = Records::new(self.holder, self.at, start..self.end);
        let mut witnessed = Records::new(self.witness, self.at, start..self.end);
        let mut head = witnessed.next().await?;
        while let Some(record) = held.next().await? {
            while head.as_ref().is_some_and(|head| head.offset < record.offset) {
                head = next_paced(&mut witnessed, pace).await?;
            }
            if head.as_ref().is_some_and(|head| head.offset == record.offset && head.key != record.key) {
                // A log that was cut and refilled lacks records for another reason than compaction.
                return Err(ClientError::Misuse(format!(
                    "the clusters have different records at offset {} of {}, so its deleted keys are unknown",
                    record.offset, self.at
                )));
            }
            suspects.remove(&record);
            if let (Some(key), Some(_)) = (&record.key, &record.value)
                && head.as_ref().is_none_or(|head| head.offset != record.offset)
            {
                suspects.add(key, record.offset);
            }
        }
        let mut stalled_at = witnessed.stalled_at().filter(|_| head.is_none());
        self.check_complete(held.stalled_at())?;
        // The witness is read first, because the holder may copy a tombstone that the witness then removes.
        for admin in [self.witness, self.holder] {
            let range = self.range(admin).await?;
            suspects.offsets.retain(|_, offset| *offset >= range.start);
            let mut later = Records::new(admin, self.at, self.end..range.end);
            while !suspects.offsets.is_empty()
                && let Some(record) = later.next().await?
            {
                suspects.remove(&record);
            }
            stalled_at = stalled_at.or(later.stalled_at());
        }
        self.check_complete(stalled_at.filter(|_| !suspects.offsets.is_empty()))?;
        self.next_hash = suspects.hashes.end().checked_add(1);
        Ok(Some(suspects.offsets))
    }

    async fn range(&self, admin: &Admin) -> Result<Range<Offset>, ClientError> {
        admin.log_range(self.at, Isolation::ReadCommitted).await
    }

    /// Records that were not returned must not count as absent.
    fn check_complete(&self, stalled_at: Option<Offset>) -> Result<(), ClientError> {
        stalled_at.map_or(Ok(()), |offset| {
            Err(ClientError::Protocol {
                what: format!("a fetch of {}", self.at),
                reason: format!("no records from offset {offset}"),
            })
        })
    }
}

async fn next_paced(records: &mut Records<'_>, pace: Pace<'_>) -> Result<Option<Record>, ClientError> {
    let previous = records.header().map(|header| header.base_offset);
    let record = records.next().await?;
    if let Some(header) = records.header().filter(|header| Some(header.base_offset) != previous) {
        match pace(header.total_bytes() as u64) {
            Some(pause) => tokio::time::sleep(pause).await,
            None => tokio::task::yield_now().await,
        }
    }
    Ok(record)
}

impl Source {
    /// The offset of a value below `end` that `copy` has, although the source has deleted its key. `end` must be stable
    /// in both logs. `pace` receives the bytes that were read from the source, and returns the time to pause for.
    pub async fn find_deleted_key(
        &self,
        copy: &Admin,
        at: &TopicPartition,
        end: Offset,
        pace: Pace<'_>,
    ) -> Result<Option<Offset>, ClientError> {
        let options = self.admin().client().options();
        let table_bytes = options.max_response_bytes / 4;
        let _reservation = match &options.response_memory {
            Some(memory) => {
                // The comparison's own responses need room beside the table.
                drop(memory.reserve(2 * table_bytes).await);
                Some(memory.reserve(table_bytes).await)
            }
            None => None,
        };
        let mut search = DeletedKeys::new(copy, self.admin(), at, end, table_bytes);
        while let Some(keys) = search.next_pass(pace).await? {
            if let Some(offset) = keys.into_values().min() {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_passes_of_a_full_table_hold_each_key_once() {
        let mut found = Vec::new();
        let mut next_hash = Some(0);
        while let Some(mut suspects) = next_hash.map(|first| Suspects::new(first, 1_000)) {
            for offset in 0..200 {
                suspects.add(offset.to_string().as_bytes(), offset);
                assert!(suspects.bytes <= 1_000);
            }
            next_hash = suspects.hashes.end().checked_add(1);
            found.extend(suspects.offsets.into_values());
        }
        found.sort_unstable();
        assert_eq!(found, (0..200).collect::<Vec<_>>());
    }
}
