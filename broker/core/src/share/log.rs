//! The view that a share-partition has of its log.

use ottla_records::rewrite::append_kept;
use ottla_records::{Compression, RecordBatch, RecordIter, RecordRefs, delivery};
use ottla_types::{Offset, TimestampMs};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

pub trait Log {
    /// Looks up the records that the group's isolation level may read.
    fn batch_at(&mut self, offset: Offset) -> Lookup;
}

#[derive(Debug, Clone)]
pub enum Lookup {
    Batch(Arc<LogBatch>),
    /// Retention or compaction has removed all records up to this offset.
    Gap {
        end: Offset,
    },
    /// The driver reports when the offset can be read.
    Pending,
    /// The lookup must be repeated after a pause.
    Failed,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct RecordTimes {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub deliver_at: Option<TimestampMs>,
    pub ttl_ms: Option<i64>,
    pub is_letter_of_expiry: bool,
}

#[derive(Debug)]
pub struct LogBatch {
    pub batch: RecordBatch,
    /// False for a marker, an empty batch, and one that is aborted for this group.
    pub(super) is_deliverable: bool,
    max_decompressed_bytes: usize,
    times: OnceLock<Option<Vec<RecordTimes>>>,
}

impl LogBatch {
    #[must_use]
    pub fn new(batch: RecordBatch, is_aborted: bool, max_decompressed_bytes: usize) -> Arc<Self> {
        let is_deliverable = !is_aborted && !batch.header.is_control() && batch.header.record_count > 0;
        Arc::new(Self { batch, is_deliverable, max_decompressed_bytes, times: OnceLock::new() })
    }

    #[must_use]
    pub const fn offsets(&self) -> Range<Offset> {
        self.batch.header.base_offset..self.batch.header.next_offset()
    }

    /// Includes the times of the records, whether or not they have been parsed.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + self.batch.bytes.len()
            + self.batch.header.record_count.max(0) as usize * size_of::<RecordTimes>()
    }

    pub(super) const fn is_compacted(&self) -> bool {
        self.batch.header.record_count <= self.batch.header.last_offset_delta
    }

    /// The records within `offsets`. Returns `None` for a batch that cannot be parsed, which is left to the consumer.
    pub(super) fn times(&self, offsets: &Range<Offset>) -> Option<&[RecordTimes]> {
        let all = self.times.get_or_init(|| self.parse()).as_ref()?;
        let position = |offset| all.partition_point(|record| record.offset < offset);
        all.get(position(offsets.start)..position(offsets.end))
    }

    pub(super) fn records(&self) -> Option<RecordIter> {
        self.batch.records(self.max_decompressed_bytes).ok()
    }

    fn parse(&self) -> Option<Vec<RecordTimes>> {
        let (header, records) = (&self.batch.header, self.records()?);
        let times = records.refs().map(|record| {
            let record = record.ok()?;
            Some(RecordTimes {
                offset: header.base_offset + i64::from(record.offset_delta),
                timestamp: record.timestamp(header),
                deliver_at: delivery::deliver_at(&record, record.timestamp(header)).unwrap_or(None),
                is_letter_of_expiry: super::dead_letter::is_letter_of_expiry(&record),
                ttl_ms: delivery::milliseconds(&record, delivery::TTL).unwrap_or(None),
            })
        });
        let is_ordered = |times: &Vec<RecordTimes>| times.is_sorted_by(|a, b| a.offset < b.offset);
        times.collect::<Option<_>>().filter(is_ordered)
    }

    /// Appends the batch to `out`. If it is uncompressed, the records outside of `offsets` are left out, as after
    /// compaction. The driver must have verified the checksum, which is computed again.
    pub(super) fn write_within(&self, offsets: &Range<Offset>, out: &mut Vec<u8>) {
        let header = &self.batch.header;
        if header.compression() == Compression::None && *offsets != self.offsets() {
            let offset = |delta| header.base_offset + i64::from(delta);
            let kept: Result<Vec<_>, _> = RecordRefs::new(self.batch.body(), header.record_count)
                .skip_while(|record| record.as_ref().is_ok_and(|it| offset(it.offset_delta) < offsets.start))
                .take_while(|record| !record.as_ref().is_ok_and(|it| offset(it.offset_delta) >= offsets.end))
                .collect();
            if kept.is_ok_and(|kept| append_kept(header, &kept, None, out).is_ok()) {
                return;
            }
        }
        out.extend_from_slice(&self.batch.bytes);
    }
}
