//! Verifies the transaction indexes when a log opens, and rebuilds those that were deleted or damaged.
//!
//! A transaction can begin in any earlier segment, and snapshots are often deleted together with the indexes, so
//! a rebuild reads the batch headers from the first segment on. An index gets its name only when it is complete
//! and synced, and the old checksums remain until then, so an interrupted rebuild is repeated.

use super::swap::change_suffix;
use super::{Log, marker_of};
use crate::error::{DiskError, IoContext, ReadError};
use crate::names;
use crate::segment::index::AbortedEntry;
use crate::segment::index_file::IndexFile;
use crate::segment::lookup::next_batch;
use crate::segment::scan::BatchScan;
use crate::segment::{BatchPosition, Segment, SegmentDir};
use ottla_records::BatchHeader;
use ottla_records::control::{Marker, RESET_PRODUCER_ID};
use ottla_types::{Offset, ProducerId};
use std::collections::{BTreeMap, BTreeSet};

impl Log {
    /// Drops the entries at or above `limit`, since either the marker or the entry may have been lost. Rebuilding
    /// the producer state restores the valid ones. Must be called after a torn tail has been truncated.
    pub(super) fn recover_txn_indexes(&mut self, limit: Offset) -> Result<(), ReadError> {
        let mut damaged = BTreeSet::new();
        for index in 0..self.segments.len() {
            if !self.recover_txn_index(index, limit)? {
                self.segments[index].release_indexes();
                damaged.insert(index);
            }
        }
        let Some(&last) = damaged.last() else { return Ok(()) };
        let mut open = OpenTransactions::default();
        for index in 0..=last {
            let (dir, segment) = self.segment(index);
            if damaged.contains(&index) {
                rebuild(dir, segment, &mut open)?;
                self.recover_txn_index(index, limit)?;
            } else {
                for_each_abort(dir, segment, &mut open, |_, _| Ok(()))?;
            }
            self.segments[index].release();
        }
        Ok(())
    }

    /// Leaves the segment at `index` with the entries below `limit` and a checksum for each. Returns false if its
    /// index must be rebuilt first.
    fn recover_txn_index(&mut self, index: usize, limit: Offset) -> Result<bool, DiskError> {
        let is_complete = self.segments.get(index + 1).is_some_and(|next| next.base_offset <= limit);
        let (dir, segment) = self.segment(index);
        if !segment.aborted.exists() {
            return Ok(!segment.checksums.exists());
        }
        let Some(verified) = segment.verify_aborted(dir, limit)? else { return Ok(false) };
        segment.truncate_checksums(dir, verified)?;
        segment.add_checksums(dir, limit)?;
        let intact = segment.checksums.len();
        if is_complete && intact < segment.aborted.len() {
            // No crash explains an invalid entry in a segment that ends below the limit.
            return Ok(false);
        }
        segment.truncate_aborted(dir, intact)?;
        let written = segment.flush_aborted(dir);
        segment.release_indexes();
        // The next snapshot retries a failed write.
        let _ = self.report_disk_error(written);
        Ok(true)
    }
}

fn rebuild(dir: SegmentDir<'_>, segment: &mut Segment, open: &mut OpenTransactions) -> Result<(), ReadError> {
    let base_offset = segment.base_offset;
    tracing::warn!(dir = %dir.path.display(), base_offset, "rebuilding a missing or damaged transaction index");
    let temporary = dir.with_suffix(names::TEMPORARY);
    segment.aborted = IndexFile::new();
    segment.with_aborted(temporary, IndexFile::ensure)?;
    for_each_abort(dir, segment, open, |segment, entry| {
        if segment.aborted.push(entry) {
            segment.with_aborted(temporary, IndexFile::flush)?;
        }
        Ok(())
    })?;
    segment.with_aborted(temporary, |aborted, at| {
        aborted.flush(at)?;
        aborted.take_dirty(at)?.map_or(Ok(()), |file| file.sync_data())
    })?;
    change_suffix(dir, base_offset, names::TXN_INDEX, names::TEMPORARY, "")?;
    // Otherwise a power loss could restore the damaged index without the checksums that expose it.
    dir.disk.sync_dir(dir.path).during("sync", dir.path)?;
    // The new entries can differ from the old ones, because retention and compaction remove first records.
    Ok(segment.truncate_checksums(dir, 0)?)
}

/// Applies the batches of `segment` to `open`, and passes each transaction that they abort to `found`.
fn for_each_abort(
    dir: SegmentDir<'_>,
    segment: &mut Segment,
    open: &mut OpenTransactions,
    mut found: impl FnMut(&mut Segment, AbortedEntry) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    let path = dir.file(segment.base_offset, names::LOG);
    let file = segment.file(dir)?;
    let mut scan = BatchScan::new(&*file, 0, segment.size_bytes, segment.base_offset);
    while let Some(BatchPosition { position, header }) = next_batch(&mut scan, &path)? {
        if !header.is_control() {
            open.apply(&header);
        } else if let Some((marker, _)) =
            segment.read_batch(dir, position, &header)?.as_ref().and_then(marker_of)
            && let Some(entry) = open.end(&header)
            && marker == Marker::Abort
        {
            found(segment, entry)?;
        }
    }
    Ok(())
}

/// The first offset of each open transaction. Unlike the producer state, this does not grow with the number of
/// producers that the log has ever had.
#[derive(Default)]
struct OpenTransactions {
    by_producer: BTreeMap<ProducerId, Offset>,
    first_offsets: BTreeSet<Offset>,
}

impl OpenTransactions {
    fn apply(&mut self, batch: &BatchHeader) {
        if batch.has_producer() && batch.is_transactional() {
            let first_offset =
                self.by_producer.entry(ProducerId(batch.producer_id)).or_insert(batch.base_offset);
            self.first_offsets.insert(*first_offset);
        }
    }

    /// Ends the transaction of `marker`, if it is open, and returns the entry that an abort needs.
    fn end(&mut self, marker: &BatchHeader) -> Option<AbortedEntry> {
        let (producer_id, last_offset) = (ProducerId(marker.producer_id), marker.last_offset());
        if producer_id.0 == RESET_PRODUCER_ID {
            *self = Self::default();
        }
        let first_offset = self.by_producer.remove(&producer_id)?;
        self.first_offsets.remove(&first_offset);
        let last_stable_offset = self.first_offsets.first().copied().unwrap_or(last_offset + 1);
        Some(AbortedEntry { producer_id, first_offset, last_offset, last_stable_offset })
    }
}
