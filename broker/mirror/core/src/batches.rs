//! Turns fetched bytes into the batches that continue a copy.

use super::Objection;
use super::validation::diverged;
use bytes::Bytes;
use ottla_metadata::record::{EpochOffset, MirrorPartition};
use ottla_records::control::{self, reset_marker};
use ottla_records::{BatchError, RecordBatch, rewrite, split};
use ottla_types::mirror::{Failure, FailureCause};
use ottla_types::{Offset, TimestampMs};

/// The metadata holds this many copied epochs of a partition, and as many that are about to be copied.
const EPOCHS_KEPT: usize = 8;
const MAX_CONTROL_BYTES: usize = 1 << 20;
/// No arithmetic on a lower offset overflows.
const MAX_OFFSET: Offset = 1 << 62;

/// Builds the batch that ends a range of offsets for which a copy gets no records. Followers cross the range by
/// replicating that batch.
#[derive(Debug, Clone, Copy)]
pub struct GapFiller {
    pub now: TimestampMs,
}

impl GapFiller {
    /// A batch without records, such as compaction leaves.
    fn placeholder_before(self, offset: Offset) -> Result<RecordBatch, Objection> {
        let mut placeholder = Vec::new();
        rewrite::append_placeholder(&self.marker_before(offset)?.header, &mut placeholder);
        RecordBatch::new(&placeholder.into()).map_err(|error| corrupt(offset, error))
    }

    fn marker_before(self, offset: Offset) -> Result<RecordBatch, Objection> {
        if offset > MAX_OFFSET {
            return Err(corrupt(offset, "the offset is too large"));
        }
        reset_marker(offset - 1, self.now).map_err(|error| corrupt(offset, error))
    }
}

#[derive(Debug, Default)]
pub struct Append {
    /// Verified, in order, and with the source's leader epochs.
    pub batches: Vec<RecordBatch>,
    /// The first offset at which the source has compacted records away.
    pub first_gap: Option<Offset>,
    /// True if the first batch ends a range that the source has deleted, possibly with transaction markers.
    pub skips_deleted: bool,
    /// The time from which the source counts the retention of the records, if their timestamps are older.
    pub arrival_ms: Option<TimestampMs>,
}

fn corrupt(offset: Offset, reason: impl std::fmt::Display) -> Objection {
    Objection::Suspect(Failure::new(
        FailureCause::Corrupt,
        format!("the batch at offset {offset} is invalid: {reason}"),
    ))
}

impl Append {
    /// Continues a copy that ends at `end` with `records`, which were fetched from `position`. A later position
    /// skips what the source has deleted. Invalid bytes are an error only if no batch precedes them.
    pub fn of_records(
        records: Bytes,
        end: Offset,
        position: Offset,
        source_end: Offset,
        filler: GapFiller,
    ) -> Result<Self, Objection> {
        let (mut append, mut next) = (Self::default(), position);
        for batch in split(records) {
            let earliest = if append.batches.is_empty() { end } else { next };
            let batch = match check(batch, earliest, next..source_end.min(MAX_OFFSET)) {
                Ok(Some(batch)) => batch,
                Err(objection) if append.batches.is_empty() => return Err(objection),
                _ => break,
            };
            if batch.header.base_offset > next || batch.header.record_count <= batch.header.last_offset_delta
            {
                append.first_gap.get_or_insert(next);
            }
            next = batch.header.next_offset();
            append.batches.push(batch);
        }
        let first = append.batches.first().map(|it| it.header.base_offset.min(position));
        if let Some(first) =
            first.or((source_end <= position).then_some(position)).filter(|first| *first > end)
        {
            append.batches.insert(0, filler.placeholder_before(first)?);
            append.skips_deleted = true;
        }
        Ok(append)
    }

    /// Crosses the offsets from `position` to `source_end`, at which the source has no batch left.
    pub fn of_gap(
        end: Offset,
        position: Offset,
        source_end: Offset,
        filler: GapFiller,
    ) -> Result<Self, Objection> {
        let mut append = Self::of_records(Bytes::new(), end, position, position, filler)?;
        append.batches.push(filler.placeholder_before(source_end)?);
        append.first_gap = Some(position);
        Ok(append)
    }

    /// The epochs that the metadata must hold before this append, unless it does. Batches of too many epochs are
    /// left to the next fetch.
    pub fn new_epochs(&mut self, partition: &MirrorPartition, end: Offset) -> Option<Vec<EpochOffset>> {
        let is_known = |it: &RecordBatch| {
            partition.source_epoch_before(it.header.next_offset()).0 == it.header.leader_epoch
        };
        if self.batches.iter().all(is_known) {
            return None;
        }
        let mut epochs: Vec<_> =
            partition.source_epochs.iter().copied().filter(|it| it.offset < end).collect();
        epochs.drain(..epochs.len().saturating_sub(EPOCHS_KEPT));
        self.batches.retain(|RecordBatch { header, .. }| {
            if epochs.last().is_none_or(|last| last.epoch != header.leader_epoch) {
                epochs.push(EpochOffset { epoch: header.leader_epoch, offset: header.base_offset });
            }
            epochs.len() <= 2 * EPOCHS_KEPT
        });
        epochs.truncate(2 * EPOCHS_KEPT);
        Some(epochs)
    }
}

/// `None` is a partial batch, with which a response may end.
fn check(
    batch: Result<RecordBatch, BatchError>,
    end: Offset,
    expected: std::ops::Range<Offset>,
) -> Result<Option<RecordBatch>, Objection> {
    let position = expected.start;
    let batch = match batch
        .and_then(|batch| batch.verify_crc().and_then(|()| check_control(&batch)).map(|()| batch))
    {
        Ok(batch) => batch,
        Err(BatchError::Truncated { .. }) => return Ok(None),
        Err(BatchError::OldFormat { magic }) => {
            let message = format!("offset {position} has message format v{magic}, and Ottla stores only v2");
            return Err(Objection::Fail(Failure::new(FailureCause::OldFormat, message)));
        }
        Err(error) => return Err(corrupt(position, error)),
    };
    let header = &batch.header;
    if header.last_offset_delta < 0 || header.last_offset() < position {
        return Err(corrupt(position, format_args!("it ends at offset {}", header.last_offset())));
    }
    // The CRC does not cover offsets. Kafka reads its high watermark first, so a contiguous batch may exceed it.
    if header.base_offset > position.max(expected.end) {
        return Err(corrupt(
            position,
            format_args!("it ends at offset {}, beyond the log", header.last_offset()),
        ));
    }
    if header.base_offset < end {
        let message =
            format!("the copy ends at offset {end}, within the source's batch at {}", header.base_offset);
        return Err(Objection::Fail(diverged(message, 0)));
    }
    Ok(Some(batch))
}

/// Consumers fail on a control record that they cannot parse, and a transaction would stay open.
fn check_control(batch: &RecordBatch) -> Result<(), BatchError> {
    if !batch.header.is_control() || batch.header.record_count == 0 {
        return Ok(());
    }
    batch.records(MAX_CONTROL_BYTES)?.try_for_each(|record| control::parse(&record?).map(drop))
}
