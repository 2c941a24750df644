//! The view that a share-partition has of its log.

use super::{LetterRef, Selector};
use ottla_records::{RecordBatch, RecordIter, RecordRef, delivery};
use ottla_types::{Offset, TimestampMs};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

pub trait Log {
    /// Looks up the records that the group's isolation level may read.
    fn batch_at(&mut self, offset: Offset) -> Lookup;

    /// Looks up the copy in the letter of a returned job, as a batch of only that job. Returns `None` if there is
    /// no such copy.
    fn copy_of(&mut self, offset: Offset, letter: LetterRef) -> Option<Lookup>;
}

#[derive(Debug, Clone)]
pub enum Lookup {
    Batch(Arc<LogBatch>),
    /// The log starts at this offset.
    Deleted {
        end: Offset,
    },
    /// Compaction has removed all records up to this offset.
    Gap {
        end: Offset,
    },
    /// The driver reports when the offset can be read.
    Pending,
    /// The lookup must be repeated after a pause.
    Failed,
}

/// Adds up the batches that are looked up, so that a caller can bound its work.
pub(super) struct Metered<'a, L> {
    log: &'a mut L,
    last: Range<Offset>,
    pub bytes: usize,
}

impl<'a, L> Metered<'a, L> {
    pub const fn new(log: &'a mut L) -> Self {
        Self { log, last: 0..0, bytes: 0 }
    }

    pub fn has_just_read(&self, offset: Offset) -> bool {
        self.last.contains(&offset)
    }
}

impl<L> Metered<'_, L> {
    fn add(&mut self, lookup: &Lookup) {
        if let Lookup::Batch(batch) = lookup
            && batch.offsets() != self.last
        {
            self.last = batch.offsets();
            self.bytes += batch.memory_bytes();
        }
    }
}

impl<L: Log> Log for Metered<'_, L> {
    fn batch_at(&mut self, offset: Offset) -> Lookup {
        let lookup = self.log.batch_at(offset);
        self.add(&lookup);
        lookup
    }

    fn copy_of(&mut self, offset: Offset, letter: LetterRef) -> Option<Lookup> {
        self.log.copy_of(offset, letter).inspect(|lookup| self.add(lookup))
    }
}

pub(super) fn key_hash(record: &RecordRef<'_>) -> Option<u64> {
    record.key.map(|key| BuildHasherDefault::<DefaultHasher>::new().hash_one(key))
}

#[derive(Debug, Clone, Copy)]
pub(super) struct RecordInfo {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub deliver_at: Option<TimestampMs>,
    pub ttl_ms: Option<i64>,
    pub key_hash: Option<u64>,
    pub is_selected: bool,
    pub is_letter_of_expiry: bool,
}

#[derive(Debug)]
pub struct LogBatch {
    pub batch: RecordBatch,
    /// False for a marker, for the empty batch that stands for one, and for a batch that is aborted for this group.
    pub(super) may_have_had_jobs: bool,
    /// The batch is not in the log, and has one job that has returned from the dead.
    pub(super) is_returned: bool,
    selector: Arc<Selector>,
    pub(super) max_decompressed_bytes: usize,
    infos: OnceLock<Option<Vec<RecordInfo>>>,
}

impl LogBatch {
    #[must_use]
    pub fn new(
        batch: RecordBatch,
        is_aborted: bool,
        selector: Arc<Selector>,
        max_decompressed_bytes: usize,
    ) -> Arc<Self> {
        let is_placeholder = batch.header.record_count <= 0 && batch.header.producer_id < 0;
        let may_have_had_jobs = !is_aborted && !batch.header.is_control() && !is_placeholder;
        let infos = OnceLock::new();
        Arc::new(Self {
            batch,
            may_have_had_jobs,
            is_returned: false,
            selector,
            max_decompressed_bytes,
            infos,
        })
    }

    /// Takes a result of [`super::job_of_letter`]. Somebody has asked for this job, so no filter applies.
    #[must_use]
    pub fn of_returned(batch: RecordBatch, max_decompressed_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            batch,
            may_have_had_jobs: true,
            is_returned: true,
            selector: Arc::default(),
            max_decompressed_bytes,
            infos: OnceLock::new(),
        })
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
            + self.batch.header.record_count.max(0) as usize * size_of::<RecordInfo>()
    }

    pub(super) const fn is_compacted(&self) -> bool {
        self.batch.header.record_count <= self.batch.header.last_offset_delta
    }

    /// The records within `offsets`. Returns `None` for a batch that cannot be parsed, which is left to the consumer.
    pub(super) fn infos(&self, offsets: &Range<Offset>) -> Option<&[RecordInfo]> {
        let all = self.infos.get_or_init(|| self.parse()).as_ref()?;
        let position = |offset| all.partition_point(|record| record.offset < offset);
        all.get(position(offsets.start)..position(offsets.end))
    }

    /// Those of [`Self::infos`] that are meant for the group.
    pub(super) fn jobs(&self, offsets: &Range<Offset>) -> impl Iterator<Item = &RecordInfo> + use<'_> {
        let records = if self.may_have_had_jobs { self.infos(offsets) } else { None };
        records.unwrap_or_default().iter().filter(|record| record.is_selected)
    }

    pub(super) fn records(&self) -> Option<RecordIter> {
        self.batch.records(self.max_decompressed_bytes).ok()
    }

    /// The records of a result of [`Self::records`], with their offsets.
    pub(super) fn located<'a>(
        &self,
        records: &'a RecordIter,
    ) -> impl Iterator<Item = (Offset, RecordRef<'a>)> + use<'a> {
        let base_offset = self.batch.header.base_offset;
        records
            .refs()
            .map_while(Result::ok)
            .map(move |record| (base_offset + i64::from(record.offset_delta), record))
    }

    fn parse(&self) -> Option<Vec<RecordInfo>> {
        let (header, records) = (&self.batch.header, self.records()?);
        let times = records.refs().map(|record| {
            let record = record.ok()?;
            Some(RecordInfo {
                offset: header.base_offset + i64::from(record.offset_delta),
                timestamp: record.timestamp(header),
                deliver_at: delivery::deliver_at(&record, record.timestamp(header)).unwrap_or(None),
                key_hash: key_hash(&record),
                is_selected: self.selector.selects(&record),
                is_letter_of_expiry: super::dead_letter::is_letter_of_expiry(&record),
                ttl_ms: delivery::milliseconds(&record, delivery::TTL).unwrap_or(None),
            })
        });
        let is_ordered = |times: &Vec<RecordInfo>| times.is_sorted_by(|a, b| a.offset < b.offset);
        times.collect::<Option<_>>().filter(is_ordered)
    }
}
