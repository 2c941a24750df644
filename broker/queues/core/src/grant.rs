//! The records that one fetch has acquired in a share-partition, and their batches for the response.

use super::LogBatch;
use ottla_records::rewrite::append_uncompressed;
use ottla_records::{Compression, RecordIter};
use ottla_types::Offset;
use std::ops::Range;
use std::sync::{Arc, Weak};

/// Up to this size, the records of a response's first batch are sent even if the compressed batch is smaller. That
/// spares the consumer decompressing all of it for each record.
const SMALL_CUT_BYTES: usize = 16 << 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acquired {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
}

/// What a member lacks to get the next record, which another member could take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// The limits of the fetch allow no record.
    Room,
    /// The record must be the only one that its member holds.
    Isolation,
}

#[derive(Debug, Default)]
pub struct Grant {
    pub acquired: Vec<Acquired>,
    pub records: i64,
    /// The size of the batches before they are cut.
    pub bytes: usize,
    /// The response must contain nothing else, because this is the record's last delivery.
    pub is_alone: bool,
    /// Only a grant without records has this.
    pub need: Option<Need>,
    batches: Vec<(Arc<LogBatch>, Range<Offset>)>,
}

/// The last batch that was decompressed, from which the next fetch usually takes the following record.
#[derive(Debug, Default)]
pub struct Decompressed(Option<(Weak<LogBatch>, RecordIter)>);

impl Decompressed {
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |(_, records)| records.decompressed().len())
    }

    fn records_of(&mut self, batch: &Arc<LogBatch>) -> Option<RecordIter> {
        if let Some((known, records)) = &self.0
            && known.as_ptr() == Arc::as_ptr(batch)
        {
            return Some(records.clone());
        }
        let records = batch.records()?;
        if batch.batch.header.compression() != Compression::None {
            self.0 = Some((Arc::downgrade(batch), records.clone()));
        }
        Some(records)
    }
}

impl Grant {
    /// The record batches for the response. The driver must have verified their checksums, which a cut computes again.
    #[must_use]
    pub fn encode(&self, decompressed: &mut Decompressed) -> Vec<u8> {
        let mut out = Vec::new();
        for (batch, offsets) in &self.batches {
            let is_cut = *offsets != batch.offsets() && cut(batch, offsets, decompressed, &mut out).is_some();
            if !is_cut {
                out.extend_from_slice(&batch.batch.bytes);
            }
        }
        out
    }

    /// A client may get the whole of a batch, so a returned job must not be in the same response as its neighbours.
    pub(super) fn can_take(&self, batch: &LogBatch) -> bool {
        self.batches.last().is_none_or(|(last, _)| last.is_returned == batch.is_returned)
    }

    pub(super) fn has(&self, batch: &LogBatch) -> bool {
        self.batches.last().is_some_and(|(last, _)| last.offsets() == batch.offsets())
    }

    pub(super) fn add(&mut self, batch: Arc<LogBatch>, new: Acquired, batch_size: i64) {
        self.records += new.offsets.end - new.offsets.start;
        match (self.has(&batch), self.batches.last_mut()) {
            (true, Some((_, offsets))) => {
                *offsets = offsets.start.min(new.offsets.start)..offsets.end.max(new.offsets.end);
            }
            _ => {
                self.bytes += batch.batch.bytes.len();
                self.batches.push((batch, new.offsets.clone()));
            }
        }
        let continues = |last: &Acquired| {
            (last.offsets.end, last.delivery_count) == (new.offsets.start, new.delivery_count)
        };
        match self.acquired.last_mut() {
            Some(last) if continues(last) && last.offsets.end - last.offsets.start < batch_size => {
                last.offsets.end = new.offsets.end
            }
            _ => self.acquired.push(new),
        }
    }
}

/// Appends the records within `offsets` as an uncompressed batch with gaps, as after compaction. Returns `None` if the
/// whole batch is hardly larger, or cannot be parsed.
fn cut(
    batch: &Arc<LogBatch>,
    offsets: &Range<Offset>,
    decompressed: &mut Decompressed,
    out: &mut Vec<u8>,
) -> Option<()> {
    let header = &batch.batch.header;
    let is_large_part = 2 * (offsets.end - offsets.start) >= i64::from(header.record_count);
    if is_large_part && header.compression() != Compression::None {
        return None;
    }
    let records = decompressed.records_of(batch)?;
    let mut room = batch.batch.bytes.len().max(if out.is_empty() { SMALL_CUT_BYTES } else { 0 });
    let mut kept = Vec::new();
    for record in records.refs() {
        let record = record.ok()?;
        let offset = header.base_offset + i64::from(record.offset_delta);
        if offset >= offsets.end {
            break;
        }
        if offset >= offsets.start {
            room = room.checked_sub(record.encoded.len())?;
            kept.push(record);
        }
    }
    append_uncompressed(header, &kept, out).ok().map(drop)
}
