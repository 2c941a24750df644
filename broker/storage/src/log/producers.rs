//! Keeps the producer state in step with the log: updated on append, snapshotted periodically, and rebuilt
//! after recovery or truncation.

use super::Log;
use crate::error::{DiskError, LogError, ReadError};
use crate::names;
use crate::producer_state::{ActiveProducer, OpenTransaction, ProducerStates};
use crate::segment::index::AbortedEntry;
use crate::segment::index_file::IndexFile;
use crate::segment::lookup::next_batch;
use crate::segment::scan::BatchScan;
use crate::segment::{BatchPosition, SegmentDir};
use ottla_records::control::{ControlRecord, Marker, parse};
use ottla_records::{BatchHeader, BatchSummary, RecordBatch};
use ottla_types::{Offset, TimestampMs};

/// A control batch that decompresses to more than this is not a transaction marker.
const MARKER_BYTES: usize = 4_096;

/// The numbers of producers for which a log holds memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProducerCounts {
    pub known: usize,
    pub in_transaction: usize,
    /// Producers whose batch awaits verification or a retry. A client needs no valid producer id for that.
    pub pending: usize,
}

/// The transaction marker in a control batch, with its coordinator epoch.
pub(crate) fn marker_of(batch: &RecordBatch) -> Option<(Marker, i32)> {
    if !batch.header.is_control() || !batch.header.has_producer() {
        return None;
    }
    let record = batch.records(MARKER_BYTES).ok()?.next()?.ok()?;
    match parse(&record).ok()? {
        ControlRecord::EndTransaction { marker, coordinator_epoch } => Some((marker, coordinator_epoch)),
        ControlRecord::Other { .. } => None,
    }
}

impl Log {
    /// The active producers, for `DescribeProducers`.
    pub fn producers(&self) -> impl Iterator<Item = ActiveProducer> + '_ {
        self.producers.views()
    }

    /// Forgets producers that have been idle for `producer.id.expiration.ms`. Idle time counts from the first
    /// call after a producer's last append, so this must be called periodically.
    pub fn expire_producers(&mut self, now: TimestampMs) {
        self.guards.expire(now);
        if !self.producers.is_empty() {
            self.producers.expire(now, self.config.producer_expiration_ms);
        }
    }

    /// The number of entries that [`crate::LogDirs::limit_producers`] bounds.
    #[must_use]
    pub fn producer_entries(&self) -> usize {
        let ProducerCounts { known, in_transaction, pending } = self.producer_counts();
        known + in_transaction + pending
    }

    pub(crate) fn producer_counts(&self) -> ProducerCounts {
        ProducerCounts {
            known: self.producers.len(),
            in_transaction: self.producers.open_transaction_count(),
            pending: self.guards.len().max(self.rejected.len()),
        }
    }

    /// Limits the verification guards and the rejected batches to `count` each.
    pub(crate) fn keep_recent_pending(&mut self, count: usize) {
        self.guards.keep_recent(count);
        self.rejected.keep_recent(count);
    }

    /// Returns the number of producers that were evicted.
    pub(crate) fn keep_recent_producers(&mut self, count: usize) -> usize {
        let before = self.producers.len();
        self.producers.keep_recent(count);
        before - self.producers.len()
    }

    /// The exclusive upper bound for `read_committed` consumers. The log also forgets the transactions that
    /// are stable, so every replica must call this periodically.
    pub fn last_stable_offset(&mut self, high_watermark: Offset) -> Offset {
        match self.producers.first_unstable_offset(high_watermark) {
            // Retention and DeleteRecords may have removed the beginning of an open transaction.
            Some(offset) => offset.max(self.offsets.start()).min(high_watermark),
            None => high_watermark,
        }
    }

    /// The open transaction that began first. As for expiration, idle time counts from the first call after
    /// the producer's last append.
    pub fn oldest_transaction(&mut self, now: TimestampMs) -> Option<OpenTransaction> {
        self.producers.oldest_transaction(now)
    }

    /// Applies an appended batch. The assigned offsets are in `summary`, not in `batch`.
    pub(super) fn apply_to_producers(&mut self, summary: &BatchSummary, batch: &RecordBatch) {
        if !summary.has_producer() {
            return;
        }
        if let Some((marker, coordinator_epoch)) = marker_of(batch) {
            if let Some(entry) = self.apply_marker(summary, marker, coordinator_epoch) {
                self.index_aborted(self.segments.len() - 1, entry);
            }
        } else {
            self.producers.apply(summary);
        }
    }

    /// Returns the transaction index entry if the marker aborts an open transaction.
    fn apply_marker(
        &mut self,
        summary: &BatchSummary,
        marker: Marker,
        coordinator_epoch: i32,
    ) -> Option<AbortedEntry> {
        let ended = self.producers.apply_marker(summary, marker == Marker::Abort, coordinator_epoch)?;
        ended.aborted.then(|| AbortedEntry {
            producer_id: ended.producer_id,
            first_offset: ended.first_offset,
            last_offset: ended.last_offset,
            last_stable_offset: self.producers.first_open_offset().unwrap_or(ended.last_offset + 1),
        })
    }

    /// Adds `entry` to the segment at `index`. If it cannot be written, it is served from memory until the next
    /// snapshot writes it.
    fn index_aborted(&mut self, index: usize, entry: AbortedEntry) {
        let (dir, segment) = self.segment(index);
        segment.push_aborted(entry);
        let written = segment.flush_aborted(dir);
        if self.report_disk_error(written).is_err() {
            // A replay can precede existing snapshots, from which the next recovery would skip this marker.
            self.retain_snapshots(|offset| offset <= entry.last_offset);
        }
    }

    pub(super) fn count_for_snapshot(&mut self, batches: usize, now: TimestampMs) {
        self.snapshots.count_batches(batches);
        if self.snapshots.poll_due(&self.producers, now) {
            let written = self.take_snapshot();
            let _ = self.report_disk_error(written);
        }
    }

    /// Snapshots the producer state at the log end offset.
    pub(super) fn take_snapshot(&mut self) -> Result<(), DiskError> {
        let dir = SegmentDir::new(self.log_dir.disk(), &self.dir);
        // Recovery does not replay the markers below a snapshot, so their index entries must be written first.
        self.segments.iter_mut().try_for_each(|segment| segment.flush_aborted(dir))?;
        for offset in self.snapshots.take(dir, self.offsets.end(), &self.producers, &self.segments)? {
            self.deleted_files.add(dir, offset, [names::SNAPSHOT].into_iter(), TimestampMs::MIN)?;
        }
        Ok(())
    }

    pub(super) fn retain_snapshots(&mut self, keep: impl Fn(Offset) -> bool) {
        self.snapshots.retain(SegmentDir::new(self.log_dir.disk(), &self.dir), keep);
    }

    /// Rebuilds the producer state from the newest snapshot not above `limit` and the batches after it.
    /// Returns the number of bytes replayed.
    pub(super) fn load_producers(&mut self, limit: Offset) -> Result<u64, ReadError> {
        let end = self.offsets.end();
        self.retain_snapshots(|offset| offset <= end);
        // The replay must begin at the snapshot even below the log start offset, or it could miss a marker and
        // leave that transaction open forever.
        let first_offset = self.segments[0].base_offset;
        let newest = self.snapshots.load(self.segment_dir(), limit)?.filter(|(at, _)| *at >= first_offset);
        let (start, states) = newest.unwrap_or((first_offset, ProducerStates::default()));
        self.replace_producers(states);
        self.replay_batches(start)
    }

    /// Keeps the writable epoch. A snapshot that lacks it precedes the batches of that epoch, because
    /// [`Self::set_writable_epoch`] has removed the others.
    pub(super) fn replace_producers(&mut self, mut states: ProducerStates) {
        if let Some(epoch) = self.writable_epoch() {
            states.promote(epoch);
        }
        self.producers = states;
    }

    /// Replays the batches from `start` into the producer state and the leader epochs.
    fn replay_batches(&mut self, start: Offset) -> Result<u64, ReadError> {
        if start >= self.offsets.end() {
            return Ok(0);
        }
        let interval_bytes = self.config.index_interval_bytes;
        let mut replayed = 0;
        for index in self.segments.indexes_from(start) {
            let (dir, segment) = self.segment(index);
            let Some(found) = segment.find(dir, start, interval_bytes)? else { continue };
            let path = dir.file(segment.base_offset, names::LOG);
            let (file, size_bytes) = (segment.file(dir)?, segment.size_bytes);
            replayed += size_bytes - found.position;
            let mut scan = BatchScan::new(&*file, found.position, size_bytes, segment.base_offset);
            while let Some(BatchPosition { position, header }) = next_batch(&mut scan, &path)? {
                self.snapshots.count_batches(1);
                if header.last_offset() >= self.offsets.start() {
                    self.epochs.record_replay(header.leader_epoch.into(), header.base_offset);
                }
                if header.has_producer() {
                    self.replay_batch(index, position, &header)?;
                }
            }
        }
        Ok(replayed)
    }

    fn replay_batch(&mut self, index: usize, position: u64, header: &BatchHeader) -> Result<(), ReadError> {
        let summary = BatchSummary::from(header);
        if !header.is_control() {
            self.producers.apply(&summary);
            return Ok(());
        }
        let (dir, segment) = self.segment(index);
        let batch = segment.read_batch(dir, position, header)?;
        let Some((marker, coordinator_epoch)) = batch.as_ref().and_then(marker_of) else { return Ok(()) };
        let Some(entry) = self.apply_marker(&summary, marker, coordinator_epoch) else { return Ok(()) };
        let (dir, segment) = self.segment(index);
        // The entry may have been written before the restart or truncation.
        if segment.with_aborted(dir, IndexFile::last)?.is_none_or(|last| last.last_offset < entry.last_offset)
        {
            self.index_aborted(index, entry);
        }
        Ok(())
    }

    /// Takes a snapshot if batches were appended since the last one.
    pub(super) fn snapshot_if_behind(&mut self) -> Result<(), LogError> {
        if self.snapshots.is_stale() {
            let written = self.take_snapshot();
            self.report_disk_error(written)?;
        }
        Ok(())
    }
}
