//! Framing: a 4-byte big-endian length followed by that many bytes.
//!
//! The length is validated before any memory is reserved. As in Kafka, a length that is negative or exceeds
//! `socket.request.max.bytes` closes the connection.

use crate::header::RequestHeader;
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The size of the length prefix.
pub const LENGTH_BYTES: usize = 4;

/// An invalid length prefix. The stream cannot be resynchronized, so the connection must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("a frame claims a negative length ({0})")]
    Negative(i32),
    #[error("a frame of {claimed_bytes} bytes is above the limit of {max_bytes} (socket.request.max.bytes)")]
    TooLarge { claimed_bytes: usize, max_bytes: usize },
}

/// Decodes a length prefix and checks it against `max_bytes`.
pub fn length(prefix: [u8; LENGTH_BYTES], max_bytes: usize) -> Result<usize, FrameError> {
    let claimed = i32::from_be_bytes(prefix);
    let claimed_bytes = usize::try_from(claimed).map_err(|_| FrameError::Negative(claimed))?;
    if claimed_bytes > max_bytes {
        return Err(FrameError::TooLarge { claimed_bytes, max_bytes });
    }
    Ok(claimed_bytes)
}

/// Removes the first frame from `buffer` and returns it without the prefix, or `None` if it is incomplete.
pub fn take(buffer: &mut BytesMut, max_bytes: usize) -> Result<Option<Bytes>, FrameError> {
    let Some(prefix) = buffer.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
    let frame_bytes = length(*prefix, max_bytes)?;
    let whole = LENGTH_BYTES + frame_bytes;
    if buffer.len() < whole {
        return Ok(None);
    }
    buffer.advance(LENGTH_BYTES);
    Ok(Some(buffer.split_to(frame_bytes).freeze()))
}

/// Builds a request frame from `header` and the body that `put_body` appends, which is expected to take about
/// `body_bytes`. Fails with the error of `put_body`, or if the frame exceeds 2 GiB.
pub fn request(
    header: &RequestHeader,
    body_bytes: usize,
    put_body: impl FnOnce(&mut BytesMut) -> Result<(), String>,
) -> Result<Bytes, String> {
    let mut out = BytesMut::with_capacity(64 + body_bytes);
    out.put_i32(0);
    header.encode(&mut out);
    put_body(&mut out)?;
    let length = i32::try_from(out.len() - LENGTH_BYTES).map_err(|_| "the frame exceeds 2 GiB")?;
    out[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(out.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_bytes_are_frames_or_an_error(mut bytes: Vec<u8>) {
            bytes.splice(0..bytes.len().min(3), [0, 0, 0]);
            let mut buffer = BytesMut::from(&bytes[..]);
            while let Ok(Some(frame)) = take(&mut buffer, 100) {
                prop_assert!(frame.len() <= 100);
            }
        }
    }

    #[test]
    fn a_frame_is_returned_once_it_is_complete() {
        let mut buffer = BytesMut::from(&[0, 0, 0, 3, b'a', b'b'][..]);
        assert_eq!(take(&mut buffer, 10), Ok(None));
        buffer.extend_from_slice(b"cX");
        assert_eq!(take(&mut buffer, 10), Ok(Some(Bytes::from_static(b"abc"))));
        assert_eq!(&buffer[..], b"X");
    }

    #[test]
    fn impossible_lengths_are_rejected_before_the_bytes_arrive() {
        assert_eq!(length([0xff; 4], 10), Err(FrameError::Negative(-1)));
        let too_large = FrameError::TooLarge { claimed_bytes: 11, max_bytes: 10 };
        assert_eq!(length([0, 0, 0, 11], 10), Err(too_large));
        assert_eq!(length([0, 0, 0, 10], 10), Ok(10));
    }
}
