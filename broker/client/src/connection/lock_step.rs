//! The exchanges of a connection without tasks; see [`ClientOptions::is_lock_step`].

use super::Connection;
use super::reader::{self, Buffer};
use crate::{ClientError, ClientOptions};
use bytes::Bytes;
use ottla_protocol::ApiKey;
use ottla_protocol::frame::LENGTH_BYTES;
use ottla_protocol::header::decode_response_header;
use ottla_runtime::{Alarm, ReadHalf, WriteHalf, clock};
use std::future::poll_fn;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Mutex;

/// The buffer for requests keeps at most this size between exchanges.
const KEPT_REQUEST_BYTES: usize = 16 << 10;

pub(super) struct Socket {
    reading: ReadHalf,
    writing: WriteHalf,
    request: Vec<u8>,
    buffer: Buffer,
    max_response_bytes: usize,
    alarm: Alarm,
    /// Stays set if an exchange fails or is cancelled, after which the position in the stream is unknown.
    is_mid_exchange: bool,
}

impl std::fmt::Debug for Socket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Socket").finish_non_exhaustive()
    }
}

impl Socket {
    pub(super) fn new((reading, writing): (ReadHalf, WriteHalf), options: &ClientOptions) -> Self {
        Self {
            reading,
            writing,
            request: Vec::new(),
            buffer: Buffer::new(options.response_memory.clone()),
            max_response_bytes: options.max_response_bytes,
            alarm: Alarm::default(),
            is_mid_exchange: false,
        }
    }

    /// Sends `self.request`, and returns the next frame, or `None` after `timeout`.
    async fn round_trip(&mut self, timeout: Duration) -> Option<Result<Bytes, String>> {
        let deadline = clock::recent() + timeout;
        let exchange = async {
            let describe = |error: std::io::Error| error.to_string();
            self.writing.write_all(&self.request).await.map_err(describe)?;
            self.writing.flush().await.map_err(describe)?;
            self.request.clear();
            self.request.shrink_to(KEPT_REQUEST_BYTES);
            self.buffer.free_if_short();
            let mut prefix = [0; LENGTH_BYTES];
            self.reading.read_exact(&mut prefix).await.map_err(describe)?;
            reader::read_body(&mut self.reading, &mut self.buffer, prefix, self.max_response_bytes).await
        };
        tokio::select! {
            biased;
            frame = exchange => Some(frame),
            () = poll_fn(|cx| self.alarm.poll_until(deadline, cx)) => None,
        }
    }
}

impl Connection {
    pub(super) async fn exchange_in_step(
        &self,
        socket: &Mutex<Socket>,
        key: ApiKey,
        version: i16,
        body: &[u8],
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        let _session = self.current_session().await?;
        let mut socket = match socket.try_lock() {
            Ok(socket) => socket,
            Err(_) => socket.lock().await,
        };
        let fail = |error: ClientError| {
            self.in_flight.close(&error);
            error
        };
        let closed = |reason: &str| fail(self.in_flight.closed_error(Some(reason.to_owned())));
        if std::mem::replace(&mut socket.is_mid_exchange, true) {
            return Err(closed("an earlier request was cancelled"));
        }
        let header = self.header(key, version);
        socket.request.extend_from_slice(&[0; LENGTH_BYTES]);
        header.encode(&mut socket.request);
        socket.request.extend_from_slice(body);
        let length = i32::try_from(socket.request.len() - LENGTH_BYTES)
            .map_err(|_| closed("a request exceeds 2 GiB"))?;
        socket.request[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        let frame = match socket.round_trip(timeout).await {
            Some(frame) => frame.map_err(|reason| closed(&reason))?,
            None => return Err(fail(self.timed_out(key, timeout))),
        };
        let (id, body) = decode_response_header(frame, key, version)
            .map_err(|error| fail(self.in_flight.malformed(key, error)))?;
        if id != header.correlation_id {
            return Err(closed("received a response with an unknown correlation id"));
        }
        socket.is_mid_exchange = false;
        Ok(body)
    }
}
