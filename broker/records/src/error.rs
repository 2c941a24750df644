//! Errors from decoding or building a batch.

use crate::compression::CompressionError;
use ottla_types::ErrorCode;

/// A batch is malformed or uses an unsupported format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    #[error("batch needs {needed} bytes, only {available} are available")]
    Truncated { needed: usize, available: usize },
    #[error("batch length {batch_length} is invalid")]
    InvalidLength { batch_length: i32 },
    /// A v0 or v1 message set, written by clients older than Kafka 0.11.
    #[error("message format v{magic} is not supported, only v2 is")]
    OldFormat { magic: i8 },
    #[error("unknown message format {magic}")]
    UnknownMagic { magic: i8 },
    #[error("unknown compression codec {id}")]
    UnknownCompression { id: u8 },
    #[error("CRC is {computed:#010x}, but the batch header has {stored:#010x}")]
    CrcMismatch { stored: u32, computed: u32 },
    /// A record is malformed or contradicts the batch header. `index` counts from 0.
    #[error("invalid record at index {index}: {reason}")]
    InvalidRecord { index: i32, reason: &'static str },
    #[error(transparent)]
    Compression(#[from] CompressionError),
}

impl BatchError {
    /// The Kafka error code to return to a client.
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::Truncated { .. }
            | Self::InvalidLength { .. }
            | Self::UnknownMagic { .. }
            | Self::CrcMismatch { .. } => ErrorCode::CorruptMessage,
            Self::OldFormat { .. } => ErrorCode::UnsupportedForMessageFormat,
            Self::UnknownCompression { .. } => ErrorCode::UnsupportedCompressionType,
            Self::InvalidRecord { .. } => ErrorCode::InvalidRecord,
            Self::Compression(error) => error.code(),
        }
    }
}
