//! Snappy in snappy-java's framing: a 16-byte header, then blocks with big-endian length prefixes. The single
//! unframed block that librdkafka writes is also accepted.

use super::DecodeError;
use std::io;

/// The magic number, the format version and the minimum compatible version.
const STREAM_HEADER: [u8; 16] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
const MAGIC_BYTES: usize = 8;
/// The uncompressed size of a block.
const BLOCK_BYTES: usize = 32 * 1024;
/// The format expands 3 bytes to at most 64, so a block that declares a higher ratio is corrupt.
const MAX_GROWTH: usize = 22;

pub(super) fn compress(bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.extend_from_slice(&STREAM_HEADER);
    let mut encoder = snap::raw::Encoder::new();
    for block in bytes.chunks(BLOCK_BYTES) {
        let start = out.len();
        out.resize(start + 4 + snap::raw::max_compress_len(block.len()), 0);
        let length = encoder.compress(block, &mut out[start + 4..])?;
        out[start..start + 4].copy_from_slice(&(length as u32).to_be_bytes());
        out.truncate(start + 4 + length);
    }
    Ok(())
}

pub(super) fn decompress(bytes: &[u8], max_bytes: usize) -> Result<Vec<u8>, DecodeError> {
    let mut out = Vec::new();
    if bytes.get(..MAGIC_BYTES) != Some(&STREAM_HEADER[..MAGIC_BYTES]) {
        append_block(bytes, max_bytes, &mut out)?;
        return Ok(out);
    }
    let truncated = || DecodeError::Corrupt("the stream is truncated".into());
    let mut rest = bytes.get(STREAM_HEADER.len()..).ok_or_else(truncated)?;
    while !rest.is_empty() {
        if rest.starts_with(&STREAM_HEADER[..MAGIC_BYTES]) {
            // Streams may be concatenated. The magic number is too large to be a block length.
            rest = rest.get(STREAM_HEADER.len()..).ok_or_else(truncated)?;
            continue;
        }
        let (&length, after) = rest.split_first_chunk::<4>().ok_or_else(truncated)?;
        let (block, after) =
            after.split_at_checked(u32::from_be_bytes(length) as usize).ok_or_else(truncated)?;
        append_block(block, max_bytes, &mut out)?;
        rest = after;
    }
    Ok(out)
}

fn append_block(block: &[u8], max_bytes: usize, out: &mut Vec<u8>) -> Result<(), DecodeError> {
    let corrupt = |error: snap::Error| DecodeError::Corrupt(error.to_string());
    let length = snap::raw::decompress_len(block).map_err(corrupt)?;
    if length > block.len().saturating_mul(MAX_GROWTH) {
        return Err(DecodeError::Corrupt("a block declares an impossible length".into()));
    }
    let start = out.len();
    if length > max_bytes - start {
        return Err(DecodeError::TooLarge);
    }
    out.resize(start + length, 0);
    snap::raw::Decoder::new().decompress(block, &mut out[start..]).map_err(corrupt)?;
    Ok(())
}
