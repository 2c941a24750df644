//! Reads a dead letter (KIP-1191), and turns it back into its job.

use super::{LetterRef, LogBatch};
use bytes::Bytes;
use ottla_records::delivery::{DELIVER_AFTER, DELIVER_AT, GROUP};
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder, RecordRef};
use ottla_types::jobs::JobId;
use ottla_types::share::{DEAD_LETTER_HEADER_PREFIX as PREFIX, RANGE_COUNT_HEADER, REASON_HEADER};
use ottla_types::{Offset, TimestampMs, TopicPartition};
use std::sync::Arc;

#[derive(Debug, Clone, Copy)]
pub(super) struct Letter<'a> {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub record: RecordRef<'a>,
}

impl<'a> Letter<'a> {
    /// The broker's headers follow those of the job, so the last of a name applies.
    fn header(&self, name: &str) -> Option<&'a str> {
        let is_named = |key: &[u8]| key.strip_prefix(PREFIX.as_bytes()) == Some(name.as_bytes());
        str::from_utf8(self.record.headers().filter(|(key, _)| is_named(key)).last()?.1?).ok()
    }

    pub fn is_of(&self, group: &str) -> bool {
        self.header("group") == Some(group)
    }

    /// Returns `None` for a malformed letter.
    pub fn job(&self) -> Option<JobId> {
        let at = TopicPartition::new(self.header("topic")?, self.header("partition")?.parse().ok()?);
        let offset = self.header("offset")?.parse().ok()?;
        (at.partition >= 0 && (0..Offset::MAX).contains(&offset)).then_some(JobId { at, offset })
    }

    pub fn has_copy(&self) -> bool {
        self.record.key.is_some()
            || self.record.value.is_some()
            || self.record.headers().any(|(key, _)| !key.starts_with(PREFIX.as_bytes()))
    }

    /// The number of removed jobs, if the letter stands for a range of them.
    pub fn removed_jobs(&self) -> Option<u64> {
        let jobs: u64 = self.header(RANGE_COUNT_HEADER).filter(|_| !self.has_copy())?.parse().ok()?;
        Some(jobs.min(u32::MAX.into()))
    }

    pub fn attempts(&self) -> i16 {
        self.header("delivery.count").and_then(|count| count.parse().ok()).unwrap_or(0)
    }

    pub fn error(&self) -> Option<&'a str> {
        self.header(REASON_HEADER).or_else(|| self.header("message"))
    }
}

/// Builds the batch in which a job returns, from a `record` of `source`. The job is due at once.
/// It keeps the codec, without which it might be too large for its next letter.
fn build(source: &LogBatch, record: RecordRef<'_>, offset: Offset, at_ms: TimestampMs) -> Option<Bytes> {
    let compression = source.batch.header.compression();
    let options = BuilderOptions { base_offset: offset, compression, ..BuilderOptions::default() };
    let mut builder = RecordBatchBuilder::new(options);
    let mut own: Vec<_> =
        record.headers().map(|(key, value)| (String::from_utf8_lossy(key), value)).collect();
    own.retain(|(key, _)| !key.starts_with(PREFIX) && ![DELIVER_AT, DELIVER_AFTER, GROUP].contains(&&**key));
    let headers: Vec<_> = own.iter().map(|(key, value)| (&**key, *value)).collect();
    builder.append(at_ms, record.key, record.value, &headers).ok()?;
    Some(builder.build())
}

/// Builds a batch for each of the `wanted` jobs of `group`, whose letters are all in `letters`. A result is `None`
/// unless the letter has a copy of that job.
#[must_use]
pub fn job_of_letter(letters: &LogBatch, group: &str, wanted: &[(JobId, LetterRef)]) -> Vec<Option<Bytes>> {
    let records = letters.records();
    let all: Vec<_> = records.iter().flat_map(|records| letters.located(records)).collect();
    let job_of = |(id, place): &(JobId, LetterRef)| {
        let index = all.binary_search_by_key(&(id.offset + place.shift), |(offset, _)| *offset).ok()?;
        let (offset, record) = all[index];
        let letter = Letter { offset, timestamp: place.at_ms, record };
        // After an unclean election, the offset may have another letter.
        let is_right = letter.is_of(group) && letter.job().as_ref() == Some(id) && letter.has_copy();
        is_right.then(|| build(letters, record, id.offset, place.at_ms))?
    };
    wanted.iter().map(job_of).collect()
}

/// Like [`job_of_letter`], from the job's own record.
pub(super) fn job_of_record(batch: &LogBatch, offset: Offset, at_ms: TimestampMs) -> Option<Arc<LogBatch>> {
    let records = batch.records().filter(|_| batch.may_have_had_jobs)?;
    let (_, record) = batch.located(&records).find(|(own, _)| *own == offset)?;
    let job = RecordBatch::new(&build(batch, record, offset, at_ms)?).ok()?;
    Some(LogBatch::of_returned(job, batch.max_decompressed_bytes))
}
