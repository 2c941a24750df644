//! Finds the records of one partition that the source lacks, and the offsets that they get there.

use super::writer::Writer;
use super::{Copied, CopyBackError};
use crate::mirror::deleted_keys::DeletedKeys;
use crate::mirror::window::LongRanges;
use crate::reader::Records;
use crate::{Admin, Isolation};
use ottla_records::{BatchHeader, Compression, Record, TimestampType};
use ottla_types::{Offset, TopicPartition};
use std::collections::BTreeMap;
use std::ops::Range;
use tokio::sync::SemaphorePermit;

const KEY_TABLE_BYTES: usize = 256 << 20;

pub(super) struct Partition<'a> {
    pub(super) here: &'a Admin,
    pub(super) source: &'a Admin,
    pub(super) at: TopicPartition,
    pub(super) stop_offset: Offset,
    /// Whether the source compacts the topic.
    pub(super) is_compacted: bool,
}

/// Maps offsets of this cluster to those of the source, once a cursor has passed them.
type Translations = BTreeMap<Offset, Option<Offset>>;

/// Reads the committed records after the stop offset, and gives them their offsets at the source.
pub(super) struct Cursor<'a> {
    partition: &'a Partition<'a>,
    records: Records<'a>,
    pub(super) range: Range<Offset>,
    next_here: Offset,
    next_at_source: Offset,
    /// The tombstones of deleted keys that earlier runs have written after the last record.
    tombstones: i64,
    translations: Translations,
    _turn: Option<SemaphorePermit<'a>>,
}

impl Cursor<'_> {
    async fn next(&mut self) -> Result<Option<Record>, CopyBackError> {
        let Some(record) = self.records.next().await? else {
            let is_complete = self.records.has_reached_end();
            return if is_complete {
                Ok(None)
            } else {
                Err(CopyBackError::Incomplete(self.partition.at.clone()))
            };
        };
        let offset = self.next_at_source;
        let passed =
            self.translations.range_mut(self.next_here..).take_while(|(here, _)| **here <= record.offset);
        passed.for_each(|(_, translated)| *translated = Some(offset));
        (self.next_here, self.next_at_source) = (record.offset + 1, offset + 1);
        Ok(Some(Record { offset, ..record }))
    }

    /// A tombstone that was written and removed here has left an offset without a record. The cursor must have reached
    /// its end.
    fn may_lack_tombstones(&self) -> bool {
        self.partition.is_compacted && self.next_at_source < self.range.end
    }

    /// The cursor must have reached its end.
    pub(super) fn translate(&self, offset: Offset) -> Offset {
        if offset <= self.partition.stop_offset {
            return offset;
        }
        self.translations.get(&offset).copied().flatten().unwrap_or(self.next_at_source)
    }
}

impl Partition<'_> {
    pub(super) async fn stable_range(
        &self,
        admin: &Admin,
        place: &'static str,
    ) -> Result<Range<Offset>, CopyBackError> {
        let end = admin.log_range(&self.at, Isolation::ReadUncommitted).await?.end;
        let stable = admin.log_range(&self.at, Isolation::ReadCommitted).await?;
        if stable.end < end {
            return Err(CopyBackError::OpenTransaction { at: self.at.clone(), place });
        }
        Ok(stable.start.max(self.stop_offset)..stable.end)
    }

    /// Returns a cursor after the records that earlier runs have copied. Fails if the source has any other.
    pub(super) async fn resume<'a>(
        &'a self,
        translations: Translations,
        long_ranges: &'a LongRanges,
    ) -> Result<Cursor<'a>, CopyBackError> {
        let mut range = self.stable_range(self.here, "here").await?;
        // The search for deleted keys reads the whole log.
        let first_read = if self.is_compacted { 0 } else { range.start };
        let turn = long_ranges.admit(&(first_read..range.end)).await;
        if turn.is_some() {
            // Retention may have moved the start of the log during the wait.
            range = self.stable_range(self.here, "here").await?;
        }
        let written = self.stable_range(self.source, "at the source").await?;
        let (records, stop) = (Records::new(self.here, &self.at, range.clone()), self.stop_offset);
        let mut cursor = Cursor {
            partition: self,
            records,
            range,
            next_here: stop,
            next_at_source: stop,
            tombstones: 0,
            translations,
            _turn: turn,
        };
        let changed = |offset| CopyBackError::SourceChanged { at: self.at.clone(), offset };
        let mut at_source = Records::new(self.source, &self.at, written.clone());
        while let Some(found) = at_source.next().await? {
            // The source may have compacted or deleted the records in between.
            let mut expected = cursor.next().await?;
            while expected.as_ref().is_some_and(|record| record.offset < found.offset) {
                expected = cursor.next().await?;
            }
            // An earlier run has ended with the tombstones of deleted keys.
            let is_next = found.offset == cursor.next_at_source + cursor.tombstones;
            let is_plain_tombstone =
                found.value.is_none() && at_source.header().is_some_and(|header| !header.is_transactional());
            if expected.is_none() && self.is_compacted && is_next && is_plain_tombstone {
                cursor.tombstones += 1;
                continue;
            }
            if !expected
                .zip(at_source.header())
                .is_some_and(|(expected, header)| is_copy(expected, &found, header))
            {
                return Err(changed(found.offset));
            }
        }
        if cursor.next_at_source + cursor.tombstones == written.end {
            Ok(cursor)
        } else {
            Err(changed(cursor.next_at_source.min(written.end)))
        }
    }

    pub(super) async fn copy(
        &self,
        cursor: &mut Cursor<'_>,
        producer: (i64, i16),
        progress: impl Fn(&TopicPartition, i64),
    ) -> Result<Copied, CopyBackError> {
        let first = cursor.next_at_source + cursor.tombstones;
        let mut writer = Writer::new(self.source.client(), &self.at, producer);
        while let Some(record) = cursor.next().await? {
            writer
                .push(record, cursor.records.header().map(BatchHeader::compression).unwrap_or_default())
                .await?;
            progress(&self.at, cursor.range.end - cursor.next_here);
        }
        writer.flush().await?;
        let mut end = cursor.next_at_source + cursor.tombstones;
        if cursor.may_lack_tombstones() {
            end = self.delete_keys(&mut writer, end).await?;
        }
        Ok(Copied {
            at: self.at.clone(),
            written: first..end,
            found: first - self.stop_offset,
            deleted: cursor.range.start - self.stop_offset,
        })
    }

    pub(super) async fn has_uncompared_keys(&self, cursor: &Cursor<'_>) -> Result<bool, CopyBackError> {
        Ok(cursor.may_lack_tombstones() && self.has_older_records_at_source().await?)
    }

    /// Like [`Self::has_uncompared_keys`], before the copy.
    pub(super) async fn will_have_uncompared_keys(
        &self,
        long_ranges: &LongRanges,
    ) -> Result<bool, CopyBackError> {
        if !self.is_compacted || !self.has_older_records_at_source().await? {
            return Ok(false);
        }
        let mut cursor = self.resume(Translations::new(), long_ranges).await?;
        while cursor.next().await?.is_some() {}
        Ok(cursor.may_lack_tombstones())
    }

    async fn has_older_records_at_source(&self) -> Result<bool, CopyBackError> {
        let start_here = self.here.log_range(&self.at, Isolation::ReadUncommitted).await?.start;
        let start_at_source = self.source.log_range(&self.at, Isolation::ReadUncommitted).await?.start;
        Ok(start_at_source < start_here.min(self.stop_offset))
    }

    /// Writes the tombstones that this cluster has already removed, from `offset` on. Returns the next offset.
    async fn delete_keys(
        &self,
        writer: &mut Writer<'_>,
        mut offset: Offset,
    ) -> Result<Offset, CopyBackError> {
        let mut search =
            DeletedKeys::new(self.source, self.here, &self.at, self.stop_offset, KEY_TABLE_BYTES);
        while let Some(keys) = search.next_pass(&|_| None).await? {
            let timestamp = jiff::Timestamp::now().as_millisecond();
            for key in keys.into_keys() {
                let tombstone =
                    Record { offset, timestamp, key: Some(key), value: None, headers: Vec::new() };
                writer.push(tombstone, Compression::None).await?;
                offset += 1;
            }
            writer.flush().await?;
        }
        Ok(offset)
    }
}

fn is_copy(mut expected: Record, found: &Record, header: &BatchHeader) -> bool {
    if header.timestamp_type() == TimestampType::LogAppendTime {
        expected.timestamp = found.timestamp;
    }
    !header.is_transactional() && expected == *found
}
