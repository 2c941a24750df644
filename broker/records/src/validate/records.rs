//! Per-record validation, and the rewrites that it can require.

use super::{MAX_RECORD_ERRORS, NO_TIMESTAMP, ProduceError, ProduceRules, RecordError, Validated};
use super::{check_size, with_header};
use crate::batch::RecordBatch;
use crate::compression::Compression;
use crate::error::BatchError;
use crate::header::{BatchHeader, COMPRESSION_MASK, TIMESTAMP_TYPE_BIT, TimestampType};
use crate::record::{RecordRef, RecordRefs};
use ottla_types::TimestampMs;
use std::borrow::Cow;

/// Validates every record, and rewrites the batch if its header, offset deltas or codec must change.
pub(super) fn check(batch: &RecordBatch, rules: &ProduceRules) -> Result<Validated, ProduceError> {
    let codec = batch.header.compression();
    let records: Cow<'_, [u8]> = match codec {
        Compression::None => batch.body().into(),
        codec => codec.decompress(batch.body(), rules.max_decompressed_bytes)?.into(),
    };
    let decoded_bytes = records.len();
    let stats = scan_records(&records, &batch.header, rules)?;
    let renumbered =
        if stats.offsets_in_order { None } else { Some(renumber(&records, batch.header.record_count)?) };
    let target = rules.recompress_to(&batch.header);
    let header = corrected(&batch.header, &stats, target, rules);
    if renumbered.is_none() && target.is_none() {
        if header == batch.header {
            return Ok(Validated { batch: batch.clone(), rewritten: false, decoded_bytes });
        }
        return Ok(Validated { batch: with_header(header, batch.body()), rewritten: true, decoded_bytes });
    }
    let (codec, level) = target.unwrap_or((codec, None));
    let records = renumbered.as_deref().unwrap_or(&records);
    let body = match codec {
        Compression::None => Cow::Borrowed(records),
        codec => codec.compress(records, level, 0)?.into(),
    };
    let rewritten = with_header(header, &body);
    check_size(rewritten.bytes.len(), rules)?;
    Ok(Validated { batch: rewritten, rewritten: true, decoded_bytes })
}

/// Values computed from the records themselves, since the header is untrusted.
struct RecordStats {
    max_timestamp: TimestampMs,
    offsets_in_order: bool,
}

fn scan_records(
    records: &[u8],
    header: &BatchHeader,
    rules: &ProduceRules,
) -> Result<RecordStats, ProduceError> {
    let mut stats = RecordStats { max_timestamp: NO_TIMESTAMP, offsets_in_order: true };
    let mut errors = Vec::new();
    let mut has_invalid_timestamp = false;
    for (index, record) in (0i32..).zip(RecordRefs::new(records, header.record_count)) {
        let record = record?;
        let timestamp = record.timestamp(header);
        stats.max_timestamp = stats.max_timestamp.max(timestamp);
        stats.offsets_in_order &= record.offset_delta == index;
        if !stats.offsets_in_order && header.compression() != Compression::None {
            // Kafka 4.3 also renumbers records only in uncompressed batches.
            return Err(
                BatchError::InvalidRecord { index, reason: "the offset deltas are not consecutive" }.into()
            );
        }
        let Some(violation) = violation(&record, timestamp, rules) else { continue };
        has_invalid_timestamp |= matches!(violation, Violation::Timestamp(_));
        if errors.len() < MAX_RECORD_ERRORS {
            errors.push(RecordError { index, message: violation.message(rules) });
        }
    }
    if errors.is_empty() {
        Ok(stats)
    } else if has_invalid_timestamp {
        Err(ProduceError::Timestamps { errors })
    } else {
        Err(ProduceError::Records { errors })
    }
}

enum Violation {
    NoKey,
    Timestamp(TimestampMs),
}

impl Violation {
    fn message(&self, rules: &ProduceRules) -> String {
        match self {
            Self::NoKey => "a compacted topic cannot accept a record without a key".into(),
            Self::Timestamp(timestamp) => format!(
                "timestamp {timestamp} is out of range: it must be within [{}, {}]",
                rules.now.saturating_sub(rules.before_max_ms),
                rules.now.saturating_add(rules.after_max_ms),
            ),
        }
    }
}

fn violation(record: &RecordRef<'_>, timestamp: TimestampMs, rules: &ProduceRules) -> Option<Violation> {
    if rules.compacted && record.key.is_none() {
        return Some(Violation::NoKey);
    }
    let stamped = rules.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP;
    (stamped && !rules.timestamp_is_in_bounds(timestamp)).then_some(Violation::Timestamp(timestamp))
}

fn corrected(
    header: &BatchHeader,
    stats: &RecordStats,
    target: Option<(Compression, Option<i32>)>,
    rules: &ProduceRules,
) -> BatchHeader {
    let mut header = *header;
    if rules.timestamp_type == TimestampType::CreateTime {
        header.attributes &= !TIMESTAMP_TYPE_BIT;
        header.max_timestamp = stats.max_timestamp;
    }
    if let Some((codec, _)) = target {
        header.attributes = (header.attributes & !COMPRESSION_MASK) | i16::from(codec.id());
    }
    header
}

/// Re-encodes the records with consecutive offset deltas.
fn renumber(records: &[u8], record_count: i32) -> Result<Vec<u8>, BatchError> {
    let mut out = Vec::with_capacity(records.len());
    for (index, record) in (0i32..).zip(RecordRefs::new(records, record_count)) {
        record?.write_at(index, &mut out);
    }
    Ok(out)
}
