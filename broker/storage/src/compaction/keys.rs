//! Phase one of a pass, which only reads: finds the records that a later one of the same key supersedes.
//!
//! The keys of the dirty range go into a map. Whenever the map is full, the records that it supersedes are marked,
//! and an empty map continues from there. A mark takes a bit where a key takes 16 bytes, so one rewrite serves many
//! maps. If the marks do not fit either, the pass ends with its present map, and the next pass continues.

use super::CleanError;
use super::clean::{CleanReport, Pass};
use super::filter::{decoded, read_marker};
use super::key_map::{KeyMap, MapLimits};
use super::superseded::{Superseded, record_count};
use super::transactions::Transactions;
use ottla_records::{BatchError, BatchHeader, RecordRefs};
use ottla_types::{Offset, fail_point};

impl Pass<'_> {
    /// Returns the marks of all maps but the last, and the last map.
    pub(super) fn find_superseded(
        &self,
        report: &mut CleanReport,
    ) -> Result<(Superseded, KeyMap), CleanError> {
        let mut superseded = Superseded::new(self.options.mark_bytes);
        let mut from = self.plan.cleanable.first_dirty_offset;
        loop {
            let map = self.collect_keys(from, report)?;
            report.buffer_utilization = report.buffer_utilization.max(map.utilization());
            let can_continue = (from + 1..self.plan.cleanable.end_offset).contains(&map.next_offset());
            if !can_continue || !self.mark_superseded(&map, &mut superseded, report)? {
                return Ok((superseded, map));
            }
            from = map.next_offset();
        }
    }

    /// Returns false if the marks do not reach the end of the map, which is then still needed.
    fn mark_superseded(
        &self,
        map: &KeyMap,
        superseded: &mut Superseded,
        report: &mut CleanReport,
    ) -> Result<bool, CleanError> {
        let mut read = |bytes| {
            report.key_bytes_read += bytes;
            self.pace(bytes)
        };
        let mut number = 0;
        for source in &self.plan.sources {
            let mut reader = self.reader(source)?;
            while let Some(batch) = reader.next(&mut read)? {
                if batch.header.base_offset >= map.next_offset() {
                    return Ok(true);
                }
                let marked = superseded.mark(map, &batch.header, batch.bytes, number);
                if !marked.map_err(|error| batch.unreadable(&error))? {
                    return Ok(false);
                }
                number += record_count(&batch.header);
            }
        }
        Ok(true)
    }

    /// Maps each key from the offset `from` on to its latest offset, until the map is full.
    fn collect_keys(&self, from: Offset, report: &mut CleanReport) -> Result<KeyMap, CleanError> {
        let limits = MapLimits { bytes: self.options.key_bytes, load_factor: self.options.load_factor };
        let mut map = KeyMap::new(from, limits, self.options.hash_key);
        let mut transactions = Transactions::default();
        for source in self.plan.sources.iter().filter(|source| source.end_offset > from) {
            let aborted = self.log.lock().aborted_in(source)?;
            fail_point!("compact-by-aborted-records", let aborted = Vec::new());
            transactions.begin_segment(aborted);
            let mut reader = self.reader(source)?;
            let mut read = |bytes| {
                report.key_bytes_read += bytes;
                self.pace(bytes)
            };
            while let Some(batch) = reader.next(&mut read)? {
                let fits = map_keys(&mut map, &mut transactions, &batch.header, batch.bytes, from)
                    .map_err(|error| batch.unreadable(&error))?;
                if !fits {
                    return Ok(map);
                }
            }
            map.advance_to(source.end_offset);
        }
        Ok(map)
    }
}

/// Adds a batch's keys to the map. Returns false if the map is full.
fn map_keys(
    map: &mut KeyMap,
    transactions: &mut Transactions,
    header: &BatchHeader,
    bytes: &[u8],
    from: Offset,
) -> Result<bool, BatchError> {
    if header.is_control() {
        if let Some(marker) = read_marker(bytes) {
            transactions.observe_marker(header, marker);
        }
    } else if !transactions.observe_batch(header) {
        let records = decoded(header, bytes)?;
        let mut records = RecordRefs::new(&records, header.record_count);
        let mut chunk = Vec::new();
        while map.prefetch_chunk(&mut records, &mut chunk)? {
            for (record, key) in chunk.drain(..) {
                let offset = header.base_offset + i64::from(record.offset_delta);
                if let Some(key) = key.filter(|_| offset >= from)
                    && !map.put(key, offset)
                {
                    return Ok(false);
                }
            }
        }
    }
    map.advance_to(header.next_offset());
    Ok(true)
}
