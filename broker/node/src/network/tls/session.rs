//! Encrypts and decrypts one connection, through the unbuffered API of rustls.
//!
//! Records pass through buffers that belong to the thread and stay in its CPU cache. The session itself keeps
//! only remainders, so an idle one holds no buffer:
//! - the start of a record whose end has not arrived;
//! - plaintext beyond what the reader asked for, at most two records;
//! - ciphertext that the socket did not accept, from at most one write.

use std::cell::RefCell;
use std::io::{self, ErrorKind, IoSlice};
use std::mem::MaybeUninit;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use ottla_runtime::TcpStream;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    AppDataRecord, ConnectionState, EncodeError, EncodeTlsData, EncryptError, WriteTraffic,
};
use rustls::{CommonState, ServerConfig};
use tokio::io::ReadBuf;

/// The size of a full record on the wire, with the overhead of any supported cipher.
const RECORD_BYTES: usize = 16 * 1024 + 32;
/// The most ciphertext that one system call reads.
const READ_BYTES: usize = 256 * 1024;
/// The most plaintext that one call of [`Session::write`] may pass.
pub const WRITE_BYTES: usize = 128 * 1024;
/// Room for the record overhead of one write, and for a key update that precedes it.
const WRITE_OVERHEAD_BYTES: usize = 2048;
/// Bounds the fragments of an incomplete handshake message. Java limits such a message to 32 KiB.
const INCOMPLETE_BYTES_MAX: usize = 48 * 1024;

thread_local! {
    static RECEIVED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static ENCRYPTED: RefCell<Vec<u8>> = RefCell::new(vec![0; WRITE_BYTES + WRITE_OVERHEAD_BYTES]);
}

type State<'c, 'i> = ConnectionState<'c, 'i, ServerConnectionData>;

pub struct Session {
    connection: UnbufferedServerConnection,
    incomplete: Vec<u8>,
    unread: BytesMut,
    unsent: BytesMut,
    /// The peer has sent `close_notify`, closed the socket or violated the protocol.
    is_at_end: bool,
    /// After an error, rustls still refers to positions in discarded records, and must not be given others.
    has_failed: bool,
}

impl Session {
    pub(super) fn new(config: Arc<ServerConfig>) -> io::Result<Self> {
        Ok(Self {
            connection: UnbufferedServerConnection::new(config).map_err(io::Error::other)?,
            incomplete: Vec::new(),
            unread: BytesMut::new(),
            unsent: BytesMut::new(),
            is_at_end: false,
            has_failed: false,
        })
    }

    pub(super) fn state(&self) -> &CommonState {
        &self.connection
    }

    /// True if [`Session::read`] can return without the socket.
    pub(crate) fn is_readable(&self) -> bool {
        !self.unread.is_empty() || self.is_at_end
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    /// The bytes that were taken from the socket but not read yet, including record overhead.
    pub(crate) fn received_bytes(&self) -> usize {
        self.incomplete.len() + self.unread.len()
    }

    pub(crate) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub fn memory_bytes(&self) -> usize {
        self.received_bytes() + self.unsent.len()
    }

    /// Like [`TcpStream::try_read`]. An incomplete record yields `WouldBlock`.
    pub fn read(&mut self, socket: &TcpStream, buffer: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
        let mut buffer = ReadBuf::uninit(buffer);
        if self.is_readable() {
            let bytes = self.unread.len().min(buffer.remaining());
            buffer.put_slice(&self.unread[..bytes]);
            consume(&mut self.unread, bytes);
        } else {
            self.receive(socket, &mut buffer)?;
        }
        match buffer.filled().len() {
            0 if !self.is_at_end => Err(ErrorKind::WouldBlock.into()),
            bytes => Ok(bytes),
        }
    }

    /// Reads from the socket once, and processes all complete records.
    pub(super) fn receive(&mut self, socket: &TcpStream, plaintext: &mut ReadBuf<'_>) -> io::Result<()> {
        RECEIVED.with_borrow_mut(|records| {
            let wanted = (plaintext.remaining() + RECORD_BYTES).min(READ_BYTES);
            records.clear();
            records.reserve(self.incomplete.len() + wanted);
            records.extend_from_slice(&self.incomplete);
            let received = socket.try_read(&mut records.spare_capacity_mut()[..wanted])?;
            // SAFETY: `try_read` has initialised this many bytes from the start of the spare capacity.
            unsafe { records.set_len(self.incomplete.len() + received) };
            self.is_at_end |= received == 0;
            let processed = self.process(records, plaintext)?;
            self.incomplete = records[processed..].to_vec();
            if self.incomplete.len() > INCOMPLETE_BYTES_MAX {
                return Err(io::Error::other("a handshake message is too large"));
            }
            Ok(())
        })
    }

    /// Returns how many bytes of `records` are no longer needed.
    fn process(&mut self, records: &mut [u8], plaintext: &mut ReadBuf<'_>) -> io::Result<usize> {
        let mut processed = 0;
        loop {
            let status = self.connection.process_tls_records(&mut records[processed..]);
            processed += status.discard;
            match status.state {
                Ok(State::ReadTraffic(mut traffic)) => {
                    while let Some(record) = traffic.next_record() {
                        let AppDataRecord { discard, payload } = record.map_err(io::Error::other)?;
                        processed += discard;
                        let (wanted, rest) = payload.split_at(payload.len().min(plaintext.remaining()));
                        plaintext.put_slice(wanted);
                        self.unread.extend_from_slice(rest);
                    }
                }
                Ok(State::EncodeTlsData(message)) => enqueue(message, &mut self.unsent),
                Ok(State::TransmitTlsData(queued)) => queued.done(),
                Ok(State::PeerClosed) => self.is_at_end = true,
                Ok(_) => return Ok(processed),
                Err(error) => {
                    (self.has_failed, self.is_at_end) = (true, true);
                    self.enqueue_alert();
                    return Err(io::Error::other(error));
                }
            }
        }
    }

    fn enqueue_alert(&mut self) {
        // While it has output, rustls returns that without looking at its input.
        while self.connection.wants_write()
            && let Ok(State::EncodeTlsData(message)) = self.connection.process_tls_records(&mut []).state
        {
            enqueue(message, &mut self.unsent);
        }
    }

    /// Encrypts all of `plaintext`, and keeps what the socket does not accept for [`Session::flush`].
    pub fn write(&mut self, socket: &TcpStream, plaintext: &[u8]) -> io::Result<()> {
        self.send(socket, |traffic, records| traffic.encrypt(plaintext, records))
    }

    /// Sends `close_notify` or the alert for an error. Returns the bytes for which the socket has no room.
    pub fn close(&mut self, socket: &TcpStream) -> Vec<u8> {
        let _ = self.send(socket, |traffic, records| traffic.queue_close_notify(records));
        if self.has_unsent() {
            let _ = self.flush(socket);
        }
        self.unsent.to_vec()
    }

    fn send(
        &mut self,
        socket: &TcpStream,
        encrypt: impl FnOnce(
            &mut WriteTraffic<'_, ServerConnectionData>,
            &mut [u8],
        ) -> Result<usize, EncryptError>,
    ) -> io::Result<()> {
        if self.has_failed {
            return Err(ErrorKind::BrokenPipe.into());
        }
        // All complete records are processed already, so this call discards none and only yields the right to write.
        let status = self.connection.process_tls_records(&mut self.incomplete);
        let (0, Ok(State::WriteTraffic(mut traffic))) = (status.discard, status.state) else {
            return Err(ErrorKind::BrokenPipe.into());
        };
        ENCRYPTED.with_borrow_mut(|records| {
            let length = encrypt(&mut traffic, records).map_err(io::Error::other)?;
            let sent = if self.unsent.is_empty() { try_send(socket, &records[..length])? } else { 0 };
            self.unsent.extend_from_slice(&records[sent..length]);
            Ok(())
        })
    }

    /// Writes unsent ciphertext once.
    pub fn flush(&mut self, socket: &TcpStream) -> io::Result<()> {
        let sent = try_send(socket, &self.unsent)?;
        consume(&mut self.unsent, sent);
        Ok(())
    }
}

fn enqueue(mut message: EncodeTlsData<'_, ServerConnectionData>, unsent: &mut BytesMut) {
    if let Err(EncodeError::InsufficientSize(size)) = message.encode(&mut []) {
        let start = unsent.len();
        unsent.resize(start + size.required_size, 0);
        message.encode(&mut unsent[start..]).expect("the buffer has the required size");
    }
}

/// Drops the first `bytes` of `buffer`, and its allocation once it is empty.
fn consume(buffer: &mut BytesMut, bytes: usize) {
    if bytes == buffer.len() { *buffer = BytesMut::new() } else { buffer.advance(bytes) }
}

fn try_send(socket: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
    match socket.try_write(&[IoSlice::new(bytes)], false) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(0),
        sent => sent,
    }
}
