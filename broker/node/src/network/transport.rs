//! The byte stream of a connection, which is either plaintext or encrypted with TLS.

use std::io;
use std::mem::MaybeUninit;
use std::task::{Context, Poll, ready};

use ottla_runtime::TcpStream;

use super::tls::Session;

pub struct Transport {
    socket: TcpStream,
    tls: Option<Box<Session>>,
}

impl Transport {
    pub fn new(socket: TcpStream) -> Self {
        Self { socket, tls: None }
    }

    /// The underlying socket. Reading or writing it bypasses TLS.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    pub(crate) fn encrypt_with(&mut self, session: Box<Session>) -> &Session {
        self.tls.insert(session)
    }

    /// The socket, and the session through which it must be written.
    pub fn parts(&mut self) -> (&TcpStream, Option<&mut Session>) {
        (&self.socket, self.tls.as_deref_mut())
    }

    pub(crate) fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &self.tls {
            Some(session) if session.is_readable() => Poll::Ready(Ok(())),
            _ => self.socket.poll_read_ready(cx),
        }
    }

    /// Reads plaintext, as [`TcpStream::try_read`] does.
    pub fn try_read(&mut self, buffer: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
        match &mut self.tls {
            Some(session) => session.read(&self.socket, buffer),
            None => self.socket.try_read(buffer),
        }
    }

    /// The bytes that have arrived but were not read. With TLS, this is an upper bound for the plaintext.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.socket.queued_bytes() + self.tls.as_ref().map_or(0, |session| session.received_bytes())
    }

    /// True if bytes have left the socket without reaching the reader, such as a part of a TLS record.
    pub(crate) fn has_unread(&self) -> bool {
        self.tls.as_ref().is_some_and(|session| session.received_bytes() > 0)
    }

    /// The memory that is buffered in either direction.
    pub fn memory_bytes(&self) -> usize {
        self.tls.as_ref().map_or(0, |session| session.memory_bytes())
    }

    /// Resolves when everything that was written has been handed to the kernel.
    pub(crate) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(session) = self.tls.as_mut().filter(|session| session.has_unsent()) {
            ready!(self.socket.poll_write_ready(cx))?;
            session.flush(&self.socket)?;
        }
        Poll::Ready(Ok(()))
    }

    /// Ends the TLS session, if there is one. Also returns those of its last bytes that are not sent yet.
    pub fn into_socket(self) -> (TcpStream, Vec<u8>) {
        let unsent = self.tls.map(|mut session| session.close(&self.socket)).unwrap_or_default();
        (self.socket, unsent)
    }
}
