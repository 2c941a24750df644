//! The reader task: reads response frames and completes the matching requests.

use super::in_flight::InFlight;
use crate::{Reservation, ResponseMemory};
use bytes::{BufMut, Bytes, BytesMut};
use ottla_protocol::frame::{self, FrameError, LENGTH_BYTES};
use ottla_runtime::{ReadHalf, clock};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::AsyncReadExt;

/// Larger responses are read into a reusable buffer.
const LARGE_RESPONSE_BYTES: usize = 64 << 10;
/// The reusable buffer is freed after this long without a large response.
const BUFFER_IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The buffer grows in steps as bytes arrive, so that a bogus length cannot exhaust memory.
const GROWTH_STEP_BYTES: usize = 1 << 20;
/// A broker's executor has no budget that would interrupt the decryption of a large response.
const YIELD_AFTER_BYTES: usize = 512 << 10;

/// The reusable buffer of a connection.
#[derive(Default)]
pub(super) struct Buffer {
    bytes: BytesMut,
    memory: Option<Arc<dyn ResponseMemory>>,
    /// Covers the allocation of `bytes`, and is shared with the responses in it.
    reservation: Option<Reservation>,
    used_at: Option<Instant>,
}

struct ReservedResponse {
    bytes: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReservedResponse {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Buffer {
    pub(super) fn new(memory: Option<Arc<dyn ResponseMemory>>) -> Self {
        Self { memory, ..Self::default() }
    }

    fn is_allocated(&self) -> bool {
        self.bytes.capacity() > 0 || self.reservation.is_some()
    }

    fn free(&mut self) {
        self.bytes = BytesMut::new();
        self.reservation = None;
    }

    pub(super) fn free_if_short(&mut self) {
        if self.reservation.is_some() && self.memory.as_ref().is_some_and(|memory| memory.is_short()) {
            self.free();
        }
    }

    async fn prepare(&mut self, length: usize) {
        // Reclaiming the whole length up front avoids growing in steps.
        if !self.bytes.try_reclaim(length)
            && let Some(memory) = self.memory.clone()
        {
            self.free();
            let capacity = length.next_multiple_of(LARGE_RESPONSE_BYTES);
            self.reservation = Some(memory.reserve(capacity).await);
            self.bytes = BytesMut::with_capacity(capacity);
        }
    }

    fn take_response(&mut self) -> Bytes {
        self.used_at = Some(clock::recent());
        let bytes = self.bytes.split().freeze();
        match self.reservation.clone() {
            Some(reservation) => Bytes::from_owner(ReservedResponse { bytes, _reservation: reservation }),
            None => bytes,
        }
    }
}

pub(super) async fn read(
    mut half: ReadHalf,
    in_flight: Arc<InFlight>,
    max_bytes: usize,
    memory: Option<Arc<dyn ResponseMemory>>,
) {
    let mut buffer = Buffer::new(memory);
    let reason = loop {
        match read_frame(&mut half, &mut buffer, max_bytes).await {
            Ok(Some(response)) => {
                if !in_flight.complete(response) {
                    break Some("received a response with an unknown correlation id".to_owned());
                }
            }
            Ok(None) => break None,
            Err(reason) => break Some(reason),
        }
    };
    in_flight.close(&in_flight.closed_error(reason));
}

/// Reads the next response, or `None` at the end of the stream. `buffer` is reused once the previous large
/// response has been dropped. Small responses get their own allocation, so that holding one does not pin it.
async fn read_frame(
    half: &mut ReadHalf,
    buffer: &mut Buffer,
    max_bytes: usize,
) -> Result<Option<Bytes>, String> {
    buffer.free_if_short();
    let mut prefix = [0u8; LENGTH_BYTES];
    let mut reading = std::pin::pin!(half.read_exact(&mut prefix));
    let read = tokio::select! {
        biased;
        read = &mut reading => read,
        () = tokio::time::sleep(BUFFER_IDLE_TIMEOUT), if buffer.is_allocated() => {
            buffer.free();
            reading.await
        }
    };
    match read {
        Ok(_) => {}
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error.to_string()),
    }
    read_body(half, buffer, prefix, max_bytes).await.map(Some)
}

/// Reads the response whose length is in `prefix`.
pub(super) async fn read_body(
    half: &mut ReadHalf,
    buffer: &mut Buffer,
    prefix: [u8; LENGTH_BYTES],
    max_bytes: usize,
) -> Result<Bytes, String> {
    let length = frame::length(prefix, max_bytes).map_err(|error| match error {
        // The error's own text names the broker's setting for requests.
        FrameError::TooLarge { claimed_bytes, max_bytes } => {
            format!("a response of {claimed_bytes} bytes is above the limit of {max_bytes} that the receiver has memory for")
        }
        FrameError::Negative(_) => error.to_string(),
    })?;
    if length <= LARGE_RESPONSE_BYTES {
        if buffer.used_at.take_if(|used_at| clock::recent() >= *used_at + BUFFER_IDLE_TIMEOUT).is_some() {
            buffer.free();
        }
        let mut own = BytesMut::with_capacity(length);
        fill(half, &mut own, length).await?;
        return Ok(own.freeze());
    }
    buffer.prepare(length).await;
    fill(half, &mut buffer.bytes, length).await?;
    Ok(buffer.take_response())
}

async fn fill(half: &mut ReadHalf, body: &mut BytesMut, length: usize) -> Result<(), String> {
    let mut yield_at = YIELD_AFTER_BYTES;
    while body.len() < length {
        if body.len() >= yield_at {
            yield_at = body.len() + YIELD_AFTER_BYTES;
            tokio::task::yield_now().await;
        }
        let missing = length - body.len();
        body.reserve(missing.min(GROWTH_STEP_BYTES));
        let read =
            half.read_buf(&mut (&mut *body).limit(missing)).await.map_err(|error| error.to_string())?;
        if read == 0 {
            return Err("the connection ended in the middle of a response".to_owned());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests panic on unexpected errors")]

    use super::*;
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};

    async fn pair() -> (TcpStream, ReadHalf) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let reading = ottla_runtime::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (listener.accept().await.unwrap().0, reading.into_split().0)
    }

    async fn response(to: &mut TcpStream, half: &mut ReadHalf, buffer: &mut Buffer, bytes: usize) -> Bytes {
        let mut frame = u32::try_from(bytes).unwrap().to_be_bytes().to_vec();
        frame.resize(LENGTH_BYTES + bytes, 7);
        let (written, read) = tokio::join!(to.write_all(&frame), read_frame(half, buffer, 1 << 24));
        written.unwrap();
        let read = read.unwrap().unwrap();
        assert_eq!(read, frame[LENGTH_BYTES..]);
        read
    }

    #[tokio::test]
    async fn the_buffer_is_reused_once_the_previous_response_is_dropped() {
        let ((mut to, mut half), mut buffer) = (pair().await, Buffer::default());
        let first = response(&mut to, &mut half, &mut buffer, 3 << 20).await;
        let address = first.as_ptr();
        drop(first);
        let second = response(&mut to, &mut half, &mut buffer, 2 << 20).await;
        assert_eq!(second.as_ptr(), address);
        let third = response(&mut to, &mut half, &mut buffer, 3 << 20).await;
        assert_ne!(third.as_ptr(), second.as_ptr());
    }

    #[tokio::test]
    async fn a_small_response_does_not_pin_the_buffer() {
        let ((mut to, mut half), mut buffer) = (pair().await, Buffer::default());
        drop(response(&mut to, &mut half, &mut buffer, 3 << 20).await);
        let kept = buffer.bytes.capacity();
        let _small = response(&mut to, &mut half, &mut buffer, 100).await;
        assert_eq!(buffer.bytes.capacity(), kept);
        assert!(buffer.bytes.try_reclaim(3 << 20));
        buffer.used_at = Some(Instant::now() - BUFFER_IDLE_TIMEOUT);
        response(&mut to, &mut half, &mut buffer, 100).await;
        assert!(!buffer.is_allocated());
    }
}
