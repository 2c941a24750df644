//! A TCP connection, with the readiness-based calls that the broker's network layer needs.

use crate::simulated::{Socket, platform};
use crate::tcp_options;
use socket2::SockRef;
use std::io::{self, ErrorKind, IoSlice};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::os::fd::RawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::ToSocketAddrs;

pub type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
pub type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

/// A TCP connection. The `try_` methods fail with `WouldBlock` instead of waiting.
#[derive(Debug)]
pub enum TcpStream {
    Os(tokio::net::TcpStream),
    Simulated(Arc<dyn Socket>),
}

impl TcpStream {
    /// Connects to the first of the resolved addresses that accepts.
    pub async fn connect(address: impl ToSocketAddrs) -> io::Result<Self> {
        let mut result = Err(io::Error::new(ErrorKind::InvalidInput, "could not resolve to any address"));
        for address in tokio::net::lookup_host(address).await? {
            let simulated = platform().map(|platform| platform.connect(address));
            result = match simulated {
                Some(connecting) => connecting.await.map(Self::Simulated),
                None => tokio::net::TcpStream::connect(address).await.map(Self::Os),
            };
            if result.is_ok() {
                break;
            }
        }
        result
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Os(stream) => stream.peer_addr(),
            Self::Simulated(socket) => Ok(socket.peer_addr()),
        }
    }

    /// Sets socket options. A simulated connection has none, and `set` is not called for it.
    pub fn set_options(&self, set: impl FnOnce(SockRef<'_>) -> io::Result<()>) -> io::Result<()> {
        match self {
            Self::Os(stream) => set(SockRef::from(stream)),
            Self::Simulated(_) => Ok(()),
        }
    }

    /// Fails the connection when the peer's host has acknowledged nothing for `timeout`, even while it is idle
    /// (`TCP_USER_TIMEOUT` with keepalive probes).
    ///
    /// Otherwise a connection outlives a network partition and retransmits at ever longer intervals. A hung
    /// process is not detected, because its kernel still acknowledges.
    pub fn set_user_timeout(&self, timeout: Duration) -> io::Result<()> {
        if let Self::Simulated(socket) = self {
            socket.set_user_timeout(timeout);
        }
        self.set_options(|socket| tcp_options::set_silence_timeout(&socket, timeout))
    }

    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self {
            Self::Os(stream) => {
                let (reader, writer) = stream.into_split();
                (Box::new(reader), Box::new(writer))
            }
            Self::Simulated(ref socket) => (Box::new(Self::Simulated(socket.clone())), Box::new(self)),
        }
    }

    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Os(stream) => stream.poll_read_ready(cx),
            Self::Simulated(socket) => socket.poll_read_ready(cx).map(Ok),
        }
    }

    pub fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Os(stream) => stream.poll_write_ready(cx),
            Self::Simulated(socket) => socket.poll_write_ready(cx).map(Ok),
        }
    }

    /// The number of bytes that can be read without waiting (`FIONREAD`).
    pub fn queued_bytes(&self) -> usize {
        match self {
            Self::Os(stream) => rustix::io::ioctl_fionread(stream).unwrap_or(0) as usize,
            Self::Simulated(socket) => socket.queued_bytes(),
        }
    }

    /// Waits for the next byte without consuming it. Returns `None` at the end of the stream.
    pub async fn peek_byte(&self) -> io::Result<Option<u8>> {
        let Self::Os(stream) = self else { return Err(ErrorKind::Unsupported.into()) };
        let mut byte = [0];
        Ok((stream.peek(&mut byte).await? > 0).then_some(byte[0]))
    }

    /// Initializes a prefix of `buffer` and returns its length, which is 0 at the end of the stream.
    pub fn try_read(&self, buffer: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
        assert!(!buffer.is_empty(), "an empty read would look like the end of the stream");
        match self {
            Self::Os(stream) => {
                transfer(stream, Interest::READABLE, buffer.len(), |socket| socket.recv(buffer))
            }
            Self::Simulated(socket) => {
                let mut buffer = ReadBuf::uninit(buffer);
                socket.try_read(&mut buffer).map(|()| buffer.filled().len())
            }
        }
    }

    /// Writes a prefix of `slices`. With `has_more`, the kernel waits for the next write to fill its packet
    /// (`MSG_MORE`).
    pub fn try_write(&self, slices: &[IoSlice<'_>], has_more: bool) -> io::Result<usize> {
        match self {
            Self::Os(stream) => {
                let flags = libc::MSG_NOSIGNAL | if has_more { tcp_options::MSG_MORE } else { 0 };
                let bytes = slices.iter().map(|slice| slice.len()).sum();
                transfer(stream, Interest::WRITABLE, bytes, |socket| match slices {
                    [only] => socket.send_with_flags(only, flags),
                    _ => socket.send_vectored_with_flags(slices, flags),
                })
            }
            Self::Simulated(socket) => socket.try_write(slices),
        }
    }

    /// Sends up to `bytes` of a file from the page cache. Returns 0 if the file ends at `position`, and
    /// `Unsupported` if the caller must copy the bytes.
    pub fn try_sendfile(&self, file: RawFd, position: usize, bytes: NonZeroUsize) -> io::Result<usize> {
        let Self::Os(stream) = self else { return Err(ErrorKind::Unsupported.into()) };
        // Other systems fail with EAGAIN after sending a part, whose length socket2 does not return.
        if cfg!(not(target_os = "linux")) {
            return Err(ErrorKind::Unsupported.into());
        }
        stream.try_io(Interest::WRITABLE, || SockRef::from(stream).sendfile(&file, position, Some(bytes)))
    }
}

fn transfer(
    stream: &tokio::net::TcpStream,
    interest: Interest,
    requested_bytes: usize,
    mut call: impl FnMut(SockRef<'_>) -> io::Result<usize>,
) -> io::Result<usize> {
    let mut bytes = 0;
    let result = stream.try_io(interest, || {
        bytes = loop {
            match call(SockRef::from(stream)) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                other => break other?,
            }
        };
        // A short transfer has exhausted the socket. Clearing the readiness now saves the system call that
        // would only return EAGAIN.
        if (1..requested_bytes).contains(&bytes) { Err(ErrorKind::WouldBlock.into()) } else { Ok(bytes) }
    });
    if bytes > 0 { Ok(bytes) } else { result }
}

impl AsyncRead for TcpStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Os(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Simulated(socket) => socket.poll_read_ready(cx).map(|()| socket.try_read(buffer)),
        }
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Os(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Simulated(socket) => {
                socket.poll_write_ready(cx).map(|()| socket.try_write(&[IoSlice::new(bytes)]))
            }
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Os(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Self::Simulated(socket) => socket.poll_write_ready(cx).map(|()| socket.try_write(slices)),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Os(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Simulated(socket) => {
                socket.shutdown();
                Poll::Ready(Ok(()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn keepalive_and_user_timeout_are_set() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        stream.set_user_timeout(Duration::from_secs(3)).unwrap();
        let TcpStream::Os(stream) = stream else { unreachable!() };
        let socket = SockRef::from(&stream);
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(1));
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), 2);
        #[cfg(target_os = "linux")]
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(Duration::from_secs(3)));
    }
}
