//! Filters one batch, which is copied, rewritten with fewer records, emptied or dropped.

use super::MAX_DECOMPRESSED_BYTES;
use super::retain::RetainPolicy;
use super::superseded::{Superseded, record_count};
use super::transactions::{TransactionEnd, Transactions};
use crate::log::marker_of;
use crate::segment::index::AbortedEntry;
use bytes::Bytes;
use ottla_records::control::{Marker, RESET_PRODUCER_ID};
use ottla_records::{
    BatchError, BatchHeader, Compression, HEADER_BYTES, RecordBatch, RecordRef, RecordRefs, rewrite,
};
use ottla_types::{Offset, TimestampMs, fail_point};
use std::borrow::Cow;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RecordCounts {
    pub(super) seen: u64,
    pub(super) kept: u64,
}

/// The filtering state that spans all segments of a pass.
#[derive(Clone)]
pub(super) struct Filter<'a> {
    pub(super) superseded: &'a Superseded,
    pub(super) policy: RetainPolicy<'a>,
    pub(super) transactions: Transactions,
    /// The delete horizon for tombstones that this pass cleans for the first time.
    pub(super) horizon: TimestampMs,
    pub(super) counts: RecordCounts,
    /// Entries for the transaction index of the current output segment.
    pub(super) aborted: Vec<AbortedEntry>,
    /// The offset of the last transaction marker that was removed.
    pub(super) last_removed_marker: Option<Offset>,
    /// The leader epoch of the previous batch.
    pub(super) leader_epoch: Option<i32>,
}

impl Filter<'_> {
    /// Appends the retained part of a batch to `out` and returns its header, or `None` if the batch is
    /// dropped. With `retain_empty`, the header is retained even if no record is.
    pub(super) fn apply(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        retain_empty: bool,
        out: &mut Vec<u8>,
    ) -> Result<Option<BatchHeader>, BatchError> {
        let can_drop_tombstones = self.policy.can_drop_tombstones(header);
        let begins_epoch = self.leader_epoch.replace(header.leader_epoch) != Some(header.leader_epoch);
        // Aborted batches are obsolete, and so are markers whose transaction has no batches left.
        let is_obsolete = if header.is_control() {
            self.is_empty_marker(header, bytes)
        } else {
            self.transactions.observe_batch(header)
        };
        let mut number = self.counts.seen;
        self.counts.seen += record_count(header);
        let records = decoded(header, bytes)?;
        let mut kept: Vec<RecordRef<'_>> = Vec::new();
        let mut has_tombstone = false;
        let mut records = RecordRefs::new(&records, header.record_count);
        let mut chunk = Vec::new();
        while self.policy.latest.prefetch_chunk(&mut records, &mut chunk)? {
            for (record, key) in chunk.drain(..) {
                let retain = if header.is_control() {
                    !(is_obsolete && can_drop_tombstones)
                } else {
                    !is_obsolete
                        && !self.superseded.contains(number)
                        && self.policy.should_retain(header, &record, key, can_drop_tombstones)
                };
                number += 1;
                if retain {
                    has_tombstone |= record.value.is_none() || (header.is_control() && is_obsolete);
                    kept.push(record);
                }
            }
        }
        self.counts.kept += kept.len() as u64;
        if kept.is_empty() {
            if header.is_control() && is_obsolete {
                self.last_removed_marker = Some(header.last_offset());
            }
            // A copy of this log learns the start of each epoch from the batches. As leader, it needs that
            // offset to truncate a replica that has other records there.
            let marks_divergence = begins_epoch && header.last_offset() >= self.policy.replicated_offset;
            let retain = retain_empty || marks_divergence || self.policy.is_last_of_producer(header);
            let append =
                if header.is_control() { rewrite::append_placeholder } else { rewrite::append_empty };
            return Ok(retain.then(|| append(header, out)));
        }
        let horizon = (has_tombstone && header.delete_horizon_ms().is_none()).then_some(self.horizon);
        if horizon.is_none() && kept.len() as i64 == i64::from(header.record_count) {
            out.extend_from_slice(bytes);
            return Ok(Some(*header));
        }
        Ok(Some(rewrite::append_kept(header, &kept, horizon, out)?))
    }

    fn is_empty_marker(&mut self, header: &BatchHeader, bytes: &[u8]) -> bool {
        let Some(marker) = read_marker(bytes) else { return false };
        match self.transactions.observe_marker(header, marker) {
            // A replica that is rebuilt from this log must forget the earlier producers too.
            TransactionEnd::Empty => header.producer_id != RESET_PRODUCER_ID,
            TransactionEnd::Committed => {
                fail_point!("drop-marker-before-its-records", return true);
                false
            }
            TransactionEnd::Aborted(entry) => {
                self.aborted.push(entry);
                false
            }
        }
    }
}

/// The transaction marker in a batch; `None` for other control batches and for emptied ones.
pub(super) fn read_marker(bytes: &[u8]) -> Option<Marker> {
    let batch = RecordBatch::new(&Bytes::copy_from_slice(bytes)).ok()?;
    marker_of(&batch).map(|(marker, _)| marker)
}

/// The decompressed record data of a batch.
pub(super) fn decoded<'a>(header: &BatchHeader, bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, BatchError> {
    let body = &bytes[HEADER_BYTES..];
    Ok(match header.compression() {
        Compression::None => Cow::Borrowed(body),
        // An emptied batch has no compressed stream to decode.
        _ if header.record_count == 0 => Cow::Borrowed(&[]),
        codec => codec.decompress(body, MAX_DECOMPRESSED_BYTES)?.into(),
    })
}
