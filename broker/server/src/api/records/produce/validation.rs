//! Validates produced batches on the network thread, unless decompression is expensive.

use crate::api::Context;
use ottla_records::delivery::DeliveryRules;
use ottla_records::validate::{self, ProduceError, ProduceRules, Validated};
use ottla_records::{BatchError, Compression, CompressionError, RecordBatch};
use std::time::{Duration, Instant};

/// The largest decompressed batch that is validated on a network thread.
const INLINE_BYTES: usize = 2 << 20;
/// A request that has run this long decompresses its remaining batches off the network thread.
const INLINE_TIME: Duration = Duration::from_millis(20);

/// Validates `batch` for a request that has run since `started`; `None` if the broker is too busy to decompress it
/// now.
pub(super) fn check(
    context: &Context,
    batch: &RecordBatch,
    rules: &ProduceRules,
    delivery: DeliveryRules,
    started: Instant,
    now_ms: u64,
) -> Option<Result<Validated, ProduceError>> {
    let check = |is_thorough: bool, rules: &ProduceRules| {
        let validated =
            if is_thorough { validate::for_produce } else { validate::for_trusted_produce }(batch, rules)?;
        delivery.check(batch, rules.max_decompressed_bytes, rules.now).map(|()| validated)
    };
    if batch.header.compression() == Compression::None {
        return Some(check(true, rules));
    }
    let mut sampler = context.connection.sampler.lock();
    let is_due = sampler.is_due(now_ms) || context.broker.config.validates_all_batches;
    let inline_bytes = if ottla_runtime::clock::now() - started < INLINE_TIME { INLINE_BYTES } else { 0 };
    let inline =
        ProduceRules { max_decompressed_bytes: rules.max_decompressed_bytes.min(inline_bytes), ..*rules };
    let result = match check(is_due, &inline) {
        Err(ProduceError::Batch(BatchError::Compression(CompressionError::TooLarge { .. }))) => {
            context.broker.admission.decompress(|| check(is_due, rules))?
        }
        result => result,
    };
    sampler.record(&result);
    Some(result)
}
