//! Writes responses in order: buffers with vectored writes, file ranges with `sendfile`.
//!
//! Bytes that precede a file range are sent with `MSG_MORE`, so that a response header does not occupy its
//! own packet. A response with several file ranges is corked as a whole.
//!
//! With TLS, buffers and file ranges are instead gathered into one buffer, so that they fill whole records.

use smallvec::SmallVec;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::num::NonZeroUsize;

use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use ottla_runtime::{TcpStream, clock, tcp_options};
use ottla_storage::LogSlice;

use super::observer::Observer;
use super::request::{Part, Parts};
use super::slot::Timing;
use super::tls::{self, Session};
use super::transport::Transport;

/// The maximum number of buffers in one vectored write.
const MAX_SLICES: usize = 128;
/// The maximum length of one `sendfile` call.
const SENDFILE_BYTES: u64 = 1024 * 1024;
/// The task yields after writing this many bytes in one poll.
const YIELD_AFTER_BYTES: u64 = 2 * 1024 * 1024;
/// Encrypting this many bytes takes about as long.
const YIELD_AFTER_ENCRYPTED_BYTES: u64 = 256 * 1024;
/// The read size where `sendfile` cannot be used.
const COPY_BYTES: u64 = 64 * 1024;

thread_local! {
    static GATHERED: RefCell<Vec<u8>> = RefCell::new(vec![0; tls::WRITE_BYTES]);
}

/// The outgoing responses of one connection.
#[derive(Default)]
pub(crate) struct ResponseWriter {
    queue: VecDeque<Outgoing>,
    written: u64,
    memory_bytes: usize,
}

struct Outgoing {
    /// The unsent parts in reverse, so that the next one is the last.
    parts: Parts,
    timing: Timing,
    cork: Cork,
    memory_bytes: usize,
}

#[derive(PartialEq, Eq)]
enum Cork {
    Unneeded,
    Wanted,
    Set,
}

/// A failure that closes the connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    #[error("{0}")]
    Socket(#[source] io::Error),
    #[error("log file could not be sent: {0}")]
    File(#[source] io::Error),
    #[error("log file ends {missing} bytes before the range to send")]
    FileTooShort { missing: u64 },
}

impl ResponseWriter {
    /// Queues a response; empty parts are dropped.
    pub fn push(&mut self, mut parts: Parts, mut timing: Timing) {
        parts.retain(|part| !part.is_empty());
        timing.response_bytes = parts.iter().map(Part::len).sum();
        let files = parts.iter().filter(|part| matches!(part, Part::File(_))).count();
        let cork = if files > 1 { Cork::Wanted } else { Cork::Unneeded };
        let memory_bytes = parts.iter().map(Part::memory_bytes).sum();
        self.memory_bytes += memory_bytes;
        parts.reverse();
        if self.queue.capacity() == 0 {
            self.queue.reserve_exact(1);
        }
        self.queue.push_back(Outgoing { parts, timing, cork, memory_bytes });
    }

    /// The memory of the queued responses, without their file ranges.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// The number of responses not yet fully written.
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Bytes handed to the kernel so far.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Frees the queue's allocation if it is empty and has room for more than one response.
    pub(crate) fn shrink(&mut self) {
        if self.queue.is_empty() && self.queue.capacity() > 1 {
            self.queue = VecDeque::new();
        }
    }

    /// Writes until the queue is empty, the socket is full or the task must yield.
    pub(crate) fn poll_flush(
        &mut self,
        transport: &mut Transport,
        observer: &dyn Observer,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), WriteError>> {
        let until = self.written
            + if transport.parts().1.is_some() { YIELD_AFTER_ENCRYPTED_BYTES } else { YIELD_AFTER_BYTES };
        loop {
            ready!(transport.poll_flush(cx)).map_err(WriteError::Socket)?;
            let (stream, session) = transport.parts();
            self.finish_sent(stream, observer);
            if self.queue.is_empty() {
                return Poll::Ready(Ok(()));
            }
            if self.written >= until {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            ready!(stream.poll_write_ready(cx)).map_err(WriteError::Socket)?;
            match session {
                Some(session) => self.write_encrypted(stream, session)?,
                None => self.write_once(stream)?,
            }
        }
    }

    fn finish_sent(&mut self, stream: &TcpStream, observer: &dyn Observer) {
        while self.queue.front().is_some_and(|response| response.parts.is_empty()) {
            if let Some(response) = self.queue.pop_front() {
                self.memory_bytes -= response.memory_bytes;
                if response.cork == Cork::Set {
                    // A socket error will surface in the next write.
                    let _ = stream.set_options(|socket| tcp_options::set_cork(&socket, false));
                }
                observer.request_done(&response.timing.done(clock::now()));
            }
        }
    }

    fn write_once(&mut self, stream: &TcpStream) -> Result<(), WriteError> {
        let Some(response) = self.queue.front_mut() else { return Ok(()) };
        match response.parts.last_mut() {
            Some(Part::File(slice)) => {
                let sent = send_file(stream, slice)?;
                self.written += sent.bytes();
                if slice.bytes == 0 {
                    response.parts.pop();
                }
                if let FileStep::Copied(bytes) = sent {
                    response.parts.push(Part::Bytes(bytes));
                }
                Ok(())
            }
            _ => self.write_bytes(stream),
        }
    }

    fn write_encrypted(&mut self, stream: &TcpStream, session: &mut Session) -> Result<(), WriteError> {
        GATHERED.with_borrow_mut(|buffer| {
            let mut length = 0;
            for Outgoing { parts, .. } in &mut self.queue {
                while let Some(part) = parts.last_mut().filter(|_| length < buffer.len()) {
                    length += take_prefix(part, &mut buffer[length..])?;
                    if part.is_empty() {
                        parts.pop();
                    }
                }
            }
            self.written += length as u64;
            session.write(stream, &buffer[..length]).map_err(WriteError::Socket)
        })
    }

    /// Writes the buffers before the next file range in one call, across responses.
    fn write_bytes(&mut self, stream: &TcpStream) -> Result<(), WriteError> {
        if let Some(first) = self.queue.front_mut()
            && first.cork == Cork::Wanted
        {
            first.cork = Cork::Set;
            let _ = stream.set_options(|socket| tcp_options::set_cork(&socket, true));
        }
        let mut slices = SmallVec::<IoSlice<'_>, MAX_SLICES>::new();
        let mut more = false;
        for part in self.queue.iter().flat_map(|response| response.parts.iter().rev()) {
            match part {
                Part::Bytes(bytes) if slices.len() < MAX_SLICES => slices.push(IoSlice::new(bytes)),
                _ => {
                    more = true;
                    break;
                }
            }
        }
        let sent = send_vectored(stream, &slices, more)?;
        drop(slices);
        self.written += sent as u64;
        self.consume(sent);
        Ok(())
    }

    fn consume(&mut self, mut sent: usize) {
        for response in &mut self.queue {
            while let Some(Part::Bytes(bytes)) = response.parts.last_mut() {
                if sent < bytes.len() {
                    bytes.advance(sent);
                    return;
                }
                sent -= bytes.len();
                response.parts.pop();
            }
            if !response.parts.is_empty() {
                return;
            }
        }
    }
}

/// Returns 0 if the socket is full. A short write clears its readiness, which saves an `EAGAIN`.
fn send_vectored(stream: &TcpStream, slices: &[IoSlice<'_>], more: bool) -> Result<usize, WriteError> {
    stream
        .try_write(slices, more)
        .or_else(|error| if is_transient(&error) { Ok(0) } else { Err(WriteError::Socket(error)) })
}

enum FileStep {
    Sent(u64),
    Copied(Bytes),
}

impl FileStep {
    fn bytes(&self) -> u64 {
        match self {
            Self::Sent(bytes) => *bytes,
            Self::Copied(_) => 0,
        }
    }
}

/// Sends a prefix of `slice` and advances the slice past it.
fn send_file(stream: &TcpStream, slice: &mut LogSlice) -> Result<FileStep, WriteError> {
    let Some(fd) = slice.file.raw_fd() else { return copy_file(slice) };
    let wanted = slice.bytes.min(SENDFILE_BYTES);
    let Some(length) = NonZeroUsize::new(wanted as usize) else { return Ok(FileStep::Sent(0)) };
    // The pages may have been evicted since the fetch found them.
    if slice.file.read_cached_at(&mut [0], slice.position).is_err() {
        ottla_runtime::hand_off();
    }
    match stream.try_sendfile(fd, slice.position as usize, length) {
        // The segment was truncated after the read. The frame's length is already sent, so the connection
        // cannot be used any further.
        Ok(0) => Err(file_error(slice, None)),
        Ok(sent) => {
            slice.position += sent as u64;
            slice.bytes -= sent as u64;
            Ok(FileStep::Sent(sent as u64))
        }
        Err(error) if ottla_storage::is_unsupported(&error) => copy_file(slice),
        Err(error) if is_transient(&error) => Ok(FileStep::Sent(0)),
        Err(error) if is_socket_error(&error) => Err(WriteError::Socket(error)),
        Err(error) => Err(file_error(slice, Some(error))),
    }
}

fn copy_file(slice: &mut LogSlice) -> Result<FileStep, WriteError> {
    let mut buffer = vec![0; slice.bytes.min(COPY_BYTES) as usize];
    let read = read_prefix(slice, &mut buffer)?;
    buffer.truncate(read);
    Ok(FileStep::Copied(buffer.into()))
}

/// Moves the first bytes of `part` into `buffer`, and returns their number.
fn take_prefix(part: &mut Part, buffer: &mut [u8]) -> Result<usize, WriteError> {
    let length = part.len().min(buffer.len() as u64) as usize;
    match part {
        Part::File(slice) => read_prefix(slice, &mut buffer[..length]),
        Part::Bytes(bytes) => {
            bytes.copy_to_slice(&mut buffer[..length]);
            Ok(length)
        }
    }
}

/// Reads into `buffer`, which must not be longer than `slice`, and advances the slice.
fn read_prefix(slice: &mut LogSlice, buffer: &mut [u8]) -> Result<usize, WriteError> {
    let read = slice.file.read_at(buffer, slice.position).map_err(|error| file_error(slice, Some(error)))?;
    if read == 0 {
        return Err(file_error(slice, None));
    }
    slice.position += read as u64;
    slice.bytes -= read as u64;
    Ok(read)
}

/// Reports a failed read, or without `error` a premature end of the file, to the slice's log.
fn file_error(slice: &LogSlice, error: Option<io::Error>) -> WriteError {
    slice.suspect(error.as_ref());
    error.map_or(WriteError::FileTooShort { missing: slice.bytes }, WriteError::File)
}

fn is_transient(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

fn is_socket_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::BrokenPipe
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::NotConnected
            | io::ErrorKind::TimedOut
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::HostUnreachable
            | io::ErrorKind::NetworkUnreachable
            | io::ErrorKind::NetworkDown
    )
}
