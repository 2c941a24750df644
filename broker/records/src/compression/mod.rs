//! The compression codecs of record batches. Decompressed output is always bounded by the caller's limit.

mod gzip;
mod lz4;
mod snappy;
mod zstd;

use ottla_types::ErrorCode;
use std::io::{self, Read};

/// The compression codec of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Compression {
    #[default]
    None,
    Gzip,
    /// Snappy in the framing of snappy-java ("xerial").
    Snappy,
    /// The LZ4 frame format, independent blocks of 64 KiB.
    Lz4,
    Zstd,
}

/// A codec failed or exceeded the output limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CompressionError {
    #[error("records decompress to more than {max_bytes} bytes")]
    TooLarge { max_bytes: usize },
    #[error("{codec} cannot decompress the records: {reason}")]
    Corrupt { codec: &'static str, reason: String },
    #[error("{codec} cannot compress the records: {reason}")]
    Failed { codec: &'static str, reason: String },
}

impl CompressionError {
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::TooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::Corrupt { .. } => ErrorCode::InvalidRecord,
            Self::Failed { .. } => ErrorCode::UnknownServerError,
        }
    }
}

impl Compression {
    /// All codecs, indexed by id.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    #[must_use]
    pub const fn from_id(id: u8) -> Option<Self> {
        match id {
            0 => Some(Self::None),
            1 => Some(Self::Gzip),
            2 => Some(Self::Snappy),
            3 => Some(Self::Lz4),
            4 => Some(Self::Zstd),
            _ => None,
        }
    }

    /// The codec's id in the batch attributes.
    #[must_use]
    pub const fn id(self) -> u8 {
        self as u8
    }

    /// Parses a value of `compression.type`. Returns `None` for `producer`, which is not a codec.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "none" | "uncompressed" => Some(Self::None),
            _ => Self::ALL.into_iter().find(|codec| codec.name() == name),
        }
    }

    /// The name used in configuration and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Returns `reserve` zero bytes followed by the compressed `bytes`. `level` is clamped to the codec's
    /// range and defaults to Kafka's (gzip 6, zstd 3, lz4 9); Snappy ignores it. Fails only if the codec runs
    /// out of memory.
    pub fn compress(
        self,
        bytes: &[u8],
        level: Option<i32>,
        reserve: usize,
    ) -> Result<Vec<u8>, CompressionError> {
        let mut out = Vec::with_capacity(reserve + bytes.len() / 2 + 64);
        out.resize(reserve, 0);
        let done = match self {
            Self::None => {
                out.extend_from_slice(bytes);
                Ok(())
            }
            Self::Gzip => gzip::compress(bytes, level, &mut out),
            Self::Snappy => snappy::compress(bytes, &mut out),
            Self::Lz4 => lz4::compress(bytes, level, &mut out),
            Self::Zstd => zstd::compress(bytes, level, &mut out),
        };
        done.map_err(|error| CompressionError::Failed { codec: self.name(), reason: error.to_string() })?;
        Ok(out)
    }

    /// Checks, without decompressing, that `bytes` start with framing that Kafka's Java client accepts.
    pub(crate) fn check_framing(self, bytes: &[u8]) -> Result<(), CompressionError> {
        const LZ4_INDEPENDENT_BLOCKS: u8 = 0x20;
        let reason = match (self, bytes) {
            (Self::Lz4, [0x04, 0x22, 0x4d, 0x18, flags, ..]) if flags & LZ4_INDEPENDENT_BLOCKS == 0 => {
                "linked blocks are not supported"
            }
            (Self::None | Self::Snappy, _)
            | (Self::Gzip, [0x1f, 0x8b, 8, ..])
            | (Self::Lz4, [0x04, 0x22, 0x4d, 0x18, ..])
            | (Self::Zstd, [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..]) => {
                return Ok(());
            }
            _ => "the codec's magic number is missing",
        };
        Err(CompressionError::Corrupt { codec: self.name(), reason: reason.to_owned() })
    }

    /// Decompresses `bytes`, failing if the output would exceed `max_bytes`.
    pub fn decompress(self, bytes: &[u8], max_bytes: usize) -> Result<Vec<u8>, CompressionError> {
        let done = match self {
            Self::None => read_bounded(bytes, max_bytes),
            Self::Gzip => gzip::decompress(bytes, max_bytes),
            Self::Snappy => snappy::decompress(bytes, max_bytes),
            Self::Lz4 => lz4::decompress(bytes, max_bytes),
            Self::Zstd => zstd::decompress(bytes, max_bytes),
        };
        done.map_err(|stop| match stop {
            DecodeError::TooLarge => CompressionError::TooLarge { max_bytes },
            DecodeError::Corrupt(reason) => CompressionError::Corrupt { codec: self.name(), reason },
        })
    }
}

enum DecodeError {
    TooLarge,
    Corrupt(String),
}

impl From<io::Error> for DecodeError {
    fn from(error: io::Error) -> Self {
        Self::Corrupt(error.to_string())
    }
}

/// Reads to the end, but stops one byte past `max_bytes`.
fn read_bounded(reader: impl Read, max_bytes: usize) -> Result<Vec<u8>, DecodeError> {
    let mut out = Vec::new();
    reader.take((max_bytes as u64).saturating_add(1)).read_to_end(&mut out)?;
    if out.len() > max_bytes { Err(DecodeError::TooLarge) } else { Ok(out) }
}
