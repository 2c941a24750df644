//! Validation of produced batches (Kafka's `LogValidator`).
//!
//! [`for_produce`] decodes every record, as Kafka does, and corrects a wrong `max_timestamp`.
//! [`for_trusted_produce`] skips decompression if the header is plausible, and a [`Sampler`] chooses between
//! the two. Offsets, leader epoch and append time are assigned later by [`crate::patch`].

mod error;
mod records;
mod sampler;
#[cfg(test)]
mod tests;

pub use error::{MAX_RECORD_ERRORS, ProduceError, RecordError};
pub use sampler::Sampler;

/// A `max_timestamp` further than this from the broker's clock is verified against the records.
const PLAUSIBLE_SKEW_MS: u64 = 60_000;

use crate::batch::RecordBatch;
use crate::compression::Compression;
use crate::error::BatchError;
use crate::header::{BatchHeader, HEADER_BYTES, TimestampType};
use crate::patch;
use bytes::{Bytes, BytesMut};
use ottla_types::TimestampMs;

/// The codec in which a topic stores its records (`compression.type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TargetCompression {
    /// Batches keep the producer's codec.
    #[default]
    Producer,
    /// Batches in any other codec are recompressed. A different level alone does not cause that.
    Codec {
        codec: Compression,
        /// `compression.<codec>.level`, or `None` for the codec's default.
        level: Option<i32>,
    },
}

/// The topic configuration against which a produced batch is validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProduceRules {
    /// `max.message.bytes`, applied to the batch both before and after recompression.
    pub max_message_bytes: usize,
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`, or `i64::MAX` for no limit.
    pub before_max_ms: i64,
    /// `message.timestamp.after.max.ms`, or `i64::MAX` for no limit.
    pub after_max_ms: i64,
    pub compression: TargetCompression,
    /// True if `cleanup.policy` includes `compact`, which requires a key on every record.
    pub compacted: bool,
    /// The memory limit for decompressing one batch.
    pub max_decompressed_bytes: usize,
    pub now: TimestampMs,
}

impl ProduceRules {
    /// Kafka's topic defaults, with a decompression limit of 64 MiB.
    #[must_use]
    pub const fn defaults(now: TimestampMs) -> Self {
        Self {
            max_message_bytes: 1_048_588,
            timestamp_type: TimestampType::CreateTime,
            before_max_ms: i64::MAX,
            after_max_ms: 3_600_000,
            compression: TargetCompression::Producer,
            compacted: false,
            max_decompressed_bytes: 64 << 20,
            now,
        }
    }

    fn timestamp_is_in_bounds(&self, timestamp: TimestampMs) -> bool {
        let age = i128::from(self.now) - i128::from(timestamp);
        age <= self.before_max_ms.into() && -age <= self.after_max_ms.into()
    }

    /// The target codec and level, if the batch must be recompressed.
    fn recompress_to(&self, header: &BatchHeader) -> Option<(Compression, Option<i32>)> {
        match self.compression {
            TargetCompression::Codec { codec, level } if codec != header.compression() => {
                Some((codec, level))
            }
            _ => None,
        }
    }
}

/// A batch that has passed validation or was built by the broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Validated {
    batch: RecordBatch,
    rewritten: bool,
    /// The size of the records that were decoded to validate it.
    decoded_bytes: usize,
}

impl Validated {
    /// Skips validation for a batch that the broker built, such as a marker or coordinator records.
    #[must_use]
    pub const fn internal(batch: RecordBatch) -> Self {
        Self { batch, rewritten: false, decoded_bytes: 0 }
    }

    #[must_use]
    pub const fn batch(&self) -> &RecordBatch {
        &self.batch
    }

    /// True if validation changed the producer's bytes, which counts as a message conversion.
    #[must_use]
    pub const fn was_rewritten(&self) -> bool {
        self.rewritten
    }

    #[must_use]
    pub fn into_batch(self) -> RecordBatch {
        self.batch
    }
}

/// Extracts the single batch that a produce request may carry per partition. A partial batch after it is
/// ignored, as in Kafka.
pub fn sole_batch(records: &Bytes) -> Result<RecordBatch, ProduceError> {
    let batch = match RecordBatch::new(records) {
        Ok(batch) => batch,
        Err(BatchError::Truncated { .. }) => return Err(ProduceError::NoBatch),
        Err(error) => return Err(error.into()),
    };
    let rest = &records[batch.bytes.len()..];
    let truncated = rest.len() < HEADER_BYTES
        || BatchHeader::parse(rest).is_ok_and(|following| following.total_bytes() > rest.len());
    if truncated { Ok(batch) } else { Err(ProduceError::SeveralBatches) }
}

/// Validates a produced batch and recompresses it if the topic requires. The caller must check that the
/// request version allows the codec (zstd needs version 7).
pub fn for_produce(batch: &RecordBatch, rules: &ProduceRules) -> Result<Validated, ProduceError> {
    check_header(batch, rules)?;
    check_timestamp_type(&batch.header, rules)?;
    batch.header.compression().check_framing(batch.body())?;
    records::check(batch, rules)
}

/// Like [`for_produce`], but accepts a compressed batch on its header, CRC and framing alone if these are
/// plausible and the topic has no per-record requirements.
pub fn for_trusted_produce(batch: &RecordBatch, rules: &ProduceRules) -> Result<Validated, ProduceError> {
    let header = &batch.header;
    let needs_records =
        header.compression() == Compression::None || rules.compacted || rules.recompress_to(header).is_some();
    let has_plausible_time = rules.timestamp_type == TimestampType::LogAppendTime
        || (rules.before_max_ms == i64::MAX
            && (0..=header.max_timestamp).contains(&header.base_timestamp)
            && header.max_timestamp.abs_diff(rules.now) <= PLAUSIBLE_SKEW_MS
            && rules.timestamp_is_in_bounds(header.max_timestamp));
    // Offset deltas are distinct, so a real batch rarely compresses to less than a byte per record.
    let has_plausible_count =
        usize::try_from(header.record_count).is_ok_and(|count| count <= batch.body().len());
    if needs_records
        || !has_plausible_time
        || !has_plausible_count
        || header.timestamp_type() != TimestampType::CreateTime
    {
        return for_produce(batch, rules);
    }
    check_header(batch, rules)?;
    header.compression().check_framing(batch.body())?;
    Ok(Validated::internal(batch.clone()))
}

const NO_TIMESTAMP: TimestampMs = -1;

/// The checks run in Kafka's order, because the first failure determines the error code.
fn check_header(batch: &RecordBatch, rules: &ProduceRules) -> Result<(), ProduceError> {
    let header = &batch.header;
    if header.base_offset != 0 {
        return Err(ProduceError::BaseOffset { base_offset: header.base_offset });
    }
    check_size(batch.bytes.len(), rules)?;
    batch.verify_crc()?;
    let offsets = i64::from(header.last_offset_delta) + 1;
    if offsets <= 0 || header.record_count <= 0 || offsets != i64::from(header.record_count) {
        return Err(ProduceError::Count {
            last_offset_delta: header.last_offset_delta,
            record_count: header.record_count,
        });
    }
    if header.is_control() {
        return Err(ProduceError::Control);
    }
    if header.has_producer() && header.base_sequence < 0 {
        return Err(ProduceError::Sequence {
            producer_id: header.producer_id,
            base_sequence: header.base_sequence,
        });
    }
    Ok(())
}

fn check_size(batch_bytes: usize, rules: &ProduceRules) -> Result<(), ProduceError> {
    if batch_bytes > rules.max_message_bytes {
        return Err(ProduceError::TooLarge { batch_bytes, max_message_bytes: rules.max_message_bytes });
    }
    Ok(())
}

/// Producers must not set `LogAppendTime`. Kafka tolerates and clears the flag on a `CreateTime` topic if the
/// batch has a timestamp.
fn check_timestamp_type(header: &BatchHeader, rules: &ProduceRules) -> Result<(), ProduceError> {
    let tolerated = rules.timestamp_type == TimestampType::CreateTime && header.max_timestamp != NO_TIMESTAMP;
    if header.timestamp_type() == TimestampType::CreateTime || tolerated {
        return Ok(());
    }
    let errors = (0..header.record_count.min(MAX_RECORD_ERRORS as i32))
        .map(|index| RecordError {
            index,
            message: "the producer must not set the timestamp type LogAppendTime".into(),
        })
        .collect();
    Err(ProduceError::Timestamps { errors })
}

/// Assembles a batch, recomputing its length and CRC.
fn with_header(mut header: BatchHeader, body: &[u8]) -> RecordBatch {
    header.batch_length = (HEADER_BYTES - crate::header::LOG_OVERHEAD_BYTES + body.len()) as i32;
    let head = patch::seal(header, body);
    let mut bytes = BytesMut::with_capacity(head.len() + body.len());
    bytes.extend_from_slice(&head);
    bytes.extend_from_slice(body);
    header.crc = u32::from_be_bytes([head[17], head[18], head[19], head[20]]);
    RecordBatch { header, bytes: bytes.freeze() }
}
