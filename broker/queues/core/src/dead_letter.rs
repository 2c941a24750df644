//! Builds the dead letters of records that a group has given up (KIP-1191).

use super::{Cause, DeadLetters, Log, LogBatch, Lookup, Removed, ShareKey, SharePartition};
use bytes::Bytes;
use ottla_metadata::{Image, StaticSettings};
use ottla_records::{BatchError, BuilderOptions, Compression, RecordBatchBuilder, RecordRef};
use ottla_types::share::{
    ACCEPTS_DEAD_LETTERS, DEAD_LETTER_HEADER_PREFIX as PREFIX, RANGE_COUNT_HEADER, RANGE_LAST_OFFSET_HEADER,
    REASON_HEADER,
};
use ottla_types::{BrokerId, Offset, TimestampMs, broker_key, topic_key};
use std::ops::Range;
use std::sync::Arc;

const EXPIRED: &str = "Offset expired before delivery.";
const MAX_LETTERS: i64 = 1_000;
/// A batch of letters ends once it, or the log that was read for it, has this size.
const BATCH_BYTES: usize = 256 << 10;

/// The reason why a topic cannot take dead letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    #[error("the topic does not exist; create it with {ACCEPTS_DEAD_LETTERS}=true")]
    Missing,
    #[error("the topic needs {ACCEPTS_DEAD_LETTERS}=true")]
    Disabled,
    #[error("the topic is compacted, which would delete dead letters")]
    Compacted,
}

/// A missing topic is usable if the brokers may create it.
pub fn check_topic(image: &Image, file: &StaticSettings, name: &str) -> Result<(), Unusable> {
    if image.topic_id(name).is_none() {
        let key = broker_key!("errors.deadletterqueue.auto.create.topics.enable");
        return if image.broker_config(key, BrokerId::NONE, file) { Ok(()) } else { Err(Unusable::Missing) };
    }
    let is_enabled: bool = image.topic_config(name, topic_key!(ACCEPTS_DEAD_LETTERS), BrokerId::NONE, file);
    let policies: Vec<String> = image.topic_config(name, topic_key!("cleanup.policy"), BrokerId::NONE, file);
    if !is_enabled {
        Err(Unusable::Disabled)
    } else if policies.iter().any(|policy| policy == "compact") {
        Err(Unusable::Compacted)
    } else {
        Ok(())
    }
}

/// The next letters of a share-partition.
#[derive(Debug, Default)]
pub struct Outbox {
    /// Each range has the batch of the records to copy.
    records: Vec<(DeadLetters, Option<Arc<LogBatch>>)>,
    removed: Vec<Removed>,
    /// The codec of all those batches, which the letters keep.
    compression: Option<Compression>,
}

#[derive(Debug, Clone, Copy)]
pub struct Source<'a> {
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
    pub removed: Vec<Removed>,
    pub oversized: usize,
}

impl Outbox {
    #[must_use]
    pub fn of_removed(removed: Vec<Removed>) -> Self {
        Self { removed, ..Self::default() }
    }

    /// Returns `None` without letters, or if their records cannot be read yet. Records also expire without a consumer,
    /// so they are copied only if the group `may_read` them.
    pub fn of(partition: &SharePartition, log: &mut impl Log, may_read: bool) -> Option<Self> {
        let mut outbox = Self::of_removed(partition.removed().to_vec());
        let mut room = MAX_LETTERS;
        let mut bytes = 0;
        'all: for mut rest in partition.dead_letters() {
            let copies = partition.config().copies_dead_letters && (may_read || rest.cause != Cause::Expired);
            while !rest.offsets.is_empty() {
                let (end, batch) = match copies.then(|| partition.look_up(log, rest.offsets.start)) {
                    None => (Offset::MAX, None),
                    Some(Ok((Lookup::Batch(batch), end))) => (end, Some(batch)),
                    Some(Ok((_, end))) => (end, None),
                    Some(Err(_)) => break 'all,
                };
                let codec = batch.as_ref().map(|batch| batch.batch.header.compression());
                if codec.is_some_and(|codec| *outbox.compression.get_or_insert(codec) != codec) {
                    break 'all;
                }
                let offsets = rest.offsets.start..rest.offsets.end.min(end).min(rest.offsets.start + room);
                (room, rest.offsets.start) = (room - (offsets.end - offsets.start), offsets.end);
                bytes += batch.as_ref().map_or(0, |batch| batch.memory_bytes());
                outbox.records.push((DeadLetters { offsets, ..rest.clone() }, batch));
                if room == 0 || bytes >= BATCH_BYTES {
                    break 'all;
                }
            }
        }
        (!outbox.records.is_empty() || !outbox.removed.is_empty()).then_some(outbox)
    }

    /// Builds one batch from the first letters.
    pub fn build(self, source: Source<'_>) -> Result<Letters, BatchError> {
        let compression = self.compression.unwrap_or(Compression::None);
        let mut builder =
            RecordBatchBuilder::new(BuilderOptions { compression, ..BuilderOptions::default() });
        let mut letters = Letters { removed: self.removed, ..Letters::default() };
        let mut bytes = 0;
        for Removed { offsets, jobs } in &letters.removed {
            let mut context = context(source, offsets.start, 0, Cause::Removed);
            context.push((RANGE_LAST_OFFSET_HEADER, (offsets.end - 1).to_string()));
            context.push((RANGE_COUNT_HEADER, jobs.to_string()));
            bytes += append(&mut builder, source.now, &context, None)?;
        }
        for (range, batch) in self.records {
            let records = batch.and_then(|batch| Some((batch.records()?, batch)));
            let located = records.iter().flat_map(|(records, batch)| batch.located(records));
            let (mut records, mut next) =
                (located.skip_while(|it| it.0 < range.offsets.start).peekable(), range.offsets.start);
            while next < range.offsets.end && bytes < BATCH_BYTES.min(source.max_record_bytes).max(1) {
                let mut record = records.next_if(|it| it.0 == next).map(|it| it.1);
                letters.oversized += usize::from(
                    record.take_if(|record| !fits(record, compression, source.max_record_bytes)).is_some(),
                );
                let mut context = context(source, next, range.delivery_count, range.cause);
                context.extend(range.reason.iter().map(|reason| (REASON_HEADER, reason.to_string())));
                bytes += append(&mut builder, source.now, &context, record)?;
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

/// As for a producer, the limit applies after compression.
fn fits(record: &RecordRef<'_>, compression: Compression, max_bytes: usize) -> bool {
    record.encoded.len() <= max_bytes
        || compression != Compression::None
            && compression.compress(record.encoded, None, 0).is_ok_and(|packed| packed.len() <= max_bytes)
}

/// The headers of a letter, without their prefix.
fn context(
    source: Source<'_>,
    offset: Offset,
    delivery_count: i16,
    cause: Cause,
) -> Vec<(&'static str, String)> {
    let message = match cause {
        Cause::Rejected => "Offset rejected by client.",
        Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        Cause::Expired => EXPIRED,
        Cause::Removed => "Offset removed before it was finished.",
    };
    vec![
        ("topic", source.topic.to_owned()),
        ("partition", source.key.id.partition.to_string()),
        ("offset", offset.to_string()),
        ("group", source.key.group.to_string()),
        ("delivery.count", delivery_count.to_string()),
        ("message", message.to_owned()),
    ]
}

/// Returns the approximate size of the letter.
fn append(
    builder: &mut RecordBatchBuilder,
    now: TimestampMs,
    context: &[(&str, String)],
    record: Option<RecordRef<'_>>,
) -> Result<usize, BatchError> {
    let context: Vec<_> = context.iter().map(|(name, value)| (format!("{PREFIX}{name}"), value)).collect();
    let own: Vec<_> = record
        .iter()
        .flat_map(RecordRef::headers)
        .map(|(key, value)| (String::from_utf8_lossy(key), value))
        .collect();
    let kept = own.iter().filter(|(key, _)| !key.starts_with(PREFIX)).map(|(key, value)| (&**key, *value));
    let headers: Vec<_> =
        kept.chain(context.iter().map(|(key, value)| (&**key, Some(value.as_bytes())))).collect();
    builder.append(now, record.and_then(|it| it.key), record.and_then(|it| it.value), &headers)?;
    Ok(record.map_or(0, |it| it.encoded.len())
        + context.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>())
}
