//! Errors from validating a produced batch.

use crate::compression::CompressionError;
use crate::error::BatchError;
use ottla_types::{ErrorCode, Offset};

/// The maximum number of invalid records reported per batch.
pub const MAX_RECORD_ERRORS: usize = 100;

/// An entry of `RecordErrors` in the produce response (KIP-467).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordError {
    /// The zero-based position of the record in its batch.
    pub index: i32,
    pub message: String,
}

/// The reason why an entire produced batch was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProduceError {
    #[error("a produce request must have one record batch for each partition, but has none")]
    NoBatch,
    #[error("a produce request must have one record batch for each partition, but has several")]
    SeveralBatches,
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("the base offset of a produced batch must be 0, not {base_offset}")]
    BaseOffset { base_offset: Offset },
    #[error("the batch has {batch_bytes} bytes, max.message.bytes is {max_message_bytes}")]
    TooLarge { batch_bytes: usize, max_message_bytes: usize },
    #[error("a batch with last offset delta {last_offset_delta} cannot have {record_count} records")]
    Count { last_offset_delta: i32, record_count: i32 },
    #[error("clients may not write control records")]
    Control,
    #[error("base sequence {base_sequence} of producer {producer_id} is invalid")]
    Sequence { producer_id: i64, base_sequence: i32 },
    /// At least one timestamp is out of range or of the wrong type. `errors` may also list other defects.
    #[error("one or more records have been rejected due to invalid timestamp")]
    Timestamps { errors: Vec<RecordError> },
    /// Records for a compacted topic lack a key, or a header for share groups is invalid.
    #[error(
        "one or more records have been rejected, the first at index {}",
        errors.first().map(|first| format!("{}: {}", first.index, first.message)).unwrap_or_default()
    )]
    Records { errors: Vec<RecordError> },
}

impl ProduceError {
    /// The Kafka error code for the producer. An old message format is `INVALID_RECORD` here because all
    /// supported Produce versions (3 and later) require v2.
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::Batch(BatchError::OldFormat { .. }) => ErrorCode::InvalidRecord,
            Self::Batch(error) => error.code(),
            Self::TooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::Timestamps { .. } => ErrorCode::InvalidTimestamp,
            Self::NoBatch
            | Self::SeveralBatches
            | Self::BaseOffset { .. }
            | Self::Count { .. }
            | Self::Control
            | Self::Sequence { .. }
            | Self::Records { .. } => ErrorCode::InvalidRecord,
        }
    }

    #[must_use]
    pub fn record_errors(&self) -> &[RecordError] {
        match self {
            Self::Timestamps { errors } | Self::Records { errors } => errors,
            _ => &[],
        }
    }
}

impl From<CompressionError> for ProduceError {
    fn from(error: CompressionError) -> Self {
        Self::Batch(error.into())
    }
}
