//! Rebuilds transaction indexes that were deleted while the log was closed.
//!
//! A segment has lost its index if it has only the flag that accompanies one ([`names::ABORTED_FLAG`]). A
//! transaction can begin in any earlier segment, and snapshots are often deleted together with the indexes, so
//! the batch headers are read from the first segment on. An index gets its name only when it is complete and
//! synced, so an interrupted rebuild is repeated.

use super::swap::change_suffix;
use super::{Log, marker_of};
use crate::error::ReadError;
use crate::names;
use crate::segment::index::AbortedEntry;
use crate::segment::index_file::IndexFile;
use crate::segment::lookup::next_batch;
use crate::segment::scan::BatchScan;
use crate::segment::{BatchPosition, Segment, SegmentDir};
use ottla_records::BatchHeader;
use ottla_records::control::Marker;
use ottla_types::{Offset, ProducerId};
use std::collections::{BTreeMap, BTreeSet};

impl Log {
    /// Must be called after a torn tail has been truncated, and before any entry is added.
    pub(super) fn rebuild_lost_txn_indexes(&mut self) -> Result<(), ReadError> {
        let Some(last) = self.segments.iter().rposition(has_lost_index) else { return Ok(()) };
        let mut open = OpenTransactions::default();
        for index in 0..=last {
            let (dir, segment) = self.segment(index);
            if has_lost_index(segment) {
                rebuild(dir, segment, &mut open)?;
            } else {
                for_each_abort(dir, segment, &mut open, |_, _| Ok(()))?;
            }
            segment.release();
        }
        Ok(())
    }

    /// Adds the flags that a crash or an earlier version left out. The next snapshot retries a failure.
    pub(super) fn flag_txn_indexes(&mut self) {
        let dir = SegmentDir::new(self.log_dir.disk(), &self.dir);
        let flagged = self.segments.iter_mut().try_for_each(|segment| segment.flush_aborted(dir));
        let _ = self.report_disk_error(flagged);
    }
}

fn has_lost_index(segment: &Segment) -> bool {
    segment.has_aborted_flag && !segment.aborted.exists()
}

fn rebuild(dir: SegmentDir<'_>, segment: &mut Segment, open: &mut OpenTransactions) -> Result<(), ReadError> {
    let base_offset = segment.base_offset;
    tracing::warn!(dir = %dir.path.display(), base_offset, "rebuilding a missing transaction index");
    let temporary = dir.with_suffix(names::TEMPORARY);
    segment.with_aborted(temporary, IndexFile::ensure)?;
    for_each_abort(dir, segment, open, |segment, entry| {
        if segment.aborted.push(entry) {
            segment.flush_aborted(temporary)?;
        }
        Ok(())
    })?;
    segment.with_aborted(temporary, |aborted, at| {
        aborted.flush(at)?;
        aborted.take_dirty(at)?.map_or(Ok(()), |file| file.sync_data())
    })?;
    Ok(change_suffix(dir, base_offset, names::TXN_INDEX, names::TEMPORARY, "")?)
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
        let first_offset = self.by_producer.remove(&producer_id)?;
        self.first_offsets.remove(&first_offset);
        let last_stable_offset = self.first_offsets.first().copied().unwrap_or(last_offset + 1);
        Some(AbortedEntry { producer_id, first_offset, last_offset, last_stable_offset })
    }
}
