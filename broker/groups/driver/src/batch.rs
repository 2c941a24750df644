//! Packs group records into record batches for `__consumer_offsets`.

use bytes::Bytes;
use ottla_groups_core::records::Record;
use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};
use ottla_types::{ErrorCode, ProducerIdAndEpoch, TimestampMs};

/// The target batch size for records that need not be appended atomically.
const BATCH_BYTES: usize = 512 << 10;

/// Builds one batch from a prefix of `records`, or from all of them if `atomic`, and returns it with their
/// number. With a `producer`, the batch is part of its transaction.
pub(super) fn build(
    records: &[Record],
    atomic: bool,
    producer: Option<ProducerIdAndEpoch>,
    max_bytes: usize,
    now: TimestampMs,
) -> Result<(RecordBatch, usize), ErrorCode> {
    let mut builder = RecordBatchBuilder::new(BuilderOptions {
        // As in Kafka, a coordinator's batches all have sequence 0, which the log does not check.
        producer: producer.map(|producer| (producer.id.0, producer.epoch.0, 0)),
        transactional: producer.is_some(),
        ..BuilderOptions::default()
    });
    let mut bytes = 0;
    let mut taken = 0;
    for record in records {
        let (key, value) = record.encode();
        bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        if bytes > max_bytes {
            // Every key repeats the group id, so that a small request can make a huge batch.
            return Err(ErrorCode::RecordListTooLarge);
        }
        builder.append(now, Some(&key), value.as_deref(), &[]).map_err(|error| error.code())?;
        taken += 1;
        if !atomic && bytes >= BATCH_BYTES {
            break;
        }
    }
    let batch = RecordBatch::new(&builder.build()).map_err(|error| error.code())?;
    Ok((batch, taken))
}
