//! The Zstandard codec. Concatenated frames are read as one stream.

use super::{DecodeError, read_bounded};
use std::io::{self, Write};

/// Kafka's default for `compression.zstd.level`.
const DEFAULT_LEVEL: i32 = 3;

pub(super) fn compress(bytes: &[u8], level: Option<i32>, out: &mut Vec<u8>) -> io::Result<()> {
    let range = ::zstd::compression_level_range();
    let level = level.unwrap_or(DEFAULT_LEVEL).clamp(*range.start(), *range.end());
    let mut encoder = ::zstd::stream::write::Encoder::new(out, level)?;
    encoder.set_pledged_src_size(Some(bytes.len() as u64))?;
    encoder.write_all(bytes)?;
    encoder.finish().map(drop)
}

/// A frame may request a window of up to 128 MiB, but only as much as it outputs becomes resident.
pub(super) fn decompress(bytes: &[u8], max_bytes: usize) -> Result<Vec<u8>, DecodeError> {
    read_bounded(::zstd::stream::read::Decoder::with_buffer(bytes)?, max_bytes)
}
