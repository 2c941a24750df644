//! Searches the transaction indexes, which list each aborted transaction in the segment of its marker.

use super::Log;
use crate::error::ReadError;
use crate::segment::index::AbortedEntry;
use crate::segment::index_file::BLOCK_ENTRIES;
use crate::segment::{Segment, SegmentDir};
use ottla_types::{Offset, ProducerId};
use std::ops::{ControlFlow, Range};

/// An aborted transaction as listed in a fetch response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
}

impl Log {
    /// The aborted transactions that overlap `start..end`, in the order of their markers.
    pub fn aborted_transactions(
        &mut self,
        start: Offset,
        end: Offset,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let entries = self.aborted_entries(start..end)?;
        let listed =
            |AbortedEntry { producer_id, first_offset, .. }| AbortedTransaction { producer_id, first_offset };
        Ok(entries.into_iter().map(listed).collect())
    }

    /// Like [`Self::aborted_transactions`], with the offset of each marker.
    pub fn aborted_with_markers(
        &mut self,
        offsets: Range<Offset>,
    ) -> Result<Vec<(AbortedTransaction, Offset)>, ReadError> {
        let listed = |AbortedEntry { producer_id, first_offset, last_offset, .. }| {
            (AbortedTransaction { producer_id, first_offset }, last_offset)
        };
        Ok(self.aborted_entries(offsets)?.into_iter().map(listed).collect())
    }

    /// The index entries of the transactions that overlap `offsets`. A damaged entry takes the log offline, and
    /// the next start rebuilds its index.
    pub(super) fn aborted_entries(&mut self, offsets: Range<Offset>) -> Result<Vec<AbortedEntry>, ReadError> {
        let mut found = Vec::new();
        for index in self.segments.indexes_from(offsets.start) {
            let (dir, segment) = self.segment(index);
            if segment.aborted.len() == 0 {
                continue;
            }
            let searched = search(dir, segment, &offsets, &mut found);
            if self.report_read_error(searched)?.is_break() {
                break;
            }
        }
        Ok(found)
    }
}

/// Adds the entries of one index that overlap `offsets`, and breaks once no later entry can.
fn search(
    dir: SegmentDir<'_>,
    segment: &mut Segment,
    offsets: &Range<Offset>,
    found: &mut Vec<AbortedEntry>,
) -> Result<ControlFlow<()>, ReadError> {
    let ended_before = |entry: &AbortedEntry| entry.last_offset < offsets.start;
    // The last entry is cached, so a consumer that has passed it causes no disk read.
    if segment.last_aborted(dir)?.as_ref().is_none_or(ended_before) {
        return Ok(ControlFlow::Continue(()));
    }
    // The search trusts the entries that it meets. Its result is right if the entry that it returns is intact.
    let passed = segment.with_aborted(dir, |aborted, at| aborted.last_where(at, ended_before))?;
    for block in (passed.map_or(0, |(position, _)| position)..segment.aborted.len()).step_by(BLOCK_ENTRIES) {
        for entry in segment.read_aborted(dir, block)?.into_iter().filter(|entry| !ended_before(entry)) {
            if entry.first_offset < offsets.end {
                found.push(entry);
            }
            // Every transaction that began below this offset had ended by then.
            if entry.last_stable_offset >= offsets.end {
                return Ok(ControlFlow::Break(()));
            }
        }
    }
    Ok(ControlFlow::Continue(()))
}
