//! Builds the dead letters of records that a group has given up (KIP-1191).

use super::{Cause, DeadLetters, Log, LogBatch, Lookup, ShareKey, SharePartition};
use bytes::Bytes;
use ottla_records::{BatchError, BuilderOptions, RecordBatchBuilder, RecordRef};
use ottla_types::share::DEAD_LETTER_HEADER_PREFIX as PREFIX;
use ottla_types::{Offset, TimestampMs};
use std::ops::Range;
use std::sync::Arc;

const EXPIRED: &str = "Offset expired before delivery.";
const MAX_LETTERS: i64 = 1_000;
/// A batch of letters ends once it, or the log that was read for it, has this size.
const BATCH_BYTES: usize = 256 << 10;

/// The next letters of a share-partition, with the batches of the records to copy.
#[derive(Debug, Default)]
pub struct Outbox(Vec<(DeadLetters, Option<Arc<LogBatch>>)>);

#[derive(Debug, Clone, Copy)]
pub struct Origin<'a> {
    pub key: &'a ShareKey,
    pub topic: &'a str,
    /// A larger record is not copied, because its letter could never be written.
    pub max_record_bytes: usize,
    pub now: TimestampMs,
}

#[derive(Debug, Default)]
pub struct Letters {
    pub batch: Bytes,
    /// The records that have their letters in the batch.
    pub offsets: Vec<Range<Offset>>,
    pub oversized: usize,
}

impl Outbox {
    /// Returns `None` without letters, or if their records cannot be read yet.
    pub fn of(partition: &SharePartition, log: &mut impl Log) -> Option<Self> {
        let (mut outbox, mut room, mut bytes) = (Self::default(), MAX_LETTERS, 0);
        'all: for mut rest in partition.dead_letters() {
            while !rest.offsets.is_empty() {
                let (end, batch) =
                    match partition.config().copies_dead_letters.then(|| log.batch_at(rest.offsets.start)) {
                        None => (Offset::MAX, None),
                        Some(Lookup::Gap { end }) => (end, None),
                        Some(Lookup::Batch(batch)) => (batch.offsets().end, Some(batch)),
                        Some(Lookup::Pending | Lookup::Failed) => break 'all,
                    };
                let offsets = rest.offsets.start..rest.offsets.end.min(end).min(rest.offsets.start + room);
                (room, rest.offsets.start) = (room - (offsets.end - offsets.start), offsets.end);
                bytes += batch.as_ref().map_or(0, |batch| batch.memory_bytes());
                outbox.0.push((DeadLetters { offsets, ..rest }, batch));
                if room == 0 || bytes >= BATCH_BYTES {
                    break 'all;
                }
            }
        }
        (!outbox.0.is_empty()).then_some(outbox)
    }

    /// Builds one batch from the first letters.
    pub fn build(self, origin: Origin<'_>) -> Result<Letters, BatchError> {
        let (mut builder, mut letters, mut bytes) =
            (RecordBatchBuilder::new(BuilderOptions::default()), Letters::default(), 0);
        for (range, batch) in self.0 {
            let base_offset = batch.as_ref().map_or(0, |batch| batch.offsets().start);
            let records = batch.and_then(|batch| batch.records());
            let all = records.iter().flat_map(|it| it.refs()).map_while(Result::ok);
            let located = all.map(|record| (base_offset + i64::from(record.offset_delta), record));
            let (mut records, mut next) =
                (located.skip_while(|it| it.0 < range.offsets.start).peekable(), range.offsets.start);
            while next < range.offsets.end && bytes < BATCH_BYTES.min(origin.max_record_bytes).max(1) {
                let mut record = records.next_if(|it| it.0 == next).map(|it| it.1);
                letters.oversized +=
                    usize::from(record.take_if(|it| it.encoded.len() > origin.max_record_bytes).is_some());
                bytes += append(&mut builder, origin, &range, next, record)?;
                next += 1;
            }
            letters.offsets.push(range.offsets.start..next);
        }
        Ok(Letters { batch: builder.build(), ..letters })
    }
}

pub(super) fn is_letter_of_expiry(record: &RecordRef<'_>) -> bool {
    record
        .headers()
        .any(|(key, value)| key.starts_with(PREFIX.as_bytes()) && value == Some(EXPIRED.as_bytes()))
}

/// Returns the approximate size of the letter.
fn append(
    builder: &mut RecordBatchBuilder,
    origin: Origin<'_>,
    range: &DeadLetters,
    offset: Offset,
    record: Option<RecordRef<'_>>,
) -> Result<usize, BatchError> {
    let message = match range.cause {
        Cause::Rejected => "Offset rejected by client.",
        Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        Cause::Expired => EXPIRED,
    };
    let context = [
        ("topic", origin.topic.to_owned()),
        ("partition", origin.key.id.partition.to_string()),
        ("offset", offset.to_string()),
        ("group", origin.key.group.to_string()),
        ("delivery.count", range.delivery_count.to_string()),
        ("message", message.to_owned()),
    ]
    .map(|(name, value)| (format!("{PREFIX}{name}"), value));
    let own: Vec<_> = record
        .iter()
        .flat_map(RecordRef::headers)
        .map(|(key, value)| (String::from_utf8_lossy(key), value))
        .collect();
    let kept = own.iter().filter(|(key, _)| !key.starts_with(PREFIX)).map(|(key, value)| (&**key, *value));
    let headers: Vec<_> =
        kept.chain(context.iter().map(|(key, value)| (&**key, Some(value.as_bytes())))).collect();
    builder.append(origin.now, record.and_then(|it| it.key), record.and_then(|it| it.value), &headers)?;
    Ok(record.map_or(0, |it| it.encoded.len())
        + context.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>())
}
